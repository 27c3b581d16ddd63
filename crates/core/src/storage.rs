//! Durable storage for the records of a core.

use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;

use thiserror::Error;

use crate::{Certainty, DecodeError, WriteId};

/// Stores the records `R` of one core, in the order in which they are appended.
///
/// The records are replayed first, to restore the core. After that, a driver appends the record of
/// every [`Output::Persist`](crate::Output::Persist) and syncs. Writes are numbered from 1 without
/// gaps, beginning anew after each restart.
///
/// While a sync runs, records can be appended and queries answered. A storage whose sync blocks
/// should run it on a thread of its own, because the driver sends heartbeats meanwhile.
///
/// ```text
/// start    replay() --> the records of former runs, which restore the core
/// Persist  append(#1), append(#2) --> sync() returns #2 --> Protocol::handle_persisted(#2)
/// Fetch    fetch(query) returns the answer --------------> Protocol::handle_fetched
/// later    compact(#2) drops #1, once Protocol::first_needed is #2
/// ```
///
/// # Durability
///
/// A record may become durable before it is synced. After a crash, the storage holds all synced
/// records and a prefix of the unsynced ones: never a record without those before it, and never a
/// part of a record.
///
/// # Errors
///
/// After [`StorageError::Failed`] or [`StorageError::Fenced`], the storage accepts no more records.
/// Only `sync` and `save_mark` fail with [`StorageError::Full`]. The appended records then stay in
/// memory, and the next sync tries to write them again.
///
/// # Examples
///
/// A storage for tests, which keeps its records in memory. `quorate_wal::RecordStore` keeps them on
/// a disk, and `quorate_sim::kit::storage` checks an implementation against this contract.
///
/// ```
/// use std::convert::Infallible;
/// use std::pin::pin;
/// use std::sync::Mutex;
/// use std::task::{Context, Poll, Waker};
///
/// use quorate_core::{Storage, StorageError, WriteId};
///
/// #[derive(Default)]
/// struct InMemory {
///     records: Mutex<Vec<String>>,
/// }
///
/// impl Storage<String> for InMemory {
///     type Query = Infallible;
///     type Answer = Infallible;
///
///     fn replay(&self) -> impl Iterator<Item = Result<String, StorageError>> {
///         std::iter::empty() // memory has no records of former runs
///     }
///
///     fn append(&self, write: WriteId, record: String) -> Result<(), StorageError> {
///         let mut records = self.records.lock().expect("no thread panicked");
///         assert_eq!(write.0, records.len() as u64 + 1, "writes have no gaps");
///         records.push(record);
///         Ok(())
///     }
///
///     async fn sync(&self) -> Result<WriteId, StorageError> {
///         let count = self.records.lock().expect("no thread panicked").len();
///         Ok(WriteId(count as u64))
///     }
///
///     async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
///         match query {}
///     }
///
///     async fn compact(&self, _before: WriteId) -> Result<(), StorageError> {
///         Ok(()) // a storage may keep more records than it must
///     }
/// }
///
/// let storage = InMemory::default();
/// storage.append(WriteId(1), "term=1".to_owned())?;
/// storage.append(WriteId(2), "vote=n1".to_owned())?;
///
/// // A driver awaits the sync. This one is ready at once, and covers both writes.
/// let mut sync = pin!(storage.sync());
/// let synced = sync.as_mut().poll(&mut Context::from_waker(Waker::noop()));
/// assert!(matches!(synced, Poll::Ready(Ok(WriteId(2)))));
/// # Ok::<(), StorageError>(())
/// ```
#[expect(clippy::missing_errors_doc, reason = "one contract for all methods, above")]
pub trait Storage<R>: Send + Sync {
    /// A request to read stored data; [`Infallible`] if the core reads none.
    type Query;
    /// The answer to a query.
    type Answer;

    /// Returns the records of former runs, oldest first. Call it before the first append.
    ///
    /// A later call may also return newer records, including those of other processes, or nothing.
    /// `Sagas` of `quorate-transactions` makes such calls to notice a second writer.
    ///
    /// An error ends the replay. Do not start a core from only a part of its records.
    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>>;

    /// Appends `record` after all others. Copies or encodes the record, and never waits for a
    /// running sync.
    ///
    /// # Panics
    ///
    /// If `write` does not follow the last write of this run.
    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError>;

    /// Makes all records durable that were appended before the call, and returns the last durable
    /// write, or 0 if there is none.
    ///
    /// Call it again only after the previous future has completed or was dropped. Dropping the
    /// future loses no record.
    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send;

    /// Answers `query`, which asks only for records that were reported durable. If the protocol has
    /// an answer for temporary failures, return that answer instead of an error.
    fn fetch(
        &self,
        query: Self::Query,
    ) -> impl Future<Output = Result<Self::Answer, StorageError>> + Send;

