//! The limits of a queue, and its use of them.
//!
//! The defaults and constants decide the effect of stored commands, so they never change.

use serde::{Deserialize, Serialize};

/// The limits of one queue. Change single fields of the default, and pass it to
/// [`set_limits`](super::WorkQueue::set_limits).
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct QueueLimits {
    /// A job becomes a dead letter when so many attempts have failed. Default: 5. With few, crashes
    /// of workers make dead letters of good jobs.
    pub max_attempts: u32,
    /// The number of jobs, including dead letters. Default: 100,000. Each snapshot copies an entry
    /// for every job, and requests wait meanwhile.
    pub max_jobs: u64,
    /// The limit of [`QueueStats::bytes`]. Default: 256 MiB. All queues together have 1 GiB.
    pub max_bytes: u64,
    /// The number of idempotency keys, each of which stays for five minutes and takes 512 bytes of
    /// the room of all queues. Default: 500,000, which allows about 1,600 new keys in a second.
    pub max_keys: u64,
}

/// The numbers of jobs in one queue.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct QueueStats {
    /// The jobs that wait for a worker.
    pub ready: u64,
    /// The jobs that wait for the end of a delay.
    pub delayed: u64,
    /// The jobs that workers have received, and not finished.
    pub in_flight: u64,
    /// The dead letters.
    pub dead: u64,
    /// The size of all these jobs. Each counts as its encoded size and 512 bytes.
    pub bytes: u64,
    /// The limits.
    pub limits: QueueLimits,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self { max_attempts: 5, max_jobs: 100_000, max_bytes: 256 << 20, max_keys: 500_000 }
    }
}

/// The size of all jobs and idempotency keys, which each member has in memory.
pub(super) const STORE_BYTES_MAX: u64 = 1 << 30;

/// About the memory of an idempotency key, or of a job without its value.
pub(super) const ENTRY_BYTES: u64 = 512;

/// The names of so many queues fit one reply.
pub(super) const QUEUES_MAX: usize = 4096;

/// Well below the default limit of a command.
pub(super) const JOB_BYTES_MAX: usize = 256 << 10;

/// For names of queues and idempotency keys. Both fit `ENTRY_BYTES`, as a reason does.
pub(super) const NAME_BYTES_MAX: usize = 128;
pub(super) const REASON_BYTES_MAX: usize = 256;

/// A shorter timeout ends during each election, and is probably a mistake in the unit.
pub(super) const TIMEOUT_MILLIS_MIN: u64 = 1000;

/// A job that is hidden for more than 14 days is as good as lost.
pub(super) const TIMER_MILLIS_MAX: u64 = 14 * 24 * 3600 * 1000;

/// An idempotency key outlasts the retries of its sender.
pub(super) const KEY_MILLIS: u64 = 5 * 60 * 1000;
