//! The async handle of a hosted leaderless store. Each call is sent to the driver's thread, where
//! `callers` submits it to the core.

mod callers;
mod part;

use std::fmt;
use std::sync::Arc;

use quorate_core::{Bytes, BytesMut, Wire as _};
use quorate_host::internal::Part;
use quorate_host::{Config, OnRollback, RequestError, Running, StartError, StopError};

use self::callers::{Call, Callers, Operation};
use crate::Copies;
use crate::hosted::watch;
use crate::leaderless::{self, Condition, ConfigError, Context, Failed, Found, Record, Refused};

/// One replica of a key-value store without a leader, with threads of its own. Cheap to clone. The
/// [front page](crate) has an example.
///
/// All [peers](Config::peers) are replicas. Their addresses may change across restarts, but their
/// ids may not. Requests are queued while the core is at its limits. If the future of a write is
/// dropped, the write may still take effect.
///
/// A start reads the whole log. While its disk is full, a node refuses writes, deletions and reads
/// of changed keys. A lack of file handles or a deleted log has the same effect.
#[derive(Clone)]
pub struct Store {
    running: Running<leaderless::Store, Callers>,
    settings: Arc<leaderless::Config>,
    condition: watch::Receiver<Condition>,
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
    pub host: quorate_host::Status,
}

impl Store {
    /// Starts a replica, and reads its whole log. Does not wait for its peers.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. A directory that was created with other peers is refused.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, |_| {}).await
    }

    /// Like [`start`](Self::start), but `tune` can change the timeouts and limits.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_with(
        config: Config,
        tune: impl FnOnce(&mut leaderless::Config),
    ) -> Result<Self, StartError> {
        let settings = settings(&config, tune)?;
        Self::launch(config, settings).await
    }

    async fn launch(mut config: Config, settings: leaderless::Config) -> Result<Self, StartError> {
        if let Err(ConfigError::Invalid { key, rule }) = settings.check() {
            return Err(StartError::Invalid { key, reason: rule.to_owned() });
        }

        let settings = Arc::new(settings);
        let mut core_config = leaderless::Config::clone(&settings);
        let sender = watch::Sender::new(Condition::Refilling);
        let condition = sender.subscribe();

        // After a rollback, the host appends one of these records instead of emptying the log,
        // because the log may hold the only copy of some writes.
        for peer in config.peers.keys() {
            let mut record = BytesMut::new();
            Record::went_back(*peer).encode(&mut record);
            config.rollback_records.insert(*peer, record.into());
        }
        config.on_rollback = OnRollback::Rebuild;

        let protocol = config.name_with_peers("store");
        let running = Running::start_streaming(config, &protocol, move |boot, records| {
            core_config.has_lost_records |= boot.config.accept_lost_records;
            if core_config.has_lost_records && !boot.environment.is_recovering() {
                let warning = "each start rebuilds the replica: unset `accept_lost_records`";
                boot.environment.set_warning("refill", Some(warning.to_owned()));
            }
            let callers = Callers::new(core_config.request_timeout, boot.environment, sender);
            let mut core = leaderless::Store::new(core_config, records, boot.seed, boot.now)?;
            callers.check_directory(&mut core);
            callers.report_rollback(&core);
            callers.publish(core.status().condition);
            Ok((core, callers))
        });
        let running = running.await?;

        // Keep checking, because a peer that can reveal a rollback may connect at any time.
        running.each_second(|core, callers, _| {
            callers.check_directory(core);
            callers.report_rollback(core);
        });
        Ok(Self { running, settings, condition })
    }

    /// Waits until a replica with a new or restored directory has copied from all its peers,
    /// however long that takes. Other replicas are ready at once.
    ///
    /// # Errors
    ///
    /// If the replica has stopped, or knows that it is [outdated](Condition::Outdated).
    pub async fn ready(&self) -> Result<(), Failed> {
        self.running.released().await.map_err(|error| self.failure(&error))?;

        let after_rebuild = |condition: &Condition| {
            if *condition == Condition::Refilling { None } else { Some(*condition) }
        };
        match self.condition.clone().wait_for(after_rebuild).await {
            Ok(Condition::Outdated) => Err(Refused::Outdated.into()),
            Ok(_) => Ok(()),
            Err(_) => Err(Failed::Stopped),
        }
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

    /// Returns up to `limit` keys of this replica with their values, in the order of their hashes.
    /// For the next page, pass the last key as `after`.
    ///
    /// A scan asks no peer, and includes writes that are not durable yet. Other requests wait while
    /// a page is made.
    ///
    /// # Errors
    ///
    /// If the replica has stopped, or is not [complete](Condition::Complete).
    pub async fn scan(
        &self,
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Vec<Bytes>)>, Failed> {
        let after = after.map(<[u8]>::to_vec);
        let page = self.running.with(move |core, _, _| match core.status().condition {
            Condition::Refilling => Err(Refused::Refilling.into()),
            Condition::Outdated => Err(Refused::Outdated.into()),
            Condition::NoMember => Err(Refused::NoMember.into()),
            Condition::Complete => {
                let page = core.iter(after.as_deref()).take(limit);
                Ok(page.map(|(key, found)| (key, found.values)).collect())
            }
        });
        page.await.map_err(|error| self.failure(&error))?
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
        listed.await.map_err(|error| self.failure(&error))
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
        discarded.await.map_err(|error| self.failure(&error))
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
            _ = sender.send(StoreStatus { store: core.status(), stats: core.stats(), host });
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

    fn failure(&self, error: &RequestError) -> Failed {
        let is_outsider = self.running.environment().part().is_some_and(Part::is_outsider);
        match error {
            RequestError::NotReady { .. } if is_outsider => Refused::NoMember.into(),
            RequestError::NotReady { .. } => Refused::Held.into(),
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
        let key = Bytes::copy_from_slice(key);
        let outcome = self.running.request(move |core, callers, called_at, caller| {
            callers.call(core, Call { key, operation, copies, called_at, caller });
        });
        outcome.await.map_err(|error| self.failure(&error))?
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

/// Applies `tune` to the default settings, and checks that it has not changed the replicas.
fn settings(
    config: &Config,
    tune: impl FnOnce(&mut leaderless::Config),
) -> Result<leaderless::Config, StartError> {
    // Include this node even if `peers` omits it. The host has a clearer error for that mistake.
    let replicas = config.peers.keys().copied().chain([config.node]);
    let defaults = leaderless::Config::new(config.node, replicas);
    let mut settings = defaults.clone();
    tune(&mut settings);
    if settings.id != defaults.id || settings.replicas != defaults.replicas {
        let reason = "keep `id` and `replicas`, which follow from `node` and `peers`".to_owned();
        return Err(StartError::Invalid { key: "replicas", reason });
    }
    Ok(settings)
}
