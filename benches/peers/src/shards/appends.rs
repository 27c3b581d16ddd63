//! Durable appends to the logs of 1,000 groups, and the reopening of their store.

use std::io;
use std::path::Path;
use std::time::Instant;

use bytes::Bytes;
use futures::executor::block_on;
use quorate_consensus::groups::{OfReplica, Record, ReplicaId};
use quorate_consensus::raft::{self as our_raft, Answer, Query};
use quorate_consensus::{Entry, Index, Payload, Term};
use quorate_core::{Storage as _, WriteId};
use quorate_raft_store::GroupStore;
use raft::eraftpb;
use raft_engine::{Engine, LogBatch};

use super::load::{CLIENTS, draws, payload};
use super::{Outcome, alternate, directory, engine, ensure, medians, row};
use crate::adapters::raft::Entries;
use crate::report::{Results, Row, peer, short};
use crate::rounds::Spread;

/// Runs the rows for raft-engine.
pub fn run(is_quick: bool) -> io::Result<Results> {
    eprintln!("shards: appends");
    let rounds = if is_quick { 1 } else { 5 };
    let count = if is_quick { 32_000 } else { 192_000 };
    let appends = plan(count);
    let sides = [Side::Ours, Side::NewFiles, Side::RecycledFiles, Side::OursWithThread];
    let samples = alternate(rounds, &sides, |side| match side {
        Side::Ours => measure(&appends, Ours::without_thread),
        Side::OursWithThread => measure(&appends, Ours::open),
        Side::NewFiles => measure(&appends, engine::open),
        Side::RecycledFiles => measure(&appends, |path| engine::with_recycled_files(path, count)),
    })?;
    let append = medians(&samples, |it| it.append_micros);
    let reopen = medians(&samples, |it| it.reopen_millis);
    let engine = peer("raft-engine", "0.4.2", 1.0);
    let name = format!("reopen 1,000 groups with {},000 entries", count / 1000);
    let best = if append[1] < append[2] { 1 } else { 2 };
    let note = format!(
        "theirs: {} us with new files, {} us with recycled ones; ours with a thread: {} us",
        short(append[1]),
        short(append[2]),
        short(append[3])
    );
    let times = |side: usize| Vec::from_iter(samples[side].iter().map(|it| it.append_micros));
    let mut durable = Row {
        spread: Spread::of(&times(0), &times(best)),
        target: Some(1.3),
        note,
        ..row("durable append, 1,000 groups", engine, "us/entry", append[0], append[best])
    };
    durable.note_floor(0.9);

    let crashed = medians(&samples, |it| it.recover_millis);
    let reopen_note =
        format!("without a clean close: {} ms and {} ms", short(crashed[0]), short(crashed[1]));
    let rows = vec![
        durable,
        // With recycled files, raft-engine would also check the entry that fills its first file.
        Row { note: reopen_note, ..row(&name, engine, "ms", reopen[0], reopen[1]) },
    ];
    Ok(Results { rows, ..Results::default() })
}

enum Side {
    Ours,
    NewFiles,
    RecycledFiles,
    OursWithThread,
}

struct Append {
    group: u32,
    index: u64,
    data: Bytes,
}

fn plan(count: u64) -> Vec<Append> {
    let mut last_indexes = vec![0; GROUPS];
    let mut appends = Vec::new();
    for (seed, group) in (0..).zip(draws(0, count, GROUPS as u64)) {
        let index = &mut last_indexes[group as usize];
        *index += 1;
        appends.push(Append { group: group as u32, index: *index, data: payload(seed).into() });
    }
    appends
}

struct Sample {
    append_micros: f64,
    /// The opening after the log was only dropped.
    recover_millis: f64,
    reopen_millis: f64,
}

fn measure<L: SharedLog>(
    appends: &[Append],
    create: impl Fn(&Path) -> Outcome<L>,
) -> Outcome<Sample> {
    let directory = directory()?;
    let mut log = create(directory.path())?;
    let start = Instant::now();
    for batch in appends.chunks(CLIENTS as usize) {
        log.append_durably(batch)?;
    }
    let append_micros = start.elapsed().as_secs_f64() * 1e6 / appends.len() as f64;
    drop(log);

    let start = Instant::now();
    let log = L::open(directory.path())?;
    let recover_millis = start.elapsed().as_secs_f64() * 1e3;
    log.close()?;

    let start = Instant::now();
    let log = L::open(directory.path())?;
    let reopen_millis = start.elapsed().as_secs_f64() * 1e3;

    let mut written = vec![Vec::new(); GROUPS];
    for append in appends {
        written[append.group as usize].push(append.data.clone());
    }
    for (group, written) in (0..).zip(written) {
        let found = log.read(group, written.len() as u64)?;
        ensure(found == written, "a reopened log has other entries than were written")?;
    }
    Ok(Sample { append_micros, recover_millis, reopen_millis })
}

