//! Conditional writes and SERIAL reads. Of three nodes, n2 runs those of the partition 1.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{join, join_all};
use mini_cassandra::Level;
use mini_cassandra::client::{Connection, Query, QueryError};
use quorate_check::history::Value;
use quorate_check::models::{Register, RegisterOp, RegisterReturn};
use quorate_check::{History, Linearizable, Verdict};
use quorate_core::Timer as _;
use quorate_transport::Tokio;
use tokio::time::sleep;

use crate::kit::{ALL, Cassandra, ONE, QUORUM, assert_like, bounded, eventually, insert};

#[derive(Default)]
struct Load {
    history: RefCell<History<RegisterOp, RegisterReturn>>,
    last_value: Cell<u64>,
    applied: Cell<u64>,
    has_ended: Cell<bool>,
}

#[tokio::test]
async fn transactions_are_linearizable_under_kills_and_competing_proposers() {
    let mut cassandra = Cassandra::with_timeout(3, "2000", &[]).await;
    let addresses = [1, 2, 3].map(|id| cassandra.cluster.address(id));
    let load = Load::default();
    let faults = async {
        for id in [2, 3, 2, 1] {
            load.wait_for_progress().await;
            cassandra.cluster.kill(id);
            load.wait_for_progress().await;
            cassandra.restart(id);
            cassandra.wait_until_whole().await;
        }

        // n3 takes over, and n2 returns with transactions that it has begun.
        cassandra.cluster.suspend(2);
        load.wait_for_progress().await;
        cassandra.cluster.resume(2);
        load.wait_for_progress().await;
        load.has_ended.set(true);
    };
    join(faults, join_all((0..9).map(|client| load.run_client(addresses[client % 3])))).await;

    let verdict = Linearizable::whole(Register).check(&load.history.borrow());
    assert!(matches!(verdict, Verdict::Linearizable), "{verdict:?}");
}

#[tokio::test]
async fn of_concurrent_inserts_one_applies_and_none_fails() {
    let cassandra = Cassandra::start(3, &[]).await;
    let text = insert(1, 1, "") + " IF NOT EXISTS";
    let results = join_all((0..30).map(|client| cassandra.rows(client % 3 + 1, ONE, &text))).await;
    assert_eq!(results.iter().filter(|rows| is_applied(rows)).count(), 1);
}

#[tokio::test]
async fn the_first_serial_read_decides_an_update_that_a_minority_has_accepted() {
    for (sides, count) in [([[1, 3], [1, 2]], "0"), ([[1, 2], [1, 3]], "1")] {
        let mut cassandra = Cassandra::with_timeout(3, "2000", &[]).await;
        // The prepare passes these links in time, and the large update does not.
        for id in [1, 3] {
            cassandra.set_fault(id, "SLOW", "20000").await;
        }
        let text = insert(1, 1, &"x".repeat(900_000)) + " IF NOT EXISTS";
        assert_like(cassandra.error(2, QUORUM, &text).await, "0x1100");
        cassandra.run_only(&[]).await;
        for id in [1, 3] {
            std::fs::remove_file(cassandra.cluster.directory(id).join("SLOW")).unwrap();
        }

        for side in sides {
            cassandra.run_only(&side).await;
            let text = "SELECT count(*) FROM ks.t WHERE k = 1";
            assert_eq!(cassandra.rows(1, Level::SERIAL, text).await, [count], "{sides:?}");
        }
    }
}

#[tokio::test]
async fn a_transaction_wins_against_a_clock_that_is_ahead() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ALL, "DELETE FROM ks.t USING TIMESTAMP 9000000000000000 WHERE k = 1").await;
    assert!(is_applied(&cassandra.rows(1, ALL, &(insert(1, 1, "b") + " IF NOT EXISTS")).await));
    cassandra.rows(1, ALL, "UPDATE ks.t SET v = 'a' WHERE k = 1 AND c = 1 IF v = 'b'").await;
    assert_eq!(cassandra.rows(1, ALL, "SELECT v FROM ks.t").await, ["a"]);

    let writes = insert(1, 0, "c") + " IF NOT EXISTS; DELETE FROM ks.t WHERE k = 1 AND c > 0";
    cassandra.rows(1, ALL, &format!("BEGIN BATCH {writes} APPLY BATCH")).await;
    assert_eq!(cassandra.rows(1, ALL, "SELECT v FROM ks.t").await, ["c"]);
}

impl Load {
    async fn wait_for_progress(&self) {
        let goal = self.applied.get() + 5;
        eventually(async || self.applied.get() >= goal).await;
    }

    async fn run_client(&self, address: SocketAddr) {
        while !self.has_ended.get() {
            if bounded(self.read_and_swap(address)).await.is_err() {
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    async fn read_and_swap(&self, address: SocketAddr) -> Result<(), QueryError> {
        let mut connection = Connection::open(address).await?;
        let read = Query::new(Level::SERIAL, "SELECT v FROM ks.t WHERE k = 1 AND c = 1");
        let rows = self.record(&mut connection, RegisterOp::Read, read).await?;

        self.last_value.update(|value| value + 1);
        let new = self.last_value.get().to_string();
        let text = match rows.first() {
            Some(old) => {
                format!("UPDATE ks.t SET v = '{new}' WHERE k = 1 AND c = 1 IF v = '{old}'")
            }
            None => insert(1, 1, &new) + " IF NOT EXISTS",
        };
        let swap = RegisterOp::Cas { old: value(&rows), new: value(&[new]) };
        self.record(&mut connection, swap, Query::new(ONE, text)).await.map(drop)
    }

    async fn record(
        &self,
        connection: &mut Connection,
        operation: RegisterOp,
        query: Query,
    ) -> Result<Vec<String>, QueryError> {
        let is_read = operation == RegisterOp::Read;
        let process = self.history.borrow_mut().start();
        let call = self.history.borrow_mut().invoke(process, Tokio.now(), operation);
        let outcome = connection.run(&query).await.map(|page| page.rows);

        let mut history = self.history.borrow_mut();
        let now = Tokio.now();
        match &outcome {
            Ok(rows) if is_read => _ = history.ok(call, now, RegisterReturn::Found(value(rows))),
            Ok(rows) if is_applied(rows) => {
                self.applied.update(|count| count + 1);
                _ = history.ok(call, now, RegisterReturn::Done);
            }
            Ok(_) => _ = history.ok(call, now, RegisterReturn::Differs),
            Err(QueryError::Server { code: 0x1000..=0x1002, .. }) => _ = history.fail(call, now),
            Err(_) => history.info(call, now),
        }
        outcome
    }
}

fn value(rows: &[String]) -> Value {
    rows.first().map_or(Value::Null, |row| Value::Text(row.as_str().into()))
}

fn is_applied(rows: &[String]) -> bool {
    rows[0].starts_with("0x01")
}
