//! The tail latency of writes at a fixed rate, while the members save snapshots.
//!
//! The load is an open loop. A client that waited for answers would send nothing during a stall,
//! and count the stall only once (coordinated omission).

use std::time::{Duration, Instant};
use std::{io, thread};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate_core::SplitMix64;
use tokio::runtime::Runtime;

use super::cluster::{Cluster, Program};
use super::writer::{Writer, runtime};
use super::{Sides, millis};
use crate::report::Results;
use crate::rounds::medians;

/// Runs the row for etcd.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let size = if is_quick { QUICK } else { FULL };
    let samples = Sides::with_etcd()?.measure(size.rounds, |program| measure(program, &size))?;

    let name = "clients write 1 KiB, 2,000 a second, p99";
    let mut row = samples.row(name, "ms", 2.0, |it| millis(it.p99));
    let [ours, theirs] = medians(&samples.values, |it| it.snapshots as f64);
    row.note = format!(
        "median: {}; slowest: {}; snapshots of each member: {ours} and {theirs}",
        samples.times(|it| it.median),
        samples.times(|it| it.slowest)
    );
    row.note_floor(1.0);
    Ok(vec![row].into())
}

struct Size {
    rounds: usize,
    seconds: u32,
    min_snapshots: usize,
}

struct Sample {
    median: Duration,
    p99: Duration,
    slowest: Duration,
    /// Of the member that has saved the fewest.
    snapshots: usize,
}

fn measure(program: &Program, size: &Size) -> io::Result<Sample> {
    let mut cluster = Cluster::new(program)?;
    cluster.spawn(if let Program::Etcd(_) = program { ETCD_FLAGS } else { &[] })?;
    cluster.wait_until_writable()?;

    // Even the first snapshot must have all keys.
    let runtime = runtime()?;
    let writer = Writer::new(&cluster, &runtime)?;
    let fill = stream::iter(0..KEYS).map(|key| writer.clone().put(key, VALUE_BYTES));
    runtime.block_on(fill.buffer_unordered(FILL_CLIENTS).try_collect::<()>())?;
    cluster.wait_until_idle()?;

    let mut polls = vec![cluster.snapshot_indexes()?];
    let latencies = thread::scope(|scope| {
        let load = scope.spawn(|| write_at_rate(&writer, &runtime, size.seconds));
        for _ in 0..size.seconds / POLL_SECONDS {
            thread::sleep(Duration::from_secs(POLL_SECONDS.into()));
            polls.push(cluster.snapshot_indexes()?);
        }
        load.join().expect("the load does not panic")
    })?;

    let percentile = |percent: usize| latencies[(latencies.len() - 1) * percent / 100];
    let median = percentile(50);
    if median > MAX_MEDIAN {
        return Err(io::Error::other(format!("the rate is not held: the median is {median:?}")));
    }
    let snapshots = fewest_snapshots(&polls);
    if snapshots < size.min_snapshots {
        return Err(io::Error::other(format!("a member has saved only {snapshots} snapshots")));
    }
    Ok(Sample { median, p99: percentile(99), slowest: percentile(100), snapshots })
}

/// Returns the sorted latencies, each from the planned start of its write.
fn write_at_rate(writer: &Writer, runtime: &Runtime, seconds: u32) -> io::Result<Vec<Duration>> {
    let mut random = SplitMix64::new(1);
    let mut writes = Vec::new();
    let start = Instant::now();
    for number in 0..seconds * WRITES_PER_SECOND {
        // The timers of tokio would add up to a millisecond.
        let planned = start + Duration::from_secs(1) * number / WRITES_PER_SECOND;
        thread::sleep(planned.saturating_duration_since(Instant::now()));
        // The box frees the memory of a finished write, while its task keeps the result.
        let write = Box::pin(writer.clone().put(random.below(KEYS), VALUE_BYTES));
        writes.push(runtime.spawn(async move { write.await.map(|()| planned.elapsed()) }));
    }

    let mut latencies = Vec::new();
    for write in writes {
        latencies.push(runtime.block_on(write)??);
    }
    latencies.sort();
    Ok(latencies)
}

/// Returns the least number of times that the snapshot index of a member has grown between polls.
fn fewest_snapshots(polls: &[Vec<u64>]) -> usize {
    let count = |member: usize| polls.windows(2).filter(|it| it[1][member] > it[0][member]).count();
    (0..polls[0].len()).map(count).min().unwrap_or(0)
}

/// `kv` saves a snapshot after each 32 to 40 MiB of its log. The keys and 50 s make over 120 MiB.
const FULL: Size = Size { rounds: 3, seconds: 50, min_snapshots: 3 };
const QUICK: Size = Size { rounds: 1, seconds: 10, min_snapshots: 1 };

/// Makes snapshots as frequent as those of `kv`.
const ETCD_FLAGS: &[&str] = &["--snapshot-count", "35000"];

/// About half of what etcd reaches with 64 clients on two processors.
const WRITES_PER_SECOND: u32 = 2_000;
const KEYS: u64 = 25_000;
const VALUE_BYTES: usize = 1024;
const FILL_CLIENTS: usize = 256;

/// A side that is 1 % too slow builds a queue that exceeds this.
const MAX_MEDIAN: Duration = Duration::from_millis(100);

/// Less than the time between two snapshots, and too rare to affect the p99.
const POLL_SECONDS: u32 = 5;
