//! Notices that a state can no longer be saved, long before its next snapshot is due.
//!
//! Each check of the health encodes a clone of the state, if that has changed. To keep this cheap,
//! the checks have a budget of bytes per second, and large states are left to their snapshots.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_consensus::Index;
use quorate_core::Instant;

/// The last attempt to encode the state.
#[derive(Debug, Default)]
pub(crate) struct Saveable(Mutex<Attempt>);

#[derive(Debug, Default)]
struct Attempt {
    /// The last entry of that state.
    at: Index,
    /// The size of the last encoded state, from an attempt or from a snapshot.
    bytes: usize,
    /// The time at which the budget has paid for all attempts.
    paid_at: Instant,
    error: Option<String>,
}

impl Saveable {
    /// Returns whether to encode the state after the entry `at`.
    pub(crate) fn begin(&self, now: Instant, at: Index) -> bool {
        let mut last = self.last();
        if last.bytes > STATE_BYTES_MAX {
            last.error = None;
            return false;
        }
        if at == last.at || last.paid_at > now + CREDIT {
            return false;
        }

        last.at = at;
        let cost = Duration::from_millis((last.bytes / BYTES_PER_MILLI) as u64);
        last.paid_at = last.paid_at.max(now) + cost;
        true
    }

    /// Stores the size of the encoded state after the entry `at`, or why it cannot be encoded.
    pub(crate) fn finish(&self, at: Index, encoded: Result<usize, String>) {
        let mut last = self.last();
        // A later attempt has begun.
        if at != last.at {
            return;
        }
        last.bytes = *encoded.as_ref().unwrap_or(&last.bytes);
        last.error = encoded.err();
    }

    /// Notes the size of a snapshot that was made or loaded.
    pub(crate) fn note_snapshot(&self, bytes: usize) {
        self.last().bytes = bytes;
    }

    pub(crate) fn error(&self) -> Option<String> {
        self.last().error.clone()
    }

    fn last(&self) -> MutexGuard<'_, Attempt> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An attempt holds two clones of the state and its encoding in memory.
const STATE_BYTES_MAX: usize = 16 << 20;

/// The budget, which is about a hundredth of the speed of the codec.
const BYTES_PER_MILLI: usize = 500;

/// Attempts may be ahead of the budget by this time, so that small states are always checked.
const CREDIT: Duration = Duration::from_secs(10);
