//! The errors of appends and reads.

use quorate_core::{Certainty, NodeId, RequestError, StorageError};
use quorate_replication::primary::{self, Fork, Index, Unfinished};
use thiserror::Error;

/// Why an append has failed. [`Certainty::is_definite`] tells whether the log is unchanged.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum AppendError {
    /// Nothing was appended.
    #[error(transparent)]
    Refused(#[from] primary::AppendError),
    /// The entry lacks its copies, but may still be committed.
    #[error(transparent)]
    Unfinished(#[from] Unfinished),
    /// The replica has stopped, before or during the append.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// Why entries were not read.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The log of this replica begins after the requested index.
    #[error("the log begins at entry {first}: read from there")]
    Compacted {
        /// The first index of the log.
        first: Index,
    },
    /// The roles do not list this replica, or its log is [foreign](primary::Role::Foreign).
    #[error("this node is not a replica of the log: read at another one")]
    NotAReplica,
    /// The entry is corrupt, or the disk has failed.
    #[error("the entry is unreadable: read at another replica, and see the status of this one")]
    Storage(#[source] StorageError),
    /// The replica has stopped. Its method `stopped` returns the reason.
    #[error("the replica has stopped: start it again")]
    Stopped,
    /// The replica is [forked](primary::Role::Forked), and its history ends before the entry.
    #[error("{0}: read at another replica, and see the status of this one")]
    Forked(Fork),
    /// The host has not yet allowed this part to start: see [`RequestError::NotReady`].
    #[error("the part has not started: {reason}")]
    NotReady {
        /// The cause, and the remedy.
        reason: String,
    },
}

impl AppendError {
    /// Returns the replica at which to retry the append, if this one is not the primary.
    #[must_use]
    pub const fn primary(&self) -> Option<NodeId> {
        match self {
            Self::Refused(primary::AppendError::NotPrimary { primary }) => *primary,
            _ => None,
        }
    }

    fn cause(&self) -> &dyn Certainty {
        match self {
            Self::Refused(error) => error,
            Self::Unfinished(error) => error,
            Self::Request(error) => error,
        }
    }
}

impl Certainty for AppendError {
    fn is_definite(&self) -> bool {
        self.cause().is_definite()
    }

    fn is_permanent(&self) -> bool {
        self.cause().is_permanent()
    }
}
