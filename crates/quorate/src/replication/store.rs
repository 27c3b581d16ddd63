//! The async handle of a hosted leaderless store. Each call is sent to the driver's thread, where
//! `callers` submits it to the core.

pub(super) mod addresses;
mod agreement;
mod callers;
mod members;
mod part;
mod peers;
mod plan;
mod start;

use std::fmt;
use std::sync::Arc;

use quorate_core::{Bytes, RequestError};
use quorate_replication::Copies;
use quorate_replication::leaderless::{self, Context, Failed, Found, Page, Refused, Scan};
use quorate_transport::directory::{StartError, StopError};
use tokio::sync::Mutex;

use self::agreement::LAYOUT_KEY;
use self::callers::{Call, Callers, Operation};
use self::peers::View;
use crate::replication::watch;
use crate::running::Running;
use crate::server::{Config, Host};

/// One replica of a key-value store without a leader, with threads of its own. Cheap to clone. The
/// [front page](crate) has an example.
///
/// Every member holds every key. The first members are the [peers](Config::peers), and
/// [`add_member`](Self::add_member) and [`remove_member`](Self::remove_member) change them.
/// Addresses may change across restarts. Requests are queued while the core is at its limits. If
/// the future of a write is dropped, the write may still take effect.
///
/// A start reads the whole log. While its disk is full, a node refuses writes, deletions and reads
/// of changed keys. A lack of file handles or a deleted log has the same effect.
#[derive(Clone)]
pub struct Store {
    running: Running<leaderless::Store, Callers>,
    settings: Arc<leaderless::Config>,
    view: watch::Receiver<View>,
    /// Held while this node proposes layouts, so that it does not preempt itself.
    changing: Arc<Mutex<()>>,
}

/// The state of a hosted store. Its `Display` is one line for a log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct StoreStatus {
    /// The condition and the size of the replica.
    pub store: leaderless::Status,
    /// Its counters.
    pub stats: leaderless::Stats,
    /// Its connections and warnings.
    pub host: crate::host::Status,
}

