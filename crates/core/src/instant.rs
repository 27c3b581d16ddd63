//! Monotonic time that can be printed and stored.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use crate::system::nanos;

/// A point in monotonic time, in nanoseconds since an origin that the driver chose.
///
/// Unlike [`std::time::Instant`], it can be constructed, printed and stored. The trace of a run can
/// therefore be replayed, and compared as text.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_core::Instant;
///
/// let now = Instant::from_nanos(1_000);
/// let deadline = now + Duration::from_millis(150);
/// assert_eq!(deadline.saturating_duration_since(now), Duration::from_millis(150));
///
/// // A program without a driver converts the times of the standard library.
/// let started = std::time::Instant::now();
/// let deadline = Instant::from(started) + Duration::from_secs(1);
/// assert_eq!(std::time::Instant::from(deadline), started + Duration::from_secs(1));
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Instant {
    nanos: u64,
}

impl Instant {
    /// Makes the instant `nanos` nanoseconds after the origin.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self { nanos }
    }

    /// Returns the nanoseconds since the origin.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.nanos
    }

    /// Returns the instant `duration` later, or `None` if it would be more than 584 years after the
    /// origin.
    #[must_use]
    pub fn checked_add(self, duration: Duration) -> Option<Self> {
        let nanos = u64::try_from(duration.as_nanos()).ok()?;
        self.nanos.checked_add(nanos).map(Self::from_nanos)
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is the later one.
    #[must_use]
    pub const fn saturating_duration_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// Saturates at the last instant, 584 years after the origin.
    #[inline]
    fn add(self, rhs: Duration) -> Self {
        Self::from_nanos(self.nanos.saturating_add(nanos(rhs)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    /// Saturates at the origin.
    fn sub(self, rhs: Duration) -> Self {
        Self::from_nanos(self.nanos.saturating_sub(nanos(rhs)))
    }
}

impl Sub for Instant {
    type Output = Duration;

    /// Saturates at zero, as in the standard library.
    fn sub(self, rhs: Self) -> Duration {
        self.saturating_duration_since(rhs)
    }
}

impl fmt::Display for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.nanos))
    }
}
