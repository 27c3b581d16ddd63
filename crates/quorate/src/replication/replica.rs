//! The async handle of a hosted replica. Commands are sent to the driver's thread, while reads go
//! directly to the log, guided by the status that the driver publishes (the `View`).

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::{Bytes, Instant, NodeId, RequestError};
use quorate_replication::Copies;
use quorate_replication::primary::{self, Answer, Entries, Index, LogStore, Role, Roles};
use quorate_transport::directory::{StartError, StopError};
use tokio::sync::{Mutex, oneshot};

use super::callers::{Callers, Queued};
use super::combined::Combined;
use super::cursor::Cursors;
use super::start::Authority;
use super::status::View;
use super::{AppendError, ReadError, ReplicaConfig, ReplicaStatus, watch};
use crate::running::Running;
use crate::server::{Config, Host};

/// One replica of a log, with threads of its own. Cheap to clone. The [front page](crate) has an
/// example.
///
/// In a new log, all [peers](Config::peers) are replicas, and the lowest id is the primary. The
/// entries are stored in the subdirectory `log`, and the register in `roles`. A replica is rebuilt
/// from the primary if its directory is empty, or if a peer detects that it was rolled back.
///
/// A node with a full disk does not vote in the register. After a torn write, it needs some free
/// space to start.
#[derive(Clone)]
pub struct Replica {
    pub(super) running: Running<Combined, Callers>,
    pub(super) log: LogStore,
    pub(super) view: watch::Receiver<View>,
    pub(super) config: primary::Config,
    pub(super) cursors: Arc<Cursors>,
    /// Held during a change of the members.
    pub(super) changing: Arc<Mutex<()>>,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Appended {
    /// The index of the entry.
    pub index: Index,
    /// The number of in-sync replicas on which the entry was durable at that moment.
    pub copies: usize,
}

impl Replica {
    /// Starts a replica. Does not wait for its peers.
    ///
    /// The roles are stored in a Paxos register on the same port. The members are its voters: at
    /// first the peers, until [`add_member`](Self::add_member) or `remove_member` changes them.
    /// Starting and changing the roles need a majority of the members. A member that has lost its
    /// directory needs all of them once.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. A directory that was created with other peers is refused, unless
    /// [`ReplicaConfig::founders`] names those.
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
        tune: impl FnOnce(&mut ReplicaConfig),
    ) -> Result<Self, StartError> {
        Host::start_private(config, None, |host, name| async move {
            Self::on_with(&host, name, tune).await
        })
        .await
    }

    /// Like [`start_with`](Self::start_with), but recovers the log from this directory after a
    /// majority of the directories are lost. **Entries that this directory lacks are lost.**
    /// Nothing is deleted: the old register is moved to `set-aside-roles-1`.
    ///
    /// 1. Stop all nodes. Keep the directory with the greatest `status().log.last`, and move the
    ///    others away.
    /// 2. Start that node once with this call, and all others as usual.
    ///
    /// Once all peers are running, the replica leads and rebuilds them. If the peers turn out to
    /// still have the roles, it adopts those and replaces nothing.
    ///
    /// A log whose members have changed gets new founders. At all nodes, list the nodes that are to
    /// continue both as the peers and as the [`founders`](ReplicaConfig::founders).
    ///
    /// # Errors
    ///
    /// See [`StartError`]. It is `NoData` for a directory without a node.
    pub async fn recover(
        config: Config,
        tune: impl FnOnce(&mut ReplicaConfig),
    ) -> Result<Self, StartError> {
        Host::start_private(config, None, |host, name| async move {
            let (opening, replica) = Self::open(&host, name, tune, Authority::NewRegister).await?;
            replica.attach(opening).await
        })
        .await
    }

