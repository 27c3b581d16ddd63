//! The work that may block: reads, copies of old records, and freeing the front of the log.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate_consensus::groups::{OfReplica, Record, ReplicaId};
use quorate_consensus::raft::{self, Answer, Query};
use quorate_consensus::{Index, LogId};
use quorate_core::{Disk, Storage as _, StorageError, WriteId};
use quorate_wal::{IoThread, RecordStore};

use super::catalog::Catalog;
use super::live::{Live, Position};
use super::stored::{Kind, Stored};

/// Reads and cleaning run on one thread, so no record disappears during a read.
#[derive(Debug)]
pub(super) struct Shared<D: Disk + 'static> {
    pub(super) records: RecordStore<Stored, D>,
    pub(super) catalog: Mutex<Catalog>,
    pub(super) cleaning: Mutex<Cleaning>,
    pub(super) _io_thread: Option<IoThread<D>>,
}

#[derive(Debug, Default)]
pub(super) enum Cleaning {
    #[default]
    Idle,
    Copying,
    /// No record before `cut` is needed once `write` is durable.
    Copied {
        cut: Position,
        write: WriteId,
    },
    Failed(StorageError),
}

impl<D: Disk + 'static> Shared<D> {
    pub(super) fn append(&self, catalog: &mut Catalog, stored: Stored) -> Result<(), StorageError> {
        let write = WriteId(catalog.last_stored.0 + 1);
        catalog.push(&stored, self.records.index_of(write));
        self.records.append(write, stored)?;
        catalog.last_stored = write;
        Ok(())
    }

    pub(super) fn answer(&self, query: OfReplica<Query>) -> Result<Answer, StorageError> {
        match query {
            OfReplica { replica, output: Query::Entries { range, max_bytes } } => {
                self.read_entries(replica, range, max_bytes)
            }
            OfReplica { replica, output: Query::Snapshot { last, offset, max_bytes } } => {
                self.read_piece(replica, last, offset, max_bytes)
            }
        }
    }

    /// Copies the replicas that have live records before `cut`.
    pub(super) fn copy_before(&self, cut: Position) {
        let replicas = Vec::from_iter(self.catalog.lock().replicas.keys().copied());
        let result = replicas.into_iter().try_for_each(|replica| self.copy(replica, cut));
        let write = self.catalog.lock().last_stored;
        *self.cleaning.lock() =
            result.map_or_else(Cleaning::Failed, |()| Cleaning::Copied { cut, write });
    }

    pub(super) fn free_before(&self, cut: Position) {
        // After an error, the next cut frees these records too, and a sync reports a broken disk.
        _ = self.records.wal().truncate_prefix(cut);
    }

    pub(super) fn save_mark(&self) -> Result<(), StorageError> {
        self.records.save_mark().now_or_never().expect("a `RecordStore` saves in its first poll")
    }

    /// Returns the records that restore a replica. `known` has some of them, by their positions.
    pub(super) fn read_live(
        &self,
        live: &Live,
        mut known: BTreeMap<Position, raft::Record>,
    ) -> Result<Vec<raft::Record>, StorageError> {
        let mut read = |position| known.remove(&position).map_or_else(|| self.read(position), Ok);
        let mut records = vec![raft::Record::HardState(live.hard_state)];
        for position in live.pieces() {
            records.push(read(position)?);
        }
        for run in live.runs_from(live.first_needed()) {
            records.push(raft::Record::Entries(run.entries_in(read(run.position)?)));
        }
        Ok(records)
    }

    fn copy(&self, replica: ReplicaId, cut: Position) -> Result<(), StorageError> {
        let mut catalog = self.catalog.lock();
        let Some(live) = catalog.replicas.get_mut(&replica) else { return Ok(()) };
        let is_pinned = live.release(cut);
        if !is_pinned {
            return Ok(());
        }
        let runs = live.runs_from(live.first_needed()).map(|run| run.position);
        let positions = Vec::from_iter(live.pieces().chain(runs));
        // Appends continue while the old records are read.
        drop(catalog);
        let mut known = BTreeMap::new();
        for position in positions {
            known.insert(position, self.read(position)?);
        }

        // The copy includes these appends, and the lock keeps further ones out of it.
        let mut catalog = self.catalog.lock();
        let Some(live) = catalog.replicas.get(&replica) else { return Ok(()) };
        let end = Record::Raft { replica, record: raft::Record::HardState(live.hard_state) };
        for (at, record) in self.read_live(live, known)?.into_iter().enumerate() {
            let kind = if at == 0 { Kind::CopyBegin } else { Kind::CopyPart };
            self.append(&mut catalog, Stored { record: Record::Raft { replica, record }, kind })?;
        }
        self.append(&mut catalog, Stored { record: end, kind: Kind::CopyEnd })
    }

    fn read(&self, position: Position) -> Result<raft::Record, StorageError> {
        match self.records.read(position)?.record {
            Record::Raft { record, .. } => Ok(record),
            Record::Removed(_) => Err(StorageError::failed("a record has changed on the disk")),
        }
    }

    fn read_entries(
        &self,
        replica: ReplicaId,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        let mut runs = Vec::new();
        if let Some(live) = self.catalog.lock().replicas.get(&replica) {
            let wanted =
                live.runs_from(range.start).take_while(|run| run.indexes.start < range.end);
            runs.extend(wanted.take(READS_MAX));
        }
        let mut found = Vec::new();
        let mut bytes = 0;
        for run in runs {
            for entry in run.entries_in(self.read(run.position)?) {
                bytes += entry.cost_bytes();
                if range.end <= entry.index || (max_bytes < bytes && !found.is_empty()) {
                    return Ok(Answer::Entries(found));
                }
                found.push(entry);
            }
        }
        Ok(if found.is_empty() { Answer::Gone } else { Answer::Entries(found) })
    }

    fn read_piece(
        &self,
        replica: ReplicaId,
        id: LogId,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        let position = self.catalog.lock().replicas.get(&replica).and_then(|live| {
            let pieces = &live.snapshot.as_ref().filter(|it| it.meta.last == id)?.pieces;
            let next = pieces.partition_point(|(start, _)| *start <= offset);
            Some(pieces.get(next.checked_sub(1)?)?.1)
        });
        let record = position.map(|position| self.read(position)).transpose()?;
        Ok(crate::store::piece_of(record, offset, max_bytes))
    }
}

/// The number of records in one answer, so that the replicas take turns.
const READS_MAX: usize = 1024;
