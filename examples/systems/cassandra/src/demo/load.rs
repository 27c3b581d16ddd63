//! The clients of the demo, and their history.
//!
//! All nodes write to the same few partitions, so siblings arise. The checker finds a row that a
//! scan lacks after it was acknowledged or read, and one that exists although it was refused.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_check::history::{History, Value};
use quorate_check::models::{SetOp, SetReturn};
use quorate_core::Timer as _;
use quorate_systems::say;
use quorate_transport::Tokio;
use tokio::time::sleep;

use crate::Level;
use crate::client::{Connection, Query, QueryError};

pub(super) struct Load {
    addresses: [SocketAddr; 3],
    pub(super) history: RefCell<History<SetOp, SetReturn>>,
    pub(super) has_ended: Cell<bool>,
    last_number: Cell<u32>,
    acknowledged: Cell<u64>,
}

impl Load {
    pub(super) fn new(addresses: [SocketAddr; 3]) -> Self {
        Self {
            addresses,
            history: RefCell::default(),
            has_ended: Cell::new(false),
            last_number: Cell::new(0),
            acknowledged: Cell::new(0),
        }
    }

    pub(super) async fn create_table(&self) {
        self.insist(CREATE_KEYSPACE).await;
        self.insist(CREATE_TABLE).await;
        self.wait_for_all_replicas().await;
    }

    pub(super) async fn wait_for_all_replicas(&self) {
        self.insist("SELECT * FROM demo.numbers WHERE bucket = -1").await;
    }

    pub(super) async fn run_client(&self, client: usize) {
        while !self.has_ended.get() {
            // The history has each failure.
            _ = self.use_connection(self.addresses[client % 3]).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) async fn read_everywhere(&self) {
        for address in self.addresses {
            let read = async || self.scan(&mut Connection::open(address).await?).await;
            while read().await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Waits until the cluster has taken further writes.
    pub(super) async fn show_progress(&self, step: &str) {
        let goal = self.acknowledged.get() + INSERTS_PER_STEP;
        while self.acknowledged.get() < goal {
            sleep(RETRY_PAUSE).await;
        }
        say(format_args!("{step:<50}{:>6} rows acknowledged", self.acknowledged.get()));
    }

    /// Repeats a statement at each node until it succeeds with ALL.
    async fn insist(&self, text: &str) {
        let query = Query::new(Level::ALL, text);
        for address in self.addresses {
            let run = async || Connection::open(address).await?.run(&query).await;
            while run().await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn use_connection(&self, address: SocketAddr) -> Result<(), QueryError> {
        let mut connection = Connection::open(address).await?;
        while !self.has_ended.get() {
            self.scan(&mut connection).await?;
            for _ in 0..INSERTS_PER_SCAN {
                self.insert(&mut connection).await?;
                sleep(INSERT_PAUSE).await;
            }
        }
        Ok(())
    }

    async fn insert(&self, connection: &mut Connection) -> Result<(), QueryError> {
        let number = self.next_number();
        let bucket = number % BUCKETS;
        let text = format!("INSERT INTO demo.numbers (bucket, number) VALUES ({bucket}, {number})");
        let addition = SetOp::Add(Value::Text(number.to_string().into()));
        self.record(connection, addition, &text).await?;
        self.acknowledged.update(|count| count + 1);
        Ok(())
    }

    async fn scan(&self, connection: &mut Connection) -> Result<(), QueryError> {
        self.record(connection, SetOp::Read, "SELECT number FROM demo.numbers").await
    }

    async fn record(
        &self,
        connection: &mut Connection,
        operation: SetOp,
        text: &str,
    ) -> Result<(), QueryError> {
        let is_read = operation == SetOp::Read;
        let process = self.history.borrow_mut().start();
        let call = self.history.borrow_mut().invoke(process, Tokio.now(), operation);
        let outcome = connection.run(&Query::new(Level::QUORUM, text)).await;
        let mut history = self.history.borrow_mut();
        match &outcome {
            Ok(page) if is_read => {
                let numbers = page.rows.iter().map(|row| Value::Text(row.as_str().into()));
                _ = history.ok(call, Tokio.now(), SetReturn::Elements(numbers.collect()));
            }
            Ok(_) => {
                _ = history.ok(call, Tokio.now(), SetReturn::Done);
            }
            Err(QueryError::Server { code: UNAVAILABLE | OVERLOADED, .. }) => {
                _ = history.fail(call, Tokio.now());
            }
            Err(_) => history.info(call, Tokio.now()),
        }
        outcome.map(drop)
    }

    fn next_number(&self) -> u32 {
        self.last_number.update(|number| number + 1);
        self.last_number.get()
    }
}

const CREATE_KEYSPACE: &str = "CREATE KEYSPACE IF NOT EXISTS demo \
    WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";
const CREATE_TABLE: &str = "CREATE TABLE IF NOT EXISTS demo.numbers \
    (bucket int, number int, PRIMARY KEY (bucket, number))";

const UNAVAILABLE: i32 = 0x1000;
const OVERLOADED: i32 = 0x1001;
const BUCKETS: u32 = 4;
const INSERTS_PER_SCAN: usize = 10;
const INSERTS_PER_STEP: u64 = 100;
const INSERT_PAUSE: Duration = Duration::from_millis(40);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
