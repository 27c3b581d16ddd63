//! Lends a storage to the driver, while another thread saves its mark.

use quorate_core::{Storage, StorageError, WriteId};

pub(crate) struct Borrowed<'a, S>(pub(crate) &'a S);

impl<R, S: Storage<R>> Storage<R> for Borrowed<'_, S> {
    type Query = S::Query;
    type Answer = S::Answer;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        self.0.replay()
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        self.0.append(write, record)
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        self.0.sync()
    }

    fn fetch(
        &self,
        query: S::Query,
    ) -> impl Future<Output = Result<S::Answer, StorageError>> + Send {
        self.0.fetch(query)
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.0.compact(before)
    }
}
