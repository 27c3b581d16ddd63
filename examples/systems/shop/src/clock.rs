//! The wall clock, by which processes tell the age of each other's data.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// Milliseconds since 1970. Ages are only as exact as the clocks of two processes agree.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct WallTime(pub(crate) u64);

impl WallTime {
    pub(crate) fn now() -> Self {
        Self(millis(UNIX_EPOCH.elapsed().unwrap_or_default()))
    }

    /// A time in the future has the age 0.
    pub(crate) const fn age(self, now: Self) -> Duration {
        Duration::from_millis(now.0.saturating_sub(self.0))
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
