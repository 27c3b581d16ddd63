//! Lends a storage to the driver, which takes its storage by value. The node keeps the original, so
//! that it can do housekeeping on another thread and sync a last time after the driver ends.

use quorate_core::{Storage, StorageError, WriteId};
use tokio::sync::RwLock;

pub(crate) struct Borrowed<'a, S> {
    pub(crate) storage: &'a S,
    /// A backup takes the write lock to pause syncs and compactions. See `Barrier`.
    pub(crate) gate: &'a RwLock<()>,
}

impl<R, S: Storage<R>> Storage<R> for Borrowed<'_, S> {
    type Query = S::Query;
    type Answer = S::Answer;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        self.storage.replay()
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        self.storage.append(write, record)
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let _guard = self.gate.read().await;
        self.storage.sync().await
    }

    fn fetch(
        &self,
        query: S::Query,
    ) -> impl Future<Output = Result<S::Answer, StorageError>> + Send {
        self.storage.fetch(query)
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        let _guard = self.gate.read().await;
        self.storage.compact(before).await
    }
}
