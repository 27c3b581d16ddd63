//! The handle of a hosted replica.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::time::Duration;

use futures::FutureExt as _;
use quorate_core::{Bytes, Instant, NodeId};
use quorate_host::{Config, RequestError, Running, StartError, StopError};
use tokio::sync::oneshot;

use super::authority::consult;
use super::callers::{Callers, Queued};
use super::combined::Combined;
use super::start::{Authority, start};
use super::status::View;
use super::{AppendError, ReadError, ReplicaConfig, ReplicaStatus, watch};
use crate::Copies;
use crate::primary::{self, Answer, Entries, Index, LogStore, Role, Roles};

/// One replica of a log, with threads of its own. Cheap to clone. The [front page](crate) has an
/// example.
///
/// A new log has all [peers](Config::peers) as its replicas, and the lowest id as its primary. The
/// directory has the entries in `log`, and the register in `roles`. The primary refills an empty
/// directory, and an old copy of which a peer remembers a later state.
#[derive(Clone)]
pub struct Replica {
    pub(super) running: Running<Combined, Callers>,
    pub(super) log: LogStore,
    pub(super) view: watch::Receiver<View>,
    pub(super) config: primary::Config,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Appended {
    /// The index of the entry.
    pub index: Index,
    /// The number of replicas in sync on which the entry was durable at that moment.
    pub copies: usize,
}

impl Replica {
    /// Starts a replica. Does not wait for its peers.
    ///
    /// The roles are in a Paxos register on the same port. Its voters are the peers, whose ids
    /// therefore never change. A start and each change of the roles need a majority of them. A node
    /// with an empty directory first needs all of them.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. A directory of other peers has another owner.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, |_| {}).await
    }

