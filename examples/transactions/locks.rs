//! Two-Phase Locking: two transfers lock the same accounts in opposite orders. Each policy ends the
//! deadlock by aborting the younger one.
//!
//! ```text
//! cargo example transactions_locks
//! ```

use quorate_transactions::lock::{AcquireError, Answer, Mode, Policy, Table};
use quorate_transactions::{NodeId, TransactionId};

fn main() -> Result<(), AcquireError> {
    for policy in [Policy::WoundWait, Policy::WaitDie, Policy::Detect] {
        println!("{policy:?}");
        let mut table = Table::new(policy);
        for (number, account) in [(1, "ada"), (2, "bob"), (2, "ada"), (1, "bob")] {
            println!("  t{number} asks for {account}");
            lock(&mut table, transfer(number), account)?;
        }
        for account in ["ada", "bob"] {
            assert_eq!(table.held(transfer(1), account), Some(Mode::Exclusive));
        }
    }
    Ok(())
}

// book: two-phase-locking
fn lock(table: &mut Table, id: TransactionId, account: &str) -> Result<(), AcquireError> {
    let age = id.number; // Smaller is older. A repeated transaction keeps its first age.
    let mut aborted = Vec::new();
    match table.acquire(id, age, account, Mode::Exclusive)? {
        Answer::Granted => println!("    granted"),
        Answer::Waits => println!("    waits"),
        Answer::Wounds(victims) => aborted = victims,
        Answer::Dies => aborted.push(id),
    }
    for victim in aborted {
        println!("    t{} is aborted", victim.number); // Undo its work before the release.
        for granted in table.release(victim) {
            println!("    t{} continues", granted.id.number);
        }
    }
    Ok(())
}
// book: end

const fn transfer(number: u64) -> TransactionId {
    TransactionId { coordinator: NodeId(1), generation: 1, number }
}
