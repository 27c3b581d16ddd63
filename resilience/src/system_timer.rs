//! The clock, sleeps and seeds of the platform. No core reads them.

use std::time::Duration;

use quorate_core::{Instant, Timer, system};

/// The monotonic clock of the process, with sleeps that work on any async runtime.
///
/// Pass it to the cores and layers that take a [`Timer`]. All values of this type share one origin,
/// which is also that of `Instant::from(std::time::Instant)`.
///
/// The first sleep starts one thread for the whole process. In WebAssembly, the feature `js` uses
/// `setTimeout` instead. This timer ignores `tokio::time::pause`: in such a test, pass `Tokio` of
/// `quorate-transport` to the method `with_timer` of each guard.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::{SlidingWindow, SystemTimer};
///
/// let window = SlidingWindow::new(100, Duration::from_secs(60))?;
/// window.check(SystemTimer.now(), 1)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemTimer;

impl SystemTimer {
    /// Returns the current time, which never decreases.
    #[inline]
    #[must_use]
    pub fn now(&self) -> Instant {
        now()
    }
}

impl Timer for SystemTimer {
    #[inline]
    fn now(&self) -> Instant {
        now()
    }

    async fn sleep_until(&self, at: Instant) {
        // Timers of JavaScript may fire early, so only the clock ends the loop.
        loop {
            let left = at.saturating_duration_since(now());
            if left.is_zero() {
                return;
            }
            delay(left.min(MAX_DELAY)).await;
        }
    }
}

#[inline]
#[expect(clippy::disallowed_methods, reason = "for the types that own their clock")]
pub(crate) fn now() -> Instant {
    system::now()
}

#[cfg(feature = "http")]
#[expect(clippy::disallowed_methods, reason = "`Retry-After` may be a date")]
pub(crate) fn wall() -> std::time::SystemTime {
    system::wall().into()
}

#[expect(clippy::disallowed_methods, reason = "for the types that own their seed")]
pub(crate) fn random_seed() -> u64 {
    system::random()
}

#[expect(clippy::disallowed_methods, reason = "the caller has asked to block")]
pub(crate) fn sleep_blocking(duration: Duration) {
    if cfg!(all(target_family = "wasm", target_os = "unknown")) {
        // This platform cannot suspend its thread.
        let end = now() + duration;
        while now() < end {
            std::hint::spin_loop();
        }
    } else {
        std::thread::sleep(duration);
    }
}

#[cfg(any(not(all(target_family = "wasm", target_os = "unknown")), feature = "js"))]
fn delay(duration: Duration) -> futures_timer::Delay {
    futures_timer::Delay::new(duration)
}

#[cfg(all(target_family = "wasm", target_os = "unknown", not(feature = "js")))]
fn delay(_: Duration) -> std::future::Pending<()> {
    unreachable!("without the feature `js`, reading the clock has panicked already")
}

/// One day. `setTimeout` fires at once if its delay exceeds 24 days.
const MAX_DELAY: Duration = Duration::from_secs(24 * 3_600);
