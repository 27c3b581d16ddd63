//! Rate limits.
//!
//! [`RateLimiter`] and [`KeyedRateLimiter`] read the system clock, and can wait. The cores take the
//! time as an argument:
//!
//! | limit | admits | costs |
//! |---|---|---|
//! | [`Gcra`] | a burst, then an even stream | a compare-exchange |
//! | [`SlidingWindow`] | at most the limit in any period of time | a compare-exchange |
//! | [`Keyed`] | the same as [`Gcra`], for each key | one of 64 mutexes |
//!
//! The unit of a limit is the cell. A request can take one cell, or for example one for each byte.
//! These limits are local to a process. The module [`shared`] has one for all instances.

mod client_key;
mod gcra;
mod keyed;
mod keyed_rate_limiter;
mod queues;
mod rate_limiter;
pub mod shared;
mod sliding;

use std::time::Duration;

use thiserror::Error;

pub use self::client_key::ClientKey;
#[cfg(feature = "http")]
pub(crate) use self::client_key::DEFAULT_IPV6_PREFIX;
pub use self::gcra::{Gcra, Reservation};
pub use self::keyed::{Keyed, KeyedError};
pub use self::keyed_rate_limiter::KeyedRateLimiter;
pub use self::rate_limiter::RateLimiter;
pub use self::sliding::SlidingWindow;
use crate::config::{lasts, lasts_within, nanos, within};
use crate::{ConfigError, Reason, Rejected};

/// A number of cells per period of time, and how many of them can be taken at once.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::rate::Quota;
///
/// // 100 cells per second: one every 10 ms, or up to 20 at once after a pause.
/// let quota = Quota::new(100, Duration::from_secs(1), 20)?;
/// # assert_eq!(quota.cells(), 100);
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Quota {
    cells: u32,
    per: u64,
    burst: u32,
}

/// The part of a quota that is left after an admitted call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Remaining {
    /// The cells that can be taken now.
    pub cells: u32,
    /// The time until the whole burst is available again.
    pub full_in: Duration,
}

/// There are not enough cells now. None were taken.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("{}", match self.wait() {
    Some(wait) => format!("there are not enough cells; try again in {wait:?}"),
    None => "more cells than the limit ever has at once".into(),
})]
pub struct NotUntil {
    /// The time until there are enough cells. `u64::MAX` means that there never are.
    nanos: u64,
}

impl Quota {
    /// Makes a quota of `cells` per period `per`, of which `burst` can be taken at once.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if an argument is 0, or if a full burst would take more than 500 days to
    /// refill.
    pub fn new(cells: u32, per: Duration, burst: u32) -> Result<Self, ConfigError> {
        within("cells", cells, 1_u32, u32::MAX)?;
        lasts("per", per)?;
        lasts_within("per", per, Duration::ZERO, Duration::from_nanos(REFILL_MAX))?;
        // The product needs 128 bits.
        let most = u128::from(REFILL_MAX) * u128::from(cells) / u128::from(nanos(per));
        within("burst", burst, 1_u32, u32::try_from(most).unwrap_or(u32::MAX))?;
        Ok(Self { cells, per: nanos(per), burst })
    }

    /// Makes a quota of `cells` per second. After a pause, all of them may be taken at once.
    ///
    /// # Panics
    ///
    /// If `cells` is 0. [`Quota::new`] returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn per_second(cells: u32) -> Self {
        Self::per_seconds(cells, 1)
    }

    /// Makes a quota of `cells` per minute. After a pause, all of them may be taken at once.
    ///
    /// # Panics
    ///
    /// If `cells` is 0. [`Quota::new`] returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn per_minute(cells: u32) -> Self {
        Self::per_seconds(cells, 60)
    }

    /// Returns the number of cells in each period [`per`](Self::per).
    #[must_use]
    pub const fn cells(&self) -> u32 {
        self.cells
    }

    /// Returns the period in which [`cells`](Self::cells) can be taken.
    #[must_use]
    pub const fn per(&self) -> Duration {
        Duration::from_nanos(self.per)
    }

    /// Returns how many cells can be taken at once.
    #[must_use]
    pub const fn burst(&self) -> u32 {
        self.burst
    }

    /// Returns the one of both quotas that admits fewer cells in the long run.
    fn slower(self, other: Self) -> Self {
        let cells_in = |quota: Self, nanos: u64| u128::from(quota.cells) * u128::from(nanos);
        if cells_in(other, self.per) < cells_in(self, other.per) { other } else { self }
    }

    /// Returns whether the quota reads "so many in a period". A token bucket admits almost twice
    /// that in the first period, which callers that wait must not do.
    const fn is_per_period(&self) -> bool {
        self.burst == self.cells
    }

    /// Returns a quota that spreads the calls, so that no period has more than `cells`. Its small
    /// burst makes up for timers that fire late.
    const fn spread(self) -> Self {
        let slack = self.cells / 32;
        Self { cells: self.cells - slack, burst: slack + 1, per: self.per }
    }

    /// Makes a quota whose burst is all `cells` of a period. Panics if `cells` is 0.
    #[track_caller]
    fn per_seconds(cells: u32, seconds: u64) -> Self {
        Self::new(cells, Duration::from_secs(seconds), cells).expect("a rate must not be 0")
    }
}

impl NotUntil {
    const NEVER: Self = Self { nanos: u64::MAX };

    /// Returns the time after which there are enough cells, if no other caller takes them first. It
    /// is exact, rounded up to a nanosecond. `None` means never: the request needs more cells than
    /// the limit ever has at once.
    #[inline]
    #[must_use]
    pub fn wait(&self) -> Option<Duration> {
        (*self != Self::NEVER).then(|| Duration::from_nanos(self.nanos))
    }
}

impl From<NotUntil> for Rejected {
    #[inline]
    fn from(error: NotUntil) -> Self {
        let reason = if error.wait().is_some() { Reason::RateLimited } else { Reason::TooCostly };
        Self::new(reason, error.wait())
    }
}

impl From<KeyedError> for Rejected {
    fn from(error: KeyedError) -> Self {
        match error {
            KeyedError::NotUntil(error) => error.into(),
            KeyedError::Full => Self::new(Reason::RateLimited, None),
        }
    }
}

/// Returns the part of `new_whole` that `part` is of `old_whole`, rounded up.
fn same_fraction(part: u64, old_whole: u64, new_whole: u64) -> u64 {
    if part >= old_whole {
        return new_whole;
    }
    let scaled = (u128::from(part) * u128::from(new_whole)).div_ceil(old_whole.into());
    u64::try_from(scaled).expect("it is at most the new whole")
}

/// The longest time in which a full burst refills, in nanoseconds: 500 days.
const REFILL_MAX: u64 = 500 * 24 * 3_600 * 1_000_000_000;
