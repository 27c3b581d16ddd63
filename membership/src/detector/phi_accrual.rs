//! The detector that assumes normally distributed intervals.

use std::time::Duration;

use super::window::{MAX_INTERVAL, MAX_SAMPLES, Window, from_nanos};
use super::{VALID_TIMES, normal};
use crate::ConfigError;
use crate::config::{check_number, check_time};

/// The settings of [`FailureDetector::phi`](crate::FailureDetector::phi). The defaults are those of
/// Akka Cluster. Times may be up to a day.
///
/// Phi uses a logistic approximation of the normal distribution.
///
/// Source: Bowling, Khasawneh, Kaewkuekool and Cho, "A Logistic Approximation to the Cumulative
/// Normal Distribution" (2009).
///
/// # Examples
///
/// Without an acceptable pause, a peer is suspect after about two missed heartbeats.
///
/// ```
/// use std::time::Duration;
///
/// use quorate_membership::{FailureDetector, Instant, PhiAccrual};
///
/// let config = PhiAccrual { acceptable_pause: Duration::ZERO, ..PhiAccrual::default() };
/// let mut peer = FailureDetector::phi(config)?;
/// let now = Instant::default();
/// peer.heartbeat(now);
/// assert!(peer.is_available(now + Duration::from_secs(2)));
/// assert!(!peer.is_available(now + Duration::from_secs(3)));
/// # Ok::<(), quorate_membership::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PhiAccrual {
    /// The phi from which the peer is suspect, from 1 to 16. If intervals are normally distributed,
    /// about one in 10^threshold causes a false alarm. Default: 8.
    pub threshold: u32,
    /// The least standard deviation, above 0. With small values, the slightest delay of a very
    /// regular peer causes a false alarm. Default: 100 ms.
    pub min_deviation: Duration,
    /// A time that is added to every timeout, for lost heartbeats and pauses. Default: 3 s.
    pub acceptable_pause: Duration,
    /// The expected interval, above 0. Intervals that end after the timeout are not learned, so the
    /// estimate must not be far too short. Default: 1 s.
    pub first_estimate: Duration,
    /// The number of intervals that are kept, from 1 to 100,000, at 8 bytes each. A larger window
    /// adapts more slowly. Default: 1,000.
    pub max_samples: usize,
}

impl PhiAccrual {
    /// Checks the settings, and returns a window with a deviation of a quarter of the estimate.
    pub(super) fn first_window(&self) -> Result<Window, ConfigError> {
        check_number("threshold", self.threshold.into(), 1..=QUANTILES.len() as u64)?;
        check_time("min_deviation", self.min_deviation, VALID_TIMES)?;
        check_time("acceptable_pause", self.acceptable_pause, Duration::ZERO..=MAX_INTERVAL)?;
        check_time("first_estimate", self.first_estimate, VALID_TIMES)?;
        check_number("max_samples", self.max_samples as u64, 1..=MAX_SAMPLES)?;
        let mut window = Window::new(self.max_samples);
        window.push(self.first_estimate - self.first_estimate / 4);
        window.push(self.first_estimate + self.first_estimate / 4);
        Ok(window)
    }

    pub(super) fn timeout(&self, window: &Window) -> Duration {
        let quantile = QUANTILES[self.threshold as usize - 1];
        // The shift removes the unit of the quantile, 2^-32.
        let margin = from_nanos((quantile * self.deviation(window).as_nanos()) >> 32);
        window.mean() + self.acceptable_pause + margin
    }

    pub(super) fn phi(&self, window: &Window, silence: Duration) -> f64 {
        let mean = window.mean() + self.acceptable_pause;
        normal::phi(silence.as_secs_f64(), mean.as_secs_f64(), self.deviation(window).as_secs_f64())
    }

    fn deviation(&self, window: &Window) -> Duration {
        from_nanos(window.variance().isqrt()).max(self.min_deviation)
    }
}

impl Default for PhiAccrual {
    fn default() -> Self {
        Self {
            threshold: 8,
            min_deviation: Duration::from_millis(100),
            acceptable_pause: Duration::from_secs(3),
            first_estimate: Duration::from_secs(1),
            max_samples: 1000,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    PhiAccrual,
    defaults: Self::default(),
    check: Self::first_window,
    readable {
        min_deviation: Duration,
        acceptable_pause: Duration,
        first_estimate: Duration,
    }
    plain { threshold: u32, max_samples: usize }
}

/// The number of deviations after the mean at which phi is 1, 2, .. 16, in units of 2^-32.
#[rustfmt::skip]
const QUANTILES: [u128; 16] = [
    5_507_072_974, 9_976_116_112, 13_138_037_896, 15_625_562_425,
    17_691_792_740, 19_469_631_852, 21_037_517_272, 22_445_441_726,
    23_727_180_023, 24_906_621_499, 26_001_297_634, 27_024_467_224,
    27_986_411_183, 28_895_270_535, 29_757_608_144, 30_578_796_743,
];
