//! Timers and wall clocks.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use thiserror::Error;

use crate::Instant;
use crate::system::nanos;

/// A monotonic clock that can wait.
///
/// # Examples
///
/// `quorate-transport` has timers for tokio, smol and threads, and `quorate-sim` has a virtual one.
///
/// ```
/// use std::time::Duration;
///
/// use quorate_core::{Instant, Timer};
///
/// /// Waits for `pause`, with the timer of any runtime or of a simulation.
/// async fn pause_for(timer: &impl Timer, pause: Duration) -> Instant {
///     let deadline = timer.now() + pause;
///     timer.sleep_until(deadline).await;
///     assert!(timer.now() >= deadline);
///     deadline
/// }
/// ```
pub trait Timer: Send + Sync {
    /// Returns the current time, which never decreases.
    fn now(&self) -> Instant;

    /// Waits until `at`, or not at all if `at` has passed. The future may be dropped at any time.
    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send;
}

/// A wall clock, with a bound on its error.
pub trait TimeSource: Send + Sync {
    /// Returns the wall time. It may jump forwards and backwards.
    fn wall(&self) -> Wall;

    /// Returns an interval that contains the true time.
    ///
    /// # Errors
    ///
    /// [`Unbounded`] if the error of the clock is unknown.
    fn bound(&self) -> Result<ClockBound, Unbounded>;
}

/// A wall time, in nanoseconds since 1970-01-01 UTC, without leap seconds.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Wall(pub u64);

/// An interval that contains the true time: `earliest <= true time <= latest`.
///
/// Source: Corbett et al., "Spanner" (OSDI 2012), section 3.
#[doc(alias = "truetime")]
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct ClockBound {
    /// The earliest time that may be the true one.
    pub earliest: Wall,
    /// The latest time that may be the true one.
    pub latest: Wall,
}

/// Why the error of a clock is unknown.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Unbounded {
    /// No report on the clock has arrived yet.
    #[error("the clock was never synchronized")]
    NeverSynchronized,
    /// The clock may have jumped, for example because the virtual machine was moved to another
    /// host.
    #[error("the clock was disrupted, and not synchronized since")]
    Disrupted,
    /// The last report on the clock is too old.
    #[error("the last report on the clock has expired")]
    Expired,
    /// The last report has a later monotonic time than the current one. One of the two times is
    /// from before a reboot.
    #[error("the last report on the clock has a later time than `now`")]
    FromTheFuture,
}

impl ClockBound {
    /// Returns whether this interval ends before `other` begins. The order of the two events is
    /// then certain.
    #[must_use]
    pub const fn is_before(&self, other: &Self) -> bool {
        self.latest.0 < other.earliest.0
    }

    /// Returns whether this interval begins after `other` ends.
    #[must_use]
    pub const fn is_after(&self, other: &Self) -> bool {
        other.is_before(self)
    }

    /// Returns whether the intervals overlap. The order of the two events is then unknown.
    #[must_use]
    pub const fn overlaps(&self, other: &Self) -> bool {
        !self.is_before(other) && !self.is_after(other)
    }
}

/// Saturates at the years 1970 and 2554.
impl From<SystemTime> for Wall {
    fn from(time: SystemTime) -> Self {
        Self(nanos(time.duration_since(UNIX_EPOCH).unwrap_or_default()))
    }
}

impl From<Wall> for SystemTime {
    fn from(time: Wall) -> Self {
        UNIX_EPOCH + Duration::from_nanos(time.0)
    }
}

impl<T: Timer> Timer for &T {
    fn now(&self) -> Instant {
        T::now(self)
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        T::sleep_until(self, at)
    }
}

impl<T: Timer> Timer for Arc<T> {
    fn now(&self) -> Instant {
        T::now(self)
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        T::sleep_until(self, at)
    }
}

impl<T: TimeSource + ?Sized> TimeSource for &T {
    fn wall(&self) -> Wall {
        (**self).wall()
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        (**self).bound()
    }
}

impl<T: TimeSource + ?Sized> TimeSource for Arc<T> {
    fn wall(&self) -> Wall {
        (**self).wall()
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        (**self).bound()
    }
}
