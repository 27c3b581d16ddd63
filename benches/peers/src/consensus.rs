//! Compares replicated logs: three nodes run in one thread, pass messages by value, and write to
//! disks that take no time. The remaining time is that of the protocol cores.

mod clients;
mod disk;
mod driven;
mod idle;
mod omnipaxos;
mod openraft;
mod ours;
mod quorum;
mod raft;
mod raft_io;
mod register;

use std::io;
use std::time::Instant;

use crate::report::{Results, Row, median};
use crate::rounds::Spread;

/// Three nodes with a leader.
pub trait Cluster {
    /// Starts the nodes and elects a leader. The benchmark will propose `depth` entries at a time,
    /// each of `bytes`.
    fn elect(depth: usize, bytes: usize) -> Self
    where
        Self: Sized;

    /// Proposes all `payloads` to the leader, and delivers messages until there are none left.
    /// Returns the number of all entries that the leader has applied.
    fn commit(&mut self, payloads: Vec<Vec<u8>>) -> u64;

    /// Makes a linearizable read at the leader. Returns `false` if the library has none.
    fn read(&mut self) -> bool {
        false
    }

    /// Tells the followers which entries are committed. Returns the number of applied entries of
    /// each node.
    fn finish(&mut self) -> Vec<u64>;
}

/// A library in the comparison.
struct Peer {
    name: &'static str,
    version: &'static str,
    elect: fn(usize, usize) -> Box<dyn Cluster>,
    /// The smallest ratios that are good enough, at depths 64 and 1.
    targets: [f64; 2],
}

const PEERS: [Peer; 4] = [
    Peer { name: "ours", version: "", elect: boxed::<ours::Nodes>, targets: [1.0, 1.0] },
    Peer { name: "raft", version: "0.7.0", elect: boxed::<raft::Nodes>, targets: [3.0, 2.0] },
    Peer {
        name: "omnipaxos",
        version: "0.2.4",
        elect: boxed::<omnipaxos::Nodes>,
        targets: [1.2, 1.2],
    },
    Peer { name: "raft-io", version: "1.0.0", elect: boxed::<raft_io::Nodes>, targets: [2.0, 1.2] },
];

fn boxed<C: Cluster + 'static>(depth: usize, bytes: usize) -> Box<dyn Cluster> {
    Box::new(C::elect(depth, bytes))
}

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = rounds(is_quick);
    let mut rows = Vec::new();
    for bytes in [128, 16, 1024, 65536] {
        for depth in [64, 1, 16, 1024] {
            if !is_quick || bytes == 128 && depth <= 64 {
                rows.extend(commit(bytes, depth, rounds));
            }
        }
    }
    rows.extend(read(rounds));
    rows.extend(register::rows(rounds));
    rows.extend(clients::rows(rounds));
    rows.extend(quorum::rows(rounds));
    rows.push(idle::row(if is_quick { 1000 } else { 10_000 }));
    rows.extend(disk::rows(is_quick)?);
    Ok(Results { rows, ..Results::default() })
}

/// Runs the commits in memory that have a floor.
pub fn run_memory(is_quick: bool) -> io::Result<Results> {
    let rounds = rounds(is_quick);
    Ok([commit(128, 64, rounds), commit(128, 1, rounds), commit(16, 64, rounds)].concat().into())
}

/// Runs the durable commits.
pub fn run_durable(is_quick: bool) -> io::Result<Results> {
    Ok(disk::rows(is_quick)?.into())
}

const fn rounds(is_quick: bool) -> usize {
    if is_quick { 3 } else { 5 }
}

/// Measures commits of entries of `bytes`, `depth` at a time.
fn commit(bytes: usize, depth: usize, rounds: usize) -> Vec<Row> {
    // This takes some tenths of a second, and three nodes can keep it in memory.
    let count = (COMMITTED_BYTES / bytes).min(COMMITTED_MAX).max(depth) / depth * depth;
    let measure = |peer: &Peer| {
        let mut cluster = (peer.elect)(depth, bytes);
        let before = cluster.finish()[0];
        let mut left = count;
        let start = Instant::now();
        while 0 < left {
            left -= depth;
            let applied = cluster.commit(vec![vec![7; bytes]; depth]);
            assert_eq!(applied - before, (count - left) as u64, "{}", peer.name);
        }
        let elapsed = start.elapsed().as_secs_f64() * 1e9 / count as f64;
        let applied = cluster.finish();
        assert!(applied.iter().all(|it| *it == applied[0]), "{} {applied:?}", peer.name);
        elapsed
    };
    let target = |peer: &Peer| match (bytes, depth) {
        (128, 64) => Some(peer.targets[0]),
        (128, 1) => Some(peer.targets[1]),
        (16, 64) if peer.name == "omnipaxos" => Some(1.2),
        _ => None,
    };
    // raft-io is the last peer. It is faster than ours only for single small entries.
    let peers = if depth == 1 && bytes <= 128 { &PEERS[..] } else { &PEERS[..PEERS.len() - 1] };
    let row = format!("commit {bytes} B, depth {depth}");
    let mut rows = compare(&row, "ns/entry", peers, rounds, measure, target);

    for row in &mut rows {
        let floor = match (bytes, depth, row.peer) {
            (128, 64, "raft") => 2.5,
            (16, 64, "omnipaxos") | (128, 1, "raft-io") => 0.9,
            _ => continue,
        };
        row.note_floor(floor);
    }
    rows
}

/// Measures reads that follow one another. Each one contacts a quorum.
fn read(rounds: usize) -> Vec<Row> {
    let measure = |peer: &Peer| {
        let mut cluster = (peer.elect)(1, 128);
        cluster.commit(vec![vec![7; 128]]);
        let start = Instant::now();
        for _ in 0..READS {
            if !cluster.read() {
                return f64::NAN;
            }
        }
        start.elapsed().as_secs_f64() * 1e9 / f64::from(READS)
    };
    let target = |peer: &Peer| (peer.name == "raft").then_some(2.0);
    compare("linearizable read", "ns/read", &PEERS, rounds, measure, target)
}

/// Measures `peers`, of which ours is the first, in alternating rounds. Returns one row for each
/// other one.
fn compare(
    row: &str,
    unit: &'static str,
    peers: &[Peer],
    rounds: usize,
    measure: impl Fn(&Peer) -> f64,
    target: impl Fn(&Peer) -> Option<f64>,
) -> Vec<Row> {
    eprintln!("consensus: {row}");
    let mut values = vec![Vec::new(); peers.len()];
    for round in 0..rounds {
        for turn in 0..peers.len() {
            let index = (round + turn) % peers.len();
            values[index].push(measure(&peers[index]));
        }
    }
    let rows = peers.iter().zip(&values).skip(1).filter(|(_, theirs)| !theirs[0].is_nan());
    rows.map(|(peer, theirs)| Row {
        family: "consensus",
        row: row.to_owned(),
        peer: peer.name,
        version: peer.version,
        unit,
        ours: median(values[0].clone()),
        peer_value: median(theirs.clone()),
        spread: Spread::of(&values[0], theirs),
        target: target(peer),
        note: String::new(),
    })
    .collect()
}

const COMMITTED_BYTES: usize = 256 << 20;
const COMMITTED_MAX: usize = 100_000;
const READS: u32 = 20_000;
