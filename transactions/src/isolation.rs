//! The levels of isolation, and the conflicts that enforce them.

use std::fmt;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::Certainty;
use thiserror::Error;

use crate::wire::Quoted;

/// The anomalies that concurrent transactions may show.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "weaker levels would save nothing here")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Isolation {
    /// A transaction reads one snapshot, and the first writer of a key to commit wins. Write skew
    /// is possible: two transactions may each change a key that the other one has read.
    Snapshot,
    /// The committed transactions have the effect of some serial order.
    #[default]
    Serializable,
}

/// Why a transaction was refused. It has written nothing. A new attempt may succeed, unless the
/// variant says otherwise.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Conflict {
    /// A concurrent transaction has written `key`, or is about to commit it.
    #[error("a concurrent transaction has written {}: try again", Quoted(key))]
    Write {
        /// A key that both transactions write.
        key: Bytes,
    },
    /// A concurrent transaction has written a key that this one has read, or the reverse, and a
    /// commit might leave no serial order.
    #[error("concurrent transactions might have no serial order: try again")]
    Serialization,
    /// The versions that the transaction needs are no longer kept.
    #[error("the transaction began before {limit}, and is too old: try a shorter one")]
    TooOld {
        /// The oldest snapshot that is still kept.
        limit: Timestamp,
    },
    /// The commit took longer than the life of its locks, and another transaction has removed
    /// them. Only the module `percolator` has locks that expire.
    #[error("the locks of the transaction have expired: try again")]
    Expired,
    /// The transaction has read and written more than its limit allows. A new attempt fails in the
    /// same way: split the work, or raise the limit.
    #[error("the transaction is larger than {max} bytes: split it, or raise the limit")]
    TooLarge {
        /// The limit.
        max: usize,
    },
    /// A read-only transaction has tried to write. A new attempt fails in the same way.
    #[error("the transaction is read-only: begin one that may write")]
    ReadOnly,
}

impl Certainty for Conflict {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::TooLarge { .. } | Self::ReadOnly)
    }
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Snapshot => "snapshot",
            Self::Serializable => "serializable",
        })
    }
}
