//! The ready-to-use rate limiter. It adds a clock and a queue of waiting callers to the cores.

use std::sync::{Arc, OnceLock};

use quorate_core::{Instant, Timer};

use super::queues::Queues;
use super::{Gcra, NotUntil, Quota, SlidingWindow};
use crate::Rejected;
use crate::any_timer::AnyTimer;
use crate::clock::Clock;
use crate::system_timer::sleep_blocking;

/// Limits the rate of calls. Clones share one quota.
///
/// [`check`](Self::check) protects your own service with a token bucket: `per_second(10)` admits 10
/// calls at once, and then one every 100 ms.
///
/// [`until_ready`](Self::until_ready) keeps the limit of another service: at most 10 calls in any
/// second. From the first wait on, the limiter is therefore a [`SlidingWindow`], for checks too.
/// Only a [`Quota`] whose burst differs from its cells remains a token bucket.
///
/// # Examples
///
/// ```
/// use quorate_resilience::RateLimiter;
///
/// let limiter = RateLimiter::per_second(100);
/// limiter.until_ready_blocking();
/// if let Err(rejected) = limiter.check() {
///     println!("try again in {:?}", rejected.retry_after);
/// }
/// ```
#[doc(alias = "throttle")]
#[derive(Clone, Debug)]
pub struct RateLimiter {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    quota: Quota,
    bucket: Gcra,
    /// Replaces the bucket once a caller waits.
    window: OnceLock<SlidingWindow>,
    clock: Clock,
    queues: Queues,
}

impl RateLimiter {
    /// Makes a limit of `calls` per second. After a pause, all of them may come at once.
    ///
    /// # Panics
    ///
    /// If `calls` is 0. [`Quota::new`] returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn per_second(calls: u32) -> Self {
        Self::new(Quota::per_seconds(calls, 1))
    }

    /// Makes a limit of `calls` per minute. After a pause, all of them may come at once.
    ///
    /// # Panics
    ///
    /// If `calls` is 0. [`Quota::new`] returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn per_minute(calls: u32) -> Self {
        Self::new(Quota::per_seconds(calls, 60))
    }

    /// Makes a limit with any period and burst.
    #[must_use]
    pub fn new(quota: Quota) -> Self {
        Self::assemble(quota, AnyTimer::default())
    }

    /// Returns a new limit with this quota, which takes its times from `timer`, such as that of a
    /// test with virtual time. Blocking calls still sleep.
    #[must_use]
    pub fn with_timer(self, timer: impl Timer + 'static) -> Self {
        Self::assemble(self.shared.quota, AnyTimer::new(timer))
    }

    /// Admits one call if the quota allows it now, even if other callers are waiting.
    ///
    /// # Errors
    ///
    /// [`Rejected`], with the time to wait. A rejected call uses none of the quota.
    #[inline]
    pub fn check(&self) -> Result<(), Rejected> {
        self.check_n(1)
    }

    /// Like [`check`](Self::check), for a call that counts `cells` times.
    ///
    /// # Errors
    ///
    /// [`Rejected`]. Its `retry_after` is `None` if `cells` exceeds the burst.
    #[inline]
    pub fn check_n(&self, cells: u32) -> Result<(), Rejected> {
        let now = self.shared.clock.now();
        match self.shared.window.get() {
            None => Ok(self.shared.bucket.check(now, cells)?),
            Some(window) => Ok(window.check(now, cells)?),
        }
    }

    /// Waits until one call is admitted. A future that is dropped uses none of the quota.
    ///
    /// Up to 65,535 futures wait in the order of their arrival. As with an async mutex, a waiting
    /// future that is neither polled nor dropped holds up the later ones.
    pub async fn until_ready(&self) {
        // This cannot fail, because every burst has room for one cell.
        _ = self.until_n_ready(1).await;
    }

    /// Like [`until_ready`](Self::until_ready), for a call that counts `cells` times.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if `cells` exceeds the burst, so that the wait would never end.
    pub async fn until_n_ready(&self, cells: u32) -> Result<(), Rejected> {
        let Shared { quota, clock, queues, .. } = &*self.shared;
        if cells > quota.burst {
            return Err(NotUntil::NEVER.into());
        }

        // Without waiting futures, this call overtakes none.
        if queues.is_empty() && self.check_waiting(cells).is_ok() {
            return Ok(());
        }
        queues.wait(0, clock, || self.check_waiting(cells)).await;
        Ok(())
    }

    /// Blocks the thread until one call is admitted. Threads are admitted in any order.
    pub fn until_ready_blocking(&self) {
        while let Err(not_until) = self.check_waiting(1) {
            sleep_blocking(not_until.wait().unwrap_or_default());
        }
    }

    fn assemble(quota: Quota, timer: AnyTimer) -> Self {
        let shared = Shared {
            quota,
            bucket: Gcra::new(quota),
            window: OnceLock::new(),
            clock: Clock::new(timer),
            queues: Queues::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Takes `cells` for a caller that would wait for them.
    #[inline]
    fn check_waiting(&self, cells: u32) -> Result<(), NotUntil> {
        let Shared { quota, bucket, window, clock, .. } = &*self.shared;
        let now = clock.now();
        if !quota.is_per_period() {
            return bucket.check(now, cells);
        }
        window.get_or_init(|| self.window_at(now)).check(now, cells)
    }

    /// Returns a window that lacks the same cells as the bucket.
    #[cold]
    fn window_at(&self, now: Instant) -> SlidingWindow {
        let Shared { quota, bucket, .. } = &*self.shared;
        let window = SlidingWindow::new(quota.cells, quota.per()).expect("a quota has no 0");
        let taken = quota.cells - bucket.remaining(now).cells;
        window.check(now, taken).expect("a new window has all cells");
        window
    }
}
