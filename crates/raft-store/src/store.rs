//! The storage of a Raft node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate_consensus::raft::{self, Answer, Query, Raft, Record};
use quorate_consensus::{Entry, Index, LogId, Membership};
use quorate_core::{Disk, Instant, Storage, StorageError, WriteId};
use quorate_wal::data_dir::Place;
use quorate_wal::{Ack, Batch, Directory, IoThread, OpenError, RecordStore, Recovered, WriteError};

use crate::positions::{Positions, Start};
use crate::worker::Worker;

/// The storage of one Raft node. Clones share the same log. Dropping the last one closes the log,
/// and loses the records that were not synced.
///
/// ```text
/// wal index   1          2            3            4               5              6
/// record      term=1     [1@1 2@1]    [3@1 4@1]    snapshot 2@1    snapshot, end  compact to 3
/// kept                                ^ from the first needed entry or the first piece on
/// ```
///
/// One log has all records in the order of their writes, including snapshots. Once a snapshot is
/// durable, the driver reports which records are no longer needed. They are removed, except entries
/// that followers may still request. The state of the log (`Wal::state`) keeps the information that
/// would be lost with them: the hard state at that position, and the index of the first entry.
///
/// The log has a thread for syncs. Another thread reads and removes records, so that a slow disk
/// does not delay heartbeats.
///
/// # Invariants
///
/// - A record is removed only after a durable snapshot has replaced it.
/// - A restart receives every durable record that it needs, or fails with an error.
///
/// # Examples
///
/// A node keeps its term across a restart. The loop does the work of `quorate_transport::drive`.
///
/// ```
/// use futures::executor::block_on;
/// use quorate_consensus::raft::{Config, Raft};
/// use quorate_consensus::{Instant, Membership, NodeId};
/// use quorate_core::{Output, Protocol as _, Storage as _};
/// use quorate_raft_store::RaftStore;
///
/// let directory = tempfile::tempdir()?;
/// let config = Config::new(NodeId(1));
/// let seed = 42;
/// let now = Instant::default();
///
/// let (store, _) = RaftStore::open(directory.path(), quorate_wal::Config::default())?;
/// let mut raft = Raft::open(config.clone(), Membership::of([NodeId(1)]), &store, seed, now)?;
///
/// // Run the node up to its first deadline, and store all records that it writes.
/// let now = raft.poll_timeout().unwrap_or(now);
/// raft.handle_timeout(now);
/// while let Some(output) = raft.poll_output() {
///     if let Output::Persist { write, record } = output {
///         store.append(write, record)?;
///         let durable = block_on(store.sync())?;
///         raft.handle_persisted(now, durable);
///     }
/// }
/// drop(store);
///
/// let (store, _) = RaftStore::open(directory.path(), quorate_wal::Config::default())?;
/// let restored = Raft::open(config, Membership::of([NodeId(1)]), &store, seed, now)?;
/// assert_eq!(restored.status().term, raft.status().term);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct RaftStore<D: Disk + 'static = Directory> {
    shared: Arc<Shared<D>>,
    /// `None` if the calling thread reads.
    worker: Option<Arc<Worker<Shared<D>>>>,
}

/// The part that the thread of the worker uses too.
#[derive(Debug)]
pub(crate) struct Shared<D: Disk + 'static> {
    records: RecordStore<Record, D>,
    positions: Mutex<Positions>,
    /// The thread for syncs, if `records` was opened without one and needs one.
    _io_thread: Option<IoThread<D>>,
}

impl RaftStore {
    /// Opens the store in the directory `path`, or creates it. Starts two threads. The directory
    /// has the records of one node, and no other files of a log.
    ///
    /// Takes as long as [`Wal::open`](quorate_wal::Wal::open). [`Recovered`] says whether the
    /// unfinished end of the log was cut, which is normal after a crash.
    ///
    /// Each second and at its end, the store saves a *mark*, the number of synced records. A later
    /// opening therefore notices a corrupt or truncated end of the log.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]; [`OpenError::SyncedRecordsLost`] if the log ends before its mark. Nothing
    /// on the disk was changed.
    pub fn open(
        path: impl AsRef<Path>,
        config: quorate_wal::Config,
    ) -> Result<(Self, Recovered), OpenError> {
        let (store, recovered) = Self::open_marked(Directory::for_log(path)?.path(), config)?;
        store.records().fail_on_deletion();
        Ok((store, recovered))
    }

