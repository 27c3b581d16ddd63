//! Replicated Log: a counter that three processes replicate with Raft, over TCP and real files.
//!
//! All three processes are killed repeatedly, as by `kill -9`: while they add, and while they
//! replay their logs and take a snapshot each millisecond. No acknowledged addition is lost, and
//! all nodes end with the same sum.
//!
//! ```text
//! cargo example consensus_counter
//! ```

use std::collections::BTreeMap;
use std::env;
use std::error::Error;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::raft::{Config, Delivery, Raft, Record, Recovered};
use quorate_consensus::{Index, Membership, NodeId, Outcome, Payload, Proposals};
use quorate_core::{Instant, Storage as _, Timer as _};
use quorate_raft_store::RaftStore;
use quorate_transport::tcp::{self, tcp};
use quorate_transport::{Application, Driver, TokioTimer, drive};
use quorate_wal::RecordStore;
use tokio::net::TcpSocket;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if let [id, ports, folder, task] = &arguments[..] {
        return run_node(id.parse()?, ports, Path::new(folder), task);
    }
    let folder = tempfile::tempdir()?;
    let ports = [reserve_port()?, reserve_port()?, reserve_port()?];
    let addresses: Vec<String> = ports.iter().map(|(address, _)| address.to_string()).collect();
    let start = |task: &str| -> Result<Vec<Node>> {
        let start = |id: usize| Node::start(id, &addresses.join(","), folder.path(), task);
        (1..=3).map(start).collect()
    };
    let mut acknowledged = 0;
    for round in 0..ROUNDS {
        let nodes = start("add")?;
        wait(Duration::from_secs(1));
        for node in nodes {
            acknowledged += node.kill()?.acknowledged;
        }
        let nodes = start("snapshot")?;
        while !nodes.iter().any(|node| node.last_report().last_applied > 0) {
            wait(Duration::from_micros(100));
        }
        wait(Duration::from_millis(2 * round));
        for node in nodes {
            node.kill()?;
        }
        println!("round {round}: {acknowledged} acknowledged additions");
    }
    let nodes = start("snapshot")?;
    let mut reports = Vec::new();
    for _ in 0..300 {
        wait(Duration::from_millis(100));
        reports = nodes.iter().map(Node::last_report).collect::<Vec<_>>();
        let last_applied = reports[0].last_applied;
        let is_ready = |it: &Report| it.is_idle && it.last_applied == last_applied;
        if reports.iter().all(is_ready) {
            break;
        }
    }
    for node in nodes {
        node.kill()?;
    }
    println!("after the last restart: {reports:?}");
    assert!(acknowledged > 0 && acknowledged <= reports[0].sum, "additions are lost");
    assert!(reports.iter().all(|it| it.is_idle && it.sum == reports[0].sum), "the nodes differ");
    Ok(())
}

/// A process of the cluster.
struct Node {
    child: Child,
    last_report: Arc<Mutex<Report>>,
    reader: JoinHandle<()>,
}

/// The state that a node prints each millisecond.
#[derive(Clone, Copy, Debug, Default)]
struct Report {
    /// Additions that this node proposed, and that were committed.
    acknowledged: u64,
    last_applied: u64,
    sum: u64,
    /// Whether the node has applied its whole log, and knows the leader.
    is_idle: bool,
}

impl Node {
    fn start(id: usize, ports: &str, folder: &Path, task: &str) -> Result<Self> {
        let mut child = Command::new(env::current_exe()?)
            .args([&id.to_string(), ports])
            .arg(folder.join(id.to_string()))
            .arg(task)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        let last_report = Arc::new(Mutex::new(Report::default()));
        let shared = Arc::clone(&last_report);
        let reader = thread::Builder::new().spawn(move || {
            for report in lines.map_while(|line| Report::parse(&line.ok()?)) {
                *shared.lock() = report;
            }
        })?;
        Ok(Self { child, last_report, reader })
    }

    fn last_report(&self) -> Report {
        *self.last_report.lock()
    }

    /// Kills the process at once, and returns its last report.
    fn kill(mut self) -> Result<Report> {
        self.child.kill()?;
        self.child.wait()?;
        self.reader.join().map_err(|_| "the reader has panicked")?;
        let report = *self.last_report.lock();
        Ok(report)
    }
}

impl Report {
    /// Parses a line. Returns `None` if the line is incomplete, because the node was killed.
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ').map(str::parse);
        let mut next = || words.next()?.ok();
        let acknowledged = next()?;
        let last_applied = next()?;
        let sum = next()?;
        Some(Self { acknowledged, last_applied, sum, is_idle: next()? == 1 })
    }
}

/// The replicated state of a node, and its pending proposals.
struct Counter {
    sum: u64,
    last_applied: Index,
    acknowledged: u64,
    proposals: Proposals<()>,
}

