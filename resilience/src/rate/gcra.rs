//! The generic cell rate algorithm (GCRA): a token bucket whose state is one number.

use std::time::Duration;

use quorate_core::Instant;

use super::{NotUntil, Quota};
use crate::config::nanos;
use crate::sync::{AtomicU64, Mutex, Ordering};

/// A rate limit that admits an even stream, and a burst after a pause. All callers that share a
/// quota share one `Gcra`.
///
/// All times must come from one clock: with a new timer for each check, no cell is ever refilled.
/// [`RateLimiter`](super::RateLimiter) reads the clock itself.
///
/// The rate never exceeds the quota, and is lower by less than 1/8 ns per cell. A check costs a
/// compare-exchange if there are enough cells, and a few atomic loads otherwise. The limit works
/// for 70 years from the origin of the clock; from then on, no cells are refilled.
///
/// The generic cell rate algorithm (GCRA) is a token bucket whose state is one number, `arrival`:
///
/// ```text
///                 now                 now + tolerance
///   ---------------|------------------------|----------> time
///                        ^ arrival
///                  |-----|                              cells that were taken and not refilled yet
///                        |------------------|           cells that are available now
/// ```
///
/// Each cell moves `arrival` forward by one interval. When `now` has reached `arrival`, all cells
/// are available again.
///
/// Times are in ticks of 1/5 to 1/8 ns, so that the interval can be a whole number of ticks. With
/// three cells per second, for example, the interval is exactly 2,000,000,000 ticks of 1/6 ns. If
/// no length of a tick fits, the interval is rounded up, by less than 1/8 ns.
///
/// Source: ITU-T I.371 (2004), annex A, "virtual scheduling algorithm".
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::Instant;
/// use quorate_resilience::rate::{Gcra, Quota};
///
/// let limit = Gcra::new(Quota::new(2, Duration::from_secs(1), 2)?);
/// let now = Instant::default(); // of your clock
/// assert!(limit.check(now, 2).is_ok());
/// let refused = limit.check(now, 1).unwrap_err();
/// assert_eq!(refused.wait(), Some(Duration::from_millis(500)));
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[doc(alias = "token bucket")]
#[doc(alias = "leaky bucket")]
#[doc(alias = "rate limiter")]
#[derive(Debug)]
pub struct Gcra {
    /// When all cells are available again, in ticks.
    arrival: AtomicU64,
    interval: AtomicU64,
    tolerance: AtomicU64,
    scale: u64,
    /// Locked while the quota changes.
    changing: Mutex<()>,
}

/// Cells that were taken for use after a [`wait`](Self::wait). They stay taken if this value is
/// dropped; return them with [`Gcra::cancel`].
#[derive(Debug)]
#[must_use = "it says how long to wait"]
pub struct Reservation {
    wait: Duration,
    before: u64,
    after: u64,
}

impl Gcra {
    /// Makes a limit with a full burst available.
    #[must_use]
    pub fn new(quota: Quota) -> Self {
        let Pace { scale, interval, tolerance } = Pace::new(quota);
        Self {
            arrival: AtomicU64::new(0),
            interval: AtomicU64::new(interval),
            tolerance: AtomicU64::new(tolerance),
            scale,
            changing: Mutex::new(()),
        }
    }

    /// Takes `cells` if there are enough now. With 0 cells it always succeeds, unless cells are
    /// reserved for later.
    ///
    /// # Errors
    ///
    /// [`NotUntil`] if there are not enough. No cells are taken then, so a rejected check does not
    /// delay others.
    #[inline]
    pub fn check(&self, now: Instant, cells: u32) -> Result<(), NotUntil> {
        let pace = self.pace();
        self.take(pace, pace.ticks(now), cells, 0).map(|_| ())
    }

    /// Returns whether [`check`](Self::check) would succeed now, without taking cells.
    #[cfg(feature = "tower")]
    pub(crate) fn look(&self, now: Instant, cells: u32) -> Result<(), NotUntil> {
        let pace = self.pace();
        let arrival = self.arrival.load(Ordering::Relaxed);
        pace.take(arrival, pace.ticks(now), cells, 0).map(|_| ())
    }

    /// Takes `cells` now for use after [`Reservation::wait`], which is at most `max_wait`. Later
    /// callers wait until after that time.
    ///
    /// # Errors
    ///
    /// [`NotUntil`] if the wait would be longer than `max_wait`. No cells are taken then.
    pub fn reserve(
        &self,
        now: Instant,
        cells: u32,
        max_wait: Duration,
    ) -> Result<Reservation, NotUntil> {
        let pace = self.pace();
        let now = pace.ticks(now);
        let patience = nanos(max_wait).saturating_mul(self.scale);
        let (before, after) = self.take(pace, now, cells, patience)?;
        Ok(Reservation { wait: Duration::from_nanos(pace.wait(after, now)), before, after })
    }

    /// Returns the cells of a reservation to the limit.
    ///
    /// Returns `false`, and changes nothing, if other cells were taken since: their wait was
    /// computed from this reservation. The same holds if the cells have been refilled in the
    /// meantime.
    pub fn cancel(&self, now: Instant, reservation: Reservation) -> bool {
        let Reservation { before, after, .. } = reservation;
        let relaxed = Ordering::Relaxed;
        self.pace().ticks(now) < after
            && self.arrival.compare_exchange(after, before, relaxed, relaxed).is_ok()
    }

