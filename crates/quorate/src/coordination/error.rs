//! The errors of requests.

use bytes::Bytes;
use quorate_clocks::Revision;
use quorate_core::Certainty;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::coordination::LeaseId;
use crate::{ClientError, ReadError, WriteError};

/// Why a request has failed. It may have been carried out only after [`WriteError::Unknown`], and
/// after those errors of a client that say so.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Failed {
    /// The store has refused the request.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The node could not read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The node could not write.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A [`Client`](super::Client) has no answer.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Why the store has refused a request. Nothing has changed.
#[derive(Clone, Debug, Deserialize, Eq, Error, PartialEq, Serialize)]
#[non_exhaustive]
pub enum Refused {
    /// A key, or the name of a lock, has no bytes.
    #[error("a key needs at least one byte")]
    EmptyKey,
    /// A transaction could put this key twice, or both put and delete it.
    #[error("a transaction writes the key \"{}\" twice: keep one write", .0.escape_ascii())]
    Twice(Bytes),
    /// The keys and values that a transaction reads are too long.
    #[error("a transaction reads over {max} bytes: use `list`, or split it")]
    TooLarge {
        /// The limit in bytes.
        max: usize,
    },
    /// The history no longer has the revision. A reader of a watch begins a new `watch`.
    #[error("the history begins at revision {first}: read the present entries again")]
    Compacted {
        /// The oldest revision that is kept.
        first: Revision,
    },
    /// This copy of the store does not have the revision yet.
    #[error("the newest revision is {last}: read that one, or wait")]
    Future {
        /// The newest revision.
        last: Revision,
    },
    /// The lease has ended, or has never existed. If it was that of a lock, the lock is lost.
    #[error("lease {0} has ended or is unknown: take a new one")]
    NoLease(LeaseId),
    /// A lease with this id exists.
    #[error("lease {0} exists: take another id")]
    LeaseExists(LeaseId),
    /// The keys and values would exceed their limit. Deletions still work.
    #[error("the store is limited to {max_bytes} bytes: delete keys")]
    NoSpace {
        /// The limit.
        max_bytes: u64,
    },
    /// A transaction compares too many ranges, or reads and deletes too many. Single keys do not
    /// count.
    #[error("a transaction has {ranges} ranges, {max} are allowed: split it")]
    TooManyRanges {
        /// The number of ranges.
        ranges: usize,
        /// The limit.
        max: usize,
    },
    /// A transaction keeps the value or the lease of a key that does not exist.
    #[error("the key does not exist: put it first")]
    NoKey,
    /// A note is too long, or there are too many.
    #[error("a store has up to {max_notes} notes of {max_bytes} bytes: use a key instead")]
    NoRoomForNote {
        /// The limit of their number.
        max_notes: usize,
        /// The limit of a name and its value.
        max_bytes: usize,
    },
    /// A transaction contains too many nested ones.
    #[error("a transaction contains over {max} others: split it")]
    TooManyNested {
        /// The limit for all levels together.
        max: usize,
    },
    /// A transaction runs [under](super::Txn::under) the lock with this name, and its holder has
    /// lost that lock.
    #[error("the lock \"{}\" is lost: take it again", .0.escape_ascii())]
    LockLost(Bytes),
}

impl Failed {
    /// Returns whether the same request may succeed later.
    pub(crate) const fn is_transient(&self) -> bool {
        match self {
            Self::Write(_) | Self::Read(_) => true,
            Self::Client(error) => matches!(
                error,
                ClientError::Unreachable { .. }
                    | ClientError::NoLeader
                    | ClientError::Full
                    | ClientError::DiskFull
                    | ClientError::Unknown
            ),
            Self::Refused(_) => false,
        }
    }

    /// Returns the error for an answer that no correct node sends.
    pub(crate) fn unfit_answer() -> Self {
        ClientError::UnreadableAnswer { reason: "it does not fit the request".to_owned() }.into()
    }
}

impl Certainty for Failed {
    fn is_definite(&self) -> bool {
        match self {
            Self::Write(error) => error.is_definite(),
            Self::Client(error) => error.is_definite(),
            Self::Refused(_) | Self::Read(_) => true,
        }
    }

    fn is_permanent(&self) -> bool {
        match self {
            Self::Write(error) => error.is_permanent(),
            Self::Client(error) => error.is_permanent(),
            Self::Read(error) => error.is_permanent(),
            Self::Refused(Refused::Future { .. } | Refused::NoSpace { .. }) => false,
            Self::Refused(_) => true,
        }
    }
}
