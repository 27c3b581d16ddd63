//! A whole Raft node, on your own transport and storage.

mod application;
mod error;
mod identity;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::time::Duration;

use futures::channel::oneshot;
use futures::{FutureExt as _, select_biased};
use quorate_core::{Instant, NodeId, Storage, StorageError, Timer, Transport, Wire, system};
use quorate_transport::{CallError, CommandError, DriveError, Driver, Handle, drive};

use self::application::Machine;
pub use self::error::{StopError, WriteError};
use self::identity::Fenced;
use crate::raft::{
    self, Answer, ConfigError, OpenError, Query, Raft, ReadError, Record, RestoreError,
};
use crate::{Membership, Term};

/// A handle of a Raft node that applies commands `C` to a state `S`, and answers each with an `A`.
/// Cheap to clone.
///
/// The node takes snapshots of the state, sends them to lagging followers, and restores the state
/// after a restart. The [front page](crate) has a program with three nodes.
///
/// Only the leader accepts writes, and a write that is sent twice is applied twice. The state is
/// changed and encoded in the task of the node, so a slow command or a large state delays
/// heartbeats. `quorate::Node` forwards and deduplicates writes, and gives the state a thread.
///
/// The transport must carry frames of a little more than 1 MiB, or a large write blocks all later
/// ones. For smaller frames, lower `max_proposal_bytes`, `max_append_bytes` and
/// `snapshot_chunk_bytes` in [`NodeConfig::raft`].
///
/// # Changing the members
///
/// Start a new node with a new id, the name of the cluster, and the original founders, which do not
/// include it. Then pass `Change::Add` to [`Raft::change_membership`] at the leader, through
/// [`with`](Self::with). To replace a node that has
/// [lost its storage](crate::raft#forgotten-entries), pass `Change::AddLearner` instead, and
/// `Change::Replace` once the new node has caught up.
///
/// # Invariants
///
/// - Every node applies the same commands in the same order, or stops.
/// - A write returns its answer only after a quorum has synced the command.
pub struct RaftNode<S, C, A> {
    handle: Handle<Raft, Machine<S, C, A>>,
}

/// The settings of a [`RaftNode`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The name of the cluster. Not empty.
    pub name: String,
    /// The members with which the cluster begins. Any other node waits until it is added.
    ///
    /// The name and the founders identify the cluster, so they are the same for all nodes, and
    /// never change. A node ignores the frames of other clusters, and refuses their storages.
    pub founders: Membership,
    /// The id, the timeouts and the limits of the node.
    pub raft: raft::Config,
    /// The seed of the election timeouts, for a simulation. Default: `None`, which draws one, and
    /// takes the [first term](crate::raft#forgotten-entries) from the wall clock.
    pub seed: Option<u64>,
    /// The number of writes that may wait for their answers. Default: 65,536.
    pub max_writes: usize,
}

impl NodeConfig {
    /// Makes the default settings of the node `id`, in the cluster `name`. All `founders` vote.
    #[must_use]
    pub fn new(name: &str, id: NodeId, founders: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            name: name.to_owned(),
            founders: Membership::of(founders),
            raft: raft::Config::new(id),
            seed: None,
            max_writes: 1 << 16,
        }
    }

    /// Restores the core from `storage`, which must be empty or belong to this node.
    fn open(&self, storage: &impl Storage<Record>, now: Instant) -> Result<Raft, OpenError> {
        self.check().map_err(RestoreError::from)?;
        #[expect(clippy::disallowed_methods, reason = "a simulation passes a seed")]
        let (seed, time_nanos) = match self.seed {
            Some(seed) => (seed, now.as_nanos()),
            None => (system::random(), system::wall().0),
        };
        let is_founder = self.founders.contains(self.raft.id);
        let members = if is_founder { self.founders.clone() } else { Membership::default() };

        let mut raft = Raft::open(self.raft.clone(), members.clone(), storage, seed, now)?;
        raft.claim(self.owner_id(), &members)?;
        raft.set_first_term(Term(Duration::from_nanos(time_nanos).as_secs()));
        Ok(raft)
    }

    fn check(&self) -> Result<(), ConfigError> {
        if self.name.is_empty() {
            return Err(ConfigError::Zero { field: "the length of name" });
        }
        if self.max_writes == 0 {
            return Err(ConfigError::Zero { field: "max_writes" });
        }
        self.founders.electorate()?;
        Ok(())
    }
}

