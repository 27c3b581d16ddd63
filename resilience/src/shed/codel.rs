//! Controlled delay: detects an overload by the time that requests spend in a queue.

use std::time::Duration;

use quorate_core::Instant;

use crate::ConfigError;
use crate::config::{lasts, nanos};

/// Decides for each request at the front of a queue whether to serve or to refuse it, by how long
/// it was in the queue.
///
/// The default is a target of 5 ms and an interval of 100 ms.
///
/// ```text
///   time in queue
///      |      /\    /\/\/\/\/\/\/\    requests are refused, more and more often,
///      |     /  \  /      ^  ^ ^^^    until the time is below the target again
///      |----/----\/---------------- target
///      |               |<->|
///      +------------- interval ---> time
/// ```
///
/// A burst that is served within an interval is not an overload, however long its requests wait.
///
/// The pause after refusal number n of an overload is `interval / sqrt(n)`. If an overload begins
/// within 16 intervals of the last one, n continues from the number of refusals of that one.
///
/// Source: Nichols and Jacobson, "Controlling Queue Delay" (2012); RFC 8289 (2018), section 5.5.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::Instant;
/// use quorate_resilience::shed::{Admission, Codel};
///
/// let mut codel = Codel::default();
/// let enqueued = Instant::default(); // of your clock
/// let at = |millis| enqueued + Duration::from_millis(millis);
/// assert_eq!(codel.admit(at(50), enqueued), Admission::Serve, "it may be a burst");
/// assert_eq!(codel.admit(at(150), enqueued), Admission::Shed, "it is an overload");
/// ```
#[doc(alias = "controlled delay")]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Codel {
    target: Duration,
    interval: u64,
    /// Since when all requests have been in the queue for longer than the target.
    late_since: Option<Instant>,
    is_overloaded: bool,
    /// The number n that decides the pause. Each refusal adds one.
    count: u64,
    /// The `count` at the beginning of this overload, or of the last one.
    first_count: u64,
    /// When the next refusal is due.
    next: Instant,
}

/// What to do with a request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a request is served or refused")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Admission {
    /// Serve it.
    Serve,
    /// Refuse it, because there is an overload.
    Shed,
}

impl Default for Codel {
    fn default() -> Self {
        Self::with(Duration::from_millis(5), Duration::from_millis(100))
    }
}

impl Codel {
    /// Makes a `Codel` for a queue in which requests may wait for `target`, and during bursts of up
    /// to `interval` for longer. A good `interval` is the longest time that an answer usually
    /// takes.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if an argument is 0.
    pub fn new(target: Duration, interval: Duration) -> Result<Self, ConfigError> {
        lasts("target", target)?;
        lasts("interval", interval)?;
        Ok(Self::with(target, interval))
    }

    fn with(target: Duration, interval: Duration) -> Self {
        Self {
            target,
            interval: nanos(interval),
            late_since: None,
            is_overloaded: false,
            count: 0,
            first_count: 0,
            next: Instant::default(),
        }
    }

    /// Decides about a request that was added at `enqueued` and leaves the queue at `now`. If the
    /// queue is empty afterwards, call [`emptied`](Self::emptied).
    pub fn admit(&mut self, now: Instant, enqueued: Instant) -> Admission {
        if now.saturating_duration_since(enqueued) < self.target {
            self.emptied();
            return Admission::Serve;
        }
        let since = *self.late_since.get_or_insert(now);
        if self.is_overloaded {
            if now < self.next {
                return Admission::Serve;
            }
            self.count = self.count.saturating_add(1);
            self.next = self.next + self.pause();
            return Admission::Shed;
        }
        if nanos(now.saturating_duration_since(since)) < self.interval {
            return Admission::Serve;
        }
        let refused = self.count - self.first_count;
        let is_recent =
            nanos(now.saturating_duration_since(self.next)) < self.interval.saturating_mul(16);
        self.count = if is_recent { refused.max(1) } else { 1 };
        self.first_count = self.count;
        self.is_overloaded = true;
        self.next = now + self.pause();
        Admission::Shed
    }

    /// Returns the time between two refusals: the interval, divided by the root of the count.
    fn pause(&self) -> Duration {
        let square = u128::from(self.interval).pow(2) / u128::from(self.count);
        Duration::from_nanos(u64::try_from(square.isqrt()).unwrap_or(self.interval))
    }

    /// Records that the queue is empty, which ends an overload. Without this call, the next request
    /// could be refused because of a delay long ago.
    pub const fn emptied(&mut self) {
        (self.late_since, self.is_overloaded) = (None, false);
    }

    /// Returns whether requests are refused now.
    #[must_use]
    pub const fn is_overloaded(&self) -> bool {
        self.is_overloaded
    }
}
