//! The error into which those of all handles convert.

use std::fmt;
use std::time::Duration;

use quorate_core::{Certainty, RequestError};
use quorate_transport::CallError;

use crate::host::{self, AdminError, BoxError};

/// Any error of a handle. `?` converts to it, so a function that uses several parts needs no error
/// type of its own.
///
/// It keeps what a caller must know to go on:
///
/// | method | `true` means |
/// |---|---|
/// | [`is_definite`](Certainty::is_definite) | the request has certainly had no effect |
/// | [`is_permanent`](Certainty::is_permanent) | a retry cannot help |
///
/// Both describe the one call that has failed, and not the calls before it. The message and the
/// source are those of the original error.
///
/// # Examples
///
/// ```
/// use quorate::{Certainty as _, Error, ReadError, WriteError};
///
/// fn status_of(error: &Error) -> u16 {
///     match (error.is_definite(), error.is_permanent()) {
///         (false, _) => 504,    // repeat it only with an idempotency key
///         (true, false) => 503, // safe to repeat
///         (true, true) => 500,
///     }
/// }
///
/// assert_eq!(status_of(&WriteError::Unknown.into()), 504);
/// let error = Error::from(ReadError::NoLeader);
/// assert_eq!(status_of(&error), 503);
/// assert_eq!(error.downcast_ref(), Some(&ReadError::NoLeader));
/// ```
pub struct Error {
    original: BoxError,
    is_definite: bool,
    is_permanent: bool,
    requested_delay: Option<Duration>,
}

impl Error {
    /// Wraps an error of your own, or of another crate of Quorate.
    pub fn new(error: impl Certainty + Into<BoxError>) -> Self {
        Self {
            is_definite: error.is_definite(),
            is_permanent: error.is_permanent(),
            requested_delay: error.requested_delay(),
            original: error.into(),
        }
    }

    /// Returns the original error, if it is an `E`.
    #[must_use]
    pub fn downcast_ref<E: std::error::Error + 'static>(&self) -> Option<&E> {
        self.original.downcast_ref()
    }

    fn with(error: impl Into<BoxError>, is_definite: bool, is_permanent: bool) -> Self {
        Self { original: error.into(), is_definite, is_permanent, requested_delay: None }
    }
}

impl Certainty for Error {
    fn is_definite(&self) -> bool {
        self.is_definite
    }

    fn is_permanent(&self) -> bool {
        self.is_permanent
    }

    fn requested_delay(&self) -> Option<Duration> {
        self.requested_delay
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.original.source()
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.original, f)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.original, f)
    }
}

impl<E: std::error::Error + Send + Sync + 'static> From<CallError<E>> for Error {
    fn from(error: CallError<E>) -> Self {
        Self::new(error)
    }
}

/// Implements `From` by `$convert` for each type.
macro_rules! convert {
    ($convert:expr; $($(#[$attribute:meta])* $type:ty),* $(,)?) => {$(
        $(#[$attribute])*
        impl From<$type> for Error {
            fn from(error: $type) -> Self {
                $convert(error)
            }
        }
    )*};
}

// The errors of requests know their certainty.
convert! {
    Error::new;
    RequestError,
    crate::ClientError,
    crate::ReadError,
    crate::WriteError,
    #[cfg(feature = "consensus")] crate::consensus::CompareError,
    #[cfg(feature = "coordination")] crate::coordination::Failed,
    #[cfg(feature = "coordination")] crate::coordination::QueueError,
    #[cfg(feature = "replication")] crate::replication::AppendError,
    #[cfg(feature = "replication")] quorate_replication::leaderless::Failed,
    #[cfg(feature = "replication")] quorate_replication::leaderless::Refused,
    #[cfg(feature = "transactions")] crate::transactions::TransactError,
    #[cfg(feature = "transactions")] quorate_transactions::percolator::Error,
    #[cfg(feature = "transactions")] quorate_transactions::workflow::Error,
}

// After these, only another input, a new start or a new subscription helps.
convert! {
    |error| Error::with(error, true, true);
    crate::ConfigError,
    crate::FollowError,
    crate::StartError,
    crate::StopError,
    host::StartError,
    host::StopError,
    #[cfg(feature = "crdt")] crate::crdt::ChangesError,
    #[cfg(feature = "crdt")] crate::crdt::ParseTokenError,
    #[cfg(feature = "membership")] quorate_membership::cluster::JoinError,
}

// A command of an operator may have changed some parts, and is safe to repeat.
convert! {
    |error| Error::with(error, false, false);
    AdminError,
    crate::BackupError,
}

#[cfg(feature = "replication")]
impl From<crate::replication::ReadError> for Error {
    fn from(error: crate::replication::ReadError) -> Self {
        let may_pass = matches!(error, crate::replication::ReadError::NotReady { .. });
        Self::with(error, true, !may_pass)
    }
}
