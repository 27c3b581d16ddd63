//! The clocks of a node: a monotonic one for timers, and a wall clock.

mod wander;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_core::{ClockBound, Instant, TimeSource, Unbounded, Wall};

pub use self::wander::Wander;

/// A monotonic clock: `local = offset + elapsed * rate`, computed with integers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalClock {
    offset: u64,
    /// Local nanoseconds per true nanosecond, in units of 2^-32.
    rate: u64,
}

impl LocalClock {
    /// Makes a clock that gains `drift_ppb` nanoseconds per second.
    pub(crate) fn new(offset: u64, drift_ppb: i64) -> Self {
        let gain = (i128::from(drift_ppb) << 32) / 1_000_000_000;
        let rate = u64::try_from((1 << 32) + gain).expect("a clock runs forward");
        Self { offset, rate }
    }

    /// Returns the clock after a restart of its machine, with another offset.
    pub(crate) const fn with_offset(self, offset: u64) -> Self {
        Self { offset, ..self }
    }

    /// Returns the local time at the true time `at`.
    pub(crate) fn local(self, at: u64) -> Instant {
        let elapsed = if self.rate == TRUE_RATE {
            at
        } else {
            u64::try_from((u128::from(at) * u128::from(self.rate)) >> 32).unwrap_or(u64::MAX)
        };
        Instant::from_nanos(self.offset.saturating_add(elapsed))
    }

    /// Returns the first true time at which the clock shows `local` or later.
    pub(crate) fn at(self, local: Instant) -> u64 {
        let elapsed = local.as_nanos().saturating_sub(self.offset);
        if self.rate == TRUE_RATE {
            return elapsed;
        }
        let at = (u128::from(elapsed) << 32).div_ceil(u128::from(self.rate));
        u64::try_from(at).unwrap_or(u64::MAX)
    }
}

/// A simulated wall clock with an adjustable error. Clones are the same clock.
///
/// The clocks of a [`World`](crate::World) advance with its time. A clock from [`new`](Self::new)
/// advances only when [`advance`](Self::advance) is called.
///
/// ```text
/// local = offset + elapsed * rate                monotonic: timers, and `now` of every call
/// wall  = true time + error + wander             a `TimeSource`: may jump
/// bound = wall - margin ..= wall + margin        contains the true time, unless it is broken
/// ```
///
/// # Examples
///
/// ```
/// use quorate_core::{TimeSource as _, Wall};
/// use quorate_sim::Clock;
///
/// let clock = Clock::new();
/// clock.set_error(-3_000_000, 5_000_000);
/// let bound = clock.bound()?;
/// assert!(bound.earliest <= clock.true_time() && clock.true_time() <= bound.latest);
/// assert!(clock.wall() < clock.true_time());
/// # Ok::<(), quorate_core::Unbounded>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Clock {
    /// Nanoseconds since the start of the world, or of this clock.
    elapsed: Arc<AtomicU64>,
    face: Arc<Face>,
}

/// The error of one clock.
#[derive(Debug, Default)]
struct Face {
    error: AtomicI64,
    margin: AtomicU64,
    /// The part of the error that the bound does not cover.
    hidden: AtomicI64,
    /// How the error changes, and a number that makes it differ from that of other clocks.
    wander: Mutex<(Wander, u64)>,
}

impl Clock {
    /// Makes a clock without error. It stands still until [`advance`](Self::advance) is called.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes another clock that shares the same elapsed time.
    pub(crate) fn following(elapsed: &Arc<AtomicU64>) -> Self {
        Self { elapsed: Arc::clone(elapsed), face: Arc::default() }
    }

    /// Advances the clock by `nanos` nanoseconds, together with all clocks that share its time.
    pub fn advance(&self, nanos: u64) {
        self.elapsed.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Sets the error, which is positive if the clock is fast, and the margin of its bound.
    ///
    /// The bound contains the true time unless the error is greater than the margin.
    pub fn set_error(&self, error_nanos: i64, margin_nanos: u64) {
        self.face.error.store(error_nanos, Ordering::Relaxed);
        self.face.margin.store(margin_nanos, Ordering::Relaxed);
    }

    /// Makes the error change with time, in addition to the error that
    /// [`set_error`](Self::set_error) sets. The margin of the bound grows with it. Clocks with
    /// different values of `number` change differently.
    pub fn set_wander(&self, wander: Wander, number: u64) {
        *self.face.wander.lock() = (wander, number);
    }

    /// Changes the error by `by_nanos` at once. The margin grows if necessary, so the bound still
    /// contains the true time.
    pub fn step(&self, by_nanos: i64) {
        let error = self.face.error.load(Ordering::Relaxed).saturating_add(by_nanos);
        let margin = self.face.margin.load(Ordering::Relaxed).max(error.unsigned_abs());
        self.set_error(error, margin);
    }

    /// Adds an error that the bound does not cover. 0 removes it.
    pub fn break_bound(&self, by_nanos: i64) {
        self.face.hidden.store(by_nanos, Ordering::Relaxed);
    }

    /// Returns the time without any error.
    #[must_use]
    pub fn true_time(&self) -> Wall {
        Wall(EPOCH_NANOS.saturating_add(self.elapsed.load(Ordering::Relaxed)))
    }
}

impl TimeSource for Clock {
    fn wall(&self) -> Wall {
        let error = self.face.error.load(Ordering::Relaxed);
        let hidden = self.face.hidden.load(Ordering::Relaxed);
        let (wander, number) = *self.face.wander.lock();
        let wandered = wander.error(number, self.elapsed.load(Ordering::Relaxed));
        let error = error.saturating_add(hidden).saturating_add(wandered);
        Wall(self.true_time().0.saturating_add_signed(error))
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        let (wander, _) = *self.face.wander.lock();
        let wandered = wander.margin(self.elapsed.load(Ordering::Relaxed));
        let margin = self.face.margin.load(Ordering::Relaxed).saturating_add(wandered);
        let wall = self.wall().0;
        Ok(ClockBound {
            earliest: Wall(wall.saturating_sub(margin)),
            latest: Wall(wall.saturating_add(margin)),
        })
    }
}

const TRUE_RATE: u64 = 1 << 32;

/// The true time at the start of every run: 2020-01-01 UTC.
const EPOCH_NANOS: u64 = 1_577_836_800_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_passes_exactly_at_its_time() {
        for drift in [-500_000, -1, 0, 1, 333_333] {
            let clock = LocalClock::new(77, drift);
            for nanos in [77, 78, 1_000_000, 123_456_789_012] {
                let at = clock.at(Instant::from_nanos(nanos));
                assert!(nanos <= clock.local(at).as_nanos());
                assert!(at == 0 || clock.local(at - 1).as_nanos() < nanos);
            }
        }
    }

    #[test]
    fn a_bound_contains_the_true_time_until_it_is_broken() {
        let clock = Clock::new();
        let holds = || {
            let bound = clock.bound().expect("it always has one");
            bound.earliest <= clock.true_time() && clock.true_time() <= bound.latest
        };
        clock.set_error(700, 700);
        clock.advance(10);
        assert!(holds());
        clock.step(-3_600_000_000_000);
        assert!(holds() && clock.wall() < clock.true_time());
        clock.break_bound(-1_000);
        assert!(!holds());
        clock.break_bound(0);
        assert!(holds());
    }
}
