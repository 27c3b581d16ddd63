//! The error of a request to a running core.

use thiserror::Error;

use crate::Certainty;

/// Why a request failed. The request had no effect, unless the error is [`Unknown`](Self::Unknown).
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum RequestError {
    /// A limit of the node is reached.
    #[error("the node has too much unfinished work: try again later")]
    Full,
    /// The disk is full, or the log cannot be written for a reason that the warnings of the node
    /// give. The node resumes automatically once the cause is gone.
    #[error("the disk is full, or the log cannot be written: see the status, and try again")]
    DiskFull,
    /// The node has stopped. Its method `stopped` returns the reason.
    #[error("the node has stopped: start it again")]
    Stopped,
    /// The request cannot succeed as it is, for example because its value is too large.
    #[error("the request is refused: {reason}")]
    Refused {
        /// What is wrong with the request.
        reason: String,
    },
    /// The stored value has another type, or was written by a newer version.
    #[error("the stored value cannot be read: {reason}")]
    Unreadable {
        /// The field that cannot be read, and why.
        reason: String,
    },
    /// The request has begun, and may still take effect.
    #[error("the outcome is unknown: {reason}")]
    Unknown {
        /// The cause.
        reason: String,
    },
    /// The node cannot serve the request at present, for example because it has an empty directory
    /// or has yet to hear from a peer. Try again, or ask another node.
    #[error("the node is not ready: {reason}")]
    NotReady {
        /// The cause, and the remedy.
        reason: String,
    },
}

impl RequestError {
    /// Makes a [`Refused`](Self::Refused).
    pub fn refused(reason: impl ToString) -> Self {
        Self::Refused { reason: reason.to_string() }
    }

    /// Makes an [`Unreadable`](Self::Unreadable).
    pub fn unreadable(reason: impl ToString) -> Self {
        Self::Unreadable { reason: reason.to_string() }
    }

    /// Makes a [`NotReady`](Self::NotReady).
    pub fn not_ready(reason: impl ToString) -> Self {
        Self::NotReady { reason: reason.to_string() }
    }

    /// Makes an [`Unknown`](Self::Unknown).
    pub fn unknown(reason: impl ToString) -> Self {
        Self::Unknown { reason: reason.to_string() }
    }
}

impl Certainty for RequestError {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Unknown { .. })
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Refused { .. } | Self::Unreadable { .. })
    }
}
