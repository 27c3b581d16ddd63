//! Jobs as workers and operators see them.

use std::fmt;
use std::ops::{Bound, RangeBounds};

use serde::{Deserialize, Serialize};

use super::QueueError;

/// A job that is hidden from other workers until its visibility timeout ends.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[must_use = "a job that is not acknowledged is delivered again"]
pub struct Received<T> {
    /// The value that was sent.
    pub job: T,
    /// The same in all attempts, so it can be the idempotency key of the effect.
    pub id: JobId,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// Ends or extends this attempt.
    pub receipt: Receipt,
}

/// Identifies a job among all queues of a cluster. Later jobs have greater ids, with gaps.
///
/// The first id is random, so that a cluster that is bootstrapped again does not repeat the ids.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize)]
#[expect(clippy::exhaustive_structs, reason = "a number")]
pub struct JobId(pub u64);

/// Identifies one attempt at a job. Any process can use it, with the queue that has issued it.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub struct Receipt {
    pub(super) job: JobId,
    pub(super) number: u64,
}

/// A job that is no longer delivered. It stays until it is requeued or purged.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct DeadLetter<T> {
    /// The id of the job.
    pub id: JobId,
    /// The value that was sent, or [`QueueError::Unreadable`].
    pub job: Result<T, QueueError>,
    /// How often the job was received.
    pub attempts: u32,
    /// How the last attempt has ended: `timeout`, `nack`, or the text of
    /// [`reject`](super::WorkQueue::reject).
    pub reason: String,
}

impl JobId {
    /// Returns the first id of `ids`, and the one after its last.
    pub(super) fn span(ids: &impl RangeBounds<Self>) -> (Self, Self) {
        let first = match ids.start_bound() {
            Bound::Included(id) => *id,
            Bound::Excluded(id) => id.next(),
            Bound::Unbounded => Self(0),
        };
        let end = match ids.end_bound() {
            Bound::Included(id) => id.next(),
            Bound::Excluded(id) => *id,
            Bound::Unbounded => Self(u64::MAX),
        };
        (first, end)
    }

    pub(super) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

quorate_core::id_from_str!(JobId, "");

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
