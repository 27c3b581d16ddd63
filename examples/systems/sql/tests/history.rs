//! Clients append to lists and read them while nodes are killed, and the checker judges them.

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use mini_sql::client::{Connection, QueryError};
use quorate_check::transactions::{ConsistencyModel, ListAppend, ListHistory, ListOp};
use quorate_core::Instant;
use tokio::time::sleep;

use crate::kit::{eventually, insist, start};

#[tokio::test]
async fn a_history_with_the_hybrid_clock_is_strictly_serializable() {
    check(&["--clock", "hybrid"]).await;
}

#[tokio::test]
async fn a_history_with_a_clock_bound_is_strictly_serializable() {
    check(&["--clock", "bound"]).await;
}

async fn check(arguments: &[&str]) {
    let mut cluster = start(3, arguments).await;
    let create = "CREATE TABLE IF NOT EXISTS lists (id int PRIMARY KEY, items text)";
    insist(cluster.address(1), create).await;
    let load = Load::default();
    let clients = [1, 2, 3, 1, 2, 3].map(|id| load.run_client(cluster.address(id)));
    let faults = async {
        for id in 1..=3 {
            load.wait_for_commits().await;
            cluster.kill(id);
            load.wait_for_commits().await;
            cluster.start(id, arguments).unwrap();
        }
        load.wait_for_commits().await;
        load.has_ended.set(true);
    };
    tokio::join!(join_all(clients), faults);

    let verdict = ListAppend.check(&load.history.borrow()).unwrap();
    assert!(verdict.is_complete());
    assert!(verdict.permits(ConsistencyModel::STRICT_SERIALIZABLE), "{verdict}");
}

#[derive(Default)]
struct Load {
    history: RefCell<ListHistory>,
    /// Orders the events, and numbers the elements.
    counter: Cell<u32>,
    writing_commits: Cell<u32>,
    has_ended: Cell<bool>,
    random: RandomState,
}

impl Load {
    async fn wait_for_commits(&self) {
        let goal = self.writing_commits.get() + 15;
        eventually(async || (self.writing_commits.get() >= goal).then_some(())).await;
    }

    async fn run_client(&self, address: SocketAddr) {
        while !self.has_ended.get() {
            // The history has each failure.
            _ = self.use_connection(address).await;
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn use_connection(&self, address: SocketAddr) -> Result<(), QueryError> {
        let mut connection = Connection::open(address).await?;
        let mut process = self.history.borrow_mut().start();
        while !self.has_ended.get() {
            let operations: Vec<ListOp> = (0..3).map(|_| self.operation()).collect();
            let call = self.history.borrow_mut().invoke(process, self.now(), operations.clone());
            let outcome = transact(&mut connection, &operations).await;
            let mut history = self.history.borrow_mut();
            match outcome {
                Ok(lists) => {
                    if lists.len() < operations.len() {
                        self.writing_commits.set(self.writing_commits.get() + 1);
                    }
                    process = history.ok(call, self.now(), lists);
                }
                Err(error) if error.is_definite() => {
                    assert_eq!(error.code(), "40001", "{error}");
                    _ = history.fail(call, self.now());
                    return Err(error);
                }
                Err(error) => {
                    history.info(call, self.now());
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    fn operation(&self) -> ListOp {
        let number = self.next();
        let [key, kind, ..] = self.random.hash_one(number).to_le_bytes();
        let key = i64::from(key % 8).into();
        if kind % 2 == 0 {
            ListOp::Read { key }
        } else {
            ListOp::Append { key, element: number.into() }
        }
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(self.next().into())
    }

    fn next(&self) -> u32 {
        self.counter.replace(self.counter.get() + 1)
    }
}

async fn transact(
    connection: &mut Connection,
    operations: &[ListOp],
) -> Result<Vec<Vec<i64>>, QueryError> {
    let mut lists = Vec::new();
    connection.query("BEGIN").await?;
    for operation in operations {
        match operation {
            ListOp::Append { key, element } => {
                let append = format!(
                    "INSERT INTO lists VALUES ({key}, '{element}') \
                     ON CONFLICT (id) DO UPDATE SET items = lists.items || ' ' || excluded.items"
                );
                connection.query(&append).await?;
            }
            ListOp::Read { key } => {
                let read = format!("SELECT items FROM lists WHERE id = {key}");
                let answer = connection.query(&read).await?;
                let items = answer.value().unwrap_or_default().split_whitespace();
                lists.push(items.map(|item| item.parse().unwrap()).collect());
            }
        }
    }
    connection.query("COMMIT").await?;
    Ok(lists)
}
