//! The pause before a retry.

use std::time::Duration;

/// Returns `first`, doubled `retries` times, but at most `max`. No argument overflows.
///
/// The pause has no jitter. For retries of calls, with jitter and budgets, see the crate
/// `quorate-resilience`.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_core::exponential_backoff;
///
/// let first = Duration::from_millis(100);
/// let max = Duration::from_secs(1);
/// assert_eq!(exponential_backoff(first, max, 0), first);
/// assert_eq!(exponential_backoff(first, max, 3), Duration::from_millis(800));
/// assert_eq!(exponential_backoff(first, max, u32::MAX), max);
/// ```
#[must_use]
pub fn exponential_backoff(first: Duration, max: Duration, retries: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(retries)).min(max)
}
