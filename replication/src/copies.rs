//! The number of copies for which a request waits.

use std::fmt;

/// The durable copies that a request needs before it is answered, including that of the replica
/// that was asked. A log counts only replicas in sync. The [front page](crate) shows which failures
/// each choice survives.
#[doc(alias("acks", "write concern", "consistency level"))]
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[non_exhaustive]
pub enum Copies {
    /// Only the own copy: asynchronous replication.
    One,
    /// More than half of all replicas.
    #[default]
    Quorum,
    /// Every replica of a store. For a log, the whole in-sync set, which must have at least
    /// [`min_in_sync`](crate::primary::Config::min_in_sync) members: synchronous replication.
    All,
    /// This number of replicas. 2 is semi-synchronous replication, and 0 is refused.
    Number(usize),
}

impl fmt::Display for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One => f.pad("one"),
            Self::Quorum => f.pad("quorum"),
            Self::All => f.pad("all"),
            Self::Number(number) => number.fmt(f),
        }
    }
}
