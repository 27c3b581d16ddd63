//! The demo: many clients write to three processes. Meanwhile the leader is killed and restarted,
//! and a fourth node joins. Then all keys are read, to check that no acknowledged write is lost.

use std::io::{self, Seek as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::try_join_all;
use indicatif::{ProgressBar, ProgressStyle};
use quorate::NodeId;
use tokio::time::sleep;

use super::client::{Client, ClientError};
use super::cluster::Cluster;
use super::report::Report;
use super::state::Operation;

// The size of the demo. A doc comment would appear in the help text.
#[derive(clap::Args, Clone, Copy, Debug)]
pub(super) struct Options {
    /// Print one line of JSON instead of the table
    #[arg(long)]
    pub(super) json: bool,
    /// The number of keys to write
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(30..))]
    writes: u64,
    /// The length of each value in bytes
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=262_144))]
    value_bytes: u32,
    /// The number of concurrent clients
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1024))]
    clients: u32,
}

/// The state that all clients share.
struct Load {
    options: Options,
    client: Client,
    began: Instant,
    next: AtomicU64,
    acknowledged: AtomicU64,
    lost: AtomicU64,
    wrong: AtomicU64,
    /// The result of each write: one of the constants from `NOT_TRIED` on.
    results: Vec<AtomicU8>,
}

/// An acknowledged write: the time of the acknowledgement, and the latency.
#[derive(Clone, Copy)]
struct Acknowledged {
    at: Duration,
    latency: Duration,
}

/// The times of the faults.
struct Events {
    /// The node that was killed.
    leader: u64,
    killed: Duration,
    restarted: Duration,
}

const NOT_TRIED: u8 = 0;
const DONE: u8 = 1;
const REFUSED: u8 = 2;
const UNKNOWN: u8 = 3;

/// Runs the demo, and returns its report.
#[expect(clippy::disallowed_methods, reason = "the report has the duration")]
pub(super) async fn run(options: Options) -> io::Result<Report> {
    let mut cluster = Cluster::start(3)?;
    let raw_syncs_per_second = measure_syncs(cluster.folder.path())?;
    cluster.wait_for_leader().await?;
    let addresses = cluster.nodes.iter().map(|node| &node.address);
    let load = Arc::new(Load {
        options,
        client: Client::new(addresses, PATIENCE).map_err(io::Error::other)?,
        began: Instant::now(),
        next: AtomicU64::new(0),
        acknowledged: AtomicU64::new(0),
        lost: AtomicU64::new(0),
        wrong: AtomicU64::new(0),
        results: (0..options.writes).map(|_| AtomicU8::new(NOT_TRIED)).collect(),
    });

    let bar = progress("writing", options.writes);
    let writers: Vec<_> =
        (0..options.clients).map(|_| tokio::spawn(write(Arc::clone(&load), bar.clone()))).collect();
    let events = disturb(&mut cluster, &load).await?;
    let mut acknowledged = try_join_all(writers).await?.concat();
    bar.finish_and_clear();
    let writes_ended = load.began.elapsed();

    let bar = progress("reading", options.writes);
    load.next.store(0, Ordering::Relaxed);
    let readers = (0..options.clients).map(|_| read(&load, &bar));
    try_join_all(readers).await.map_err(io::Error::other)?;
    bar.finish_and_clear();
    let reading = load.began.elapsed() - writes_ended;
    let mut report = Report {
        writes: options.writes,
        value_bytes: options.value_bytes,
        clients: options.clients,
        acknowledged: load.acknowledged.load(Ordering::Relaxed),
        lost: load.lost.load(Ordering::Relaxed),
        wrong: load.wrong.load(Ordering::Relaxed),
        refused: load.count(REFUSED),
        unknown: load.count(UNKNOWN),
        reads_per_second: (options.writes as f64 / reading.as_secs_f64()).round(),
        raw_syncs_per_second,
        seconds: load.began.elapsed().as_secs_f64(),
        ..Report::default()
    };
    summarize(&mut report, &mut acknowledged, &events, writes_ended);
    let statuses = cluster.statuses().await;
    report.members = statuses.iter().map(|it| it.members.clone()).max().unwrap_or_default();
    report.forgotten = statuses.iter().map(|it| it.first_index - 1).collect();
    for status in statuses.iter().filter(|it| it.id != events.leader) {
        // The first leader of a cluster is not a fail-over.
        report.failovers = report.failovers.max(status.leader_changes.saturating_sub(1));
        let writes = status.delivered.max(1) as f64;
        report.fsyncs_per_1000_writes.push((1000.0 * status.syncs as f64 / writes).round());
    }
    if !report.is_good() {
        eprintln!("{}", cluster.logs());
    }
    Ok(report)
}

/// Kills the leader after a third of the writes. After two thirds, restarts it and adds a node.
async fn disturb(cluster: &mut Cluster, load: &Load) -> io::Result<Events> {
    load.wait_for(load.options.writes / 3).await;
    let leader = cluster.wait_for_leader().await?;
    let killed = load.began.elapsed();
    cluster.kill(leader)?;
    cluster.wait_for_leader().await?;
    load.wait_for(load.options.writes * 2 / 3).await;
    let restarted = load.began.elapsed();
    cluster.start_node(leader)?;
    cluster.start_node(NEW_NODE)?;
    let address = cluster.peers[&NEW_NODE].to_string();
    load.client.add(NodeId(NEW_NODE), address).await.map_err(io::Error::other)?;
    Ok(Events { leader, killed, restarted })
}

