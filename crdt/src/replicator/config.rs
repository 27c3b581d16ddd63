//! The settings of a replicator, and the errors and events that users see.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use quorate_core::{Certainty, NodeId};
use thiserror::Error;

use crate::ReplicaId;

/// Settings of a [`Replicator`](crate::Replicator).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The node of this replicator.
    pub node: NodeId,
    /// All other nodes that write. Garbage stays until all of them have seen it.
    pub members: BTreeSet<NodeId>,
    /// The nodes to talk to. `None`: all members. With fewer, for example in a star, this node
    /// removes no garbage.
    pub peers: Option<BTreeSet<NodeId>>,
    /// Changes within this interval are sent as one batch, unless they are
    /// [flushed](crate::Replicator::flush). Default: 50 ms.
    pub sync_interval: Duration,
    /// The longest time for which a write to `quorate::crdt::Replicated` waits for a second node.
    /// It should exceed two round trips and two syncs. Default: 250 ms.
    pub copy_timeout: Duration,
    /// After this time without a reply, a peer is asked whether the message was lost; the time
    /// doubles up to 10 s. After twice this time, nodes relay the changes of a silent author.
    /// Default: 500 ms.
    pub ack_timeout: Duration,
    /// After this time without a message from a peer, both compare what they have. Default: 60 s.
    pub audit_interval: Duration,
    /// The room for descriptions of recent changes. A peer that was away for longer gets a full
    /// comparison. Default: 16 MiB.
    pub max_buffered_bytes: usize,
    /// Longer differences are sent and stored in parts. Keep it below the frame limit of the
    /// transport. Default: 1 MiB.
    pub max_message_bytes: usize,
    /// The maximum size of one encoded element or key with its value. It must fit into a record of
    /// the storage, and be the same at all nodes. Default: 16 MiB less 64 bytes, which fits the
    /// default of `quorate-wal`.
    pub max_entry_bytes: usize,
    /// The maximum number of waiting outputs. While it is reached, writes are refused and messages
    /// are dropped. Default: 8,192.
    pub max_outputs: usize,
}

/// Why a write was refused. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum WriteError {
    /// The disk is slow or full, or the last write had very many deliveries. Try again later.
    #[error("{limit} outputs are already waiting: try again later, and check the disk")]
    Full {
        /// [`Config::max_outputs`].
        limit: usize,
    },
    /// A second process uses a copy of the log of this node. Stop one of them, and restart the
    /// other one on its own log. Writes that the stopped one has not sent are only in its log.
    #[error("another process writes under the identity of this node")]
    IdentityLost,
    /// An element, or a key with its value, does not fit into a record. Split it, or raise the
    /// limit at all nodes together with that of their storage.
    #[error("an entry has {bytes} bytes, more than `max_entry_bytes` of {max}")]
    TooLarge {
        /// The encoded size of the entry.
        bytes: usize,
        /// [`Config::max_entry_bytes`].
        max: usize,
    },
    /// An element, key or value is not the same after `encode` and `decode`, so peers and the log
    /// would have another one. Correct its implementation of `Wire`.
    #[error("an entry does not round-trip: check its `Wire` implementation")]
    Unreadable,
    /// The write spends rights of a [`BoundedCounter`](crate::BoundedCounter), and the log may be
    /// an old copy that has spent them already. Try again once the peers have answered.
    #[error(
        "no rights are spent after a start until the peers have confirmed that the log is no old \
         copy: try again, or start the other members"
    )]
    Unconfirmed,
}

/// A notification of a [`Replicator`](crate::Replicator).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[non_exhaustive]
pub enum Event {
    /// The node writes under another id from now on.
    Renewed {
        /// The new id.
        id: ReplicaId,
    },
    /// A second process uses a copy of the log of this node. This node has stopped to write and to
    /// send.
    IdentityLost,
    /// The node has started on the log of another one. It keeps the value, and takes a new id.
    ///
    /// That is a quick way to seed a new member. If directories were swapped by mistake, the rights
    /// of both nodes in a [`BoundedCounter`](crate::BoundedCounter) have no owner any more: call
    /// [`take_over`](crate::BoundedCounter::take_over).
    OtherLog {
        /// The node that has written the log.
        node: NodeId,
    },
    /// A peer has more changes of this node than before.
    Holds {
        /// The peer.
        peer: NodeId,
    },
    /// A message was ignored.
    Ignored {
        /// Its sender.
        from: NodeId,
    },
    /// This copy and that of a peer have different content under the same writer id. Two
    /// directories of one node were in use, two nodes had one id, or a log is corrupt.
    ///
    /// Elements, values and operations of both copies are kept, and [`Converged`](Self::Converged)
    /// follows. Operations of a [`CausalLog`](crate::CausalLog) may be delivered again. A counter
    /// keeps the additions of only one directory. If `Converged` does not follow, the copies of a
    /// counter differ: start the nodes with the wrong total on an empty log.
    ///
    /// Content is compared as it is encoded. While an upgrade makes some nodes encode the same
    /// elements differently, they report this too, and exchange their values at growing intervals.
    Diverged {
        /// The peer.
        peer: NodeId,
    },
    /// This copy and that of a peer are equal again, after [`Diverged`](Self::Diverged).
    Converged {
        /// The peer.
        peer: NodeId,
    },
}

/// The numbers of ignored messages.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
#[non_exhaustive]
pub struct Stats {
    /// Messages of nodes that are no peers.
    pub strangers: u64,
    /// Changes that are invalid, too large, or of another type of value.
    pub invalid: u64,
    /// Messages that were dropped because too many outputs were waiting.
    pub dropped: u64,
    /// Messages for a former generation of this node, or from a former version of the peer.
    pub outdated: u64,
}

impl Config {
    /// Returns the default settings for `node`, in a group where all `members` write.
    #[must_use]
    pub fn new(node: NodeId, members: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            node,
            members: members.into_iter().filter(|member| *member != node).collect(),
            peers: None,
            sync_interval: Duration::from_millis(50),
            copy_timeout: Duration::from_millis(250),
            ack_timeout: Duration::from_millis(500),
            audit_interval: Duration::from_secs(60),
            max_buffered_bytes: 16 << 20,
            max_message_bytes: 1 << 20,
            max_entry_bytes: (16 << 20) - 64,
            max_outputs: 8192,
        }
    }

    pub(super) fn part_bytes_max(&self) -> usize {
        self.max_message_bytes.max(1)
    }

    /// Returns the nodes to talk to.
    pub(super) fn others(&self) -> BTreeSet<NodeId> {
        let peers = self.peers.as_ref().unwrap_or(&self.members);
        peers.iter().copied().filter(|peer| *peer != self.node).collect()
    }
}

impl Certainty for WriteError {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::IdentityLost | Self::TooLarge { .. } | Self::Unreadable)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Renewed { id } => write!(f, "Renewed: writes as {id}"),
            Self::IdentityLost => f.write_str("IdentityLost: another process uses the same id"),
            Self::OtherLog { node } => write!(f, "OtherLog: started on the log of {node}"),
            Self::Holds { peer } => write!(f, "Holds: {peer} has more changes of this node"),
            Self::Ignored { from } => write!(f, "Ignored a message from {from}"),
            Self::Diverged { peer } => write!(f, "Diverged from {peer}"),
            Self::Converged { peer } => write!(f, "Converged with {peer}"),
        }
    }
}
