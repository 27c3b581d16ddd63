//! The handle that begins transactions.

pub(super) mod backup;

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Timer as _;
use quorate_transactions::percolator;
use quorate_transactions::percolator::ClientId;

use super::access::Access;
use super::collection::{Collection, collect};
use super::driver::{Driver, to_error};
use super::protocol::PREFETCH_KEYS_MAX;
use super::rows::{ReadOracle, ReadRow};
use super::{Attempts, Error, Isolation, Rows, Timestamp, Transaction, TransactionsConfig};
use crate::command::SpanCommand;
use crate::layout::{KEY_BYTES_MAX, check_size};
use crate::{Client, KeyRange, Shards};

/// Runs transactions over any keys of a cluster. Clones share their node or their connections. The
/// [module](crate::transactions) has an example.
///
/// # Errors
///
/// All calls end with an [`Error`]. Only after [`Error::Unknown`] may a transaction have committed.
#[derive(Clone, Debug)]
pub struct Transactions(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    driver: Driver,
    config: TransactionsConfig,
    _collection: Option<Collection>,
}

#[expect(clippy::missing_errors_doc, reason = "one contract for all calls, above")]
impl Transactions {
    /// Lets `shards` serve transactions, and collects old versions until the last clone is dropped.
    /// Call it at every node, right after the start.
    #[must_use]
    pub fn new(shards: Shards<Rows>, config: TransactionsConfig) -> Self {
        shards.serve::<ReadRow>();
        shards.serve::<ReadOracle>();
        let driver = Driver::new(Access::Node(shards.clone()), config.clock.clone());
        let collection = Collection::spawn(shards, driver.clone(), config.clone());
        Self(Arc::new(Shared { driver, config, _collection: Some(collection) })).serve_backups()
    }

    /// Runs transactions from a process that is no node. [`collect`](Self::collect) and
    /// [`destroy`](Self::destroy) are refused there.
    #[must_use]
    pub fn remote(client: Client<Rows>, config: TransactionsConfig) -> Self {
        let driver = Driver::new(Access::Remote(client), config.clock.clone());
        Self(Arc::new(Shared { driver, config, _collection: None }))
    }

    /// Runs `work` in a serializable transaction, and commits it. After a conflict, `work` runs
    /// again, for up to [`TransactionsConfig::timeout`]; so it should have no other effects.
    /// A transaction that keeps losing takes [locks](super#locks).
    pub async fn transact<T>(
        &self,
        work: impl AsyncFnOnce(&mut Transaction) -> Result<T, Error> + Clone,
    ) -> Result<T, Error> {
        self.try_transact(work).await
    }

