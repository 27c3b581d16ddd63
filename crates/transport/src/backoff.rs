//! The time between dials.
//!
//! Source: Brooker, "Exponential Backoff and Jitter" (2015).

use std::time::Duration;

use quorate_core::SplitMix64;
use quorate_core::system::nanos;

/// Decorrelated jitter. It prevents nodes that have lost the same peer from dialing it at the same
/// times.
pub(crate) struct Backoff {
    min: u64,
    max: u64,
    last: u64,
    random: SplitMix64,
}

impl Backoff {
    pub(crate) fn new(min: Duration, max: Duration, seed: u64) -> Self {
        // After a shorter wait, a task whose dials fail at once might never yield.
        let min = nanos(min).clamp(1_000_000, u64::MAX - 1);
        let max = nanos(max);
        Self { min, max: max.max(min), last: min, random: SplitMix64::new(seed) }
    }

    pub(crate) fn reset(&mut self) {
        self.last = self.min;
    }

    /// Draws a time between the shortest one and three times the last one.
    pub(crate) fn next_wait(&mut self) -> Duration {
        let end = self.last.saturating_mul(3).clamp(self.min + 1, self.max.max(self.min + 1));
        self.last = self.min + self.random.below(end - self.min);
        Duration::from_nanos(self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_stay_within_their_bounds_and_grow() {
        let min = Duration::from_millis(50);
        let max = Duration::from_secs(2);
        let mut backoff = Backoff::new(min, max, 7);
        let waits: Vec<Duration> = (0..1000).map(|_| backoff.next_wait()).collect();
        assert!(waits.iter().all(|it| (min..=max).contains(it)));
        assert!(waits.iter().any(|it| max / 2 < *it));
        backoff.reset();
        assert!(backoff.next_wait() <= min * 3);
    }
}
