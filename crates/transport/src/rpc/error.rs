//! The outcomes of a call without a response.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::Certainty;
use thiserror::Error;

use crate::address::AddressError;

/// Why a call has no response. Only after [`Unknown`](Self::Unknown) may the request have run.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request did not run, and never will: no server has it. Another try is safe.
    #[error("the request was not sent: {0}")]
    NotSent(Cause),
    /// The server has refused the request before its service started. Another try is safe.
    #[error("the server rejected the request: {reason}")]
    Rejected {
        /// The reason of the server.
        reason: Reason,
        /// The time that the server asks the caller to wait.
        retry_after: Option<Duration>,
    },
    /// The request may have run, completely or in part, or may still run. Repeat it only if a
    /// second run does no harm.
    #[error("the outcome of the request is unknown: {0}")]
    Unknown(Cause),
}

/// The reason why a call has ended.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum Cause {
    /// The time of the call has passed, or less than a millisecond was left to send it.
    #[error("the deadline has passed")]
    Deadline,
    /// The client has `max_calls` or `max_call_bytes` without an outcome. Try again later.
    #[error("the client has too many open calls")]
    Full,
    /// The body is above a limit of the client or of the server. Another try will not help.
    #[error("the body has {bytes} bytes, {max} are allowed")]
    TooLarge {
        /// The size of the body.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// The last attempt to connect has failed with this error. Try another server, or try again
    /// later. The kind `InvalidInput` means that the address is malformed.
    #[error("cannot connect: {0}")]
    Unreachable(Arc<io::Error>),
    /// The connection or the runtime of the client has ended. The next call connects again.
    #[error("the connection has ended")]
    Disconnected,
    /// The service has panicked, or its response was too long. Or the server has dropped the
    /// request, because 8 MiB of responses waited and the connection took none of them for long.
    #[error("the service has panicked, or its response is too long")]
    Failed,
}

/// Why a server has rejected a request.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Reason {
    /// The requests of all clients together are at `max_requests` or `max_request_bytes`.
    #[error("it is overloaded")]
    Overloaded,
    /// The deadline had passed before the service could start.
    #[error("the deadline had passed")]
    Late,
}

impl Certainty for RequestError {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Unknown(_))
    }

    /// Returns `true` for a body that is too large, and for a malformed address.
    fn is_permanent(&self) -> bool {
        match self {
            Self::NotSent(Cause::TooLarge { .. }) => true,
            Self::NotSent(Cause::Unreachable(error)) => {
                error.get_ref().is_some_and(|inner| inner.is::<AddressError>())
            }
            _ => false,
        }
    }

    fn requested_delay(&self) -> Option<Duration> {
        match self {
            Self::Rejected { retry_after, .. } => *retry_after,
            _ => None,
        }
    }
}

/// The reasons in a failure frame.
pub(super) const OVERLOADED: u8 = 1;
pub(super) const DRAINING: u8 = 2;
pub(super) const LATE: u8 = 3;
pub(super) const FAILED: u8 = 4;
