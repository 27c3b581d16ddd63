//! Limits of concurrent calls that adapt to the callee, by how long its answers take.
//!
//! | algorithm | observes | suits |
//! |---|---|---|
//! | [`Aimd`] | calls that were refused or took too long | callees that report an overload |
//! | [`Vegas`] | how many calls are queued at the callee | calls of similar cost |
//! | [`Gradient2`] | whether calls take longer than on average | calls of different cost |
//!
//! No limit grows while less than half of it is used: such calls do not show whether the callee
//! could handle more. Equal samples give equal limits on every platform.
//!
//! Source: Netflix, concurrency-limits (2018), `AIMDLimit`, `VegasLimit`, `Gradient2Limit`.

mod aimd;
mod gradient2;
mod vegas;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::Instant;

pub use self::aimd::Aimd;
pub use self::gradient2::Gradient2;
pub use self::vegas::Vegas;
use crate::config::within;
use crate::sync::{AtomicU64, Mutex, Ordering};
use crate::{ConfigError, Reason, Rejected};

/// An algorithm that derives the limit from the results of calls.
pub trait Limit {
    /// Returns the current limit. An [`AdaptiveLimiter`] treats 0 as 1, because it needs results of
    /// calls to raise the limit again.
    fn limit(&self) -> u32;

    /// Records the result of a call, and returns the new limit.
    fn sample(&mut self, sample: Sample) -> u32;
}

/// The result of a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Sample {
    /// How long it took.
    #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
    pub rtt: Duration,
    /// How many calls were in progress when it began, itself included.
    pub in_flight: u32,
    /// Whether the callee refused the call or did not answer in time. `rtt` is then meaningless.
    pub dropped: bool,
}

/// Rejects calls above a [`Limit`]. All callers of a callee share one limiter.
///
/// Admitting a call costs a compare-exchange. Reporting its result locks a mutex.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::adaptive::{AdaptiveLimiter, Vegas};
/// use quorate_resilience::Instant;
///
/// let limiter = AdaptiveLimiter::new(Vegas::new(10, 1..=200, 0x5eed)?);
/// let now = Instant::default(); // of your clock
/// let admitted = limiter.acquire(now)?;
/// // .. make the call ..
/// admitted.succeed(now + Duration::from_millis(3));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "concurrency limit")]
#[derive(Debug)]
pub struct AdaptiveLimiter<L> {
    rule: Mutex<L>,
    limit: AtomicU64,
    in_flight: AtomicU64,
    rejected: AtomicU64,
}

/// The limit and the counters of a limiter.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Snapshot {
    /// How many calls may be in progress.
    pub limit: u32,
    /// How many calls are in progress: more than the limit if it has shrunk since they began.
    pub in_flight: u32,
    /// How many calls were rejected since the limiter was made.
    pub rejected: u64,
}

/// Permission to make one call. Report the result with [`succeed`](Self::succeed) or
/// [`overloaded`](Self::overloaded). If this value is dropped instead, for example because the
/// caller gave up, the call does not influence the limit.
#[must_use = "a call without a reported result does not influence the limit"]
pub struct Admitted<'a, L: Limit> {
    limiter: &'a AdaptiveLimiter<L>,
    ticket: Ticket,
}

/// An [`Admitted`] that owns its limiter, so that it can be moved to another thread or task.
#[must_use = "a call without a reported result does not influence the limit"]
pub struct OwnedAdmitted<L: Limit> {
    limiter: Arc<AdaptiveLimiter<L>>,
    ticket: Ticket,
}

/// When a call began, and how many calls were in progress then.
#[derive(Clone, Copy, Debug)]
struct Ticket {
    started: Instant,
    in_flight: u32,
}

impl<L: Limit> AdaptiveLimiter<L> {
    /// Makes a limiter that uses the algorithm `rule`.
    #[must_use]
    pub fn new(rule: L) -> Self {
        let limit = AtomicU64::new(rule.limit().max(1).into());
        let [in_flight, rejected] = [0, 0].map(AtomicU64::new);
        Self { rule: Mutex::new(rule), limit, in_flight, rejected }
    }

