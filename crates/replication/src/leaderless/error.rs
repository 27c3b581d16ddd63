//! The errors of starts and requests.

use std::collections::BTreeSet;

use quorate_core::{Certainty, NodeId};
use thiserror::Error;

use super::status::list;

/// Why a store could not be started. Its log is unchanged.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ConfigError {
    /// A setting has a value that cannot work.
    #[error("the setting `{key}` is invalid: {rule}")]
    Invalid {
        /// The name of the setting.
        key: &'static str,
        /// The values that work.
        rule: &'static str,
    },
    /// The log was written with another id, or with other replicas.
    #[error("the log belongs to {id} of {}: use these ids, or another log", list(replicas))]
    OtherOwner {
        /// The replica that has written the log.
        id: NodeId,
        /// Its set of replicas.
        replicas: BTreeSet<NodeId>,
    },
    /// The chunks of a large item do not decode to a valid item.
    #[error("the log has a corrupt item: start with an empty log to rebuild it from the peers")]
    Corrupt,
}

/// Why a placement or a layout was not changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum LayoutError {
    /// One prefix begins with the other. A new layout has a space with the empty prefix.
    #[error("the space overlaps another: use another prefix, or drop the other space first")]
    Overlap,
    /// The first range is missing, or a range has no replica.
    #[error(
        "some keys would have no replica: begin at the empty key, and give each range a member"
    )]
    NoReplicas,
    /// A range has a replica that is not a node of its placement.
    #[error("{node} is a replica of a range: add it to the nodes of the placement")]
    UnknownNode {
        /// The replica.
        node: NodeId,
    },
    /// The target of a move has a node that was expelled from the current placement.
    #[error("{node} is expelled: finish a move without it, before you add it again")]
    Expelled {
        /// The expelled node.
        node: NodeId,
    },
    /// The target of a move lacks a space, or has a new one.
    #[error("the target has other spaces than the layout: use `create_space` or `drop_space`")]
    OtherSpaces,
    /// Both placements together have too many nodes.
    #[error("the store would have {members} members: use at most {max}")]
    TooManyMembers {
        /// Their number.
        members: usize,
        /// The limit.
        max: usize,
    },
    /// A placement has too many spaces or ranges.
    #[error("the placement has {bytes} bytes, and may have {max}: use fewer spaces or ranges")]
    TooLarge {
        /// Its encoded length.
        bytes: usize,
        /// The limit.
        max: usize,
    },
}

/// Why a request was refused. It has written nothing.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Refused {
    /// The request asks for no copy, or for more copies than there are replicas.
    #[error("{needed} copies are impossible: ask for 1 to {replicas}")]
    Impossible {
        /// The requested number.
        needed: usize,
        /// The number of replicas.
        replicas: usize,
    },
    /// The key is too long.
    #[error("the key has {bytes} bytes: use at most {max}")]
    KeyTooLarge {
        /// Its length.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// The value is too long.
    #[error("the value has {bytes} bytes: use at most {max}")]
    ValueTooLarge {
        /// Its length.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// The store would grow beyond its limit. A deleted key counts until its tombstone is removed.
    #[error(
        "the store would have {bytes} bytes: raise `max_store_bytes` from {max_store_bytes}, or \
         delete keys; tombstones count too, and go only while all replicas run"
    )]
    StoreFull {
        /// The size with this write.
        bytes: u64,
        /// The limit.
        max_store_bytes: u64,
    },
    /// The write would add a sibling to a key that has too many.
    #[error(
        "the key would have {siblings} siblings, and may have {max_siblings}: read it, and replace \
         them with their merge"
    )]
    TooManySiblings {
        /// Their number with this write.
        siblings: usize,
        /// The limit.
        max_siblings: usize,
    },
    /// The context is corrupt, or comes from another key.
    #[error("the context does not belong to this key: read the key, and pass its `seen`")]
    ForeignContext,
    /// Backpressure: too many requests or bytes are in progress.
    #[error("the replica has too much unfinished work: try again later")]
    Full,
    /// The disk is full. Writes fail, and so do reads of keys whose last change is not yet durable.
    #[error(
        "the disk is full, or the log cannot be written: see the status, or ask another replica"
    )]
    DiskFull,
    /// The log of a hosted store cannot create its next file, although the disk has room.
    #[error(
        "the log cannot create its next file: see the status; if the process is out of file \
         handles, raise its limit (`ulimit -n`)"
    )]
    NoLogFile,
    /// The peers of a hosted store are connected to another process with its id and its data, so
    /// they would get no write of this one.
    #[error("another process runs as this replica: if that lasts, this one is a clone, so stop it")]
    MayBeClone,
    /// The replica was [rebuilding](super::Condition::Refilling) for the whole timeout.
    #[error(
        "the replica has a new or restored disk, and has not copied from all others yet: start \
         them, or ask another replica"
    )]
    Refilling,
    /// The replica is [outdated](super::Condition::Outdated).
    #[error(
        "the replica's data was rolled back to an old copy: use another replica, and restart this \
         one while its peers run, or accept the loss with `quorate recover --part`"
    )]
    Outdated,
    /// The store is a part of a host and has an empty directory, and the host has not allowed it to
    /// start within 10 s.
    #[error("the part is held back because its directory is empty: see its status for what to do")]
    Held,
    /// The node has not been added to the store yet, or has been removed.
    #[error(
        "this node is not among the members of the store: use a member, or add this node; in a \
         part of a host, give a new machine the id of the one that it replaces"
    )]
    NoMember,
    /// The node's layout places the key elsewhere, or has no space for it.
    #[error("this node does not hold the key: ask one of its replicas in the newest layout")]
    NotReplica,
    /// A higher ballot has been prepared, or the ballot is not for this node, run and key.
    #[error("the ballot is no longer valid: prepare again after a random pause")]
    Preempted,
    /// The key of a `prepare` or an `accept` has an ordinary value.
    #[error("the key has an ordinary value: use a key of its own for Paxos")]
    NoRegister,
    /// A hosted store keeps its members in this key, which has 16 random bytes.
    #[error("the key is reserved for the members of the store: use another key")]
    Reserved,
}

/// Why a request has failed. [`Certainty::is_definite`] tells whether nothing was written.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Failed {
    /// The request timed out. A write is not rolled back, and may still reach all replicas.
    #[error(
        "timeout: {answered} of {needed} replicas have answered; a write may still take effect"
    )]
    TooFew {
        /// The replicas that have answered, including this one.
        answered: usize,
        /// The requested number.
        needed: usize,
    },
    /// Nothing was written.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// A hosted store has stopped, before or during the request.
    #[error("the replica has stopped: start it again; a write may still take effect")]
    Stopped,
    /// An [`accept`](super::Store::accept) was interrupted, usually by a higher ballot.
    #[error("the proposal was interrupted, and may still be chosen: prepare again to find out")]
    Contended,
}

impl Certainty for Refused {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        !matches!(
            self,
            Self::Full
                | Self::DiskFull
                | Self::NoLogFile
                | Self::MayBeClone
                | Self::Refilling
                | Self::Outdated
                | Self::Held
                | Self::NotReplica
                | Self::Preempted
        )
    }
}

impl Certainty for Failed {
    fn is_definite(&self) -> bool {
        matches!(self, Self::Refused(_))
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Refused(refused) if refused.is_permanent())
    }
}