impl Load {
    /// Waits until about `count` writes have ended.
    async fn wait_for(&self, count: u64) {
        while self.next.load(Ordering::Relaxed) < count.saturating_add(self.options.clients.into())
            && self.acknowledged.load(Ordering::Relaxed) < count
        {
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// Returns the number of the next key, and the result of its write. `None` after the last key.
    fn take_next(&self) -> Option<(u64, &AtomicU8)> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        Some((number, self.results.get(usize::try_from(number).ok()?)?))
    }

    fn count(&self, result: u8) -> u64 {
        self.results.iter().filter(|it| it.load(Ordering::Relaxed) == result).count() as u64
    }

    fn key(number: u64) -> Bytes {
        format!("key-{number:08}").into()
    }

    /// Returns the value for a key. Each key is written once.
    fn value(&self, number: u64) -> Bytes {
        let word = format!("value-{number:08}-");
        word.bytes().cycle().take(self.options.value_bytes as usize).collect()
    }
}

/// Runs a client, which writes the next key until all keys are written.
#[expect(clippy::disallowed_methods, reason = "the latency of each write is measured")]
async fn write(load: Arc<Load>, bar: ProgressBar) -> Vec<Acknowledged> {
    let mut acknowledged = Vec::new();
    while let Some((number, result)) = load.take_next() {
        let began = Instant::now();
        let put = Operation::Put { key: Load::key(number), value: load.value(number) };
        match load.client.change(put).await {
            Ok(_) => {
                result.store(DONE, Ordering::Relaxed);
                load.acknowledged.fetch_add(1, Ordering::Relaxed);
                let latency = began.elapsed();
                acknowledged.push(Acknowledged { at: load.began.elapsed(), latency });
            }
            Err(ClientError::Refused(_)) => result.store(REFUSED, Ordering::Relaxed),
            Err(ClientError::Unknown(_)) => result.store(UNKNOWN, Ordering::Relaxed),
        }
        bar.inc(1);
    }
    acknowledged
}

/// Runs a client, which reads the next key until all keys are read. Counts lost keys and wrong
/// values.
async fn read(load: &Load, bar: &ProgressBar) -> Result<(), ClientError> {
    while let Some((number, result)) = load.take_next() {
        match (load.client.get(Load::key(number)).await?, result.load(Ordering::Relaxed)) {
            (Some(value), DONE | UNKNOWN) if value == load.value(number) => {}
            (None, REFUSED | UNKNOWN | NOT_TRIED) => {}
            (None, _) => _ = load.lost.fetch_add(1, Ordering::Relaxed),
            (Some(_), _) => _ = load.wrong.fetch_add(1, Ordering::Relaxed),
        }
        bar.inc(1);
    }
    Ok(())
}

/// Computes the rates and latencies of the report.
fn summarize(
    report: &mut Report,
    acknowledged: &mut [Acknowledged],
    events: &Events,
    writes_ended: Duration,
) {
    let rate = |from: Duration, to: Duration| {
        let count = acknowledged.iter().filter(|it| from <= it.at && it.at < to).count();
        (count as f64 / to.saturating_sub(from).as_secs_f64().max(1e-9)).round()
    };
    report.writes_per_second_before = rate(Duration::ZERO, events.killed);
    report.writes_per_second_during = rate(events.killed, events.restarted);
    report.writes_per_second_after = rate(events.restarted, writes_ended);

    acknowledged.sort_by_key(|it| it.at);
    let around_kill = acknowledged.windows(2).filter(|pair| events.killed <= pair[1].at);
    let gaps = around_kill.map(|pair| pair[1].at - pair[0].at.max(events.killed).min(pair[1].at));
    report.leaderless_ms = millis(gaps.max().unwrap_or_default());

    let mut latencies: Vec<Duration> = acknowledged.iter().map(|it| it.latency).collect();
    latencies.sort_unstable();
    let percentile = |percent: usize| latencies.get(latencies.len() * percent / 100).copied();
    report.latency_p50_ms = millis(percentile(50).unwrap_or_default());
    report.latency_p99_ms = millis(percentile(99).unwrap_or_default());
    report.latency_max_ms = millis(latencies.last().copied().unwrap_or_default());
}

fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e5).round() / 1e2
}

/// Measures how often per second one writer can write 4 KiB and call fdatasync on this disk.
#[expect(clippy::disallowed_methods, reason = "the disk is measured")]
fn measure_syncs(folder: &Path) -> io::Result<f64> {
    let path = folder.join("raw");
    let mut file = std::fs::File::create(&path)?;
    // The file gets its full length first, because syncing a growing file also syncs its length.
    file.write_all(&vec![0; RAW_FILE_BYTES as usize])?;
    file.sync_all()?;
    let block = [7; 4096];
    let began = Instant::now();
    let mut count = 0_u32;
    while began.elapsed() < RAW_FOR {
        if (u64::from(count) * 4096).is_multiple_of(RAW_FILE_BYTES) {
            file.rewind()?;
        }
        file.write_all(&block)?;
        file.sync_data()?;
        count += 1;
    }
    std::fs::remove_file(path)?;
    Ok((f64::from(count) / began.elapsed().as_secs_f64()).round())
}

/// Returns a progress bar, which is visible only on a terminal.
fn progress(name: &'static str, count: u64) -> ProgressBar {
    let style = "{msg} {bar:40} {pos}/{len} {per_sec} {eta}";
    let style = ProgressStyle::with_template(style).expect("the template is valid");
    ProgressBar::new(count).with_style(style).with_message(name)
}

/// The node that joins the cluster.
const NEW_NODE: u64 = 4;

/// The time for which a client repeats a request.
const PATIENCE: Duration = Duration::from_secs(30);

const RAW_FILE_BYTES: u64 = 4 << 20;
const RAW_FOR: Duration = Duration::from_millis(500);
