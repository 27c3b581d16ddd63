//! The detector that assumes exponentially distributed intervals.

use std::time::Duration;

use super::VALID_TIMES;
use super::window::{MAX_SAMPLES, Window};
use crate::ConfigError;
use crate::config::{check_number, check_time};

/// The settings of [`FailureDetector::exponential`](crate::FailureDetector::exponential), whose
/// timeout is a multiple of the mean interval. Times must be above 0, and at most a day.
///
/// # Examples
///
/// With the settings of Cassandra, the timeout is about 18 mean intervals, at first of 2 s each.
///
/// ```
/// use std::time::Duration;
///
/// use quorate_membership::{Exponential, FailureDetector, Instant};
///
/// let mut peer = FailureDetector::exponential(Exponential::cassandra())?;
/// let now = Instant::default();
/// peer.heartbeat(now);
/// assert!(peer.is_available(now + Duration::from_secs(36)));
/// assert!(!peer.is_available(now + Duration::from_secs(37)));
/// # Ok::<(), quorate_membership::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Exponential {
    /// The phi above which the peer is suspect, from 1 to 1,000. Greater values give fewer false
    /// alarms, and later detection.
    pub threshold: u32,
    /// The expected interval.
    pub first_estimate: Duration,
    /// Longer intervals count as outages, and do not change the mean.
    pub max_interval: Duration,
    /// The number of intervals that are kept, from 1 to 100,000, at 8 bytes each. A larger window
    /// adapts more slowly.
    pub max_samples: usize,
    /// Whether the rules of [`chitchat`](Self::chitchat) apply, or those of
    /// [`cassandra`](Self::cassandra).
    pub is_smoothed: bool,
}

impl Exponential {
    /// Returns the settings of Cassandra: threshold 8, both times 2 s, 1,000 samples.
    ///
    /// Phi is `silence / (mean * ln 10)`. The estimate is the first sample of the window.
    #[must_use]
    pub const fn cassandra() -> Self {
        Self {
            threshold: 8,
            first_estimate: Duration::from_secs(2),
            max_interval: Duration::from_secs(2),
            max_samples: 1000,
            is_smoothed: false,
        }
    }

    /// Returns the settings of chitchat: threshold 8, an estimate of 5 s, intervals of up to 10 s,
    /// 1,000 samples.
    ///
    /// Phi is `silence / mean`. The estimate always counts as five further samples. A peer is not
    /// available while the window is empty, and its failure clears the window.
    #[must_use]
    pub const fn chitchat() -> Self {
        Self {
            first_estimate: Duration::from_secs(5),
            max_interval: Duration::from_secs(10),
            is_smoothed: true,
            ..Self::cassandra()
        }
    }

    /// Checks the settings, and returns the window before the first heartbeat.
    pub(super) fn first_window(&self) -> Result<Window, ConfigError> {
        check_number("threshold", self.threshold.into(), 1..=1000)?;
        check_time("first_estimate", self.first_estimate, VALID_TIMES)?;
        check_time("max_interval", self.max_interval, VALID_TIMES)?;
        check_number("max_samples", self.max_samples as u64, 1..=MAX_SAMPLES)?;
        let mut window = Window::new(self.max_samples);
        if !self.is_smoothed {
            window.push(self.first_estimate);
        }
        Ok(window)
    }

    pub(super) fn record(&self, window: &mut Window, interval: Duration, was_available: bool) {
        if self.is_smoothed && !was_available {
            *window = Window::new(self.max_samples);
        }
        if interval <= self.max_interval {
            window.push(interval);
        }
    }

    pub(super) fn phi(&self, window: &Window, silence: Duration) -> f64 {
        let tolerated = self.tolerated_nanos(window).max(1);
        f64::from(self.threshold) * silence.as_nanos() as f64 / tolerated as f64
    }

    /// Returns the silence whose phi equals the threshold. `window` must not be empty.
    pub(super) fn tolerated_nanos(&self, window: &Window) -> u128 {
        let threshold = u128::from(self.threshold);
        if self.is_smoothed {
            let sum = window.sum + ESTIMATE_SAMPLES * self.first_estimate.as_nanos();
            threshold * sum / (window.count() + ESTIMATE_SAMPLES)
        } else {
            threshold * LN_10_MILLIONTHS * window.sum / (window.count() * 1_000_000)
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Exponential,
    defaults: Self::cassandra(),
    check: Self::first_window,
    readable { first_estimate: Duration, max_interval: Duration }
    plain { threshold: u32, max_samples: usize, is_smoothed: bool }
}

/// The weight of the estimate in a smoothed mean, as in chitchat.
const ESTIMATE_SAMPLES: u128 = 5;
const LN_10_MILLIONTHS: u128 = 2_302_585;