    /// Changes the quota. Cells that were taken stay taken, up to the new burst. Reservations stay
    /// valid.
    ///
    /// The length of a tick stays that of the first quota. If the new interval is not a whole
    /// number of ticks, it is rounded up, by less than 1/5 ns. A concurrent check may use the old
    /// quota, or a part of it, once.
    pub fn set_quota(&self, now: Instant, quota: Quota) {
        let changing = self.changing.lock();
        let old = self.pace();
        let new = Pace::scaled(quota, self.scale);
        self.interval.store(new.interval, Ordering::Relaxed);
        self.tolerance.store(new.tolerance, Ordering::Relaxed);
        let now = old.ticks(now);
        let mut found = self.arrival.load(Ordering::Relaxed);
        while now < found {
            let converted = now.saturating_add(new.convert(found - now, old));
            match self.replace(found, converted) {
                Ok(()) => break,
                Err(other) => found = other,
            }
        }
        drop(changing);
    }

    /// Moves `arrival` forward by `cells`, and returns its old and its new value.
    #[inline]
    fn take(
        &self,
        pace: Pace,
        now: u64,
        cells: u32,
        patience: u64,
    ) -> Result<(u64, u64), NotUntil> {
        let mut found = self.arrival.load(Ordering::Relaxed);
        loop {
            let before = found.max(now);
            let taken = pace.take(before, now, cells, patience);
            let after = taken?;
            match self.replace(found, after) {
                Ok(()) => return Ok((before, after)),
                Err(other) => found = other,
            }
        }
    }

    /// Replaces the arrival `found` by `next`, or returns the current one if it has changed.
    #[inline]
    fn replace(&self, found: u64, next: u64) -> Result<(), u64> {
        let relaxed = Ordering::Relaxed;
        self.arrival.compare_exchange_weak(found, next, relaxed, relaxed).map(|_| ())
    }

    #[inline]
    fn pace(&self) -> Pace {
        Pace {
            scale: self.scale,
            interval: self.interval.load(Ordering::Relaxed),
            tolerance: self.tolerance.load(Ordering::Relaxed),
        }
    }
}

impl Reservation {
    /// Returns how long to wait before using the cells. Zero means that they can be used at once.
    #[must_use]
    pub const fn wait(&self) -> Duration {
        self.wait
    }
}

/// A quota, in ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The number of ticks in a nanosecond: 5 to 8.
    scale: u64,
    /// By how much a cell moves the arrival.
    interval: u64,
    /// How far the arrival may be ahead of the time: the intervals of a full burst.
    tolerance: u64,
}

impl Pace {
    pub(super) fn new(quota: Quota) -> Self {
        // If n ticks fit, 2 * n do too, so scales below 5 need not be tried. Prefer the greatest
        // scale: it rounds the least if the quota changes.
        let fits = |scale: &u64| (quota.per * scale).is_multiple_of(quota.cells.into());
        Self::scaled(quota, (5..=8).rev().find(fits).unwrap_or(8))
    }

    fn scaled(quota: Quota, scale: u64) -> Self {
        let ticks = quota.per * scale;
        let cells = u64::from(quota.cells);
        let interval = ticks.div_ceil(cells);
        Self { scale, interval, tolerance: interval * u64::from(quota.burst) }
    }

    #[inline]
    pub(super) fn ticks(self, now: Instant) -> u64 {
        now.as_nanos().saturating_mul(self.scale).min(TIME_MAX)
    }

    /// Returns the arrival after `cells` more, or an error if they have to wait longer than
    /// `patience`. All times are in ticks.
    #[inline]
    pub(super) fn take(
        self,
        arrival: u64,
        now: u64,
        cells: u32,
        patience: u64,
    ) -> Result<u64, NotUntil> {
        let cost = self.interval.saturating_mul(cells.into());
        if self.tolerance < cost {
            return Err(NotUntil::NEVER);
        }
        match arrival.max(now).checked_add(cost) {
            Some(next) if next.saturating_sub(now + self.tolerance) <= patience => Ok(next),
            Some(next) => Err(NotUntil { nanos: self.wait(next, now) }),
            None => Err(NotUntil::NEVER),
        }
    }

    /// Returns how many nanoseconds the cells that move the arrival to `next` have to wait.
    const fn wait(self, next: u64, now: u64) -> u64 {
        let ticks = next.saturating_sub(now + self.tolerance);
        // The compiler replaces a division by a constant with a faster multiplication.
        match self.scale {
            5 => ticks.div_ceil(5),
            6 => ticks.div_ceil(6),
            7 => ticks.div_ceil(7),
            8 => ticks.div_ceil(8),
            scale => ticks.div_ceil(scale),
        }
    }

    /// Converts the lead of the arrival over the time from the `old` pace to this one.
    fn convert(self, lead: u64, old: Self) -> u64 {
        let reserved = lead.saturating_sub(old.tolerance);
        let [taken, to, from] = [lead - reserved, self.interval, old.interval].map(u128::from);
        let taken = u64::try_from((taken * to).div_ceil(from)).unwrap_or(u64::MAX);
        taken.min(self.tolerance).saturating_add(reserved)
    }
}

/// The last tick at which the limit works. The rest is room for a full burst, which takes up to 500
/// days.
const TIME_MAX: u64 = u64::MAX - (1 << 59);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_fits_into_a_cache_line() {
        assert!(size_of::<Gcra>() <= 64);
    }

    #[test]
    fn the_interval_is_a_whole_number_of_ticks_if_possible() {
        for (cells, scale, interval) in [
            (1, 8, 8_000_000_000),
            (3, 6, 2_000_000_000),
            (7, 7, 1_000_000_000),
            (700_000_000, 7, 10),
            (1_000_000_000, 8, 8),
            // 7.99999999 ticks are rounded up, so that the quota is never exceeded.
            (1_000_000_001, 8, 8),
            (999_999_999, 8, 9),
        ] {
            let pace = Pace::new(
                Quota::new(cells, Duration::from_secs(1), 1).expect("the settings are valid"),
            );
            assert_eq!((pace.scale, pace.interval), (scale, interval), "{cells}");
        }
    }
}
