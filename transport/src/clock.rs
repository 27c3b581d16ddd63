//! The clock of all timers.

use std::time;

use quorate_core::Instant;

/// A monotonic clock that starts at 0 when it is created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: time::Instant,
}

impl Clock {
    #[expect(clippy::disallowed_methods, reason = "a timer is where time comes from")]
    pub(crate) fn start() -> Self {
        Self { origin: time::Instant::now() }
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
