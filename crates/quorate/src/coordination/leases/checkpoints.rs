//! Passes the ages of leases through the log, so that a node that restarts continues their count.
//!
//! Without this, no lease would end while each node restarts more often than once in its ttl. A
//! checkpoint is a `Due` with a number that no lease has:
//!
//! ```text
//! bit 63: 1 | bits 56 to 62: the age in seconds | bits 0 to 55: the low bits of the lease number
//! ```
//!
//! Checkpoints never affect the result of a command, and snapshots do not have them.

use std::collections::BTreeMap;
use std::time::Duration;

/// For each age in seconds, the greatest lease number that has reached it.
#[derive(Clone, Debug, Default, Eq)]
pub(crate) struct Checkpoints(BTreeMap<u64, u64>);

impl Checkpoints {
    /// Returns the number of a `Due` that reports the `age` of the lease number `number`.
    pub(crate) fn encode(number: u64, age: Duration) -> u64 {
        let seconds = age.min(super::LEASE_AGE_MAX).as_secs();
        MARK | (seconds << NUMBER_BITS) | (number & NUMBER_MASK)
    }

    /// Stores `encoded`, if it is a checkpoint of the lease number `number`.
    pub(super) fn record(&mut self, number: u64, encoded: u64) {
        let seconds = (encoded & !MARK) >> NUMBER_BITS;
        if encoded == Self::encode(number, Duration::from_secs(seconds)) {
            let greatest = self.0.entry(seconds).or_default();
            *greatest = number.max(*greatest);
        }
    }

    /// Returns each age, with the greatest number that has reached it.
    pub(crate) fn oldest_first(&self) -> impl Iterator<Item = (Duration, u64)> {
        self.0.iter().rev().map(|(seconds, number)| (Duration::from_secs(*seconds), *number))
    }

    /// Returns the greatest reported age of `number`. A checkpoint also covers all lower numbers.
    pub(crate) fn age_of(&self, number: u64) -> Duration {
        let covering = self.oldest_first().find(|(_, greatest)| number <= *greatest);
        covering.map_or(Duration::ZERO, |(age, _)| age)
    }
}

/// Checkpoints are no part of the state, so a table equals its snapshot.
impl PartialEq for Checkpoints {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

const MARK: u64 = 1 << 63;
const NUMBER_BITS: u32 = 56;
const NUMBER_MASK: u64 = (1 << NUMBER_BITS) - 1;
