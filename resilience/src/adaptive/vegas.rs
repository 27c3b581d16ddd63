//! A limit that keeps a few calls queued at the callee: enough that it is never idle.

use std::ops::RangeInclusive;

use quorate_core::SplitMix64;

use super::{Limit, Sample, bounds, is_idle};
use crate::ConfigError;
use crate::config::nanos;

/// Estimates the queue at the callee from the shortest duration of a call, and keeps it short.
///
/// The shortest duration is measured again after 15 to 30 times as many calls as the limit, because
/// the callee or its calls may have changed.
///
/// If a call takes `shortest` without a queue, and takes `rtt` now, then `limit * (1 - shortest /
/// rtt)` of `limit` calls are queued.
///
/// Source: Brakmo and Peterson, "TCP Vegas" (1995), section 3.2; Netflix, concurrency-limits
/// (2018).
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::adaptive::{Limit as _, Sample, Vegas};
///
/// let mut limit = Vegas::new(10, 1..=200, 0x5eed)?;
/// let sample = Sample { rtt: Duration::from_millis(10), in_flight: 10, dropped: false };
/// assert_eq!(limit.sample(sample), 10, "the first call sets the shortest duration");
/// assert_eq!(limit.sample(sample), 16, "no call is queued");
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Vegas {
    limit: u32,
    least: u32,
    most: u32,
    /// The shortest duration of a call, in nanoseconds.
    shortest: Option<u64>,
    /// How many calls were sampled since `shortest` was last measured.
    seen: u64,
    /// `shortest` is measured again after `due * limit / 2^32` calls.
    due: u64,
    random: SplitMix64,
}

impl Vegas {
    /// Makes a limit that begins at `initial` and stays within `limits`. The `seed` decides when
    /// the shortest duration is measured again. Give each limiter a different one, so that not all
    /// of them do so at the same time.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `limits` is empty or exceeds the range from 1 to 65,535, or if `initial`
    /// is not within `limits`.
    pub fn new(initial: u32, limits: RangeInclusive<u32>, seed: u64) -> Result<Self, ConfigError> {
        let (least, most) = bounds(initial, &limits)?;
        let mut random = SplitMix64::new(seed);
        let due = draw(&mut random);
        Ok(Self { limit: initial, least, most, shortest: None, seen: 0, due, random })
    }

    /// Counts a call, and returns whether it measures the shortest duration again.
    fn is_due(&mut self) -> bool {
        self.seen += 1;
        let is_due = (self.due * u64::from(self.limit)) >> 32 <= self.seen;
        if is_due {
            (self.seen, self.due) = (0, draw(&mut self.random));
        }
        is_due
    }
}

impl Limit for Vegas {
    fn limit(&self) -> u32 {
        self.limit
    }

    fn sample(&mut self, sample: Sample) -> u32 {
        let rtt = nanos(sample.rtt).max(1);
        let few = self.limit.ilog10().max(1);
        let is_due = !sample.dropped && self.is_due();
        let next = match self.shortest {
            _ if sample.dropped => self.limit.saturating_sub(few),
            Some(shortest) if shortest <= rtt && !is_due => {
                match queued(self.limit, shortest, rtt) {
                    _ if is_idle(sample.in_flight, self.limit) => self.limit,
                    queued if queued <= few => self.limit + 6 * few,
                    queued if queued < 3 * few => self.limit + few,
                    queued if 6 * few < queued => self.limit.saturating_sub(few),
                    _ => self.limit,
                }
            }
            _ => {
                self.shortest = Some(rtt);
                self.limit
            }
        };
        self.limit = next.clamp(self.least, self.most);
        self.limit
    }
}

/// Returns how many of `limit` calls are queued at the callee, rounded up.
fn queued(limit: u32, shortest: u64, rtt: u64) -> u32 {
    let [late, rtt] = [rtt - shortest, rtt].map(u128::from);
    u32::try_from((u128::from(limit) * late).div_ceil(rtt)).expect("it is a part of the limit")
}

/// Returns a random number from 15 to 30, times 2^32.
fn draw(random: &mut SplitMix64) -> u64 {
    (15 << 32) + random.below((15 << 32) + 1)
}
