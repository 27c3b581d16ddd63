//! A storage in memory.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_core::{Storage, StorageError, WriteId};

use super::{Answer, Query, Record, StoredLog};

/// The storage of one node, in memory. Clones share the records, so a test can restart a node from
/// a clone.
///
/// The records end with the process. `quorate_raft_store::RaftStore` keeps them on a disk.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    /// The records that a restart needs. The last one is that of `last_write`.
    records: VecDeque<Record>,
    last_write: WriteId,
    log: StoredLog,
}

impl MemoryStore {
    /// Makes an empty storage.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().expect("only a driver that breaks the contract causes a panic")
    }
}

impl Storage<Record> for MemoryStore {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.lock().records.clone().into_iter().map(Ok)
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        let mut contents = self.lock();
        // Each run numbers its writes from 1.
        let last = contents.last_write;
        assert!(write.0 == 1 || write.0 == last.0 + 1, "two nodes share one store");

        contents.last_write = write;
        contents.log.apply(&record);
        contents.records.push_back(record);
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        Ok(self.lock().last_write)
    }

    async fn fetch(&self, query: Query) -> Result<Answer, StorageError> {
        Ok(self.lock().log.answer(&query))
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        let mut contents = self.lock();
        let needed = (contents.last_write.0 + 1).saturating_sub(before.0);
        let needed = usize::try_from(needed).unwrap_or(usize::MAX);
        let obsolete = contents.records.len().saturating_sub(needed);
        contents.records.drain(..obsolete);
        Ok(())
    }
}