    /// Like [`open`](Self::open), but also opens a directory that a `quorate::Node` owns. The
    /// node opens its log this way.
    ///
    /// # Errors
    ///
    /// The errors of `open`.
    pub fn open_marked(
        path: impl AsRef<Path>,
        config: quorate_wal::Config,
    ) -> Result<(Self, Recovered), OpenError> {
        let (store, recovered) = Self::open_in(&path.as_ref().into(), config, true)?;
        if let Some(worker) = &store.worker {
            // The former mark stays valid after an error, and the next sync reports a broken disk.
            worker.repeat(|shared| _ = shared.save_mark());
        }
        Ok((store, recovered))
    }

    /// Opens a marked log in any directory. Only a simulation does without threads.
    #[doc(hidden)]
    pub fn open_in(
        place: &Place,
        config: quorate_wal::Config,
        has_threads: bool,
    ) -> Result<(Self, Recovered), OpenError> {
        let (records, recovered) = open_marked(place, config)?;
        if !has_threads {
            return Ok((Self::inline(records), recovered));
        }

        let no_thread = |source| OpenError::Io { doing: "start a thread", source };
        let io_thread = records.wal().spawn_io_thread().map_err(no_thread)?;
        let store = Self::with(records, Some(io_thread)).with_worker().map_err(no_thread)?;
        Ok((store, recovered))
    }
}

impl<D: Disk + 'static> RaftStore<D> {
    /// Returns a storage that uses `records`. No other code may write to them.
    ///
    /// # Errors
    ///
    /// The error of the system if it cannot start a thread.
    pub fn new(records: RecordStore<Record, D>) -> io::Result<Self> {
        Self::inline(records).with_worker()
    }

    /// Returns a storage without its own thread: the calling thread reads. For simulators.
    #[must_use]
    pub fn inline(records: RecordStore<Record, D>) -> Self {
        Self::with(records, None)
    }

    /// Like [`open`](RaftStore::open), on `disk` and without threads. For simulators.
    ///
    /// # Errors
    ///
    /// The same errors as `open`.
    pub fn inline_marked(
        disk: D,
        config: quorate_wal::Config,
    ) -> Result<(Self, Recovered), OpenError> {
        let (records, recovered) = RecordStore::open_marked(disk, config)?;
        Ok((Self::inline(records), recovered))
    }

    /// Like [`inline_marked`](Self::inline_marked), but accepts the loss of synced records, for a
    /// recovery from the last copy of a log.
    ///
    /// The first sync of new records resets the mark and ends the doubt. A recovery that is given
    /// up before leaves both in force.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    #[doc(hidden)]
    pub fn inline_ignoring_mark(
        disk: D,
        config: quorate_wal::Config,
    ) -> Result<(Self, Recovered), OpenError> {
        let (records, recovered) = RecordStore::open_ignoring_mark(disk, config)?;
        Ok((Self::inline(records), recovered))
    }

    fn with(records: RecordStore<Record, D>, io_thread: Option<IoThread<D>>) -> Self {
        // `replay` reports an unreadable state.
        let start = Start::decode(records.wal().state()).unwrap_or_default();
        let positions = Mutex::new(Positions::new(start));
        let shared = Shared { records, positions, _io_thread: io_thread };
        Self { shared: Arc::new(shared), worker: None }
    }

    fn with_worker(mut self) -> io::Result<Self> {
        self.worker = Some(Arc::new(Worker::start(Arc::clone(&self.shared))?));
        Ok(self)
    }

    /// Like [`Raft::open`], but returns `None` if the log is empty: the node is new, or it has lost
    /// its votes. Call this or [`replay`](Storage::replay) once, before the first append.
    ///
    /// # Errors
    ///
    /// See [`raft::OpenError`].
    pub fn restore(
        &self,
        config: raft::Config,
        seed: u64,
        now: Instant,
    ) -> Result<Option<Raft>, raft::OpenError> {
        let raft = Raft::open(config, Membership::default(), self, seed, now)?;
        let has_records = self.shared.records.wal().next_index() > quorate_wal::Index(1);
        Ok(has_records.then_some(raft))
    }

    /// Returns the underlying records.
    #[must_use]
    pub fn records(&self) -> &RecordStore<Record, D> {
        &self.shared.records
    }
}

