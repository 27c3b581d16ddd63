//! A sharded key-value store. Under load, it grows from three processes to five, and loses one for
//! good. `store.rs` is the whole store; the other files test it.
//!
//! `cargo example sharded_kv`

#![expect(clippy::print_stdout, reason = "the demo reports its steps")]

mod load;
mod processes;
mod store;

use std::time::Duration;

use quorate::{ClientConfig, NodeId};
use quorate_shards::{Client, RangeInfo};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::load::Load;
use crate::processes::Processes;
use crate::store::Value;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if !arguments.is_empty() {
        return store::serve(processes::become_child(&arguments)?).await;
    }
    timeout(Duration::from_secs(180), demo()).await?
}

async fn demo() -> Outcome<()> {
    let mut processes = Processes::new()?;
    for node in 1..=3 {
        processes.start(node)?;
    }
    let client = Client::new(ClientConfig::new(processes.client_ports.addresses()))?;
    show(&client, "three processes begin with one range", |_| true).await?;

    let load = Load::default();
    let clients = JoinSet::from_iter((0..16).map(|seed| load.clone().run(client.clone(), seed)));
    show(&client, "16 clients write, and the range splits", |ranges| ranges.len() >= 7).await?;

    for node in [4, 5] {
        client.admin().add(NodeId(node.into()), processes.start(node)?).await?;
    }
    let is_even =
        |ranges: &[RangeInfo]| (1..=5).all(|node| held(ranges, node) >= 3 * ranges.len() / 5);
    show(&client, "n4 and n5 are added, and replicas move", is_even).await?;

    processes.kill(1);
    show(&client, "n1 is killed, and its replicas are replaced", |ranges| held(ranges, 1) == 0)
        .await?;

    load.stop();
    clients.join_all().await;
    println!("the history of {} requests is linearizable", load.check_history()?);
    let lost = load.count_lost(&client).await?;
    println!("lost {lost}");
    if lost == 0 { Ok(()) } else { Err("acknowledged writes are missing".into()) }
}

/// Waits until the ranges are at rest and `is_done`, and prints them.
async fn show(
    client: &Client<Value>,
    step: &str,
    is_done: impl Fn(&[RangeInfo]) -> bool,
) -> Outcome<()> {
    println!("{step}");
    let mut ranges = client.ranges().await?;
    while !is_done(&ranges) || ranges.iter().any(|range| range.is_changing) {
        sleep(Duration::from_millis(100)).await;
        ranges = client.ranges().await?;
    }
    println!("  range  first key  n1 n2 n3 n4 n5");
    for RangeInfo { id, keys, nodes, .. } in ranges {
        let marks =
            [1, 2, 3, 4, 5].map(|node| if nodes.contains(&NodeId(node)) { " x" } else { " ." });
        println!("  {:5}  {:9}  {}", id.0, String::from_utf8_lossy(&keys.start), marks.join(" "));
    }
    println!();
    Ok(())
}

fn held(ranges: &[RangeInfo], node: u64) -> usize {
    ranges.iter().filter(|range| range.nodes.contains(&NodeId(node))).count()
}
