//! The settings of a replica.

use std::time::Duration;

use quorate_core::NodeId;

use super::RestoreError;

/// The timeouts and limits of a replica. Start from [`Config::new`] and change individual fields.
///
/// Give all replicas the same `min_in_sync` and the same timeouts. Timeouts are checked once per
/// heartbeat interval. The memory limits count each entry as its data plus 48 bytes.
///
/// With the defaults, a dead backup delays commits for about 10 s. If the primary dies, a backup
/// accepts appends after about 7 s, and commits them about 5 s later.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this replica.
    pub id: NodeId,
    /// The smallest in-sync set with which [`Copies::All`](crate::Copies::All) succeeds. With 1,
    /// the loss of one disk can lose such an append. Default: 2.
    #[doc(alias = "min.insync.replicas")]
    pub min_in_sync: usize,
    /// Whether commits pause while fewer than `min_in_sync` replicas keep up. Lagging backups then
    /// stay in the in-sync set, so one of them can take over automatically if the primary loses its
    /// disk. The cost is that readers see no new entries during the pause. Without this setting, an
    /// entry that is committed while only the primary is in sync has one copy, and a primary that
    /// can send but not receive drops all backups, so that none can replace it. Default: `true`.
    ///
    /// A new primary still commits the entries that it has inherited, because readers may have
    /// seen them. If it must drop a silent backup for that, this backup cannot lead.
    #[doc(alias = "eligible leader replicas")]
    pub holds_commits: bool,
    /// The time between heartbeats, and before a lost message is retransmitted. Default: 1 s.
    pub heartbeat_interval: Duration,
    /// How long the primary may be silent before a failover begins. Must be at least three
    /// heartbeat intervals. If it is shorter than ten round trips, pushes stay small and throughput
    /// suffers. Default: 5 s.
    pub primary_timeout: Duration,
    /// How long a backup may lag before it leaves the in-sync set, and therefore how long a dead
    /// backup delays commits. Must be at least three heartbeat intervals. Default: 10 s.
    #[doc(alias = "replica.lag.time.max.ms")]
    pub max_lag: Duration,
    /// How long an append waits for its copies. Keep it above `max_lag`, so that appends do not
    /// time out when a backup dies. Default: 30 s.
    pub append_timeout: Duration,
    /// The minimum time between messages that carry only the commit index. Readers at a backup may
    /// see an entry this much later. With 0, a single writer causes 50% more messages. Default: 2
    /// ms.
    pub commit_notice_interval: Duration,
    /// The maximum size of an entry. At most 16 MiB; default: 4 MiB.
    pub max_entry_bytes: usize,
    /// The maximum size of a push or a storage read. A backup receives at most this many bytes per
    /// round trip. 1 KiB to 7 MiB; default: 4 MiB.
    pub max_push_bytes: usize,
    /// The maximum size of all entries that are not yet durable. At this limit, a primary refuses
    /// appends and a backup stops pulling. Default: 16 MiB.
    pub max_unsynced_bytes: usize,
    /// The size of the cache for entries that have yet to be delivered or sent to a backup. Entries
    /// that do not fit are read from the storage again. Default: 16 MiB.
    pub max_cache_bytes: usize,
    /// The maximum number of appends that wait for their copies. Default: 65,536.
    pub max_appends: usize,
}

impl Config {
    /// Returns the default settings for the replica `id`.
    #[must_use]
    pub const fn new(id: NodeId) -> Self {
        Self {
            id,
            min_in_sync: 2,
            holds_commits: true,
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

    /// Checks the settings, as a start does.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] names the first rule that is broken.
    pub fn check(&self) -> Result<(), RestoreError> {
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

/// Backups accept entries up to this size regardless of their own `max_entry_bytes`, so that the
/// setting may differ between replicas.
pub(super) const ENTRY_BYTES_MAX: usize = 16 << 20;

/// About one packet.
pub(super) const PUSH_BYTES_MIN: usize = 1 << 10;

/// Leaves room for headers in the 8 MiB frame of the TCP transport.
pub(super) const PUSH_BYTES_MAX: usize = 7 << 20;