    /// Like [`start_with`](Self::start_with), but stores the roles in a `quorate::Node` or another
    /// linearizable store.
    ///
    /// `authority` is called with each proposal. It must atomically store the proposal if it has no
    /// roles yet, or else run [`Roles::compare_and_set`], and return the resulting roles. Its
    /// future runs on a separate thread, must not block, and is dropped after 10 s.
    /// Errors appear as warnings in the status.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    ///
    /// # Examples
    ///
    /// With the feature `serde`, one `quorate::Node` cluster can hold the roles of many logs:
    ///
    /// ```rust,no_run
    /// use std::collections::BTreeMap;
    ///
    /// use quorate::host::{Config, StartError};
    /// use quorate::replication::Replica;
    /// use quorate::replication::primary::Roles;
    /// use quorate::{Node, StateMachine};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Default, Deserialize, Serialize)]
    /// struct Logs(BTreeMap<String, Roles>);
    ///
    /// impl StateMachine for Logs {
    ///     type Command = (String, Roles);
    ///     type Answer = Roles;
    ///
    ///     fn apply(&mut self, (name, proposed): (String, Roles)) -> Roles {
    ///         let roles = self.0.entry(name).or_insert_with(|| proposed.clone());
    ///         roles.compare_and_set(proposed);
    ///         roles.clone()
    ///     }
    /// }
    ///
    /// async fn start(config: Config, node: Node<Logs>) -> Result<Replica, StartError> {
    ///     let authority = move |proposed| {
    ///         let node = node.clone();
    ///         async move { node.write(("orders".to_owned(), proposed)).await }
    ///     };
    ///     Replica::start_with_authority(config, |_options| {}, authority).await
    /// }
    /// ```
    pub async fn start_with_authority<F, E>(
        config: Config,
        tune: impl FnOnce(&mut ReplicaConfig),
        authority: impl FnMut(Roles) -> F + Send + 'static,
    ) -> Result<Self, StartError>
    where
        F: Future<Output = Result<Roles, E>> + Send + 'static,
        E: Display + 'static,
    {
        Host::start_private(config, None, |host, name| async move {
            Self::on_with_authority(&host, name, tune, authority).await
        })
        .await
    }

    /// Appends `data` at the primary, and waits until it has these durable `copies`.
    ///
    /// Concurrent appends share syncs, and keep the order in which their futures were first polled.
    /// If no primary is known or its queue is full, the append waits for up to
    /// [`append_timeout`](primary::Config::append_timeout). If the future is dropped, the entry may
    /// still be appended.
    ///
    /// # Errors
    ///
    /// See [`AppendError`]. At a backup, [`AppendError::primary`] names the replica to ask.
    pub async fn append(&self, data: Bytes, copies: Copies) -> Result<Appended, AppendError> {
        let outcome =
            self.running.request_of(data.len(), move |core, callers, called_at, caller| {
                callers.append(core, Queued { data, copies, called_at, caller });
            });
        let outcome = outcome.await?;

        if matches!(outcome, Err(AppendError::Refused(primary::AppendError::DiskFull)))
            && let Some(cause) = self.running.environment().missing_resource()
        {
            return Err(RequestError::not_ready(cause).into());
        }
        outcome
    }

