//! The clients of the demo, and the audit of their work.
//!
//! A transfer changes two accounts and adds an entry to a journal. The sum of all accounts is the
//! same in each snapshot, and the journal has each confirmed transfer and no refused one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_systems::{Failure, say};
use tokio::time::sleep;

use crate::client::{Answer, Connection, QueryError};

pub(super) struct Bank {
    addresses: [SocketAddr; 3],
    pub(super) has_closed: Cell<bool>,
    last_transfer: Cell<u64>,
    confirmed: RefCell<BTreeSet<u64>>,
    refused: RefCell<BTreeSet<u64>>,
    audits: Cell<u64>,
    /// The largest difference from the true sum that an audit has seen.
    money_lost: Cell<u64>,
    random: RandomState,
}

impl Bank {
    pub(super) fn new(addresses: [SocketAddr; 3]) -> Self {
        Self {
            addresses,
            has_closed: Cell::new(false),
            last_transfer: Cell::new(0),
            confirmed: RefCell::default(),
            refused: RefCell::default(),
            audits: Cell::new(0),
            money_lost: Cell::new(0),
            random: RandomState::new(),
        }
    }

    pub(super) async fn open_accounts(&self) {
        let rows: Vec<String> = (0..ACCOUNTS).map(|id| format!("({id})")).collect();
        let setup = format!(
            "CREATE TABLE IF NOT EXISTS journal (transfer bigint PRIMARY KEY);
             CREATE TABLE IF NOT EXISTS accounts (
                 id int PRIMARY KEY, balance bigint DEFAULT {BALANCE}, notes text DEFAULT '{}');
             INSERT INTO accounts VALUES {} ON CONFLICT DO NOTHING",
            "-".repeat(NOTES_BYTES),
            rows.join(", ")
        );
        self.insist(&setup).await;
    }

    pub(super) async fn run_client(&self, client: usize) {
        while !self.has_closed.get() {
            // Each transfer has recorded its outcome.
            _ = self.use_connection(self.addresses[client % 3]).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until the cluster has confirmed further transfers.
    pub(super) async fn show_progress(&self, step: &str) {
        let confirmed = || self.confirmed.borrow().len();
        let goal = confirmed() + TRANSFERS_PER_STEP;
        while confirmed() < goal {
            sleep(RETRY_PAUSE).await;
        }
        say(format_args!("{step:<45}{:>6} transfers confirmed", confirmed()));
    }

    pub(super) async fn judge(&self) -> Result<(), Failure> {
        self.audit(&self.insist(AUDIT).await);
        let ranges = self.insist("SHOW RANGES").await.rows.len();
        let journal = self.insist("SELECT transfer FROM journal").await;
        let numbers = journal.rows.iter().flatten().flatten().map(|text| text.parse());
        let stored = numbers.collect::<Result<BTreeSet<u64>, _>>()?;
        let missing = self.confirmed.borrow().difference(&stored).count();
        let revived = self.refused.borrow().intersection(&stored).count();

        say(format_args!("{} audits of {ACCOUNTS} accounts; {ranges} ranges", self.audits.get()));
        say(format_args!("confirmed transfers missing {missing}, refused ones present {revived}"));
        say(format_args!("money lost {}", self.money_lost.get()));
        if missing > 0 || revived > 0 || self.money_lost.get() > 0 {
            return Err("the cluster has broken a promise".into());
        }
        Ok(())
    }

    async fn use_connection(&self, address: SocketAddr) -> Result<(), QueryError> {
        let mut connection = Connection::open(address).await?;
        while !self.has_closed.get() {
            self.audit(&connection.query(AUDIT).await?);
            for _ in 0..TRANSFERS_PER_AUDIT {
                self.transfer(&mut connection).await?;
            }
        }
        Ok(())
    }

    async fn transfer(&self, connection: &mut Connection) -> Result<(), QueryError> {
        let number = self.last_transfer.get() + 1;
        self.last_transfer.set(number);
        let [from, to, amount] = [0, 1, 2].map(|it| self.random.hash_one((number, it)) % ACCOUNTS);
        // The statements of one query form one transaction.
        let transfer = format!(
            "UPDATE accounts SET balance = balance - {amount} WHERE id = {from};
             UPDATE accounts SET balance = balance + {amount} WHERE id = {to};
             INSERT INTO journal VALUES ({number})"
        );
        match connection.query(&transfer).await {
            Ok(_) => self.confirmed.borrow_mut().insert(number),
            Err(error) if error.is_definite() => self.refused.borrow_mut().insert(number),
            Err(error) => return Err(error),
        };
        Ok(())
    }

    fn audit(&self, sum: &Answer) {
        let sum: i64 = sum.value().and_then(|text| text.parse().ok()).unwrap_or(0);
        let lost = sum.abs_diff(BALANCE * ACCOUNTS.cast_signed());
        self.money_lost.set(self.money_lost.get().max(lost));
        self.audits.set(self.audits.get() + 1);
    }

    /// Repeats a query until it succeeds.
    async fn insist(&self, text: &str) -> Answer {
        loop {
            let run = async { Connection::open(self.addresses[0]).await?.query(text).await };
            if let Ok(answer) = run.await {
                return answer;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

const AUDIT: &str = "SELECT sum(balance) FROM accounts";
const ACCOUNTS: u64 = 200;
const BALANCE: i64 = 1000;

/// Makes the accounts fill several ranges.
const NOTES_BYTES: usize = 1000;

const TRANSFERS_PER_AUDIT: usize = 10;
const TRANSFERS_PER_STEP: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
