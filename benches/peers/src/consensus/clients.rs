//! Asynchronous clients that write and read, on a runtime with two workers.

use std::future::Future;
use std::time::Instant;

use bytes::Bytes;
use tokio::runtime::{Builder, Runtime};

use super::{driven, openraft};
use crate::report::{Row, in_turns};

/// Returns one row for each number of clients, and one for reads.
pub fn rows(rounds: usize) -> Vec<Row> {
    let mut rows = Vec::new();
    for (clients, target) in [(1, 3.0), (64, 2.0), (256, 2.0)] {
        eprintln!("consensus: {clients} clients");
        let ours = || {
            run(clients, driven::elect(), |leader| async move {
                leader.write(Bytes::from(vec![7; 128])).await;
            })
        };
        let theirs = || {
            run(clients, openraft::elect(), |leader| async move {
                leader
                    .client_write(Bytes::from(vec![7; 128]))
                    .await
                    .expect("the node is the leader");
            })
        };
        let name = format!("async commit 128 B, {clients} clients");
        rows.push(row(name, in_turns(rounds, ours, theirs), target));
    }
    let ours = || run(1, driven::elect(), |leader| async move { leader.read().await });
    let theirs = || {
        run(1, openraft::elect(), |leader| async move {
            leader.ensure_linearizable().await.expect("the node is the leader");
        })
    };
    rows.push(row("async linearizable read".into(), in_turns(rounds, ours, theirs), 2.0));
    rows
}

/// Runs `clients` concurrently, and returns the microseconds for each call.
fn run<L: Clone + Send + 'static, F: Future<Output = ()> + Send>(
    clients: usize,
    elect: impl Future<Output = L>,
    call: impl Fn(L) -> F + Copy + Send + 'static,
) -> f64 {
    let runtime: Runtime = Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("the runtime starts");
    runtime.block_on(async {
        let leader = elect.await;
        let count = CALLS / clients;
        let start = Instant::now();
        let tasks: Vec<_> = (0..clients)
            .map(|_| {
                let leader = leader.clone();
                tokio::spawn(async move {
                    for _ in 0..count {
                        call(leader.clone()).await;
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.expect("clients do not panic");
        }
        start.elapsed().as_secs_f64() * 1e6 / (count * clients) as f64
    })
}

fn row(row: String, (ours, peer_value): (f64, f64), target: f64) -> Row {
    Row {
        family: "consensus",
        row,
        peer: "openraft",
        version: "0.9.25",
        unit: "us/call",
        ours,
        peer_value,
        spread: None,
        target: Some(target),
        note: "tokio with 2 workers; our messages are encoded, theirs are not".into(),
    }
}

const CALLS: usize = 20_480;
