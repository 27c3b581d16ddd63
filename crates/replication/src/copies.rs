//! The number of copies for which a request waits.

use std::fmt;

/// How many durable copies a request waits for, including the copy on the replica that received it.
///
/// In a store, a read sees an acknowledged write if their numbers of copies add up to more than the
/// number of replicas (R + W > N). Using `Quorum` for both satisfies this. A read with `One`
/// contacts no peer and may be stale.
///
/// In a log, only in-sync replicas count:
///
/// | choice | a failover loses an acknowledged entry |
/// |---|---|
/// | `One` | if the next primary has not received it |
/// | `Number` | if every backup that has it is unreachable or has left the in-sync set |
/// | `Quorum`, `All` | never |
///
/// `cargo example replication_copies` kills a primary and counts the lost entries.
#[doc(alias("acks", "write concern", "consistency level"))]
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[non_exhaustive]
pub enum Copies {
    /// Only the local copy: asynchronous replication.
    One,
    /// More than half of all replicas. A log also waits for the rest of its in-sync set, because
    /// any member may become the primary.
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
