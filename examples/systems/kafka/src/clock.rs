//! Times in Kafka's unit, the millisecond.

use std::time::{Duration, SystemTime};

/// Returns the milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "retention must count across restarts")]
pub(crate) fn wall_millis() -> i64 {
    let elapsed = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)
}

/// Returns a duration from a request. A negative one counts as 0.
pub(crate) fn millis(count: i32) -> Duration {
    Duration::from_millis(u64::try_from(count).unwrap_or(0))
}
