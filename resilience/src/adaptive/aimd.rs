//! A limit that grows by one for each successful call, and shrinks by a tenth for each late one.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Limit, Sample, bounds, is_idle};
use crate::ConfigError;
use crate::config::lasts;

/// Additive increase, multiplicative decrease.
///
/// Late calls usually come in groups, and each of them takes a tenth off the limit. The limit
/// therefore varies widely, and many clients together use less of the callee than with the other
/// algorithms.
///
/// The limit grows by one for each successful call.
///
/// Source: Chiu and Jain, "Analysis of the Increase and Decrease Algorithms for Congestion
/// Avoidance" (1989).
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::adaptive::{Aimd, Limit as _, Sample};
///
/// let mut limit = Aimd::new(20, 1..=200, Duration::from_secs(5))?;
/// let sample = Sample { rtt: Duration::from_millis(2), in_flight: 20, dropped: false };
/// assert_eq!(limit.sample(sample), 21);
/// assert_eq!(limit.sample(Sample { dropped: true, ..sample }), 18);
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Aimd {
    limit: u32,
    least: u32,
    most: u32,
    timeout: Duration,
}

impl Aimd {
    /// Makes a limit that begins at `initial` and stays within `limits`. A call that takes longer
    /// than `timeout` counts as dropped.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `limits` is empty or exceeds the range from 1 to 65,535, if `initial` is
    /// not within `limits`, or if `timeout` is 0.
    pub fn new(
        initial: u32,
        limits: RangeInclusive<u32>,
        timeout: Duration,
    ) -> Result<Self, ConfigError> {
        let (least, most) = bounds(initial, &limits)?;
        lasts("timeout", timeout)?;
        Ok(Self { limit: initial, least, most, timeout })
    }
}

impl Limit for Aimd {
    fn limit(&self) -> u32 {
        self.limit
    }

    fn sample(&mut self, sample: Sample) -> u32 {
        if sample.dropped || self.timeout < sample.rtt {
            // The division rounds down, so the limit shrinks by at least one.
            self.limit = (self.limit * 9 / 10).max(self.least);
        } else if !is_idle(sample.in_flight, self.limit) {
            self.limit = (self.limit + 1).min(self.most);
        }
        self.limit
    }
}