    /// Returns committed entries from the index `first` on: at least one, and up to 1 MiB. Waits
    /// until this replica knows that the first one is committed. Indexes begin at 1.
    ///
    /// To build a state from the log, use a [`cursor`](Self::cursor). Successive reads do not tell
    /// you about a take-over, or about tombstones that were removed between them.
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
                    // The generation must be unchanged, because a take-over during the read could
                    // have replaced the entries with uncommitted ones.
                    Ok(Answer::Entries(entries))
                        if !entries.is_empty()
                            && view.borrow().log.generation == status.generation =>
                    {
                        return Ok(entries);
                    }
                    Err(error) if is_running => return Err(ReadError::Storage(error)),
                    // The log changed or was closed during the read. Wait for the next status.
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
    /// replica. In a log of keys and values, this also removes the newest values among these
    /// entries: use [`compact_by_key`](Self::compact_by_key) there.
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
    /// The replica first waits for up to [`primary_timeout`](primary::Config::primary_timeout) to
    /// hear from a primary. Make sure that the primary is dead, and not just cut off from this
    /// replica.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if this replica follows a primary, is removed, or would replace
    /// another log. `Unknown` if it does not lead within `append_timeout`.
    pub async fn take_over(&self) -> Result<(), RequestError> {
        self.wait_for(|view| view.roles.clone()).await?;
        // A replica that has just started needs time to hear from a working primary.
        let heard = |view: &View| view.log.primary.or_else(|| Some(view.log.fork?.primary));
        _ = self.wait_up_to(self.config.primary_timeout, heard).await;

        let id = self.config.id;
        let begun = self.command(move |core, _, now| {
            let status = core.replica.status();
            let is_named = core.replica.roles().is_some_and(|roles| roles.primary == id);
            let reason = match (status.role, status.primary) {
                (Role::Removed, _) => "this node is not a replica of the log".to_owned(),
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

    /// Chooses the members that have the log. New ones copy it, and then join the in-sync set. The
    /// others keep their files, and still vote in the register as witnesses.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if a node is no member, if the primary is left out, or if replicas
    /// without the log would replace needed copies. `Unknown` if the authority does not answer
    /// within `append_timeout`.
    pub async fn set_replicas(
        &self,
        replicas: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), RequestError> {
        let replicas: BTreeSet<_> = replicas.into_iter().collect();
        self.change_replicas(|_| replicas.clone()).await
    }

    /// Applies `change` to the newest set of replicas, so that concurrent changes are kept.
    pub(super) async fn change_replicas(
        &self,
        change: impl Fn(&BTreeSet<NodeId>) -> BTreeSet<NodeId>,
    ) -> Result<(), RequestError> {
        let mut roles = self.wait_for(|view| view.roles.clone()).await?;
        // Retry the compare-and-set until it succeeds. Propose even an unchanged set, because the
        // locally known roles may be out of date.
        loop {
            let replicas = change(&roles.replicas);
            if let Some(node) = (&replicas - &roles.replicas).difference(&self.members()).next() {
                let reason = format!("{node} is not among the peers: call `add_member`");
                return Err(RequestError::refused(reason));
            }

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
            let newer =
                move |view: &View| view.roles.clone().filter(|roles| roles.version > version);
            roles = self.wait_for(newer).await?;
            if roles.replicas == replicas {
                return Ok(());
            }
        }
    }

    /// Returns the state of the log, the roles, the network and the disk.
    #[must_use]
    pub fn status(&self) -> ReplicaStatus {
        let View { log, roles, .. } = self.view.borrow().clone();
        ReplicaStatus { log, roles, host: self.running.status() }
    }

    /// Stops the replica for all clones, and waits until its port and its directory are free.
    /// Dropping the last handle does the same, but blocks.
    ///
    /// To its peers, a stop looks like a crash. At the primary, call [`transfer`](Self::transfer)
    /// first.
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

    /// Runs `command` on the driver's thread. It bypasses the request limit, which may be exhausted
    /// by appends that cannot finish until this command has run.
    pub(super) async fn command<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Combined, &mut Callers, Instant) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.running.released().await?;
        let (sender, result) = oneshot::channel();
        self.running.post(|core, callers, now| _ = sender.send(command(core, callers, now)))?;
        result.await.map_err(|_| RequestError::Stopped)
    }

    pub(super) async fn wait_for<T: Send + 'static>(
        &self,
        find: impl Fn(&View) -> Option<T> + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.wait_up_to(self.config.append_timeout, find).await
    }

    /// Waits until `find` returns a value, or `limit` has passed. The timer runs on the replica's
    /// runtime, because the caller's runtime may not support timers.
    async fn wait_up_to<T: Send + 'static>(
        &self,
        limit: Duration,
        find: impl Fn(&View) -> Option<T> + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.running.released().await?;

        let found = self.view.clone().wait_for(find);
        let (sender, outcome) = oneshot::channel();
        self.running.spawn(|running| async move {
            // A timeout sends `None`. If the replica has stopped, the sender is dropped instead.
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
