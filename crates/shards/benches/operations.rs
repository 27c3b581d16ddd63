//! Measures what backups and restarts cost a cluster of three processes, with 64 ranges on redb.
//!
//! `cargo bench --profile release -p quorate-shards --bench operations`. Memory needs Linux.

#![expect(clippy::print_stdout, clippy::disallowed_methods, reason = "it reports real times")]

use std::ops::Range;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, io};

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::{ClientConfig, Config, Data, DiskMachine, NodeId, OnDisk};
use quorate_core::SplitMix64;
use quorate_harness::Ports;
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};
use tempfile::TempDir;
use tokio::time::sleep;

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Client = quorate_shards::Client<OnDisk<Value>>;

struct Value;

/// Each node stops when its standard input closes, so none outlives the benchmark.
struct Cluster {
    nodes: Vec<Child>,
    ports: Ports,
    directory: TempDir,
}

#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Stop,
    Kill,
}

impl DiskMachine for Value {
    type Command = String;
    type Answer = ();

    fn apply(data: &mut Data, value: String) {
        data.put("", value);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    match &arguments[..] {
        [role, id, directory, addresses @ ..] if role == "node" => {
            run_node(id.parse()?, directory, addresses).await
        }
        // `cargo test` passes no such argument.
        _ if arguments.iter().any(|argument| argument == "--bench") => {
            let mut cluster = Cluster::start()?;
            compare_restarts(&mut cluster).await?;
            compare_memory(&mut cluster).await?;
            compare_writes(&cluster.client(0..3)?).await?;
            for node in 0..3 {
                cluster.end(node, Ending::Kill).await?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

async fn run_node(id: usize, directory: &str, addresses: &[String]) -> Outcome<()> {
    let peers = (0..3).map(|node| NodeId(node + 1)).zip(addresses);
    let mut config = Config::new(NodeId(id as u64 + 1), directory, peers);
    config.client_address = Some(addresses[3 + id].clone());
    let store = Redb::new().with_cache_bytes(CACHE_BYTES);
    let node = Shards::<OnDisk<Value>>::start(config, Layout::hashed(64), store).await?;

    tokio::task::spawn_blocking(|| io::stdin().read_line(&mut String::new())).await??;
    node.stop().await;
    Ok(())
}

async fn compare_restarts(cluster: &mut Cluster) -> Outcome<()> {
    let stop = longest_write(cluster, Ending::Stop).await?;
    let kill = longest_write(cluster, Ending::Kill).await?;
    println!(
        "longest write in a rolling restart: {stop:.2?} with stop, {kill:.2?} with kill -9: {:.3}",
        stop.div_duration_f64(kill)
    );
    Ok(())
}

/// Restarts each node, while a client writes at the other ones.
async fn longest_write(cluster: &mut Cluster, ending: Ending) -> Outcome<Duration> {
    let mut longest = Duration::ZERO;
    for node in 0..3 {
        let client = cluster.client((0..3).filter(|other| *other != node))?;
        fill(&client, 0..1000, 256).await?;

        let restart = async {
            cluster.end(node, ending).await?;
            sleep(Duration::from_secs(1)).await;
            cluster.nodes[node] = cluster.spawn(node)?;
            Ok(())
        };
        let (latencies, ()) =
            tokio::try_join!(write_for(&client, 4, Duration::from_secs(7)), restart)?;
        longest = latencies.into_iter().fold(longest, Duration::max);
    }
    Ok(longest)
}

async fn compare_memory(cluster: &mut Cluster) -> Outcome<()> {
    let (small, small_peak) = peak_memory(cluster, 0..KEYS / 10).await?;
    let (large, large_peak) = peak_memory(cluster, KEYS / 10..KEYS).await?;
    println!(
        "peak memory of a node in a backup: {small_peak} KiB for {small} bytes, {large_peak} KiB \
         for {large} bytes: {:.2}",
        f64::from(large_peak) / f64::from(small_peak)
    );
    Ok(())
}

/// Adds `keys`. Returns the size of a backup, and the highest resident memory of any node in KiB.
async fn peak_memory(cluster: &mut Cluster, keys: Range<u64>) -> Outcome<(u64, u32)> {
    fill(&cluster.client(0..3)?, keys, 1000).await?;
    sleep(Duration::from_secs(3)).await;

    // The memory that the allocator keeps from the load would hide that of the backup.
    for node in 0..3 {
        cluster.end(node, Ending::Kill).await?;
    }
    for node in 0..3 {
        cluster.nodes[node] = cluster.spawn(node)?;
    }
    sleep(Duration::from_secs(6)).await;
    for node in &cluster.nodes {
        // This resets the peak.
        fs::write(format!("/proc/{}/clear_refs", node.id()), "5")?;
    }

    let bytes = back_up(&cluster.client(0..3)?).await?;
    let mut peak = 0;
    for node in &cluster.nodes {
        let status = fs::read_to_string(format!("/proc/{}/status", node.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("");
        peak = line.trim_end_matches("kB").trim().parse::<u32>()?.max(peak);
    }
    Ok((bytes, peak))
}

/// The two cases take turns, because the speed of a shared machine drifts.
async fn compare_writes(client: &Client) -> Outcome<()> {
    let turn = Duration::from_secs(4);
    let mut alone = 0;
    let mut beside = 0;
    let mut bytes = 0;
    let mut backup = client.backup().await?;
    write_for(client, 64, turn).await?;

    for _ in 0..TURNS {
        alone += write_for(client, 64, turn).await?.len() as u64;

        let end = Instant::now() + turn;
        let backups = async {
            while Instant::now() < end {
                match backup.next_piece().await? {
                    Some(piece) => bytes += piece.len() as u64,
                    None => backup = client.backup().await?,
                }
            }
            Ok(())
        };
        beside += tokio::try_join!(write_for(client, 64, turn), backups)?.0.len() as u64;
    }

    let seconds = TURNS * turn.as_secs();
    println!(
        "writes a second: {} during a backup of {} KB/s, {} without: {:.2}",
        beside / seconds,
        bytes / seconds / 1000,
        alone / seconds,
        beside as f64 / alone as f64
    );
    Ok(())
}

async fn back_up(client: &Client) -> Outcome<u64> {
    let mut backup = client.backup().await?;
    while backup.next_piece().await?.is_some() {}
    Ok(backup.info().bytes)
}

async fn fill(client: &Client, keys: Range<u64>, bytes: usize) -> Outcome<()> {
    let write = |key: u64| client.write(key.to_be_bytes(), "x".repeat(bytes));
    Ok(stream::iter(keys).map(Ok).try_for_each_concurrent(256, write).await?)
}

/// Writes 256 bytes at random keys, and returns the latency of each write.
async fn write_for(client: &Client, writers: u64, time: Duration) -> Outcome<Vec<Duration>> {
    let end = Instant::now() + time;
    let write = async |seed| {
        let mut random = SplitMix64::new(seed);
        let mut latencies = Vec::new();
        while Instant::now() < end {
            let start = Instant::now();
            client.write(random.below(KEYS / 10).to_be_bytes(), "x".repeat(256)).await?;
            latencies.push(start.elapsed());
        }
        Outcome::Ok(latencies)
    };
    Ok(try_join_all((0..writers).map(write)).await?.concat())
}

impl Cluster {
    fn start() -> Outcome<Self> {
        let mut cluster =
            Self { nodes: Vec::new(), ports: Ports::reserve(6)?, directory: TempDir::new()? };
        cluster.nodes = (0..3).map(|node| cluster.spawn(node)).collect::<Result<_, _>>()?;
        Ok(cluster)
    }

    async fn end(&mut self, node: usize, ending: Ending) -> Outcome<()> {
        let process = &mut self.nodes[node];
        if ending == Ending::Kill {
            process.kill()?;
        }
        process.stdin = None;

        while process.try_wait()?.is_none() {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    fn spawn(&self, node: usize) -> io::Result<Child> {
        Command::new(env::current_exe()?)
            .args(["node", &node.to_string()])
            .arg(self.directory.path().join(node.to_string()))
            .args(self.ports.addresses().iter().map(ToString::to_string))
            .stdin(Stdio::piped())
            .spawn()
    }

    fn client(&self, nodes: impl Iterator<Item = usize>) -> Outcome<Client> {
        let mut config = ClientConfig::new(nodes.map(|node| self.ports.addresses()[3 + node]));
        config.timeout = Duration::from_secs(30);
        Ok(Client::new(config)?)
    }
}

const KEYS: u64 = 150_000;
/// Even the small backup fills this cache, so the peaks differ only by the backup itself.
const CACHE_BYTES: usize = 4 << 20;
const TURNS: u64 = 5;
