//! Three nodes, each with its own log on the disk. The rows show the time and the syncs that each
//! core needs.

use std::io;
use std::time::Instant;

use bytes::BytesMut;
use quorate_wal::{Config, Wal};
use tempfile::TempDir;

use super::{Cluster, ours, raft};
use crate::check::check;
use crate::folder::folder;
use crate::report::Row;
use crate::rounds::{in_turns, medians, spread};

/// A log, and the number of its syncs.
pub struct Disk {
    wal: Wal,
    syncs: u32,
    /// The size of the largest record so far. Buffers begin with it, so that they need not grow.
    max_record_bytes: usize,
    _folder: TempDir,
}

impl Disk {
    fn open() -> io::Result<Self> {
        let folder = folder()?;
        let (wal, _) = Wal::open(folder.path(), Config::default()).map_err(io::Error::other)?;
        Ok(Self { wal, syncs: 0, max_record_bytes: 0, _folder: folder })
    }

    pub fn write(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        let mut record = BytesMut::with_capacity(self.max_record_bytes);
        encode(&mut record);
        self.max_record_bytes = self.max_record_bytes.max(record.len());
        drop(self.wal.append(record.freeze()).expect("the disk has room"));
    }

    pub fn sync(&mut self) {
        self.syncs += 1;
        self.wal.sync().expect("the disk has no errors");
    }
}

/// Measures commits of entries of 128 bytes, one by one and 64 at a time.
pub fn rows(is_quick: bool) -> io::Result<Vec<Row>> {
    let rounds = if is_quick { 3 } else { 15 };
    CASES.iter().map(|case| row(case, rounds)).collect()
}

struct Case {
    depth: usize,
    floor: f64,
    aim: f64,
}

enum Side {
    Ours,
    Theirs,
}

fn row(case: &Case, rounds: usize) -> io::Result<Row> {
    let depth = case.depth;
    eprintln!("consensus: durable, depth {depth}");
    let samples = in_turns(&mut [Side::Ours, Side::Theirs].map(Some), rounds, |side| match side {
        Side::Ours => measure::<ours::Nodes>(depth, |nodes| &mut nodes.disks),
        Side::Theirs => measure::<raft::Nodes>(depth, |nodes| &mut nodes.disks),
    })?;

    let [ours, peer_value] = medians(&samples, |it| it.time);
    let [our_syncs, their_syncs] = medians(&samples, |it| it.syncs);
    let mut row = Row {
        family: "consensus",
        row: format!("durable commit {ENTRY_BYTES} B, depth {depth}"),
        peer: "raft",
        version: "0.7.0",
        unit: "us/entry",
        ours,
        peer_value,
        spread: spread(&samples, |it| it.time),
        target: Some(case.aim),
        note: format!(
            "syncs of all nodes per 1,000 entries: ours {our_syncs:.0}, theirs {their_syncs:.0}"
        ),
    };
    row.note_floor(case.floor);
    Ok(row)
}

/// The results of one round.
struct Measured {
    /// Microseconds for each entry.
    time: f64,
    /// Syncs of all nodes for 1,000 entries.
    syncs: f64,
}

/// Measures a new cluster after a warm-up.
fn measure<C: Cluster>(depth: usize, disks: fn(&mut C) -> &mut Vec<Disk>) -> io::Result<Measured> {
    let mut nodes = C::elect(depth, ENTRY_BYTES);
    *disks(&mut nodes) = (0..3).map(|_| Disk::open()).collect::<io::Result<_>>()?;
    let applied_before = commit(&mut nodes, depth, WARM_UP_BATCHES);
    let syncs_before = syncs(disks(&mut nodes));

    let start = Instant::now();
    let applied = commit(&mut nodes, depth, BATCHES) - applied_before;
    let time = start.elapsed();

    check("the number of applied entries", applied, (BATCHES * depth) as u64)?;
    let syncs = syncs(disks(&mut nodes)) - syncs_before;
    Ok(Measured {
        time: time.as_secs_f64() * 1e6 / applied as f64,
        syncs: f64::from(syncs) * 1e3 / applied as f64,
    })
}

/// Returns the number of all entries that the leader has applied afterwards.
fn commit(nodes: &mut impl Cluster, depth: usize, batches: usize) -> u64 {
    let mut applied = 0;
    for _ in 0..batches {
        applied = nodes.commit(vec![vec![7; ENTRY_BYTES]; depth]);
    }
    applied
}

fn syncs(disks: &[Disk]) -> u32 {
    disks.iter().map(|disk| disk.syncs).sum()
}

const CASES: [Case; 2] =
    [Case { depth: 1, floor: 1.0, aim: 1.2 }, Case { depth: 64, floor: 1.1, aim: 1.5 }];

const ENTRY_BYTES: usize = 128;

/// Opens our congestion window. At depth 64, it also fills the caches of both sides.
const WARM_UP_BATCHES: usize = 200;

/// Rounds are short, so that both sides meet the same load on a shared disk.
const BATCHES: usize = 500;
