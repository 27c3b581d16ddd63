//! Measures three nodes in one process: 64 writers of 256 bytes, idle ranges, and a failover.
//!
//! `RANGES=1000` runs only the cases with so many ranges.

#![expect(clippy::print_stdout, clippy::disallowed_methods, reason = "it reports real times")]

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use quorate::{Config, Data, DiskMachine, NodeId, OnDisk, ShardCounts};
use quorate_core::SplitMix64;
use quorate_harness::Ports;
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Node = Shards<OnDisk<Value>>;

struct Value;

impl DiskMachine for Value {
    type Command = String;
    type Answer = ();

    fn apply(data: &mut Data, value: String) {
        data.put("", value);
    }
}

#[tokio::main]
async fn main() -> Outcome<()> {
    // `cargo test` passes no such argument.
    if !std::env::args().any(|argument| argument == "--bench") {
        return measure(4, 100, Duration::from_millis(100)).await.map(drop);
    }
    let chosen = std::env::var("RANGES").ok().map(|text| text.parse()).transpose()?;
    let mut cases = Vec::from(CASES.map(|case| (case, Vec::new())));
    cases.retain(|((ranges, _), _)| chosen.is_none_or(|chosen: u32| chosen == *ranges));
    // The cases take turns, because the speed of a shared machine drifts.
    for _ in 0..ROUNDS {
        for ((ranges, keys), rates) in &mut cases {
            rates.push(measure(*ranges, *keys, Duration::from_secs(6)).await?);
        }
    }
    for ((ranges, keys), mut rates) in cases {
        rates.sort_by(f64::total_cmp);
        println!("median of {ranges} ranges, {keys} keys: {:.0} writes/s", rates[ROUNDS / 2]);
    }
    Ok(())
}

/// Returns the writes in a second.
async fn measure(ranges: u32, keys: u64, time: Duration) -> Outcome<f64> {
    let directory = tempfile::tempdir()?;
    let ports = Ports::reserve(3)?;
    let mut nodes = Vec::new();
    for node in 1..=3 {
        let peers = (1..).map(NodeId).zip(ports.addresses());
        let config = Config::new(NodeId(node), directory.path().join(node.to_string()), peers);
        nodes.push(Node::start(config, Layout::hashed(ranges), Redb::new()).await?);
    }
    wait_until(&nodes, |counts| counts.sleeping, 3 * ranges).await?;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let memory = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or("?").trim();

    let start = Instant::now();
    let writers = (0..64)
        .zip(nodes.iter().cycle())
        .map(|(seed, node)| tokio::spawn(write(node.clone(), seed, keys, start + time)));
    let writes = try_join_all(writers).await?.into_iter().sum::<Outcome<u32>>()?;
    let rate = f64::from(writes) / start.elapsed().as_secs_f64();

    wait_until(&nodes, |counts| counts.sleeping, 3 * ranges).await?;
    let start = Instant::now();
    nodes.remove(0).stop().await;
    wait_until(&nodes, |counts| counts.leaders, ranges).await?;
    println!("{ranges} ranges, {keys} keys: {rate:.0} writes/s");
    println!("  idle process: {memory}; all leaders {:.1?} after a stop", start.elapsed());
    for node in nodes {
        node.stop().await;
    }
    Ok(rate)
}

async fn write(node: Node, seed: u64, keys: u64, end: Instant) -> Outcome<u32> {
    let mut random = SplitMix64::new(seed);
    let mut writes = 0;
    while Instant::now() < end {
        node.write(random.below(keys).to_be_bytes(), "x".repeat(256)).await?;
        writes += 1;
    }
    Ok(writes)
}

async fn wait_until(nodes: &[Node], count: fn(ShardCounts) -> u64, total: u32) -> Outcome<()> {
    for _ in 0..600 {
        let statuses = try_join_all(nodes.iter().map(Node::status)).await?;
        if statuses.iter().filter_map(|status| status.shards).map(count).sum::<u64>()
            == u64::from(total)
        {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("the ranges do not come to rest".into())
}

/// The numbers of ranges and of keys. The largest cluster is first, because the allocator keeps
/// freed memory.
const CASES: [(u32, u64); 4] = [(10_000, 10_000), (1000, 10_000), (100, 10_000), (100, 100_000)];
const ROUNDS: usize = 3;
