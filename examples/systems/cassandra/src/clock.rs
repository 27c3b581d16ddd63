//! The wall clock, and the timestamps of writes whose client has sent none.

use std::time::SystemTime;

use parking_lot::Mutex;

/// Returns microseconds since 1970. Each result in this process is greater than the one before.
///
/// Drivers stamp their writes in microseconds. With the milliseconds of a `HybridClock`, a write
/// could lose against one that was acknowledged before it began.
pub(crate) fn next_timestamp() -> i64 {
    static LAST: Mutex<i64> = Mutex::new(0);
    let mut last = LAST.lock();
    *last = wall_micros().max(last.saturating_add(1));
    *last
}

pub(crate) fn wall_seconds() -> u64 {
    wall_micros().unsigned_abs() / 1_000_000
}

#[expect(clippy::disallowed_methods, reason = "timestamps and TTLs count across nodes")]
fn wall_micros() -> i64 {
    let elapsed = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX)
}
