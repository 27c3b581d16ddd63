//! One open transaction.

use std::fmt;

use bytes::Bytes;
use futures::channel::oneshot;
use quorate_core::{Runtime as _, Timer as _};
use quorate_transactions::percolator::{self, Answer, Caller as _, Client, Read, Reply};

use super::attempts::Enlistment;
use super::commit::Commit;
use super::driver::{Driver, Prefetched};
use super::key_set::KeySet;
use super::protocol::{PREFETCH_KEYS_MAX, Validation, Writer};
use super::time::Stamp;
use super::{Error, Timestamp};
use crate::{KeyRange, Page};

/// Reads one snapshot of all keys, and keeps its writes until the commit. Dropping it rolls back,
/// without a message.
///
/// # Errors
///
/// A call that fails leaves the transaction unchanged, except for the commit, which ends it. Keys
/// have at most 4,096 bytes, and values 1,000,000.
pub struct Transaction {
    driver: Driver,
    /// Boxed, because a transaction moves through many futures.
    client: Box<Client>,
    /// Whether a read has ended with a conflict, which the caller may have wrapped in another
    /// error.
    pub(super) has_conflict: bool,
    pub(super) enlistment: Option<Enlistment>,
}

#[expect(clippy::missing_errors_doc, reason = "one contract for all calls, above")]
impl Transaction {
    pub(super) async fn open(driver: Driver, client: Client) -> Result<Self, Error> {
        Self::open_prefetching(driver, Box::new(client), Vec::new()).await
    }

    pub(super) async fn open_prefetching(
        driver: Driver,
        client: Box<Client>,
        keys: Vec<Bytes>,
    ) -> Result<Self, Error> {
        let mut transaction = Self { driver, client, has_conflict: false, enlistment: None };
        transaction.prefetch(keys).await;
        transaction.answer().await?;
        Ok(transaction)
    }

    /// Returns the value of `key`. It waits for a transaction that is committing the key.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        self.client.get(self.driver.runtime().now(), [owned(key)])?;
        Ok(self.values().await?.pop().flatten())
    }

    /// Returns the values of `keys` in their order, and reads them concurrently.
    pub async fn get_many(
        &mut self,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Vec<Option<Bytes>>, Error> {
        self.client.get(self.driver.runtime().now(), keys.into_iter().map(owned))?;
        self.values().await
    }

    /// Returns the first of `keys` that have a value. Needs an ordered layout.
    ///
    /// The page ends after `max_keys`, which counts as 1 to 10,000, after about 1 MiB, or with its
    /// range. Continue at [`Page::next`]. All pages belong to the same snapshot.
    pub async fn scan(&mut self, keys: KeyRange, max_keys: usize) -> Result<Page<Bytes>, Error> {
        self.client.scan(self.driver.runtime().now(), converted(keys), max_keys)?;
        match self.answer().await? {
            Answer::Page { rows, next } => Ok(Page { items: rows, next }),
            other => unreachable!("a scan has the answer {other}"),
        }
    }

    /// Sets the value of `key`.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.client.put(owned(key), owned(value))
    }

    /// Removes `key`.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.client.delete(owned(key))
    }

    /// Makes a commit with writes fail if another transaction has written `key` since the start. A
    /// serializable transaction does this by itself for all that it reads.
    pub fn validate(&mut self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.client.validate(owned(key))
    }

    /// Like [`validate`](Self::validate), for all of `keys`, including new ones.
    pub fn validate_range(&mut self, keys: KeyRange) -> Result<(), Error> {
        self.client.validate_range(converted(keys))
    }

    /// Makes all writes visible at once, and returns the timestamp at which they are. The commit
    /// runs in a task of its own, so dropping this future does not leave its locks behind.
    pub async fn commit(mut self) -> Result<Timestamp, Error> {
        let read_keys = self.client.read_keys().take(PREFETCH_KEYS_MAX).cloned().collect();
        let mut writer = Writer {
            claim: None,
            keys: KeySet::of_keys(self.client.writes().keys()),
            validation: Some(Validation { owner: self.client.owner(), keys: read_keys }),
        };

        // A transaction without writes cannot lose.
        if let Some(enlistment) = self.enlistment
            && !self.client.writes().is_empty()
        {
            enlistment.footprint.lock().add(&self.client, &writer.keys);
            writer.claim = enlistment.claim;
            if enlistment.has_locks {
                self.client.give_priority();
            }
        }

        let runtime = self.driver.runtime().clone();
        let mut commit = Commit::begin(self.driver, self.client, writer)?;
        if let Some(outcome) = commit.poll_outcome() {
            return outcome;
        }

        let (caller, outcome) = oneshot::channel();
        runtime.spawn(async move {
            // The caller may have dropped its future.
            _ = caller.send(commit.decide().await);
            // The caller runs first, also if both share a thread.
            commit.finish_in_background();
        });
        outcome.await.unwrap_or(Err(Error::Unknown))
    }

    /// Returns the timestamp of the snapshot. Its milliseconds count from 1970.
    #[must_use]
    pub const fn snapshot(&self) -> Timestamp {
        self.client.snapshot()
    }

    /// Returns whether this transaction has set `key`, and has not deleted it since.
    #[must_use]
    pub fn has_put(&self, key: impl AsRef<[u8]>) -> bool {
        self.client.has_put(key.as_ref())
    }

    /// Returns the size that
    /// [`max_transaction_bytes`](super::TransactionsConfig::max_transaction_bytes) limits.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.client.bytes()
    }

    /// Answers the first request of the client, if the oracle can read `keys` at the same time.
    async fn prefetch(&mut self, keys: Vec<Bytes>) {
        let Some(result) = self.driver.time.snapshot_with(keys).await.transpose() else { return };

        // After a failure, the request counts as lost, and the client repeats it.
        let request = self.client.poll_request().expect("a new client asks for its snapshot");
        if let Ok(Stamp::At { at, rows }) = result {
            self.client.handle_reply(self.driver.runtime().now(), request.id, Reply::Timestamp(at));
            self.driver.prefetched = Some(Prefetched { read: Read::Get { at }, rows });
        }
    }

    async fn values(&mut self) -> Result<Vec<Option<Bytes>>, Error> {
        match self.answer().await? {
            Answer::Values(values) => Ok(values),
            other => unreachable!("a read has the answer {other}"),
        }
    }

    async fn answer(&mut self) -> Result<Answer, Error> {
        let result = self.driver.run(&mut *self.client, Client::poll_answer).await;
        self.has_conflict |= matches!(result, Err(Error::Conflict(_)));
        result
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("snapshot", &self.snapshot()).finish_non_exhaustive()
    }
}

fn owned(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

fn converted(keys: KeyRange) -> percolator::KeyRange {
    percolator::KeyRange { first: keys.start, end: keys.end }
}