    /// Admits a call that begins at `now`.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if as many calls are in progress as the limit allows.
    pub fn acquire(&self, now: Instant) -> Result<Admitted<'_, L>, Rejected> {
        self.admit(now).map(|ticket| Admitted { limiter: self, ticket })
    }

    /// Admits a call as [`acquire`](Self::acquire) does, with a permission that can be moved to
    /// another thread or task.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if as many calls are in progress as the limit allows.
    pub fn acquire_owned(self: &Arc<Self>, now: Instant) -> Result<OwnedAdmitted<L>, Rejected> {
        self.admit(now).map(|ticket| OwnedAdmitted { limiter: Arc::clone(self), ticket })
    }

    /// Returns the current limit.
    #[must_use]
    pub fn limit(&self) -> u32 {
        count(self.limit.load(Ordering::Relaxed))
    }

    /// Returns the current limit and the counters.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let in_flight = count(self.in_flight.load(Ordering::Relaxed));
        let rejected = self.rejected.load(Ordering::Relaxed);
        Snapshot { limit: self.limit(), in_flight, rejected }
    }

    fn admit(&self, now: Instant) -> Result<Ticket, Rejected> {
        let limit = self.limit.load(Ordering::Relaxed);
        let more = |count| (count < limit).then_some(count + 1);
        let before = self.in_flight.try_update(Ordering::Relaxed, Ordering::Relaxed, more);
        let Ok(before) = before else {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return Err(Rejected::new(Reason::OverLimit, None));
        };
        Ok(Ticket { started: now, in_flight: count(before + 1) })
    }

    fn learn(&self, ticket: Ticket, now: Instant, dropped: bool) {
        let rtt = now.saturating_duration_since(ticket.started);
        let sample = Sample { rtt, in_flight: ticket.in_flight, dropped };
        let mut rule = self.rule.lock();
        let limit = rule.sample(sample).max(1);
        self.limit.store(limit.into(), Ordering::Relaxed);
    }
}

impl<L: Limit> Admitted<'_, L> {
    /// Reports at `now` that the callee answered. An error that the caller caused, such as an
    /// invalid request, is an answer too.
    pub fn succeed(self, now: Instant) {
        self.limiter.learn(self.ticket, now, false);
    }

    /// Reports at `now` that the callee is overloaded: it refused the call, or did not answer in
    /// time.
    pub fn overloaded(self, now: Instant) {
        self.limiter.learn(self.ticket, now, true);
    }
}

impl<L: Limit> OwnedAdmitted<L> {
    /// Reports that the callee answered: see [`Admitted::succeed`].
    pub fn succeed(self, now: Instant) {
        self.limiter.learn(self.ticket, now, false);
    }

    /// Reports that the callee is overloaded: see [`Admitted::overloaded`].
    pub fn overloaded(self, now: Instant) {
        self.limiter.learn(self.ticket, now, true);
    }

    /// Measures the call from `now` on, and not from when it was admitted.
    #[cfg(feature = "tower")]
    pub(crate) fn begin(mut self, now: Instant) -> Self {
        self.ticket.started = now;
        self
    }
}

impl<L: Limit> Drop for Admitted<'_, L> {
    fn drop(&mut self) {
        self.limiter.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<L: Limit> Drop for OwnedAdmitted<L> {
    fn drop(&mut self) {
        self.limiter.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<L: Limit> fmt::Debug for Admitted<'_, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admitted").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}

impl<L: Limit> fmt::Debug for OwnedAdmitted<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnedAdmitted").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}

/// Converts a number of calls, which fits because a limit is a `u32`.
fn count(calls: u64) -> u32 {
    u32::try_from(calls).unwrap_or(u32::MAX)
}

/// Returns whether too few calls were in progress to show whether the limit could grow.
fn is_idle(in_flight: u32, limit: u32) -> bool {
    2 * u64::from(in_flight) < u64::from(limit)
}

/// Returns the least and the greatest limit, after checking them and the initial one.
fn bounds(initial: u32, limits: &RangeInclusive<u32>) -> Result<(u32, u32), ConfigError> {
    let least = *limits.start();
    let most = *limits.end();
    within("limits.start", least, 1_u32, LIMIT_MAX)?;
    within("limits.end", most, least, LIMIT_MAX)?;
    within("initial", initial, least, most)?;
    Ok((least, most))
}

/// The greatest limit that can be configured.
const LIMIT_MAX: u32 = 65_535;
