//! Starts a node from its storage, whether that is empty or not.

use quorate_core::{Instant, Storage, StorageError};
use thiserror::Error;

use super::{Config, Raft, Record, Recovered, RestoreError};
use crate::Membership;

/// Why a node cannot start from its storage. The storage is left unchanged.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The records cannot be read.
    #[error("cannot read the log of the node")]
    Storage(#[from] StorageError),
    /// The configuration or the initial members are invalid, or the records are not those of one
    /// node.
    #[error("cannot start the node from its log and configuration")]
    Restore(#[from] RestoreError),
    /// The storage has cut off a corrupt last record, which may have held a vote or an acknowledged
    /// entry. [`Raft::doubt`] describes a recovery that keeps the node's id.
    #[error("the log may have lost its last record: replace the node by one with a new id")]
    InDoubt,
    /// The storage of a `RaftNode` was written with another id, cluster name or list of founders.
    #[error(
        "the storage belongs to another node or cluster: check the id, the name and the founders, \
         which stay the same when the members change"
    )]
    OtherOwner,
}

impl Raft {
    /// Restores the node from `storage`, as a follower. If `storage` is empty, makes a new node
    /// whose cluster begins with `members`. A new node without members waits until it is added.
    ///
    /// An empty node that finds a running cluster does not vote until the leader has rebuilt it,
    /// since it may have [forgotten entries](super#forgotten-entries).
    ///
    /// The application starts empty, and receives the newest snapshot and all later entries. Use a
    /// different `seed` for each start of each node. `now` is the time of the driver's timer.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_consensus::raft::{Config, MemoryStore, Raft};
    /// use quorate_consensus::{Instant, Membership, NodeId};
    ///
    /// let storage = MemoryStore::new();
    /// let members = Membership::of([1, 2, 3].map(NodeId));
    /// let raft = Raft::open(Config::new(NodeId(1)), members, &storage, 42, Instant::default())?;
    /// assert_eq!(raft.status().leader, None);
    /// # Ok::<(), quorate_consensus::raft::OpenError>(())
    /// ```
    pub fn open(
        config: Config,
        members: Membership,
        storage: &impl Storage<Record>,
        seed: u64,
        now: Instant,
    ) -> Result<Self, OpenError> {
        if storage.is_in_doubt() {
            return Err(OpenError::InDoubt);
        }

        let mut failure = None;
        let note_failure =
            |record: Result<_, _>| record.map_err(|error| failure = Some(error)).ok();
        let mut records = storage.replay().map_while(note_failure).peekable();
        let raft = if records.peek().is_some() {
            Self::restore(config, records, Recovered::default(), seed, now)
        } else {
            drop(records);
            Self::new(config, members, seed, now).map_err(RestoreError::from)
        };

        // A node that got only a part of its records must not run.
        match failure {
            Some(error) => Err(error.into()),
            None => Ok(Self { detects_amnesia: true, ..raft? }),
        }
    }

    /// Makes a blank node campaign in `term` instead of term 1. If emptied nodes begin the cluster
    /// again, a later `term` keeps their entries from getting the ids of earlier ones.
    #[cfg(feature = "driver")]
    pub(crate) fn set_first_term(&mut self, term: crate::Term) {
        if self.is_blank() {
            self.first_term = term;
        }
    }

    /// Ties the records to `owner`, a number of 31 bits other than 0. It is kept in the upper half
    /// of the generation, which every storage preserves. `members` are those given to `open`.
    #[cfg(feature = "driver")]
    pub(crate) fn claim(&mut self, owner: u32, members: &Membership) -> Result<(), OpenError> {
        let super::HardState { term, generation, .. } = self.hard_state;
        let claimed = u64::from(owner) << 32;
        if generation >> 32 == u64::from(owner) {
            return Ok(());
        }

        // Adopt a storage only if it is new, or if its first run has crashed before its claim was
        // durable. It then has no term, and must have the same founders.
        let is_unused = generation >> 32 == 0 && term.0 == 0 && self.membership() == members;
        if !is_unused {
            return Err(OpenError::OtherOwner);
        }
        self.set_hard_state(super::HardState {
            generation: claimed | generation,
            ..self.hard_state
        });
        Ok(())
    }
}
