//! The errors of a shared limit and of its store.

use std::time::Duration;

use quorate_core::Certainty;
use thiserror::Error;

use crate::{Reason, Rejected};

/// Why a [`SharedLimiter`](super::SharedLimiter) has not admitted a call.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CheckError {
    /// The key has used its quota. The refused call uses none of it.
    #[error("the rate limit is exceeded; try again in {retry_after:?}")]
    Limited {
        /// The time until there is a cell, unless another caller takes it first.
        retry_after: Duration,
    },
    /// The key is too long, and the store was not asked. Pass a hash of such keys.
    #[error("the key has {bytes} bytes, but the limit is {max}")]
    TooLarge {
        /// The length of the key.
        bytes: usize,
        /// The greatest length: 256.
        max: usize,
    },
    /// The call costs more than the quota ever has at once, and the store was not asked.
    #[error("the call costs {cells} cells, but the quota has at most {max}: split the call")]
    TooCostly {
        /// The cost of the call.
        cells: u32,
        /// The burst of the quota.
        max: u32,
    },
    /// The store is down under [`Outage::Refuse`](super::Outage::Refuse), or it is misconfigured
    /// and has never answered. Later checks try it again.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Why a [`Store`](super::Store) has not answered. No text has a password or a key.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum StoreError {
    /// The store or the connection has failed, and may recover. Cells may have been taken.
    #[error("the store of the rate limit is unavailable: {reason}")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// A URL, a password, a right or a table is wrong or missing. An operator must correct it.
    #[error("the store of the rate limit is misconfigured: {reason}")]
    Misconfigured {
        /// The cause.
        reason: String,
    },
    /// The store was silent. Cells may have been taken.
    #[error(
        "the store of the rate limit has not answered within {timeout:?}: check it and its \
         connections, or on a slow link raise `timeout`"
    )]
    TimedOut {
        /// The value of [`Config::timeout`](super::Config::timeout).
        timeout: Duration,
    },
}

impl Certainty for CheckError {
    /// The guarded call was not made, even if the store has taken a cell for it.
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::TooLarge { .. }
                | Self::TooCostly { .. }
                | Self::Store(StoreError::Misconfigured { .. })
        )
    }

    fn requested_delay(&self) -> Option<Duration> {
        let Self::Limited { retry_after } = self else { return None };
        Some(*retry_after)
    }
}

impl From<CheckError> for Rejected {
    fn from(error: CheckError) -> Self {
        let reason = match error {
            CheckError::Limited { .. } => Reason::RateLimited,
            CheckError::TooCostly { .. } => Reason::TooCostly,
            CheckError::TooLarge { .. } => Reason::KeyTooLarge,
            CheckError::Store(_) => Reason::StoreFailed,
        };
        Self::new(reason, error.requested_delay())
    }
}
