//! Exponential backoff with jitter, for repeated messages and attempts.

use std::time::Duration;

use quorate_core::system::nanos;
use quorate_core::{SplitMix64, exponential_backoff};

/// Returns the pause after the attempt `attempt`, which counts from 1.
///
/// The pause is a random time between `min` and a ceiling, which doubles with each attempt up to
/// `max`. It is never below `min`, because an earlier repeat would overtake the answer. `seed`
/// names the request, so that different requests have different pauses.
pub(crate) fn pause(min: Duration, max: Duration, seed: u64, attempt: u32) -> Duration {
    let ceiling = exponential_backoff(min, max, attempt.saturating_sub(1));
    let span = nanos(ceiling.saturating_sub(min));
    let mut random = SplitMix64::new(SplitMix64::new(seed).next_u64() ^ u64::from(attempt));
    min.saturating_add(Duration::from_nanos(random.below(span.max(1))))
}
