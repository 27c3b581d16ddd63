//! The outputs of one core, with the name of its replica.

use std::fmt;

use super::ReplicaId;
use crate::{Entry, raft};

/// A query, a delivery or an event of one replica.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "callers take it apart")]
pub struct OfReplica<T> {
    /// The replica whose core has made the output.
    pub replica: ReplicaId,
    /// The output of that core.
    pub output: T,
}

/// A write to the log that all replicas of a node share.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a storage must see every record")]
pub enum Record {
    /// A record of one core.
    Raft {
        /// The replica whose core has written it.
        replica: ReplicaId,
        /// The record of that core.
        record: raft::Record,
    },
    /// No record of this replica is needed any more.
    Removed(ReplicaId),
}

impl Record {
    /// Returns the approximate size, which counts towards limits.
    #[doc(hidden)]
    #[must_use]
    pub fn cost_bytes(&self) -> usize {
        match self {
            Self::Raft { record: raft::Record::Entries(entries), .. } => {
                HEAD_BYTES + entries.iter().map(Entry::cost_bytes).sum::<usize>()
            }
            Self::Raft { record: raft::Record::SnapshotChunk { data, .. }, .. } => {
                3 * HEAD_BYTES + data.len()
            }
            Self::Raft { .. } | Self::Removed(_) => HEAD_BYTES,
        }
    }
}

impl<T: fmt::Display> fmt::Display for OfReplica<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.replica, self.output)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Raft { replica, record } => write!(f, "{replica} {record}"),
            Self::Removed(replica) => write!(f, "{replica} removed"),
        }
    }
}

/// The approximate size of a record or a message without its payload.
pub(super) const HEAD_BYTES: usize = 48;