    /// Drops the records before `before`, which is a durable write of this run. A later replay may
    /// still return some of them, because a storage may free space only in whole files.
    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Returns whether synced records may be missing: in this run or an earlier one, the storage
    /// has cut a corrupted tail that it could not tell from an interrupted write.
    ///
    /// The node may then have forgotten what it has promised to others. It must learn this from its
    /// peers, and then call [`end_doubt`](Self::end_doubt). The default is `false`.
    fn is_in_doubt(&self) -> bool {
        false
    }

    /// Ends the doubt, after the missing records have been replaced durably. Does not block. The
    /// end is durable with the next [`save_mark`](Self::save_mark) at the latest.
    fn end_doubt(&self) {}

    /// Stores the number of synced records apart from the records, so that a later start notices
    /// their loss. The default does nothing.
    ///
    /// Call it about once a second and before a stop, concurrently with all other methods. It does
    /// no I/O if nothing has changed, and no write waits for it. After [`StorageError::Full`], the
    /// former mark stays valid, and the caller can continue.
    fn save_mark(&self) -> impl Future<Output = Result<(), StorageError>> + Send {
        std::future::ready(Ok(()))
    }
}

/// Lends a storage to a driver, so that its owner can still sync it after the driver has ended.
impl<R, S: Storage<R>> Storage<R> for &S {
    type Query = S::Query;
    type Answer = S::Answer;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        S::replay(self)
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        S::append(self, write, record)
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        S::sync(self)
    }

    fn fetch(
        &self,
        query: S::Query,
    ) -> impl Future<Output = Result<S::Answer, StorageError>> + Send {
        S::fetch(self, query)
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        S::compact(self, before)
    }

    fn is_in_doubt(&self) -> bool {
        S::is_in_doubt(self)
    }

    fn end_doubt(&self) {
        S::end_doubt(self);
    }

    fn save_mark(&self) -> impl Future<Output = Result<(), StorageError>> + Send {
        S::save_mark(self)
    }
}

/// Shares a storage between a driver and its owner.
impl<R, S: Storage<R>> Storage<R> for Arc<S> {
    type Query = S::Query;
    type Answer = S::Answer;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        S::replay(self)
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        S::append(self, write, record)
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        S::sync(self)
    }

    fn fetch(
        &self,
        query: S::Query,
    ) -> impl Future<Output = Result<S::Answer, StorageError>> + Send {
        S::fetch(self, query)
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        S::compact(self, before)
    }

    fn is_in_doubt(&self) -> bool {
        S::is_in_doubt(self)
    }

    fn end_doubt(&self) {
        S::end_doubt(self);
    }

    fn save_mark(&self) -> impl Future<Output = Result<(), StorageError>> + Send {
        S::save_mark(self)
    }
}

/// The storage of a core that writes nothing, and so has [`Infallible`] as its record type.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "there is nothing in it")]
pub struct NoStorage;

impl Storage<Infallible> for NoStorage {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Infallible, StorageError>> {
        std::iter::empty()
    }

    fn append(&self, _: WriteId, record: Infallible) -> Result<(), StorageError> {
        match record {}
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        Ok(WriteId::default())
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

/// Why an operation of a [`Storage`] failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The disk is full. No record is lost: call [`Storage::sync`] again once there is room.
    #[error("the disk is full: appended records stay in memory, sync again once there is room")]
    Full,
    /// It is unknown which of the unsynced records are durable. Stop the core, and restart it from
    /// the records that a replay returns.
    ///
    /// Never retry a sync that failed with this error: the kernel may have dropped the data that it
    /// could not write (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
    ///
    /// If the source is a [`DecodeError`], a record is whole but of another kind or a newer format.
    /// A restart does not help then.
    #[error("the storage failed: {}", advice(.0.as_ref()))]
    Failed(#[source] Box<dyn Error + Send + Sync>),
    /// Another process has opened the same storage. Some unsynced records may be durable. Stop the
    /// core. A restart would fence the other process in turn.
    #[error("another process has taken over the storage: let an election choose one of the two")]
    Fenced,
}

impl StorageError {
    /// Makes a [`Failed`](Self::Failed) of `source`.
    pub fn failed(source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Failed(source.into())
    }
}

impl Certainty for StorageError {
    fn is_definite(&self) -> bool {
        matches!(self, Self::Full)
    }
}

fn advice(source: &(dyn Error + 'static)) -> &'static str {
    if source.is::<DecodeError>() {
        "a record is of another program or a newer version: check the directory"
    } else {
        "restart the node from its durable records"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_disk_is_told_to_restart() {
        let foreign = StorageError::failed(DecodeError::UnknownKind { field: "version", found: 2 });
        assert!(foreign.to_string().ends_with("check the directory"), "{foreign}");
        let broken = StorageError::failed(std::io::Error::other("EIO"));
        assert!(broken.to_string().ends_with("from its durable records"), "{broken}");
    }
}