    /// Like [`start`](Self::start), and lets `tune` change the times and the limits.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_with(
        config: Config,
        tune: impl FnOnce(&mut ReplicaConfig),
    ) -> Result<Self, StartError> {
        start(config, tune, Authority::Register).await
    }

    /// Like [`start_with`](Self::start_with), and continues from this directory after most others
    /// are lost. **Entries that it lacks are lost.** It keeps all entries, and only moves its
    /// register into `set-aside-roles-1`.
    ///
    /// 1. Stop all nodes. Keep the directory with the greatest `status().log.last`, and move the
    ///    others away.
    /// 2. Start that node once with this call, and all others as usual.
    ///
    /// The replica leads once all peers run, and refills them. If the peers still have the roles,
    /// it only copies those, and replaces nothing.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. It is `NoData` for a directory without a node.
    pub async fn recover(
        mut config: Config,
        tune: impl FnOnce(&mut ReplicaConfig),
    ) -> Result<Self, StartError> {
        config.creates_directory = false;
        start(config, tune, Authority::NewRegister).await
    }

    /// Like [`start_with`](Self::start_with), with the roles in a `quorate::Node` or another
    /// linearizable store. The [front page](crate#roles-in-a-node) has an example.
    ///
    /// `authority` gets a proposal. In one atomic step, it stores the proposal if it has no roles
    /// yet, and otherwise runs [`Roles::compare_and_set`]. It returns the roles that it then
    /// holds. Its future runs on the tokio runtime of the replica, must not block, and is dropped
    /// after 10 s. Its errors become warnings of the status.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_with_authority<F, E>(
        config: Config,
        tune: impl FnOnce(&mut ReplicaConfig),
        authority: impl FnMut(Roles) -> F + Send + 'static,
    ) -> Result<Self, StartError>
    where
        F: Future<Output = Result<Roles, E>> + Send + 'static,
        E: Display + 'static,
    {
        let replica = start(config, tune, Authority::External).await?;
        replica.running.spawn(|running| consult(running, authority).map(drop));
        Ok(replica)
    }

    /// Appends `data` at the primary, and waits until it has these durable `copies`.
    ///
    /// Concurrent appends share syncs, and keep the order in which their futures were first polled.
    /// Without a primary or without room, an append first waits for up to
    /// [`append_timeout`](primary::Config::append_timeout). If the future is dropped, the entry
    /// may still be appended.
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. At a backup, [`AppendError::primary`] names the replica to ask.
    pub async fn append(&self, data: Bytes, copies: Copies) -> Result<Appended, AppendError> {
        let outcome = self.running.request(move |core, callers, called_at, caller| {
            callers.append(core, Queued { data, copies, called_at, caller });
        });
        outcome.await?
    }

    /// Returns committed entries from the index `first` on: at least one, and up to 1 MiB. Waits
    /// until this replica knows that the first one is committed. Indexes begin at 1.
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
    pub async fn read(&self, first: Index) -> Result<Entries, ReadError> {
        if let Err(RequestError::NotReady { reason }) = self.running.released().await {
            return Err(ReadError::NotReady { reason });
        }

        let mut view = self.view.clone();
        loop {
            let status = view.borrow_and_update().log;
            let end = status.commit_index.min(status.durable).next();
            if view.is_closed() {
                return Err(ReadError::Stopped);
            } else if matches!(status.role, Role::Removed | Role::Foreign) {
                return Err(ReadError::NotAReplica);
            } else if first < status.first {
                return Err(ReadError::Compacted { first: status.first });
            } else if first < end {
                let answer = self.log.read_async(first..end, READ_BYTES).await;
                let is_running = !view.is_closed();
                match answer {
                    // A take-over may have replaced the entries by uncommitted ones meanwhile.
                    Ok(Answer::Entries(entries))
                        if !entries.is_empty()
                            && view.borrow().log.generation == status.generation =>
                    {
                        return Ok(entries);
                    }
                    Err(error) if is_running => return Err(ReadError::Storage(error)),
                    _ => {}
                }
            } else if let Some(fork) = status.fork {
                return Err(ReadError::Forked(fork));
            }
            view.changed().await.map_err(|_| ReadError::Stopped)?;
        }
    }

    /// Removes the committed entries before `first` from this replica, and returns the index at
    /// which its log then begins. Space is freed soon after, in whole segments. Call it at every
    /// replica.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the replica has stopped.
    #[doc(alias = "retention")]
    pub async fn compact(&self, first: Index) -> Result<Index, RequestError> {
        let compacted = self.command(move |core, callers, now| {
            core.replica.compact(now, first);
            let status = core.replica.status();
            callers.view.send_modify(|view| view.log = status);
            status.first
        });
        compacted.await
    }

    /// Returns the primary, once this replica knows a working one. A primary that has just died
    /// counts as working for [`primary_timeout`](primary::Config::primary_timeout).
    ///
    /// # Errors
    ///
    /// [`RequestError::Unknown`] with the status, if none is known within `append_timeout`.
    pub async fn primary(&self) -> Result<NodeId, RequestError> {
        self.wait_for(View::primary).await
    }

    /// Makes the backup `to` the primary without a loss, for example before this replica is
    /// stopped. See [`primary::Replica::transfer`].
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] unless this replica is the primary and `to` is in sync, and
    /// `Unknown` if `to` does not lead within `append_timeout`.
    pub async fn transfer(&self, to: NodeId) -> Result<(), RequestError> {
        let begun = self.command(move |core, _, now| core.replica.transfer(now, to));
        begun.await?.map_err(RequestError::refused)?;
        self.wait_for(move |view| view.log.primary.filter(|primary| *primary == to)).await?;
        Ok(())
    }

    /// Makes this replica the primary. **All entries that it lacks are lost, even acknowledged
    /// ones.** See [`primary::Replica::take_over`].
    ///
    /// The replica first listens for a primary, for
    /// [`primary_timeout`](primary::Config::primary_timeout).
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if this replica follows a primary, is removed, or would replace
    /// another log. `Unknown` if it does not lead within `append_timeout`.
    pub async fn take_over(&self) -> Result<(), RequestError> {
        self.wait_for(|view| view.roles.clone()).await?;
        // A replica that has just started has not heard a working primary yet.
        let heard = |view: &View| view.log.primary.or_else(|| Some(view.log.fork?.primary));
        _ = self.wait_up_to(self.config.primary_timeout, heard).await;

        let id = self.config.id;
        let begun = self.command(move |core, _, now| {
            let status = core.replica.status();
            let is_named = core.replica.roles().is_some_and(|roles| roles.primary == id);
            let reason = match (status.role, status.primary) {
                (Role::Removed, _) => "this node is no replica of the log".to_owned(),
                (Role::Backup, Some(primary)) => format!("{primary} leads: call `transfer` there"),
                (Role::Foreign, _) if status.generation.0 > 0 && !is_named => {
                    "the roles belong to another log: correct or move the directory".to_owned()
                }
                _ => {
                    core.replica.take_over(now);
                    return Ok(());
                }
            };
            Err(RequestError::refused(reason))
        });
        begun.await??;

        self.wait_for(move |view| view.log.primary.filter(|primary| *primary == id)).await?;
        Ok(())
    }

    /// Chooses the peers that have the log. New ones copy it, and then join the in-sync set. The
    /// others keep their files, and still vote in the register as witnesses.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if a node is no peer, if the primary is left out, or if replicas
    /// without the log would replace needed copies. `Unknown` if the authority does not answer
    /// within `append_timeout`.
    pub async fn set_replicas(
        &self,
        replicas: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), RequestError> {
        let replicas: BTreeSet<_> = replicas.into_iter().collect();
        let host = self.running.status();
        let mut peers = host.connected;
        peers.extend(host.unreachable.into_keys().chain([host.node]));
        if let Some(node) = replicas.difference(&peers).next() {
            return Err(RequestError::refused(format!("{node} is not among the peers")));
        }

        let mut roles = self.wait_for(|view| view.roles.clone()).await?;
        // The known roles may be old, so even an equal set is proposed.
        loop {
            let Roles { primary, version, .. } = roles;
            if !replicas.contains(&primary) {
                let reason = format!("{primary} is the primary: call `transfer` there first");
                return Err(RequestError::refused(reason));
            }

            let proposed = roles.with_replicas(replicas.clone());
            let needed = self.config.min_in_sync.min(replicas.len()).min(roles.in_sync.len());
            if proposed.in_sync.len() < needed {
                let reason = "too few copies would remain: add the new replicas first, and remove \
                              the old ones once those are in sync";
                return Err(RequestError::refused(reason));
            }

            self.running.post(|core, callers, _| {
                callers.proposal.send_replace(proposed.clone());
                core.propose(proposed);
            })?;
            let newer = move |view: &View| view.roles.clone().filter(|it| it.version > version);
            roles = self.wait_for(newer).await?;
            if roles.replicas == replicas {
                return Ok(());
            }
        }
    }

    /// Returns the state of the log, the roles, the network and the disk.
    #[must_use]
    pub fn status(&self) -> ReplicaStatus {
        let View { log, roles } = self.view.borrow().clone();
        ReplicaStatus { log, roles, host: self.running.status() }
    }

    /// Stops the replica for all clones, and waits until its port and its directory are free.
    /// Dropping the last handle does the same, but blocks.
    ///
    /// For the others, this is a crash. At the primary, call [`transfer`](Self::transfer) first.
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

    /// Runs `command` without a turn: appends that wait for this very command may have all turns.
    async fn command<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Combined, &mut Callers, Instant) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.running.released().await?;
        let (sender, result) = oneshot::channel();
        self.running.post(|core, callers, now| _ = sender.send(command(core, callers, now)))?;
        result.await.map_err(|_| RequestError::Stopped)
    }

    async fn wait_for<T: Send + 'static>(
        &self,
        find: impl Fn(&View) -> Option<T> + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.wait_up_to(self.config.append_timeout, find).await
    }

    /// Waits on the runtime of the replica, because that of the caller may have no timers.
    async fn wait_up_to<T: Send + 'static>(
        &self,
        limit: Duration,
        find: impl Fn(&View) -> Option<T> + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.running.released().await?;

        let found = self.view.clone().wait_for(find);
        let (sender, outcome) = oneshot::channel();
        self.running.spawn(|running| async move {
            // Otherwise the replica has stopped.
            if let Ok(found) = running.runtime().within(limit, found).await.transpose() {
                _ = sender.send(found);
            }
        });
        let found = outcome.await.map_err(|_| RequestError::unknown("the replica has stopped"))?;
        found.ok_or_else(|| RequestError::unknown(format!("after {limit:?}: {}", self.status())))
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Replica").field(&self.status()).finish()
    }
}

/// Reads share a thread with syncs, and delay them by about a millisecond at this size.
const READ_BYTES: usize = 1 << 20;
