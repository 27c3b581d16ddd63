//! The clock of all timers.

use std::time;

use quorate_core::Instant;

/// A monotonic clock that starts at 0 when it is created.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Clock {
    origin: time::Instant,
}

impl Clock {
    #[expect(clippy::disallowed_methods, reason = "a timer is where time comes from")]
    pub(crate) fn start() -> Self {
        Self::starting_at(time::Instant::now())
    }

    pub(crate) const fn starting_at(origin: time::Instant) -> Self {
        Self { origin }
    }

    /// Returns the time of this clock at `at`, or 0 if `at` is before its origin.
    #[cfg(feature = "tokio")]
    pub(crate) fn time_at(self, at: time::Instant) -> Instant {
        Instant::default() + at.saturating_duration_since(self.origin)
    }

    pub(crate) fn now(&self) -> Instant {
        Instant::default() + self.origin.elapsed()
    }

    /// Returns `at` as a time of the standard library, at most a century after the origin.
    #[cfg(any(feature = "smol", feature = "tokio"))]
    pub(crate) fn to_std(self, at: Instant) -> time::Instant {
        // Some systems cannot represent all 584 years of an `Instant`.
        const CENTURY_NANOS: u64 = 100 * 365 * 86_400 * 1_000_000_000;
        self.origin + time::Duration::from_nanos(at.as_nanos().min(CENTURY_NANOS))
    }
}
