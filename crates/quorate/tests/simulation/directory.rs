//! The directory of a simulated node: its records, and a file beside them.

use quorate::quorate_consensus::raft::Record;
use quorate::quorate_core::{Storage, StorageError, WriteId};
use quorate::simulated::DirectoryNumbers;
use quorate_raft_store::RaftStore;
use quorate_sim::Disk;

pub(super) struct Directory<S> {
    pub(super) records: S,
    pub(super) disk: Disk,
}

impl<S> Directory<S> {
    pub(super) fn store_numbers(&self, numbers: &DirectoryNumbers) {
        self.disk.install(FILE, &numbers.to_file());
    }
}

pub(super) fn open_log(disk: Disk, seed: u64) -> Result<RaftStore<Disk>, quorate_wal::OpenError> {
    let mut log = quorate_wal::Config::default();
    log.seed = Some(seed);
    log.segment_bytes = 64 << 10;
    Ok(RaftStore::inline_marked(disk, log)?.0)
}

/// Returns `None` if a fault has corrupted the file. The node then has no numbers.
pub(super) fn read_numbers(disk: &Disk) -> Option<DirectoryNumbers> {
    match disk.content(FILE) {
        Some(bytes) => DirectoryNumbers::from_file(&bytes).ok(),
        None => Some(DirectoryNumbers::default()),
    }
}

impl<S: Storage<Record>> Storage<Record> for Directory<S> {
    type Query = S::Query;
    type Answer = S::Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.records.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.records.append(write, record)
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        self.records.sync()
    }

    fn fetch(
        &self,
        query: S::Query,
    ) -> impl Future<Output = Result<S::Answer, StorageError>> + Send {
        self.records.fetch(query)
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.records.compact(before)
    }

    fn is_in_doubt(&self) -> bool {
        self.records.is_in_doubt()
    }

    fn end_doubt(&self) {
        self.records.end_doubt();
    }

    fn save_mark(&self) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.records.save_mark()
    }
}

const FILE: &str = "DIRECTORIES";
