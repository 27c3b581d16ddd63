//! The errors of a commit.

use quorate_core::Certainty;
use thiserror::Error;

use super::protocol::Refusal;
use super::{BoxError, RequestError, Xid};

/// Why a transaction is not known to be committed. Repeat it only after a definite error.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CommitError {
    /// A branch could not be prepared in time. No resource commits its work.
    #[error("the transaction is aborted, because `{resource}` has not prepared: {cause}")]
    Aborted {
        /// The name of the resource.
        resource: String,
        /// Its error, whose type `downcast_ref` finds. A timeout is an `io::Error`.
        cause: BoxError,
    },
    /// A branch was ended from outside. See [`Problem::Mixed`](super::Problem::Mixed).
    #[error("{xid} in `{resource}` was ended from outside: repair the data, and call `forget`")]
    Mixed {
        /// The branch.
        xid: Xid,
        /// The name of its resource.
        resource: String,
    },
    /// The coordinator has refused the transaction, and its work is discarded. Only after
    /// `Unknown` may it still commit, in all resources: a unique key in the work makes a repeat
    /// safe.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl Certainty for CommitError {
    fn is_definite(&self) -> bool {
        match self {
            Self::Aborted { .. } => true,
            Self::Mixed { .. } => false,
            Self::Request(error) => error.is_definite(),
        }
    }

    fn is_permanent(&self) -> bool {
        match self {
            Self::Aborted { .. } => false,
            Self::Mixed { .. } => true,
            Self::Request(error) => error.is_permanent(),
        }
    }
}

pub(super) fn refused(refusal: Refusal) -> RequestError {
    match refusal {
        Refusal::Full => RequestError::Full,
        Refusal::DiskFull => RequestError::DiskFull,
        other => RequestError::refused(other),
    }
}
