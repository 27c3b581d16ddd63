//! The errors of this crate.

use quorate_core::{Certainty, StorageError};

/// Why a call has failed. All calls share this type, because they share a store.
///
/// Messages never contain a credential, the query of a URL, a server's response body or a record.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A URL, a name, a setting, an index or the clock is wrong.
    #[error("{reason}")]
    Invalid {
        /// The rule that is broken.
        reason: String,
    },
    /// The server has no bucket of this name.
    #[error("the bucket does not exist: create it, or check its name and the endpoint")]
    NoBucket,
    /// The store has refused the credentials, or they lack a right.
    #[error("the store denies access ({reason}): check the credentials and their rights")]
    Denied {
        /// The code of the store, such as `InvalidAccessKeyId`.
        reason: String,
    },
    /// The store does not honor conditional writes, so elections and logs would be unsafe on it.
    #[error("the store {reason}: upgrade it, or use one with conditional writes")]
    Unsupported {
        /// The check that has failed.
        reason: &'static str,
    },
    /// Requests have failed for a whole timeout. A record with this error is not in the log.
    #[error("the store is unavailable ({reason}): check its address and its state, and try again")]
    Unavailable {
        /// The last failure.
        reason: String,
    },
    /// The record may be in the log, now or later. Once a later append has succeeded, a
    /// [`Reader`](crate::Reader) shows whether it is.
    #[error("the write may have reached the log, so read the log before you retry: {reason}")]
    Unknown {
        /// Why the write is not confirmed.
        reason: String,
    },
    /// Another writer has opened the log. The record is not in it, and this handle writes no more.
    /// Opening the log fails in this way if that writer has a greater fencing token.
    #[error("another writer has opened the log: stop writing, unlock, and campaign again")]
    Fenced,
    /// The lock was lost before it was unlocked.
    #[error("the lock was lost: another process may have held it meanwhile")]
    Lost,
    /// [`max_queued_bytes`](crate::Config::max_queued_bytes) is reached. Nothing is written.
    #[error("too many appends wait for the store: try again later, or raise `max_queued_bytes`")]
    Full,
    /// A record or a value exceeds its limit. Nothing is written.
    #[error("{bytes} bytes are more than the limit of {max}: pass a shorter value")]
    TooLarge {
        /// The length.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// A reader has found no manifest. It may try again.
    #[error("the log does not exist: check its name and the URL, or let its writer open it first")]
    NoLog,
    /// The next record of a reader is below the low-water mark.
    #[error("the log now begins at record {first}: load a snapshot, and read on from there")]
    Truncated {
        /// The low-water mark.
        first: u64,
    },
    /// An object was deleted by another program.
    #[error("{object} is missing: restore it, and let no lifecycle rule expire this prefix")]
    Missing {
        /// The key below the prefix of the bucket, or a description.
        object: String,
    },
    /// An object is corrupt, belongs to another application, or has a newer format.
    #[error(
        "{object} is unreadable ({reason}): upgrade if its format is newer, or restore it; only a \
         lease may be deleted instead"
    )]
    Corrupt {
        /// The key below the prefix of the bucket.
        object: String,
        /// The check that has failed.
        reason: String,
    },
    /// An older copy, or another log, has replaced a manifest. New readers can still read it.
    #[error(
        "{object} was replaced by an older or foreign copy: restore its last version, or read its \
         records into a new log"
    )]
    RolledBack {
        /// The key below the prefix of the bucket.
        object: String,
    },
}

impl Error {
    pub(crate) fn invalid(reason: impl ToString) -> Self {
        Self::Invalid { reason: reason.to_string() }
    }

    pub(crate) fn unavailable(reason: impl ToString) -> Self {
        Self::Unavailable { reason: reason.to_string() }
    }

    pub(crate) fn unknown(reason: impl ToString) -> Self {
        Self::Unknown { reason: reason.to_string() }
    }

    pub(crate) fn corrupt(object: &str, reason: impl ToString) -> Self {
        Self::Corrupt { object: object.to_owned(), reason: reason.to_string() }
    }

    pub(crate) const fn check_length(bytes: usize, max: usize) -> Result<(), Self> {
        if bytes > max { Err(Self::TooLarge { bytes, max }) } else { Ok(()) }
    }
}

impl Certainty for Error {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Unknown { .. })
    }

    fn is_permanent(&self) -> bool {
        !matches!(self, Self::Unavailable { .. } | Self::Unknown { .. } | Self::Full | Self::NoLog)
    }
}

impl From<Error> for StorageError {
    fn from(error: Error) -> Self {
        match error {
            Error::Fenced => Self::Fenced,
            // `StorageError::Fenced` leaves the unsynced records open too.
            error if error == Error::unknown(Error::Fenced) => Self::Fenced,
            error => Self::failed(error),
        }
    }
}
