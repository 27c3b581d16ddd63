//! The errors of a work queue.

use quorate_core::Certainty;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::JobId;
use crate::coordination::Failed;
use crate::{ClientError, ReadError, WriteError};

/// Why a request to a [`WorkQueue`](super::WorkQueue) has failed. Nothing has changed if the error
/// [is definite](Certainty::is_definite).
///
/// Only the refusals of the store can be serialized, not the errors of a node or a client.
#[derive(Clone, Debug, Deserialize, Eq, Error, PartialEq, Serialize)]
#[non_exhaustive]
pub enum QueueError {
    /// The attempt has timed out or was ended, the job was purged, or it is in another queue.
    /// Another worker may have the job.
    #[error(
        "the receipt of job {id} is stale or from another queue: leave the job, and extend long \
         jobs before their visibility timeout ends"
    )]
    StaleReceipt {
        /// The job.
        id: JobId,
    },
    /// The queue has reached one of its [limits](super::QueueLimits). Only sending is refused.
    #[error(
        "the queue is full with {jobs} jobs of {bytes} bytes, of which {dead} are dead letters: \
         wait for the workers, purge, or raise its limits"
    )]
    Full {
        /// The number of all its jobs.
        jobs: u64,
        /// Their size.
        bytes: u64,
        /// The number of dead letters, which no worker removes.
        dead: u64,
    },
    /// The idempotency key was used for another job. This one was not added.
    #[error("the idempotency key was used for job {id}, which differs from this one")]
    Mismatch {
        /// The job that has the key.
        id: JobId,
    },
    /// The queue has reached [`max_keys`](super::QueueLimits::max_keys).
    #[error("the queue has {max} idempotency keys: wait until some expire, or raise `max_keys`")]
    TooManyKeys {
        /// The limit.
        max: u64,
    },
    /// The jobs and idempotency keys of all queues have reached their limit.
    #[error(
        "all queues together are limited to {max_bytes} bytes: wait for the workers and for \
         idempotency keys to expire, or purge"
    )]
    NoSpace {
        /// The limit.
        max_bytes: u64,
    },
    /// The cluster has no room for another queue.
    #[error("there are {max} queues already: empty one, and give it the default limits")]
    TooManyQueues {
        /// The limit.
        max: usize,
    },
    /// The job is too large, even for an empty queue.
    #[error("the job has {bytes} bytes, {max} are allowed: send a reference to its data")]
    TooLarge {
        /// Its encoded size.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// A name, a key, a time or a limit is out of range.
    #[error("{argument} must be from {min} to {max}, and is {found}")]
    Invalid {
        /// The argument, with its unit.
        argument: String,
        /// Its value.
        found: u64,
        /// The least allowed value.
        min: u64,
        /// The greatest allowed value.
        max: u64,
    },
    /// Serde does not read the job back as it was written. It was not sent.
    #[error("the job does not round-trip through serde: {reason}")]
    Unwritable {
        /// The field that is the cause, and the remedy.
        reason: String,
    },
    /// The job is not of the type of this handle. Receiving it has used an attempt: the job returns
    /// after its timeout, and becomes a dead letter if no worker reads it. Other jobs are not
    /// delayed.
    #[error("job {id} cannot be read: {reason}; upgrade this binary, or check the queue's name")]
    Unreadable {
        /// The job.
        id: JobId,
        /// The field that is the cause.
        reason: String,
    },
    /// The node of this member could not read.
    #[error(transparent)]
    #[serde(skip)]
    Read(#[from] ReadError),
    /// The node of this member could not write.
    #[error(transparent)]
    #[serde(skip)]
    Write(#[from] WriteError),
    /// A process that is no member has no answer.
    #[error(transparent)]
    #[serde(skip)]
    Client(#[from] ClientError),
}

impl QueueError {
    /// Returns whether a repeat of the call on this handle would fail in the same way. This is
    /// [`Certainty::is_permanent`], without the import.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::StaleReceipt { .. }
            | Self::Mismatch { .. }
            | Self::TooLarge { .. }
            | Self::Invalid { .. }
            | Self::Unwritable { .. }
            | Self::Read(ReadError::Stopped)
            | Self::Write(WriteError::Stopped | WriteError::TooLarge { .. }) => true,
            Self::Full { .. }
            | Self::NoSpace { .. }
            | Self::TooManyKeys { .. }
            | Self::TooManyQueues { .. }
            | Self::Unreadable { .. } => false,
            Self::Read(error) => error.is_permanent(),
            Self::Write(error) => error.is_permanent(),
            Self::Client(error) => !Failed::Client(error.clone()).is_transient(),
        }
    }

    /// Returns the error for an answer that no correct node sends.
    pub(super) fn unfit_answer() -> Self {
        ClientError::UnreadableAnswer { reason: "it does not fit the request".to_owned() }.into()
    }
}

impl Certainty for QueueError {
    fn is_definite(&self) -> bool {
        match self {
            Self::Write(error) => error.is_definite(),
            Self::Client(error) => error.is_definite(),
            Self::Unreadable { .. } => false,
            _ => true,
        }
    }

    fn is_permanent(&self) -> bool {
        Self::is_permanent(self)
    }
}