impl<D: Disk + 'static> Clone for RaftStore<D> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), worker: self.worker.clone() }
    }
}

impl<D: Disk + 'static> Shared<D> {
    /// Notes that `record` is at `position`.
    fn push(&self, record: &Record, position: quorate_wal::Index) -> Result<(), StorageError> {
        let mut keeps_entries = true;
        if let Record::SnapshotChunk { meta, last: true, .. } = record {
            let is_before_start = self.positions.lock().began_after(meta.last.index);
            keeps_entries = is_before_start || self.has_entry(meta.last)?;
        }
        self.positions.lock().push(record, position, keeps_entries);
        Ok(())
    }

    /// Returns whether the log has this entry.
    fn has_entry(&self, id: LogId) -> Result<bool, StorageError> {
        let range = id.index..id.index.next();
        let found = self.read(&Query::Entries { range, max_bytes: 0 })?;
        Ok(matches!(found, Answer::Entries(entries) if entries[0].id() == id))
    }

    pub(crate) fn read(&self, query: &Query) -> Result<Answer, StorageError> {
        match query {
            Query::Entries { range, max_bytes } => self.read_entries(range.clone(), *max_bytes),
            Query::Snapshot { last, offset, max_bytes } => {
                self.read_snapshot(*last, *offset, *max_bytes)
            }
        }
    }

    /// Reads the record at the position that `find` returns. Returns `None` if there is no such
    /// record, or if it was removed meanwhile.
    fn read_at(
        &self,
        find: impl Fn(&Positions) -> Option<quorate_wal::Index>,
    ) -> Result<Option<Record>, StorageError> {
        loop {
            let Some(position) = find(&self.positions.lock()) else { return Ok(None) };
            match self.records.read(position) {
                Ok(record) => return Ok(Some(record)),
                // If the position has changed, the record was removed during the read: try again.
                Err(error) if find(&self.positions.lock()) == Some(position) => return Err(error),
                Err(_) => {}
            }
        }
    }

    /// Reads entries from the start of `range` on, up to `max_bytes`, but at least one.
    fn read_entries(
        &self,
        range: std::ops::Range<Index>,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        let mut from = range.start;
        let mut left = max_bytes;
        let mut found: Vec<Entry> = Vec::new();
        while from < range.end {
            let find = |positions: &Positions| positions.find(from).map(|(position, _)| position);
            let Some(Record::Entries(entries)) = self.read_at(find)? else { break };
            let end = self.positions.lock().find(from).map_or(from, |(_, end)| end.min(range.end));
            let first = from;
            let before = found.len();
            for entry in entries.into_iter().filter(|entry| (first..end).contains(&entry.index)) {
                let bytes = entry.cost_bytes();
                if left < bytes && !found.is_empty() {
                    return Ok(Answer::Entries(found));
                }
                left = left.saturating_sub(bytes);
                from = entry.index.next();
                found.push(entry);
            }
            if found.len() == before {
                break;
            }
        }
        Ok(if found.is_empty() { Answer::Gone } else { Answer::Entries(found) })
    }

    fn read_snapshot(
        &self,
        id: LogId,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        let find = |positions: &Positions| positions.find_piece(id, offset);
        Ok(piece_of(self.read_at(find)?, offset, max_bytes))
    }

    /// Blocks for the syncs of the mark.
    pub(crate) fn save_mark(&self) -> Result<(), StorageError> {
        self.records.save_mark().now_or_never().expect("a `RecordStore` saves in its first poll")
    }

    /// Removes the records before `limit` that are no longer needed. Blocks for two syncs.
    pub(crate) fn free(&self, limit: quorate_wal::Index) -> Result<(), StorageError> {
        let wal = self.records.wal();
        let durable_end = wal.durable_end();
        let Some((position, start)) = self.positions.lock().front(limit, durable_end) else {
            return Ok(());
        };
        if position <= wal.first_index() {
            return Ok(());
        }
        let batch = Batch::new().truncate_prefix(position).set_state(start.encode());
        wal.write(batch).and_then(Ack::wait).map_err(storage_error)?;
        self.positions.lock().forget_before(position, start);
        wal.truncate_prefix(position).map_err(storage_error)
    }
}

