//! Outbox: a shop publishes its orders from its own log, so no order is stored without its event,
//! and no event is published without its order. This needs no distributed transaction.
//!
//! ```text
//! tills --> log --Tail--> relay --TCP--> warehouse
//! ```
//!
//! The shop is killed in the middle. Its relay then publishes some events again, and the warehouse
//! recognizes them by their index in the log.
//!
//! ```text
//! cargo example transactions_outbox
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::error::Error;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quorate_harness::{Process, follow_parent};
use quorate_transport::Tokio;
use quorate_transport::rpc::{Client, Request, Server};
use quorate_wal::{Config, Index, Visible, Wal};
use tokio::sync::Notify;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => demonstrate().await,
        [role, folder, address, day] if role == "shop" => {
            run_shop(folder.as_ref(), Client::new(Tokio, address), day).await
        }
        _ => Err("this example takes no arguments".into()),
    }
}

/// Takes orders at four tills, and publishes them meanwhile.
async fn run_shop(folder: &Path, warehouse: Client, day: &str) -> Result {
    follow_parent(drop);
    let (log, _) = Wal::open(folder.join("log"), Config::default())?;
    let end = log.next_index().plus(TILLS * ORDERS);
    let tills = try_join_all((1..=TILLS).map(|till| sell(&log, day, till)));
    let cursor = folder.join("cursor");
    tokio::try_join!(tills, relay(&log, &cursor, &warehouse, end))?;
    println!("closed");
    std::future::pending().await
}

async fn sell(log: &Wal, day: &str, till: u64) -> Result {
    for number in 1..=ORDERS {
        // book: outbox
        // This one record is both the change of the shop and its event.
        log.append(format!("{day}, till {till}, order {number}"))?.await?;
        // book: end
    }
    Ok(())
}

/// Publishes the records before `end`, in the order of their commits, each at least once.
async fn relay(log: &Wal, cursor: &Path, warehouse: &Client, end: Index) -> Result {
    // book: outbox
    // The relay runs concurrently.
    // The cursor needs no sync: an old or a missing one only causes repeats.
    let saved = fs::read(cursor).ok().and_then(|bytes| bytes.as_slice().try_get_u64().ok());
    // A crash can remove a record that is only `Written`, so the relay reads `Durable` ones.
    let mut events = log.tail(Index(saved.unwrap_or(0) + 1), Visible::Durable);
    while let Some((index, event)) = events.next().await.transpose()? {
        let request = Bytes::from([&index.0.to_be_bytes()[..], &event].concat());
        while !warehouse.call(request.clone(), TIMEOUT).await.is_ok_and(|it| it.status == 0) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        if index.0 % 10 == 0 {
            fs::write(cursor, index.0.to_be_bytes())?;
        }
        if index.plus(1) == end {
            break;
        }
    }
    // book: end
    Ok(())
}

/// The consumer. If it stores its data, it stores `last_index` in the same write.
#[derive(Default)]
struct Warehouse {
    orders: Vec<Bytes>,
    last_index: u64,
    repeats: u64,
}

impl Warehouse {
    /// Applies an event, and returns its index if it is new. Events arrive in the order of the log,
    /// so one number is enough to recognize repeats.
    fn apply(&mut self, mut event: Bytes) -> Option<u64> {
        let index = event.try_get_u64().ok()?;
        if index <= self.last_index {
            self.repeats += 1;
            return None;
        }
        self.last_index = index;
        self.orders.push(event);
        Some(index)
    }
}

async fn demonstrate() -> Result {
    let warehouse = Arc::new(Mutex::new(Warehouse::default()));
    let kill_is_due = Arc::new(Notify::new());
    let server = Server::start(Tokio, (Ipv4Addr::LOCALHOST, 0).into(), {
        let warehouse = Arc::clone(&warehouse);
        let kill_is_due = Arc::clone(&kill_is_due);
        move |request: Request| {
            let applied = warehouse.lock().apply(request.body);
            let kill_is_due = Arc::clone(&kill_is_due);
            async move {
                if applied == Some(KILL_AT) {
                    kill_is_due.notify_one();
                    std::future::pending::<()>().await;
                }
                "applied"
            }
        }
    })?;
    let address = server.address().to_string();
    let folder = tempfile::tempdir()?;

    let mut shop = Process::spawn_self(&[&"shop", &folder.path(), &address, &"Monday"])?;
    tokio::time::timeout(TIMEOUT, kill_is_due.notified()).await?;
    shop.kill()?;
    println!("the shop is killed while it publishes event {KILL_AT}, and restarts");
    let mut shop = Process::spawn_self(&[&"shop", &folder.path(), &address, &"Tuesday"])?;
    shop.wait_for("closed")?;
    shop.kill()?;

    let (log, _) = Wal::open(folder.path().join("log"), Config::default())?;
    let mut records = log.tail(Index(1), Visible::Durable);
    let mut committed = Vec::new();
    while let Some((_, order)) = records.next_timeout(Duration::ZERO)? {
        committed.push(order);
    }
    let Warehouse { orders, repeats, .. } = &*warehouse.lock();
    println!("{} orders are in the log of the shop", committed.len());
    println!("{} events are applied, {repeats} repeats are ignored", orders.len());
    assert_eq!(*orders, committed, "each order is applied once, in the order of the log");
    assert_eq!(*repeats, KILL_AT % 10, "the relay continues after its cursor");
    Ok(())
}

const TILLS: u64 = 4;

/// The number of orders of each till on one day.
const ORDERS: u64 = 25;

/// The index of the event at which the shop is killed: it is applied, but not answered.
const KILL_AT: u64 = 37;

const TIMEOUT: Duration = Duration::from_secs(30);