impl Store {
    /// Starts a replica, and reads its whole log. Does not wait for its peers.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. A directory that was created with other founders is refused.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, |_| {}).await
    }

    /// Like [`start`](Self::start), but `tune` can change the timeouts and limits.
    ///
    /// If the peers are not the members with which the store began, name these founders in
    /// [`replicas`](leaderless::Config::replicas). That implies `is_joining`: on an empty
    /// directory, the node waits until a member contacts it.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_with(
        config: Config,
        tune: impl FnOnce(&mut leaderless::Config),
    ) -> Result<Self, StartError> {
        Host::start_private(config, None, |host, name| async move {
            Self::on_with(&host, name, tune).await
        })
        .await
    }

    /// Waits until a replica with a new or restored directory has copied from all its peers,
    /// however long that takes. A new node first waits for [`add_member`](Self::add_member). Other
    /// replicas are ready at once.
    ///
    /// # Errors
    ///
    /// If the replica has stopped, or knows that it is removed or
    /// [outdated](leaderless::Condition::Outdated).
    pub async fn ready(&self) -> Result<(), Failed> {
        self.running.released().await.map_err(|error| Self::failure(&error))?;

        let after_rebuild = |view: &View| match view.readiness {
            Err(Refused::Refilling) => None,
            readiness => Some(readiness),
        };
        Ok(self.view.clone().wait_for(after_rebuild).await.map_err(|_| Failed::Stopped)??)
    }

    /// Reads `key` from the given number of replicas, returns the merged values, and repairs the
    /// replicas that differ.
    ///
    /// # Errors
    ///
    /// See [`Failed`].
    pub async fn get(&self, key: impl AsRef<[u8]>, copies: Copies) -> Result<Found, Failed> {
        self.call(key.as_ref(), Operation::Get, copies).await
    }

    /// Reads `key` from the given number of replicas, and replaces all values found. Concurrent
    /// writes may be replaced, or remain as siblings. To keep them all, use
    /// [`replace`](Self::replace), which also takes one round trip instead of two.
    ///
    /// # Errors
    ///
    /// See [`Failed`].
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        copies: Copies,
    ) -> Result<Found, Failed> {
        self.settings.check_sizes(key.as_ref(), Some(value.as_ref()))?;
        let value = Bytes::copy_from_slice(value.as_ref());
        self.call(key.as_ref(), Operation::Put(value), copies).await
    }

    /// Like [`put`](Self::put), but leaves no value.
    ///
    /// # Errors
    ///
    /// See [`Failed`].
    pub async fn delete(&self, key: impl AsRef<[u8]>, copies: Copies) -> Result<Found, Failed> {
        self.call(key.as_ref(), Operation::Delete, copies).await
    }

    /// Replaces exactly the values that were `seen` by `value`, or deletes them. All others stay as
    /// siblings. Returns the copy of this replica after the write.
    ///
    /// # Errors
    ///
    /// See [`Failed`].
    pub async fn replace(
        &self,
        key: impl AsRef<[u8]>,
        value: Option<Bytes>,
        seen: Context,
        copies: Copies,
    ) -> Result<Found, Failed> {
        self.call(key.as_ref(), Operation::Replace { value, seen }, copies).await
    }

    /// Reads the first page of `scan` from the given number of replicas, in the order of the keys.
    /// Each key has the guarantees of [`get`](Self::get), but a page is no snapshot.
    ///
    /// Continue with [`Page::next`] until it is `None`. Any page may be shorter than the limit, but
    /// only the last one can be empty.
    ///
    /// # Errors
    ///
    /// See [`Failed`].
    ///
    /// # Examples
    ///
    /// ```rust,no_run
    /// use quorate::replication::leaderless::{Failed, Scan};
    /// use quorate::replication::{Copies, Store};
    ///
    /// async fn count_carts(store: &Store) -> Result<usize, Failed> {
    ///     let mut count = 0;
    ///     let mut next = Some(Scan::prefix("carts/"));
    ///     while let Some(scan) = next {
    ///         let page = store.range(scan, Copies::Quorum).await?;
    ///         count += page.entries.len();
    ///         next = page.next;
    ///     }
    ///     Ok(count)
    /// }
    /// ```
    pub async fn range(&self, mut scan: Scan, copies: Copies) -> Result<Page, Failed> {
        loop {
            let found = self.submit(Bytes::new(), Operation::Scan(scan), copies).await?;
            let mut page = *found.page.unwrap_or_default();
            page.entries.retain(|(key, _)| key != LAYOUT_KEY);
            match page.next {
                Some(rest) if page.entries.is_empty() => scan = rest,
                _ => return Ok(page),
            }
        }
    }

    /// Returns up to `limit` keys of this replica with their values, in the order of their hashes.
    /// For the next page, pass the last key as `after`.
    ///
    /// A scan asks no peer, and includes writes that are not durable yet. Other requests wait while
    /// a page is made. For ordered keys from a quorum, use [`range`](Self::range).
    ///
    /// # Errors
    ///
    /// If the replica has stopped, or is not [ready](Self::ready).
    pub async fn scan(
        &self,
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Vec<Bytes>)>, Failed> {
        let after = after.map(<[u8]>::to_vec);
        let page = self.running.with(move |core, callers, _| {
            callers.peers.readiness(core)?;
            let entries = core.iter(after.as_deref()).filter(|(key, _)| key != LAYOUT_KEY);
            Ok(entries.take(limit).map(|(key, found)| (key, found.values)).collect())
        });
        page.await.map_err(|error| Self::failure(&error))?
    }

    /// Returns the values that were in the directory after a rollback, but that no peer has.
    /// Requests do not see them, because they may have been deleted. Write any that you need again,
    /// and then [discard](Self::discard_set_aside) the list. It is empty until the replica is
    /// ready.
    ///
    /// # Errors
    ///
    /// If the replica has stopped.
    pub async fn set_aside(&self) -> Result<Vec<(Bytes, Vec<Bytes>)>, Failed> {
        let listed = self.running.with(|core, _, _| core.set_aside().collect());
        listed.await.map_err(|error| Self::failure(&error))
    }

    /// Drops the values that are [set aside](Self::set_aside). They may reappear after a crash.
    ///
    /// # Errors
    ///
    /// If the replica has stopped.
    pub async fn discard_set_aside(&self) -> Result<(), Failed> {
        let discarded = self.running.with(|core, callers, _| {
            core.discard_set_aside();
            callers.report_rollback(core);
        });
        discarded.await.map_err(|error| Self::failure(&error))
    }

    /// Returns the state of the replica. Does not wait behind requests.
    ///
    /// # Errors
    ///
    /// If the replica has stopped.
    pub async fn status(&self) -> Result<StoreStatus, Failed> {
        let (sender, answer) = tokio::sync::oneshot::channel();
        let host = self.running.status();
        let posted = self.running.post(move |core, _, _| {
            // The caller may have dropped its future.
            _ = sender.send(StoreStatus { store: visible_status(core), stats: core.stats(), host });
        });
        posted.map_err(|_| Failed::Stopped)?;
        answer.await.map_err(|_| Failed::Stopped)
    }

    /// Stops the replica for all clones, and waits until its port and its directory are free.
    pub async fn stop(&self) {
        self.running.stop().await;
    }

    /// Waits until the replica has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.running.stopped().await
    }

    fn failure(error: &RequestError) -> Failed {
        match error {
            RequestError::NotReady { .. } => Refused::Held.into(),
            RequestError::Full => Refused::Full.into(),
            _ => Failed::Stopped,
        }
    }

    async fn call(
        &self,
        key: &[u8],
        operation: Operation,
        copies: Copies,
    ) -> Result<Found, Failed> {
        self.settings.check_sizes(key, None)?;
        if key == LAYOUT_KEY {
            return Err(Refused::Reserved.into());
        }
        self.submit(Bytes::copy_from_slice(key), operation, copies).await
    }

    async fn submit(
        &self,
        key: Bytes,
        operation: Operation,
        copies: Copies,
    ) -> Result<Found, Failed> {
        let bytes = key.len() + operation.bytes();
        let outcome = self.running.request_of(bytes, move |core, callers, called_at, caller| {
            callers.call(core, Call { key, operation, copies, called_at, caller });
        });
        outcome.await.map_err(|error| Self::failure(&error))?
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("running", &self.running).finish_non_exhaustive()
    }
}

impl fmt::Display for StoreStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.store, self.host)
    }
}

/// Returns the status without the reserved key.
fn visible_status(core: &leaderless::Store) -> leaderless::Status {
    let mut status = core.status();
    status.keys -= usize::from(core.peek(LAYOUT_KEY).value().is_some());
    status
}
