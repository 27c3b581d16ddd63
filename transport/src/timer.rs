//! The clock of all timers, and the timer that needs no runtime.

mod thread;

use std::time;

use quorate_core::Instant;

pub use thread::ThreadTimer;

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

    /// Returns `at` as a time of the standard library, or `None` if that cannot represent it.
    #[cfg(any(feature = "smol", feature = "tokio"))]
    pub(crate) fn to_std(self, at: Instant) -> Option<time::Instant> {
        self.origin.checked_add(at.saturating_duration_since(Instant::default()))
    }
}
