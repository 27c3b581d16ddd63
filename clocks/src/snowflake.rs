//! Ids of 64 bits that sort by time.

use std::time::Duration;

use quorate_core::TimeSource;
use thiserror::Error;

use crate::sync::{AtomicU64, Ordering};
use crate::timestamp::NANOS_PER_MILLI;

/// A generator of ids that are unique among all workers. Each id is greater than the one before.
///
/// The time in an id is one that the wall clock has shown, so a restarted worker repeats no id.
/// Only a clock that is set back before the restart can defeat that: against this, store the last
/// id, and continue [`after`](Self::after) it.
///
/// ```text
/// 41 bits of milliseconds | 10 bits of worker | 12 bits of sequence
/// ```
///
/// Source: Twitter's Snowflake (2010).
///
/// # Examples
///
/// ```
/// use quorate_clocks::{SnowflakeIds, SystemSource};
///
/// let epoch_millis = 1_700_000_000_000; // the same on all workers
/// let ids = SnowflakeIds::new(SystemSource::default(), epoch_millis, 7)?;
/// let first = ids.next_id()?;
/// assert!(ids.next_id()? > first);
/// assert_eq!((first >> 12) & 1023, 7); // the worker
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct SnowflakeIds<S> {
    source: S,
    epoch_millis: u64,
    worker: u64,
    /// Milliseconds and sequence, without the worker in between.
    last: AtomicU64,
}

/// The error for a worker number that does not fit into 10 bits.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("worker {worker} is above 1023")]
pub struct NoWorker {
    /// The worker number.
    pub worker: u16,
}

/// Why a generator has issued no id.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum IdError {
    /// The wall clock is more than a second behind the last id, or before the epoch. The generator
    /// works again once the clock has caught up.
    #[error("the wall clock is {by:?} behind the last id or the epoch: correct it, or wait")]
    ClockSetBack {
        /// How far the clock is behind.
        by: Duration,
    },
    /// The 4,096 ids of a millisecond are used up, and the time source did not advance.
    #[error("the ids of this millisecond are used up, and the time source stands still")]
    ClockStopped,
    /// The 41 bits for milliseconds are used up, 69 years after the epoch.
    #[error("there are no later ids")]
    Exhausted,
}

impl<S: TimeSource> SnowflakeIds<S> {
    /// Makes a generator for one worker. Each worker needs a different number.
    ///
    /// Ids count milliseconds from `epoch_millis`, a time in milliseconds since 1970, and last for
    /// 69 years from then. The call waits for the next millisecond, because an earlier generator
    /// may have used this one.
    ///
    /// # Errors
    ///
    /// [`NoWorker`] above 1023.
    pub fn new(source: S, epoch_millis: u64, worker: u16) -> Result<Self, NoWorker> {
        if 1 << WORKER_BITS <= worker {
            return Err(NoWorker { worker });
        }
        let ids = Self { source, epoch_millis, worker: worker.into(), last: AtomicU64::new(0) };

        // A source that stands still, as in a test, does not delay this call for long.
        let created_at = ids.wall_millis();
        for _ in 0..PAUSES_IN_A_MILLI {
            if ids.wall_millis() == created_at {
                ids.pause();
            }
        }
        Ok(ids)
    }

    /// Makes all ids greater than `id`, the last one of this worker before a restart.
    #[must_use]
    pub fn after(self, id: u64) -> Self {
        let millis = id >> (WORKER_BITS + SEQUENCE_BITS);
        Self { last: AtomicU64::new(millis << SEQUENCE_BITS | SEQUENCE_MAX), ..self }
    }

    /// Returns the next id.
    ///
    /// After 4,096 ids in one millisecond, the call blocks until the next one. If the wall clock
    /// was set back, that takes up to a second.
    ///
    /// # Errors
    ///
    /// See [`IdError`].
    pub fn next_id(&self) -> Result<u64, IdError> {
        let mut pauses = 0;
        while pauses < PAUSES_MAX {
            // Read the clock second. Otherwise, the id of another thread could seem to be ahead.
            let last = self.last.load(Ordering::Acquire);
            let Some(next) = self.follow(last)? else {
                self.pause();
                pauses += 1;
                continue;
            };
            if self.last.compare_exchange(last, next, Ordering::AcqRel, Ordering::Relaxed).is_ok() {
                return Ok(self.id(next));
            }
        }
        Err(IdError::ClockStopped)
    }

    /// Returns the milliseconds and the sequence after `last`, or `None` if the clock must advance.
    fn follow(&self, last: u64) -> Result<Option<u64>, IdError> {
        let wall_millis = self.wall_millis();
        let last_millis = last >> SEQUENCE_BITS;
        let behind = self.epoch_millis.saturating_add(last_millis).saturating_sub(wall_millis);
        if behind > SET_BACK_MILLIS_MAX || wall_millis < self.epoch_millis {
            return Err(IdError::ClockSetBack { by: Duration::from_millis(behind) });
        }

        let millis = wall_millis - self.epoch_millis;
        if millis >> MILLI_BITS != 0 {
            return Err(IdError::Exhausted);
        }
        if millis > last_millis {
            return Ok(Some(millis << SEQUENCE_BITS));
        }
        Ok((last & SEQUENCE_MAX != SEQUENCE_MAX).then_some(last + 1))
    }

    fn wall_millis(&self) -> u64 {
        self.source.wall().0 / NANOS_PER_MILLI
    }

    /// Blocks for about `PAUSE`.
    #[expect(clippy::disallowed_methods, reason = "the caller needs the wall clock to advance")]
    fn pause(&self) {
        if cfg!(target_family = "wasm") {
            // A browser cannot sleep, and each reading of its clock takes time.
            for _ in 0..PAUSE.as_nanos() / 25 {
                self.source.wall();
            }
        } else {
            std::thread::sleep(PAUSE);
        }
    }

    const fn id(&self, word: u64) -> u64 {
        let millis = word >> SEQUENCE_BITS;
        let sequence = word & SEQUENCE_MAX;
        millis << (WORKER_BITS + SEQUENCE_BITS) | self.worker << SEQUENCE_BITS | sequence
    }
}

const MILLI_BITS: u32 = 41;
const WORKER_BITS: u32 = 10;
const SEQUENCE_BITS: u32 = 12;
const SEQUENCE_MAX: u64 = (1 << SEQUENCE_BITS) - 1;

/// Enough for a leap second.
const SET_BACK_MILLIS_MAX: u64 = 1_000;

const PAUSE: Duration = Duration::from_micros(50);
const PAUSES_IN_A_MILLI: u64 = 20;

/// Enough to wait for a clock that was set back as far as it may be.
const PAUSES_MAX: u64 = PAUSES_IN_A_MILLI * (SET_BACK_MILLIS_MAX + 2);
