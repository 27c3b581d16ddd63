//! The latest intervals between heartbeats. Their sums are integers, and so never drift.

use std::collections::VecDeque;
use std::time::Duration;

/// Intervals in nanoseconds. The mean and the variance of an empty window are 0.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Window {
    samples: VecDeque<u64>,
    max_samples: usize,
    pub(super) sum: u128,
    sum_of_squares: u128,
}

impl Window {
    pub(super) const fn new(max_samples: usize) -> Self {
        debug_assert!(max_samples > 0 && max_samples as u64 <= MAX_SAMPLES, "invalid max_samples");
        Self { samples: VecDeque::new(), max_samples, sum: 0, sum_of_squares: 0 }
    }

    pub(super) fn push(&mut self, interval: Duration) {
        if self.samples.len() == self.max_samples {
            let oldest = self.samples.pop_front().map_or(0, u128::from);
            self.sum -= oldest;
            self.sum_of_squares -= oldest.pow(2);
        }
        let sample = interval.min(MAX_INTERVAL).as_nanos();
        self.samples.push_back(sample.try_into().expect("a day fits 64 bits"));
        self.sum += sample;
        self.sum_of_squares += sample.pow(2);
    }

    pub(super) fn count(&self) -> u128 {
        self.samples.len() as u128
    }

    pub(super) fn mean(&self) -> Duration {
        from_nanos(self.sum / self.count().max(1))
    }

    pub(super) fn variance(&self) -> u128 {
        (self.count() * self.sum_of_squares - self.sum.pow(2)) / self.count().max(1).pow(2)
    }
}

/// Saturates at 584 years, as `Instant` does.
pub(super) fn from_nanos(nanos: u128) -> Duration {
    Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX))
}

/// Below 2^47 ns. Longer intervals are recorded with this length.
pub(super) const MAX_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Below 2^17, so that the square of the sum fits 128 bits.
pub(super) const MAX_SAMPLES: u64 = 100_000;
