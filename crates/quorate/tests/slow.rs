//! A storage whose disk may hang.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::quorate_consensus::raft::{Answer, Query, Record};
use quorate::quorate_core::{Storage, StorageError, Timer as _, WriteId};
use quorate_raft_store::RaftStore;
use quorate_sim::{Disk, VirtualTimer};

/// While `hangs` is set, no sync ends.
pub(crate) struct Slow {
    store: RaftStore<Disk>,
    hangs: Arc<AtomicBool>,
    timer: VirtualTimer,
}

impl Slow {
    pub(crate) const fn new(
        store: RaftStore<Disk>,
        hangs: Arc<AtomicBool>,
        timer: VirtualTimer,
    ) -> Self {
        Self { store, hangs, timer }
    }
}

impl Storage<Record> for Slow {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.store.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.store.append(write, record)
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        while self.hangs.load(Ordering::Relaxed) {
            self.timer.sleep_until(self.timer.now() + Duration::from_millis(10)).await;
        }
        self.store.sync().await
    }

    async fn fetch(&self, query: Query) -> Result<Answer, StorageError> {
        self.store.fetch(query).await
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        self.store.compact(before).await
    }

    fn is_in_doubt(&self) -> bool {
        self.store.is_in_doubt()
    }

    fn end_doubt(&self) {
        self.store.end_doubt();
    }

    async fn save_mark(&self) -> Result<(), StorageError> {
        self.store.save_mark().await
    }
}
