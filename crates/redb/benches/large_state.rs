//! Three processes with a large state: the peak memory and the longest write while it is loaded,
//! overwritten, restarted, copied to an empty node, and saved. Only Linux reports the memory.
//!
//! `STATE_MB=4000 cargo bench -p quorate-redb`. The disk needs five times that room.
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "a benchmark is no library"
)]

use std::cell::Cell;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use futures::future::join_all;
use quorate::{
    Bytes, Client, ClientConfig, Config, Data, DiskMachine, Node, NodeId, OnDisk, Query,
};
use quorate_core::SplitMix64;
use quorate_harness::{Ports, Process, end_with_parent};
use quorate_redb::Redb;
use serde::{Deserialize, Serialize};

/// A command has a first key, and the values of that key and the next ones.
struct Table;

impl DiskMachine for Table {
    type Command = (u64, Bytes);
    type Answer = ();

    fn apply(data: &mut Data, (first, values): (u64, Bytes)) {
        for (key, value) in (first..).zip(values.chunks(VALUE_BYTES)) {
            data.put(key.to_be_bytes(), value);
        }
    }
}

#[derive(Deserialize, Serialize)]
struct Has(u64);

impl Query<OnDisk<Table>> for Has {
    const NAME: &str = "has";
    type Answer = bool;

    fn run(self, data: &Data) -> bool {
        data.get(self.0.to_be_bytes()).is_some()
    }
}

struct Cluster {
    /// First, so that the nodes end before their data is deleted.
    nodes: Vec<Process>,
    /// Three for peers, and three for clients.
    addresses: Vec<String>,
    root: tempfile::TempDir,
    keys: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if let [word, index, addresses @ ..] = &arguments[..]
        && word == "node"
    {
        return serve(index.parse().unwrap(), addresses).await;
    }
    // `cargo test` passes no `--bench`.
    let usual = if arguments.iter().any(|it| it == "--bench") { 200 } else { 1 };
    let megabytes: u64 = env::var("STATE_MB").map_or(usual, |text| text.parse().unwrap());
    let ports = Ports::reserve(6).unwrap();
    let addresses = ports.addresses().iter().map(ToString::to_string).collect();
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster { nodes: Vec::new(), addresses, root, keys: megabytes * 1000 };
    cluster.nodes = (0..3).map(|index| cluster.spawn(index)).collect();
    for index in 0..3 {
        while cluster.client(index).read(Has(0)).await.is_err() {}
    }
    cluster.client(0).transfer(Some(NodeId(1))).await.unwrap();
    println!(
        "| phase | s | writes/s | longest write, s | peak memory, MB | largest directory, MB |"
    );
    cluster.load().await;
    let time = Duration::from_millis(5 * megabytes);
    cluster.measure("overwrite, 64 writers", 64, tokio::time::sleep(time)).await;
    for (phase, loses_directory) in [("restart after kill -9", false), ("refill", true)] {
        cluster.nodes[2].kill().unwrap();
        if loses_directory {
            fs::remove_dir_all(cluster.root.path().join("2")).unwrap();
        }
        cluster.nodes[2] = cluster.spawn(2);
        cluster.measure(phase, 1, cluster.until_complete(2)).await;
    }
    let backup = async {
        let mut backup = cluster.client(0).backup().await.unwrap();
        while backup.next_piece().await.unwrap().is_some() {}
        assert!(backup.info().bytes > megabytes * 1_000_000);
    };
    cluster.measure("backup", 1, backup).await;
}

async fn serve(index: usize, addresses: &[String]) {
    end_with_parent();
    let peers = (1..=3).map(NodeId).zip(addresses);
    let mut config = Config::new(NodeId(index as u64 + 1), index.to_string(), peers);
    config.client_address = Some(addresses[3 + index].clone());
    let node = Node::<OnDisk<Table>>::start_on(config, Redb::new()).await.unwrap();
    node.serve::<Has>();
    node.stopped().await.unwrap();
}

impl Cluster {
    fn spawn(&self, index: usize) -> Process {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["node", &index.to_string()]).args(&self.addresses);
        Process::spawn(command.current_dir(&self.root).stdin(Stdio::piped())).unwrap()
    }

    fn client(&self, index: usize) -> Client<OnDisk<Table>> {
        let mut config = ClientConfig::new([&self.addresses[3 + index]]);
        config.timeout = Duration::from_secs(60);
        Client::new(config).unwrap()
    }

    /// Waits until a node has caught up. A stale read is answered by that node itself.
    async fn until_complete(&self, index: usize) {
        let client = self.client(index);
        loop {
            match client.read_stale(Duration::from_secs(1), Has(self.keys - 1)).await {
                Ok(has_key) => return assert!(has_key),
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    async fn load(&self) {
        let mut firsts = (0..self.keys).step_by(50);
        self.write("load, 50 keys in a write", 16, 50, || firsts.next()).await;
    }

    /// Overwrites random keys until `work` has ended.
    async fn measure(&self, phase: &str, writers: usize, work: impl Future) {
        let is_running = Cell::new(true);
        let mut random = SplitMix64::new(phase.len() as u64);
        let keys = || is_running.get().then(|| random.below(self.keys));
        tokio::join!(self.write(phase, writers, 1, keys), async {
            work.await;
            is_running.set(false);
        });
    }

    async fn write(
        &self,
        phase: &str,
        writers: usize,
        values: usize,
        keys: impl FnMut() -> Option<u64>,
    ) {
        let client = self.client(0);
        let values = Bytes::from(vec![7; values * VALUE_BYTES]);
        let keys = std::cell::RefCell::new(keys);
        let next_key = || keys.borrow_mut()();
        let writer = async |_| {
            let mut waits = Vec::new();
            while let Some(key) = next_key() {
                let began = Instant::now();
                client.write((key, values.clone())).await.unwrap();
                waits.push(began.elapsed());
            }
            waits
        };
        let began = Instant::now();
        let waits = join_all((0..writers).map(writer)).await.concat();
        let seconds = began.elapsed().as_secs_f64();
        let rate = waits.len() as f64 / seconds;
        let longest = waits.into_iter().max().unwrap_or_default().as_secs_f64();
        let memory = match self.nodes.iter().filter_map(Process::peak_resident_bytes).max() {
            Some(bytes) => (bytes / 1_000_000).to_string(),
            None => "needs Linux".to_owned(),
        };
        let disk = (0..3).map(|index| self.used_bytes(index)).max().unwrap() / 1_000_000;
        println!("| {phase} | {seconds:.1} | {rate:.0} | {longest:.2} | {memory} | {disk} |");
    }

    fn used_bytes(&self, index: usize) -> u64 {
        let files = fs::read_dir(self.root.path().join(index.to_string())).unwrap().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
    }
}

const VALUE_BYTES: usize = 1000;