/// Opens a marked log in `place`, without a thread.
pub(crate) fn open_marked<R: quorate_core::Wire>(
    place: &Place,
    config: quorate_wal::Config,
) -> Result<(RecordStore<R>, Recovered), OpenError> {
    let disk =
        place.create().map_err(|source| OpenError::Io { doing: "open the directory", source })?;

    RecordStore::open_marked(disk, config).map_err(|error| match error {
        OpenError::Locked { path: name } => {
            OpenError::Locked { path: place.path().join(name).display().to_string() }
        }
        other => other,
    })
}

/// Returns the part of a snapshot from `offset` on, given the record that has this offset.
pub(crate) fn piece_of(record: Option<Record>, offset: u64, max_bytes: usize) -> Answer {
    let Some(Record::SnapshotChunk { offset: start, mut data, last, .. }) = record else {
        return Answer::Gone;
    };
    let skipped = usize::try_from(offset - start).unwrap_or(usize::MAX).min(data.len());
    let mut rest = data.split_off(skipped);
    let is_cut = max_bytes < rest.len();
    rest.truncate(max_bytes);
    Answer::Snapshot { data: rest, last: last && !is_cut }
}

fn storage_error(error: WriteError) -> StorageError {
    if matches!(error, WriteError::DiskFull | WriteError::Backlog { .. }) {
        StorageError::Full
    } else {
        StorageError::failed(error)
    }
}

impl<D: Disk + 'static> Storage<Record> for RaftStore<D> {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        // Without its state, the log lacks the term and the vote from before its front.
        let unreadable = Start::decode(self.shared.records.wal().state()).err();
        let before = self.shared.positions.lock().before();
        let records = self.shared.records.replay_indexed().filter_map(|item| {
            let (position, record) = match item {
                Ok(item) => item,
                Err(error) => return Some(Err(error)),
            };
            let is_old = self.shared.positions.lock().is_superseded(&record, position);
            (!is_old).then(|| self.shared.push(&record, position).map(|()| record))
        });
        let refusal = unreadable.map(|error| Err(StorageError::failed(error)));
        refusal.into_iter().chain(before.into_iter().map(Ok)).chain(records)
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        let position = self.shared.records.index_of(write);
        self.shared.records.append(write, record.clone())?;
        self.shared.push(&record, position)
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        self.shared.records.sync().await
    }

    async fn fetch(&self, query: Query) -> Result<Answer, StorageError> {
        match &self.worker {
            Some(worker) => worker.call(move |shared| shared.read(&query)).await,
            None => self.shared.read(&query),
        }
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        let limit = self.shared.records.index_of(before);
        match &self.worker {
            // After an error, the next snapshot tries again, and the next sync reports a broken
            // disk.
            Some(worker) => worker.send(move |shared| _ = shared.free(limit)),
            None => self.shared.free(limit)?,
        }
        Ok(())
    }

    fn is_in_doubt(&self) -> bool {
        self.shared.records.is_in_doubt()
    }

    fn end_doubt(&self) {
        self.shared.records.end_doubt();
    }

    async fn save_mark(&self) -> Result<(), StorageError> {
        match &self.worker {
            Some(worker) => worker.call(Shared::save_mark).await,
            None => self.shared.save_mark(),
        }
    }
}