impl<S, C, A> RaftNode<S, C, A>
where
    S: Default + Send + Wire + 'static,
    C: Wire + 'static,
    A: Send + 'static,
{
    /// Restores the node from `storage`, or makes a new one. Returns its handle, and the future
    /// that runs it on any executor.
    ///
    /// `apply` runs on every node, and again after a restart, so it must be deterministic and have
    /// no side effects. If it panics, so does the future of each node, until you run a corrected
    /// program. The future ends when the transport is closed, or with a [`StopError`]. Dropping it
    /// is as safe as a crash.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if `config` is invalid, or the records are unreadable, incomplete or those
    /// of another node.
    #[expect(clippy::missing_panics_doc, reason = "the driver owns the sender")]
    pub fn over(
        config: NodeConfig,
        apply: fn(&mut S, C) -> A,
        storage: impl Storage<Record, Query = Query, Answer = Answer>,
        transport: impl Transport,
        timer: impl Timer,
    ) -> Result<(Self, impl Future<Output = Result<(), StopError>> + Send), OpenError> {
        let (machine, mut failure) = Machine::new(&config, apply);
        let raft = config.open(&storage, timer.now())?;
        let transport = Fenced { transport, cluster: config.cluster_id() };
        let max_commands = config.max_writes.saturating_add(config.raft.max_pending_reads);
        let (driver, handle) = Driver::new(raft, machine, max_commands);

        let node = Self { handle };
        let own = node.clone();
        let running = async move {
            let mut driving = pin!(drive(driver, transport, &storage, &timer).fuse());
            let mut snapshots = pin!(own.continue_snapshots(&timer).fuse());
            let mut marks = pin!(save_marks(&storage, &timer).fuse());
            select_biased! {
                driven = driving => match failure.try_recv() {
                    // The node has failed in the same poll in which its transport was closed.
                    Ok(Some(error)) => Err(error),
                    _ => Ok(driven?),
                },
                error = failure => Err(error.expect("the driver owns the sender, and still runs")),
                error = marks => Err(DriveError::from(error).into()),
                () = snapshots => Ok(()),
            }
        };
        Ok((node, running))
    }

    /// Replicates `command`, and returns the answer of `apply`. If the future is dropped, the
    /// command may still be applied.
    ///
    /// # Errors
    ///
    /// [`WriteError`]. Only [`WriteError::Unknown`] leaves open whether the command was applied.
    pub fn write(&self, command: C) -> impl Future<Output = Result<A, WriteError>> + Send {
        // A command that no node can decode would stop them all.
        let data = command.to_bytes();
        let round_trip = C::from_bytes(data.clone()).map(drop);

        async move {
            round_trip.map_err(WriteError::Unreadable)?;
            let (caller, answer) = oneshot::channel();
            let queued =
                self.handle.with(|raft, machine, now| machine.propose(raft, now, data, caller))?;
            let proposed = queued.await?;
            proposed?;
            answer.await.map_err(|_| WriteError::Unknown)
        }
    }

    /// Runs `query` on a state that has every acknowledged write. Works on any node but a witness.
    /// A panic of `query` continues in the caller, and leaves the node running.
    ///
    /// # Errors
    ///
    /// [`CallError`] if no leader confirms the read in time, or the node has stopped.
    pub async fn read<R: Send + 'static>(
        &self,
        query: impl FnOnce(&S) -> R + Send + 'static,
    ) -> Result<R, CallError<ReadError>> {
        let (caller, answer) = oneshot::channel();
        let query = |state: &S| catch_unwind(AssertUnwindSafe(|| query(state)));
        let reader = Box::new(|state: Result<&S, ReadError>| _ = caller.send(state.map(query)));
        let begun = self.handle.with(|raft, machine, now| machine.read(raft, now, reader));
        begun?.await?.map_err(CallError::Refused)?;

        let outcome =
            answer.await.map_err(|_| CommandError::Closed)?.map_err(CallError::Refused)?;
        Ok(outcome.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Waits until this node knows a leader, and returns its id. That node may have failed since.
    /// A node that is no member hears of no leader.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the node has stopped, or too many calls are waiting.
    pub async fn leader(&self) -> Result<NodeId, CommandError> {
        let known = self.handle.with(|raft, machine, _| machine.wait_for_leader(raft))?.await?;
        known.await.map_err(|_| CommandError::Closed)
    }

    /// Runs `command` on the core, for example [`Raft::status`] or [`Raft::change_membership`].
    /// Commands go through [`write`](Self::write), which checks that every node can decode them.
    /// A panic of `command` stops the node, because it may have changed the core.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the node has stopped, or too many calls are waiting.
    pub async fn with<R: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Raft, Instant) -> R + Send + 'static,
    ) -> Result<R, CommandError> {
        self.handle.with(|raft, _, now| command(raft, now))?.await
    }

    /// Returns the number of frames that were ignored, because they were malformed or from a
    /// cluster with another name or other founders.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the node has stopped, or too many calls are waiting.
    pub async fn foreign_frames(&self) -> Result<u64, CommandError> {
        self.handle.with(|_, machine, _| machine.foreign_frames)?.await
    }

    /// Writes a large snapshot in steps, so that it leaves room for entries. Ends with the driver.
    async fn continue_snapshots(&self, timer: &impl Timer) {
        loop {
            timer.sleep_until(timer.now() + SNAPSHOT_STEP_INTERVAL).await;
            let step = self.handle.with(|raft, machine, now| machine.continue_snapshot(raft, now));
            if matches!(step, Err(CommandError::Closed)) {
                return;
            }
        }
    }
}

impl<S, C, A> Clone for RaftNode<S, C, A> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone() }
    }
}

impl<S, C, A> fmt::Debug for RaftNode<S, C, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftNode").finish_non_exhaustive()
    }
}

/// Regularly lets `storage` note how many records are synced, so that a restart can detect their
/// loss. Returns when that fails.
async fn save_marks(storage: &impl Storage<Record>, timer: &impl Timer) -> StorageError {
    loop {
        timer.sleep_until(timer.now() + MARK_INTERVAL).await;
        match storage.save_mark().await {
            // On a full disk, the former mark stays valid.
            Ok(()) | Err(StorageError::Full) => {}
            Err(error) => return error,
        }
    }
}

/// With the default limits, a snapshot is written at up to 80 MiB per second.
const SNAPSHOT_STEP_INTERVAL: Duration = Duration::from_millis(100);

/// The interval that `Storage::save_mark` asks for.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
