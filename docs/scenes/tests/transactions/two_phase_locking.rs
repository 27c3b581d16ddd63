//! An audit adds up two accounts, while a transfer moves money between them.

use std::collections::BTreeMap;

use quorate_book::{Picture, Sequence, contrast};
use quorate_transactions::lock::{Answer, Mode, Table};
use quorate_transactions::{NodeId, TransactionId};

#[test]
fn an_audit_finds_all_the_money() {
    let titles = ["Each lock is released after its use", "Locks are kept until the end"];
    contrast("two-phase-locking", titles, scene);
}

fn scene(keeps_locks: bool) -> Picture {
    let mut bank = Bank {
        keeps_locks,
        table: Table::default(),
        balances: BTreeMap::from([("a", 50), ("b", 50)]),
        sequence: Sequence::new(&["audit", "bank", "transfer"]),
    };
    let mut total = bank.read("a");
    bank.sequence.at(1);
    let has_transferred = bank.transfer();
    bank.sequence.at(2);
    total += bank.read("b");
    bank.sequence.note("audit", format!("total {total}"));
    bank.sequence.mark(total == 100);
    let granted = bank.table.release(AUDIT);
    if !has_transferred {
        assert_eq!(granted[0].id, TRANSFER);
        bank.sequence.at(3).arrow("audit", "bank", "release");
        assert!(bank.transfer());
    }
    let money: i64 = bank.balances.values().sum();
    bank.sequence.finish(total == money, format!("the audit finds {total} of {money}"))
}

struct Bank {
    keeps_locks: bool,
    table: Table,
    balances: BTreeMap<&'static str, i64>,
    sequence: Sequence,
}

impl Bank {
    fn read(&mut self, account: &str) -> i64 {
        assert_eq!(self.table.acquire(AUDIT, 1, account, Mode::Shared), Ok(Answer::Granted));
        let balance = self.balances[account];
        self.sequence.arrow("bank", "audit", format!("lock {account}, read {balance}"));
        if !self.keeps_locks {
            assert_eq!(self.table.release(AUDIT), []);
            self.sequence.arrow("audit", "bank", format!("release {account}"));
        }
        balance
    }

    /// Returns whether the transfer has got its locks, and moved the money.
    fn transfer(&mut self) -> bool {
        for (account, change) in [("a", -30), ("b", 30)] {
            if self.table.acquire(TRANSFER, 2, account, Mode::Exclusive) != Ok(Answer::Granted) {
                self.sequence.arrow("transfer", "bank", format!("lock {account}"));
                self.sequence.note("transfer", "waits");
                return false;
            }
            let balance = self.balances[account] + change;
            self.balances.insert(account, balance);
            self.sequence.arrow("transfer", "bank", format!("lock {account}, write {balance}"));
        }
        assert_eq!(self.table.release(TRANSFER), []);
        self.sequence.arrow("transfer", "bank", "release");
        true
    }
}

const AUDIT: TransactionId = TransactionId { coordinator: NodeId(1), generation: 1, number: 1 };
const TRANSFER: TransactionId = TransactionId { number: 2, ..AUDIT };
