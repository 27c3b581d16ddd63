//! Writes to members whose messages take as long as between nearby data centers.

use std::io;
use std::time::{Duration, Instant};

use super::cluster::{Cluster, Cost, Load, Program};
use super::writer::{Writer, runtime};
use super::{Sides, rounds};
use crate::report::Results;

/// Runs the row for etcd.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let samples = Sides::with_etcd()?.measure(rounds(is_quick), measure)?;
    let mut row = samples.row("64 clients write, nodes 2 ms apart", "us", 2.0, |it| it.many.time);
    let single = samples.times(|it| it.single);
    row.note = format!("2 ms is the round trip; a single write takes {single}");
    row.note_floor(1.0);
    Ok(vec![row].into())
}

struct Sample {
    many: Cost,
    /// The median latency of one client.
    single: Duration,
}

fn measure(program: &Program) -> io::Result<Sample> {
    let mut cluster = Cluster::new(program)?;
    cluster.delay_peers(ROUND_TRIP / 2)?;
    cluster.spawn(&[])?;
    cluster.wait_until_writable()?;
    cluster.load(&Load { operations: WRITES / 10, ..Load::WRITES })?;

    let bytes_before = cluster.delayed_bytes();
    let many = cluster.load(&Load { operations: WRITES, ..Load::WRITES })?;
    let latencies = single_writes(&cluster)?;

    // Members that learn each other's real addresses could bypass the proxies.
    let delayed = cluster.delayed_bytes() - bytes_before;
    let replicated = FOLLOWERS * WRITES * VALUE_BYTES as u64;
    if delayed < replicated {
        return Err(io::Error::other(format!("only {delayed} of {replicated} bytes were delayed")));
    }
    let fastest = latencies[0];
    if fastest < ROUND_TRIP {
        return Err(io::Error::other(format!("a write took {fastest:?}, less than a round trip")));
    }
    Ok(Sample { many, single: latencies[latencies.len() / 2] })
}

/// Returns the sorted latencies of successive writes.
fn single_writes(cluster: &Cluster<'_>) -> io::Result<Vec<Duration>> {
    let runtime = runtime()?;
    let writer = Writer::new(cluster, &runtime)?;
    let mut latencies = Vec::new();
    for key in 0..SINGLE_WRITES {
        let start = Instant::now();
        runtime.block_on(writer.clone().put(key, VALUE_BYTES))?;
        latencies.push(start.elapsed());
    }
    latencies.sort();
    Ok(latencies)
}

const ROUND_TRIP: Duration = Duration::from_millis(2);
const FOLLOWERS: u64 = 2;
const WRITES: u64 = 20_000;
const SINGLE_WRITES: u64 = 300;

/// As in every [`Load`].
const VALUE_BYTES: usize = 256;
