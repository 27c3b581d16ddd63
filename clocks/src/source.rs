//! Wall clocks: that of the operating system, a cached one, and one for tests.
//!
//! The clocks of this crate accept any other [`TimeSource`] too, such as the one of a simulator.

use std::fmt;
use std::time::Duration;

pub(crate) use quorate_core::system::nanos;
use quorate_core::{ClockBound, TimeSource, Unbounded, Wall, system};

use crate::sync::{AtomicU64, Ordering};

/// The clock of the operating system, with an error bound that the operator guarantees.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SystemSource {
    max_error: Option<Duration>,
}

/// A cached reading of another source, which the caller [refreshes](Self::refresh) regularly.
///
/// A stamp then takes only a few nanoseconds. The clock lags by up to the time between two
/// refreshes.
#[derive(Debug)]
pub struct CachedSource<S> {
    source: S,
    nanos: AtomicU64,
}

/// A clock that the caller sets: for tests, and for programs that read the time elsewhere.
#[derive(Debug)]
pub struct ManualSource {
    nanos: AtomicU64,
    error_nanos: AtomicU64,
}

impl SystemSource {
    /// Makes a source whose error is at most `max_error`. The caller must monitor that this holds.
    /// `default()` makes a source without a bound.
    #[must_use]
    pub const fn new(max_error: Duration) -> Self {
        Self { max_error: Some(max_error) }
    }
}

impl TimeSource for SystemSource {
    /// Returns 1970 for earlier times, and the greatest [`Wall`] for times after 2554.
    #[inline]
    #[expect(
        clippy::disallowed_methods,
        reason = "this is the one place that reads the wall clock"
    )]
    fn wall(&self) -> Wall {
        system::wall()
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        let max_error = self.max_error.ok_or(Unbounded::NeverSynchronized)?;
        Ok(around(self.wall(), nanos(max_error)))
    }
}

impl<S: TimeSource> CachedSource<S> {
    /// Makes a cache, and reads `source` for the first time.
    pub fn new(source: S) -> Self {
        let nanos = AtomicU64::new(source.wall().0);
        Self { source, nanos }
    }

    /// Reads the other source again.
    pub fn refresh(&self) {
        self.nanos.store(self.source.wall().0, Ordering::Relaxed);
    }
}

impl<S: TimeSource> TimeSource for CachedSource<S> {
    fn wall(&self) -> Wall {
        Wall(self.nanos.load(Ordering::Relaxed))
    }

    /// Asks the other source, because a bound around an old reading may not contain the true time.
    fn bound(&self) -> Result<ClockBound, Unbounded> {
        self.source.bound()
    }
}

impl ManualSource {
    /// Makes a clock that shows `wall` and has an error of 0.
    #[must_use]
    pub fn new(wall: Wall) -> Self {
        Self { nanos: AtomicU64::new(wall.0), error_nanos: AtomicU64::new(0) }
    }

    /// Sets the time, forwards or backwards.
    pub fn set(&self, wall: Wall) {
        self.nanos.store(wall.0, Ordering::Relaxed);
    }

    /// Advances the clock by `time`.
    pub fn advance(&self, time: Duration) {
        self.nanos.fetch_add(nanos(time), Ordering::Relaxed);
    }

    /// Sets the error that [`bound`](TimeSource::bound) reports.
    pub fn set_error(&self, error: Duration) {
        self.error_nanos.store(nanos(error), Ordering::Relaxed);
    }
}

impl TimeSource for ManualSource {
    fn wall(&self) -> Wall {
        Wall(self.nanos.load(Ordering::Relaxed))
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        Ok(around(self.wall(), self.error_nanos.load(Ordering::Relaxed)))
    }
}

impl fmt::Display for ManualSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ns", self.wall().0)
    }
}

/// Returns the bound of a clock that shows `wall` and has an error of at most `error_nanos`.
pub(crate) const fn around(wall: Wall, error_nanos: u64) -> ClockBound {
    ClockBound {
        earliest: Wall(wall.0.saturating_sub(error_nanos)),
        latest: Wall(wall.0.saturating_add(error_nanos)),
    }
}
