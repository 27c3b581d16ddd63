//! The generic cell rate algorithm (GCRA): a token bucket whose state is one number.

use std::time::Duration;

use quorate_core::Instant;

use super::{NotUntil, Quota, Remaining};
use crate::config::nanos;
use crate::sync::{AtomicU64, Mutex, Ordering};

/// A rate limit that admits an even stream, and a burst after a pause. All callers that share a
/// quota share one `Gcra`.
///
/// All times must come from one clock: with a new timer for each check, no cell is ever refilled.
/// [`RateLimiter`](super::RateLimiter) reads the clock itself.
///
/// A *cell* is the unit of the limit, such as one request. The rate never exceeds the quota, and
/// rounding slows it by less than 1/8 ns per cell. A check costs a compare-exchange if there are
/// enough cells, and a few atomic loads otherwise. Cells stop refilling 70 years after the origin
/// of the clock, so do not use 1970 as the origin.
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
/// `arrival` is the time at which the bucket will be full again. Taking a cell moves it forward by
/// one *interval*, the time that a cell needs to refill. A request is refused if it would move
/// `arrival` further ahead of `now` than the *tolerance*, the time that a whole burst needs to
/// refill.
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
    /// The time in which one cell refills, in ticks.
    interval: AtomicU64,
    /// The time in which a whole burst refills, in ticks.
    tolerance: AtomicU64,
    /// The number of ticks per nanosecond.
    scale: u64,
    /// Serializes calls of `set_quota`. Checks never take this lock.
    changing: Mutex<()>,
}

/// Cells that were taken for use after a [`wait`](Self::wait). They stay taken if this value is
/// dropped; return them with [`Gcra::cancel`].
#[derive(Debug)]
#[must_use = "it says how long to wait"]
pub struct Reservation {
    wait: Duration,
    /// The value of `arrival` that `cancel` restores.
    before: u64,
    /// The value of `arrival` that this reservation has set.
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
        let max_wait_ticks = nanos(max_wait).saturating_mul(self.scale);
        let (before, after) = self.take(pace, now, cells, max_wait_ticks)?;
        Ok(Reservation { wait: Duration::from_nanos(pace.wait(after, now)), before, after })
    }

    /// Returns the cells of a reservation to the limit.
    ///
    /// Returns `false`, and changes nothing, if other cells were taken since: their wait was
    /// computed from this reservation. The same holds if the cells have been refilled in the
    /// meantime.
    pub fn cancel(&self, now: Instant, reservation: Reservation) -> bool {
        let Reservation { before, after, .. } = reservation;
        if self.pace().ticks(now) >= after {
            // The cells have already been refilled.
            return false;
        }
        self.arrival.compare_exchange(after, before, Ordering::Relaxed, Ordering::Relaxed).is_ok()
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

        // Carry the taken cells over to the new quota. A full bucket has nothing to carry over.
        let now = old.ticks(now);
        let mut current = self.arrival.load(Ordering::Relaxed);
        while now < current {
            let converted = now.saturating_add(new.convert(current - now, old));
            match self.replace(current, converted) {
                Ok(()) => break,
                Err(other) => current = other,
            }
        }
        drop(changing);
    }

    /// Returns the part of the burst that is left.
    pub(super) fn remaining(&self, now: Instant) -> Remaining {
        let pace = self.pace();
        pace.remaining(self.arrival.load(Ordering::Relaxed), pace.ticks(now))
    }

    /// Moves `arrival` forward by `cells`, and returns its old and its new value.
    #[inline]
    fn take(
        &self,
        pace: Pace,
        now: u64,
        cells: u32,
        max_wait_ticks: u64,
    ) -> Result<(u64, u64), NotUntil> {
        let mut current = self.arrival.load(Ordering::Relaxed);
        loop {
            // An `arrival` in the past means a full bucket. Further idle time earns no cells.
            let before = current.max(now);
            let taken = pace.take(before, now, cells, max_wait_ticks);
            let after = taken?;
            match self.replace(current, after) {
                Ok(()) => return Ok((before, after)),
                Err(other) => current = other,
            }
        }
    }

    /// Tries to change `arrival` from `current` to `next`. On failure, returns its actual value.
    #[inline]
    fn replace(&self, current: u64, next: u64) -> Result<(), u64> {
        let relaxed = Ordering::Relaxed;
        self.arrival.compare_exchange_weak(current, next, relaxed, relaxed).map(|_| ())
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
    /// How far one cell moves `arrival` forward.
    interval: u64,
    /// How far `arrival` may be ahead of the current time: one interval per cell of the burst.
    pub(super) tolerance: u64,
}

impl Pace {
    pub(super) fn new(quota: Quota) -> Self {
        // Find a scale at which the interval is a whole number of ticks. Each scale below 5 has a
        // multiple between 5 and 8, so only those are tried. Prefer the greatest, which rounds
        // least if the quota changes.
        let fits = |scale: &u64| (quota.per * scale).is_multiple_of(quota.cells.into());
        Self::scaled(quota, (5..=8).rev().find(fits).unwrap_or(8))
    }

    /// Returns the pace of another quota, in the same ticks.
    pub(super) fn of(self, quota: Quota) -> Self {
        Self::scaled(quota, self.scale)
    }

    /// Returns what is left of the burst. Both times are in ticks.
    pub(super) fn remaining(self, arrival: u64, now: u64) -> Remaining {
        let lead = arrival.saturating_sub(now);
        let cells = self.tolerance.saturating_sub(lead) / self.interval;
        let full_in = Duration::from_nanos(lead.div_ceil(self.scale));
        Remaining { cells: u32::try_from(cells).unwrap_or(u32::MAX), full_in }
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

    /// Returns the new `arrival` after taking `cells`, or an error if the caller would have to wait
    /// longer than `max_wait_ticks`. All times are in ticks.
    #[inline]
    pub(super) fn take(
        self,
        arrival: u64,
        now: u64,
        cells: u32,
        max_wait_ticks: u64,
    ) -> Result<u64, NotUntil> {
        let cost = self.interval.saturating_mul(cells.into());
        if cost > self.tolerance {
            // The request is larger than the burst, so waiting cannot help.
            return Err(NotUntil::NEVER);
        }

        let Some(next) = arrival.max(now).checked_add(cost) else { return Err(NotUntil::NEVER) };
        let wait_ticks = next.saturating_sub(now + self.tolerance);
        if wait_ticks > max_wait_ticks {
            return Err(NotUntil { nanos: self.wait(next, now) });
        }
        Ok(next)
    }

    /// Returns the nanoseconds until `next`, a new value of `arrival`, is within the tolerance.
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

    /// Converts `lead`, which is `arrival - now`, from the `old` quota to this one.
    ///
    /// The part within the old tolerance stands for cells that were taken, and is rescaled to the
    /// new interval. The rest is waiting time that reservations were promised, and stays as it is.
    fn convert(self, lead: u64, old: Self) -> u64 {
        let reserved = lead.saturating_sub(old.tolerance);
        let taken = u128::from(lead - reserved);
        let rescaled = (taken * u128::from(self.interval)).div_ceil(u128::from(old.interval));
        let taken = u64::try_from(rescaled).unwrap_or(u64::MAX);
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
