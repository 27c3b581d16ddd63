//! The settings of a bucket.

use std::time::Duration;

use crate::Error;

/// Settings of a [`Bucket`](crate::Bucket) and its logs. They may differ between processes.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// How long an append or a request may take, with all retries. A request without an answer is
    /// repeated after an eighth of it, a large one after half. Downloads may take longer while data
    /// arrives. Elections use their ttl instead. Default: 30 s.
    pub timeout: Duration,
    /// The pause of a reader that waits at the end of a log. Each poll is one GET. Default: 250 ms.
    pub poll_interval: Duration,
    /// The newest records stay in the manifest, and each commit uploads them again. They become a
    /// segment once they have this size, or their uploads add up to four times as much. Larger
    /// segments need fewer requests. At most 4 MiB. Default: 64 KiB.
    pub segment_bytes: usize,
    /// A commit takes no further append beyond this size. Larger commits raise the throughput, and
    /// need a faster link. At most 8 MiB. Default: 4 MiB.
    pub max_batch_bytes: usize,
    /// Appends return [`Error::Full`] while so many bytes wait for a commit. Default: 64 MiB.
    pub max_queued_bytes: usize,
    /// Skips the check for conditional writes, and refuses all writes. It serves readers whose
    /// credentials cannot write. Default: `false`.
    pub is_read_only: bool,
}

impl Config {
    pub(crate) fn check(&self) -> Result<(), Error> {
        let require = |holds: bool, rule| if holds { Ok(()) } else { Err(Error::invalid(rule)) };
        let times = Duration::from_millis(1)..=Duration::from_secs(24 * 60 * 60);

        require(times.contains(&self.timeout), "`timeout` must be from 1 ms to a day")?;
        require(times.contains(&self.poll_interval), "`poll_interval` must be from 1 ms to a day")?;
        require(
            (1..=4 << 20).contains(&self.segment_bytes),
            "`segment_bytes` must be 1 B to 4 MiB",
        )?;
        require(
            (1..=8 << 20).contains(&self.max_batch_bytes),
            "`max_batch_bytes` must be 1 B to 8 MiB",
        )?;
        require(self.max_queued_bytes > 0, "`max_queued_bytes` must not be 0")
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(30),
            poll_interval: Duration::from_millis(250),
            segment_bytes: 64 << 10,
            max_batch_bytes: 4 << 20,
            max_queued_bytes: 64 << 20,
            is_read_only: false,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Config::default(),
    check: Config::check,
    readable { timeout: Duration, poll_interval: Duration }
    plain {
        segment_bytes: usize,
        max_batch_bytes: usize,
        max_queued_bytes: usize,
        is_read_only: bool,
    }
}