    /// Like [`transact`](Self::transact), for `work` with errors of its own. Such an error rolls
    /// the transaction back.
    pub async fn try_transact<T, E: From<Error>>(
        &self,
        work: impl AsyncFnOnce(&mut Transaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let mut attempts = self.attempts();
        let result = self.repeat(work, &mut attempts).await;
        attempts.end().await;
        result
    }

    /// Begins to count the attempts of a transaction that the caller repeats itself.
    #[must_use]
    pub fn attempts(&self) -> Attempts {
        Attempts::new(self.clone())
    }

    /// Begins a transaction that sees all commits which ended before this call.
    pub async fn begin(&self, isolation: Isolation) -> Result<Transaction, Error> {
        self.begin_prefetching(isolation, &[]).await
    }

    /// Like [`begin`](Self::begin), with a hint that the transaction will read `keys`, such as a
    /// schema. With [`Clock::Hybrid`](super::Clock::Hybrid), up to 16 short values of the first
    /// range then arrive with the snapshot. A key counts as read only once the transaction asks for
    /// it.
    pub async fn begin_prefetching(
        &self,
        isolation: Isolation,
        keys: &[Bytes],
    ) -> Result<Transaction, Error> {
        let keys = keys.iter().take(PREFETCH_KEYS_MAX).cloned().collect();
        let config = self.0.config.client_config(&self.0.driver.access);
        let runtime = self.0.driver.runtime();
        let client =
            percolator::Client::begin(config, ClientId(runtime.random()), runtime.now(), isolation);
        Transaction::open_prefetching(self.0.driver.clone(), Box::new(client), keys).await
    }

    /// Begins a transaction that only reads the snapshot at `at`, such as that of an earlier
    /// commit. Its reads fail with [`Conflict::TooOld`](super::Conflict::TooOld) once that is
    /// collected.
    pub async fn begin_at(&self, at: Timestamp) -> Result<Transaction, Error> {
        let config = self.0.config.client_config(&self.0.driver.access);
        let runtime = self.0.driver.runtime();
        let client =
            percolator::Client::begin_at(config, ClientId(runtime.random()), runtime.now(), at);
        Transaction::open(self.0.driver.clone(), client).await
    }

    /// Drops the versions that are older than [`TransactionsConfig::retention`], without waiting
    /// for the next pass in the background. Returns the new horizon. It reads all keys twice.
    pub async fn collect(&self) -> Result<Timestamp, Error> {
        collect(&self.0.driver, &self.0.config).await
    }

    /// Returns the horizon of the last complete collection. All ranges refuse the transactions that
    /// began before it.
    pub async fn horizon(&self) -> Result<Timestamp, Error> {
        self.0.driver.time.horizon().await.map_err(|error| to_error(&error))
    }

    /// Removes all versions of `keys`, outside of any transaction. Needs an ordered layout, and a
    /// first key that is not empty. After an error, some keys may be left: call it again.
    ///
    /// This frees many keys, such as a dropped table, without a write for each key. First commit
    /// a transaction after which no other one uses the keys, and wait until the
    /// [`horizon`](Self::horizon) has passed that commit. Otherwise snapshots lose rows, and
    /// commits lose their outcomes.
    pub async fn destroy(&self, keys: KeyRange) -> Result<(), Error> {
        let access = &self.0.driver.access;
        let layout = access.shards().map_err(|error| to_error(&error))?.node().setup.layout;

        // The empty key has the oracle.
        if !layout.is_ordered() || keys.start.is_empty() {
            let reason = "`destroy` needs `Layout::ordered`, and a first key that is not empty";
            return Err(Error::Refused { reason: reason.to_owned() });
        }
        for key in keys.end.iter().chain([&keys.start]) {
            check_size(key, KEY_BYTES_MAX).map_err(|error| to_error(&error))?;
        }

        let command = SpanCommand::Delete { end: keys.end.clone() };
        let mut next = Some(keys.start.clone()).filter(|start| keys.contains(start));
        while let Some(key) = next {
            next = access.write_span(key, &command).await.map_err(|error| to_error(&error))?;
        }
        Ok(())
    }

    pub(super) fn driver(&self) -> &Driver {
        &self.0.driver
    }

    pub(super) fn config(&self) -> &TransactionsConfig {
        &self.0.config
    }

    async fn repeat<T, E: From<Error>>(
        &self,
        work: impl AsyncFnOnce(&mut Transaction) -> Result<T, E> + Clone,
        attempts: &mut Attempts,
    ) -> Result<T, E> {
        let runtime = self.0.driver.runtime();
        let deadline = runtime.now() + self.0.config.timeout;
        loop {
            let mut transaction = self.begin(Isolation::Serializable).await?;
            attempts.enlist(&mut transaction);
            let conflict = match work.clone()(&mut transaction).await {
                Ok(value) => match transaction.commit().await {
                    Ok(_) => return Ok(value),
                    Err(conflict @ Error::Conflict(_)) => conflict.into(),
                    // After an unknown outcome, another attempt could commit a second time.
                    Err(error) => return Err(error.into()),
                },
                // `work` may have wrapped the conflict of a read in an error of its own.
                Err(error) if transaction.has_conflict => error,
                Err(error) => return Err(error),
            };

            let time_left = deadline.saturating_duration_since(runtime.now());
            if time_left.is_zero() || runtime.within(time_left, attempts.wait()).await.is_none() {
                return Err(conflict);
            }
        }
    }
}
