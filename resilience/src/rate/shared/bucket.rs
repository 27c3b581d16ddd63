//! The rule that each store applies. `take.lua` and `limits.rs` of `quorate-postgres` repeat it.

use std::fmt;
use std::time::Duration;

use crate::Quota;
use crate::rate::{Remaining, same_fraction};

/// The state of one key in a [`Store`](super::Store). The default is a full bucket.
///
/// The rule is that of [`Gcra`](crate::Gcra), with the arrival split into a time and its lead over
/// that time. A clock that jumps back therefore locks no key out.
///
/// Durations are in ticks of 5 ns. The longest refill of a [`Quota`], 500 days, is then below 2^53,
/// so a store that computes with doubles is exact.
///
/// # Examples
///
/// ```
/// use quorate_resilience::Quota;
/// use quorate_resilience::rate::shared::{Bucket, Request};
///
/// let request = Request::new("ada", Quota::per_second(10), 8);
/// let mut bucket = Bucket::default();
/// assert_eq!(bucket.take(0, &request).cells, 8);
/// assert_eq!(bucket.take(0, &request).cells, 2);
/// assert_eq!(bucket.take(300_000, &request).cells, 3);
/// ```
// Exhaustive on purpose: a new field must break every store.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Bucket {
    /// The time of the last request, by the clock of the store.
    pub updated_at_micros: u64,
    /// The ticks from that time until the bucket is full.
    pub debt: u64,
    /// The [tolerance](Request::tolerance) of the last request, or 0 if it is unknown. When the
    /// quota changes, the debt keeps its fraction of the tolerance.
    #[cfg_attr(feature = "serde", serde(default))]
    pub tolerance: u64,
}

/// A request for cells of one [`Bucket`]. `Debug` leaves out the key, which may be a secret.
#[derive(Clone, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Request {
    /// The key of the bucket, of any bytes.
    pub key: Vec<u8>,
    /// The most cells to take. 0 only tests the store. A call that costs several cells of its quota
    /// is one cell here, with a longer interval, so that it gets all of them or none.
    pub cells: u32,
    /// The ticks that one cell adds to the debt.
    pub interval: u64,
    /// The debt of an empty bucket.
    pub tolerance: u64,
}

/// The answer to a [`Request`].
// Exhaustive on purpose: a new field must break every store.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Grant {
    /// The cells that were taken: the requested ones, or all that the bucket had.
    pub cells: u32,
    /// The [debt](Bucket::debt) afterwards.
    pub debt: u64,
}

impl Bucket {
    /// Refills the bucket, and takes as many of the requested cells as it has.
    ///
    /// Read the clock after locking the bucket. Times that are out of order count as jumps.
    pub fn take(&mut self, now_micros: u64, request: &Request) -> Grant {
        let elapsed_micros = now_micros.saturating_sub(self.updated_at_micros);
        let refilled = elapsed_micros.saturating_mul(TICKS_PER_MICRO);
        let former = if self.tolerance == 0 { request.tolerance } else { self.tolerance };
        let debt = self.debt.min(former).saturating_sub(refilled);
        let debt = same_fraction(debt, former, request.tolerance);

        let available = (request.tolerance - debt).checked_div(request.interval).unwrap_or(0);
        let cells = u32::try_from(available).unwrap_or(u32::MAX).min(request.cells);

        self.updated_at_micros = now_micros;
        self.debt = debt + u64::from(cells) * request.interval;
        self.tolerance = request.tolerance;
        Grant { cells, debt: self.debt }
    }

    /// Returns the time from which the bucket is full, so that a store may delete it.
    #[must_use]
    pub const fn full_at_micros(&self) -> u64 {
        self.updated_at_micros.saturating_add(self.debt.div_ceil(TICKS_PER_MICRO))
    }
}

impl Request {
    /// Makes a request for up to `cells`. Its key is `INTERVAL:BURST:KEY`, with decimal numbers.
    #[must_use]
    pub fn new(key: impl AsRef<[u8]>, quota: Quota, cells: u32) -> Self {
        // Rounded up, so that the quota is never exceeded.
        let interval = quota.per.div_ceil(u64::from(quota.cells) * TICK_NANOS);
        let tolerance = interval * u64::from(quota.burst);

        // In a common bucket, the debt of a daily quota would block a quota per second for a day.
        let prefix = format!("{interval}:{}:", quota.burst);
        Self { key: [prefix.as_bytes(), key.as_ref()].concat(), cells, interval, tolerance }
    }

    /// Like [`new`](Self::new), in a limit whose `usual` quota may be another one. Quotas with the
    /// same period get the same key.
    pub(super) fn in_limit(key: &[u8], usual: Quota, quota: Quota, cells: u32) -> Self {
        let request = Self::new(key, quota, cells);
        if quota == usual {
            return request;
        }

        let per = quota.per;
        let common = if per == usual.per { usual } else { Quota { cells: 1, per, burst: 1 } };
        Self { key: Self::new(key, common, cells).key, ..request }
    }

    /// Returns what is left of the bucket after `grant`, if each cell of this request has `cost`
    /// cells of the quota.
    pub(super) fn remaining(&self, grant: Grant, cost: u32) -> Remaining {
        let debt = grant.debt.min(self.tolerance);
        let cells = (self.tolerance - debt) / (self.interval / u64::from(cost));
        let full_in = Duration::from_nanos(debt * TICK_NANOS);
        Remaining { cells: u32::try_from(cells).unwrap_or(u32::MAX), full_in }
    }

    /// Returns the time from `grant` until the bucket has `cells`, which are at most its burst.
    pub(super) fn wait_for(&self, cells: u32, grant: Grant) -> Duration {
        let needed = grant.debt.min(self.tolerance) + u64::from(cells) * self.interval;
        Duration::from_nanos(needed.saturating_sub(self.tolerance) * TICK_NANOS)
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("cells", &self.cells)
            .field("interval", &self.interval)
            .field("tolerance", &self.tolerance)
            .finish_non_exhaustive()
    }
}

/// Stored debts are in this unit, so it never changes.
const TICK_NANOS: u64 = 5;
const TICKS_PER_MICRO: u64 = 1_000 / TICK_NANOS;