trait SharedLog: Sized {
    fn open(directory: &Path) -> Outcome<Self>;

    fn close(self) -> Outcome<()>;

    /// Writes `batch` with one sync.
    fn append_durably(&mut self, batch: &[Append]) -> Outcome<()>;

    /// Returns the data of the first `count` entries of `group`.
    fn read(&self, group: u32, count: u64) -> Outcome<Vec<Bytes>>;
}

struct Ours {
    store: GroupStore,
    last_write: WriteId,
}

impl Ours {
    /// Opens a store whose caller syncs, as that of raft-engine does.
    fn without_thread(directory: &Path) -> Outcome<Self> {
        let disk = quorate_wal::Directory::new(directory)?;
        let (store, _) = GroupStore::open_inline(disk, Self::config())?;
        Ok(Self { store, last_write: WriteId(0) })
    }

    fn config() -> quorate_wal::Config {
        let mut config = quorate_wal::Config::default();
        // The size of the files of raft-engine, which has no cache of entries either.
        config.segment_bytes = 16 << 20;
        config.tail_cache_bytes = 0;
        config
    }
}

impl SharedLog for Ours {
    fn open(directory: &Path) -> Outcome<Self> {
        let (store, _) = GroupStore::open(directory, Self::config())?;
        Ok(Self { store, last_write: WriteId(0) })
    }

    fn close(self) -> Outcome<()> {
        Ok(self.store.wal().clone().close()?)
    }

    fn append_durably(&mut self, batch: &[Append]) -> Outcome<()> {
        for append in batch {
            let payload = Payload::Data(append.data.clone());
            let entry = Entry { index: Index(append.index), term: Term(1), payload };
            let replica = ReplicaId { node: 1, number: append.group };
            let record = Record::Raft { replica, record: our_raft::Record::Entries(vec![entry]) };
            self.last_write.0 += 1;
            self.store.append(self.last_write, record)?;
        }
        let durable = block_on(self.store.sync())?;
        ensure(durable == self.last_write, "a sync has left out a write")
    }

    fn read(&self, group: u32, count: u64) -> Outcome<Vec<Bytes>> {
        let replica = ReplicaId { node: 1, number: group };
        let mut found = Vec::new();
        while (found.len() as u64) < count {
            let range = Index(found.len() as u64 + 1)..Index(count + 1);
            let query = OfReplica { replica, output: Query::Entries { range, max_bytes: 1 << 20 } };
            let Answer::Entries(entries) = block_on(self.store.fetch(query))? else { break };
            for entry in entries {
                let Payload::Data(data) = entry.payload else {
                    return Err("an entry has lost its data".into());
                };
                found.push(data);
            }
        }
        Ok(found)
    }
}

impl SharedLog for Engine {
    fn open(directory: &Path) -> Outcome<Self> {
        engine::open(directory)
    }

    fn close(self) -> Outcome<()> {
        Ok(self.sync()?)
    }

    fn append_durably(&mut self, batch: &[Append]) -> Outcome<()> {
        let mut log_batch = LogBatch::with_capacity(batch.len());
        for append in batch {
            let data = append.data.clone();
            let entry = eraftpb::Entry { index: append.index, term: 1, data, ..Default::default() };
            log_batch.add_entries::<Entries>(append.group.into(), &[entry])?;
        }
        self.write(&mut log_batch, true)?;
        Ok(())
    }

    fn read(&self, group: u32, count: u64) -> Outcome<Vec<Bytes>> {
        let mut entries = Vec::new();
        self.fetch_entries_to::<Entries>(group.into(), 1, count + 1, None, &mut entries)?;
        Ok(entries.into_iter().map(|entry| entry.data).collect())
    }
}

const GROUPS: usize = 1_000;