impl Application<Raft> for Counter {
    fn deliver(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Committed(entries) => {
                for entry in entries {
                    self.last_applied = entry.index;
                    self.sum += u64::from(matches!(entry.payload, Payload::Data(_)));
                    let settled = self.proposals.settle(&entry);
                    let done = settled.iter().filter(|(_, it)| *it == Outcome::Committed);
                    self.acknowledged += done.count() as u64;
                }
            }
            // The snapshot has 8 bytes, and is delivered in one piece.
            Delivery::Snapshot { meta, data, .. } => {
                self.proposals.settle_snapshot(meta.last);
                self.last_applied = meta.last.index;
                self.sum = data[..].try_into().map_or(0, u64::from_le_bytes);
            }
            Delivery::Read { .. } | Delivery::Transferred { .. } => {}
        }
    }
}

impl Counter {
    fn add(&mut self, raft: &mut Raft, now: Instant) {
        for _ in 0..ADDITIONS {
            let Ok(entry) = raft.propose(now, Bytes::from_static(b"+1")) else { return };
            self.proposals.insert(entry, ()).expect("there is no limit");
        }
    }

    /// Writes a snapshot, unless the newest one has the same state.
    fn write_snapshot(&self, raft: &mut Raft, now: Instant) {
        if raft.begin_snapshot(raft.status().last_delivered).is_ok() {
            let state = Bytes::copy_from_slice(&self.sum.to_le_bytes());
            // If the disk is too slow for this snapshot, the next call tries again.
            _ = raft.write_snapshot(now, state, true);
        }
    }
}

#[tokio::main]
async fn run_node(id: u64, ports: &str, folder: &Path, task: &str) -> Result {
    // The standard input ends when the parent process ends. Then this process ends too.
    thread::Builder::new().spawn(|| {
        _ = io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    })?;
    let addresses = ports.split(',').map(str::parse).collect::<std::result::Result<Vec<_>, _>>()?;
    let peers: BTreeMap<NodeId, SocketAddr> = (1..).map(NodeId).zip(addresses).collect();
    let id = NodeId(id);
    let generation = generation()?;
    let (tcp, sockets) = tcp(tcp::Config::new(id, peers[&id], peers.clone(), generation))?;

    let mut config = Config::new(id);
    config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
    config.heartbeat_interval = Duration::from_millis(50);
    // Much smaller than the log, so that old entries are read from the disk.
    config.cached_bytes = 4096;
    // Small messages, so that the node runs commands while it sends its log.
    config.max_append_bytes = 1024;
    let (records, _) = RecordStore::<Record>::open(folder, quorate_wal::Config::default())?;
    let storage = RaftStore::new(records)?;
    let replayed = storage.replay().collect::<std::result::Result<Vec<_>, _>>()?;
    let now = TokioTimer::new().now();
    let raft = if replayed.is_empty() {
        Raft::new(config, Membership::of(peers.into_keys()), generation, now)?
    } else {
        Raft::restore(config, replayed, Recovered::default(), generation, now)?
    };

    let proposals = Proposals::new(usize::MAX);
    let counter = Counter { sum: 0, last_applied: Index::ZERO, acknowledged: 0, proposals };
    let (driver, handle) = Driver::new(raft, counter, 1024);
    let adds = task.contains("add");
    let takes_snapshots = task.contains("snapshot");
    let each_millisecond = async {
        loop {
            tokio::time::sleep(Duration::from_millis(1)).await;
            let update = move |raft: &mut Raft, counter: &mut Counter, now| {
                if takes_snapshots {
                    counter.write_snapshot(raft, now);
                }
                if adds {
                    counter.add(raft, now);
                }
                let status = raft.status();
                let is_idle = status.last_index == counter.last_applied && status.leader.is_some();
                let Counter { acknowledged, last_applied, sum, .. } = counter;
                format!("{acknowledged} {last_applied} {sum} {}", u8::from(is_idle))
            };
            if let Ok(call) = handle.with(update) {
                let report = call.await?;
                println!("{report}");
            }
        }
    };
    tokio::select! {
        driven = drive(driver, tcp, storage, TokioTimer::new()) => Ok(driven?),
        () = sockets => Ok(()),
        ended = each_millisecond => ended,
    }
}

/// Reserves a free port with a socket that is bound, but does not listen. On Linux, a server can
/// still listen at that port. Other systems need the socket to be closed first.
fn reserve_port() -> io::Result<(SocketAddr, Option<TcpSocket>)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    let reservation = if cfg!(target_os = "linux") { Some(socket) } else { None };
    Ok((address, reservation))
}

/// Returns a number that rises with every start of the process.
#[expect(clippy::disallowed_methods, reason = "the generation is the time of the start")]
fn generation() -> Result<u64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(u64::try_from(now.as_millis())? << 16)
}

#[expect(clippy::disallowed_methods, reason = "the processes run in real time")]
fn wait(time: Duration) {
    thread::sleep(time);
}

/// How often all nodes are killed in each of the two tasks.
const ROUNDS: u64 = 8;

/// Additions that a leader proposes each millisecond.
const ADDITIONS: u32 = 10;
