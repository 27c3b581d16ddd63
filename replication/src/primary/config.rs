//! The settings of a replica.

use std::time::Duration;

use quorate_core::NodeId;

use super::RestoreError;

/// The times and limits of a replica. Make it with [`Config::new`], and change single fields.
///
/// Give all replicas the same `min_in_sync` and the same times. Timeouts are checked once in a
/// heartbeat interval. In the limits of memory, an entry counts with 48 bytes more than its data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this replica.
    pub id: NodeId,
    /// The smallest in-sync set with which [`Copies::All`](crate::Copies::All) succeeds. With 1,
    /// the loss of one disk can lose such an append. Default: 2.
    #[doc(alias = "min.insync.replicas")]
    pub min_in_sync: usize,
    /// Whether commits wait while fewer than `min_in_sync` replicas keep up. The last backups then
    /// stay in the in-sync set although they lag, and lead without an operator if the primary loses
    /// its disk. In return, readers see no new entries meanwhile. Default: `false`.
    ///
    /// A new primary still commits the entries that it has inherited, because readers may have
    /// seen them. If it must drop a silent backup for that, this backup cannot lead.
    #[doc(alias = "eligible leader replicas")]
    pub holds_commits: bool,
    /// The time between heartbeats, and before a lost message is repeated. Default: 1 s.
    pub heartbeat_interval: Duration,
    /// The silence of the primary after which a failover begins. At least three heartbeat
    /// intervals. With less than ten round trips, pushes stay small and slow. Default: 5 s.
    pub primary_timeout: Duration,
    /// The lag at which a backup leaves the in-sync set. Commits wait so long for a dead backup.
    /// At least three heartbeat intervals. Default: 10 s.
    #[doc(alias = "replica.lag.time.max.ms")]
    pub max_lag: Duration,
    /// The time after which an append ends without its copies. Above `max_lag`, appends outlast
    /// the death of a backup. Default: 30 s.
    pub append_timeout: Duration,
    /// The shortest time between messages that only tell a backup the commit index. Readers at a
    /// backup may see an entry so much later. With 0, a single writer causes half as many messages
    /// again. Default: 2 ms.
    pub commit_notice_interval: Duration,
    /// The length of the longest append. At most 16 MiB; default: 4 MiB.
    pub max_entry_bytes: usize,
    /// The size of the largest push, and of a read from the storage. A backup receives at most so
    /// much in a round trip. 1 KiB to 7 MiB; default: 4 MiB.
    pub max_push_bytes: usize,
    /// The size of the entries that wait for the disk. Above it, a primary refuses appends, and a
    /// backup stops pulling. Default: 16 MiB.
    pub max_unsynced_bytes: usize,
    /// The memory for entries that are not delivered yet, or that a backup still needs. Above it,
    /// they are read from the storage again. Default: 16 MiB.
    pub max_cache_bytes: usize,
    /// The number of appends that wait for their copies. Default: 65,536.
    pub max_appends: usize,
}

impl Config {
    /// Returns the default settings for the replica `id`.
    #[must_use]
    pub const fn new(id: NodeId) -> Self {
        Self {
            id,
            min_in_sync: 2,
            holds_commits: false,
            heartbeat_interval: Duration::from_secs(1),
            primary_timeout: Duration::from_secs(5),
            max_lag: Duration::from_secs(10),
            append_timeout: Duration::from_secs(30),
            commit_notice_interval: Duration::from_millis(2),
            max_entry_bytes: 4 << 20,
            max_push_bytes: 4 << 20,
            max_unsynced_bytes: 16 << 20,
            max_cache_bytes: 16 << 20,
            max_appends: 65_536,
        }
    }

    pub(crate) fn check(&self) -> Result<(), RestoreError> {
        let rules = [
            (self.min_in_sync > 0, "min_in_sync > 0"),
            (!self.heartbeat_interval.is_zero(), "heartbeat_interval > 0"),
            (
                self.primary_timeout / 3 >= self.heartbeat_interval,
                "primary_timeout >= 3 * heartbeat_interval",
            ),
            (self.max_lag / 3 >= self.heartbeat_interval, "max_lag >= 3 * heartbeat_interval"),
            (!self.append_timeout.is_zero(), "append_timeout > 0"),
            (self.max_entry_bytes <= ENTRY_BYTES_MAX, "max_entry_bytes <= 16 MiB"),
            (
                (PUSH_BYTES_MIN..=PUSH_BYTES_MAX).contains(&self.max_push_bytes),
                "1 KiB <= max_push_bytes <= 7 MiB",
            ),
            (self.max_unsynced_bytes > 0, "max_unsynced_bytes > 0"),
            (self.max_appends > 0, "max_appends > 0"),
        ];
        match rules.into_iter().find(|(holds, _)| !holds) {
            Some((_, rule)) => Err(RestoreError::Invalid { rule }),
            None => Ok(()),
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(id),
    check: Self::check,
    required { id: NodeId }
    readable {
        heartbeat_interval: Duration,
        primary_timeout: Duration,
        max_lag: Duration,
        append_timeout: Duration,
        commit_notice_interval: Duration,
    }
    plain {
        min_in_sync: usize,
        holds_commits: bool,
        max_entry_bytes: usize,
        max_push_bytes: usize,
        max_unsynced_bytes: usize,
        max_cache_bytes: usize,
        max_appends: usize,
    }
}

/// Backups accept entries up to this length whatever their settings, so that these may differ.
pub(super) const ENTRY_BYTES_MAX: usize = 16 << 20;

/// About one packet.
pub(super) const PUSH_BYTES_MIN: usize = 1 << 10;

/// A frame of `Tcp` has 8 MiB.
pub(super) const PUSH_BYTES_MAX: usize = 7 << 20;
