//! Fits the log of a node to a small disk.
//!
//! Only a snapshot frees the log, and it needs room itself. So the log must stay well below the
//! size of the disk: it has the entries since the last snapshot, those that stay for lagging
//! followers, and a partly obsolete segment.

use crate::engine::config::NodeConfig;
use crate::engine::protocol::relay::Limits;
use crate::engine::server::directory;

/// The space with which a node plans: its own files at its start, and the free part of their disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    bytes: usize,
}

impl Room {
    /// Measures the disk of a node, and creates its directory.
    pub(super) fn of(config: &NodeConfig) -> Self {
        Self::new(directory::free_bytes(config), directory::used_bytes(config))
    }

    /// An unknown size counts as a large one.
    fn new(free_bytes: Option<u64>, used_bytes: u64) -> Self {
        let free_bytes = free_bytes.unwrap_or(u64::MAX);
        // Old segments stay until the next snapshot, which must be due before the free part is
        // used up. And the file of a store never shrinks.
        let bytes = free_bytes.saturating_add(used_bytes.min(free_bytes));
        Self { bytes: usize::try_from(bytes).unwrap_or(usize::MAX).max(ROOM_BYTES_MIN) }
    }

    pub(super) fn fit(self, mut config: quorate_wal::Config) -> quorate_wal::Config {
        let fitting_bytes = u32::try_from(self.bytes / 16).unwrap_or(u32::MAX);
        config.segment_bytes = config.segment_bytes.min(fitting_bytes.max(SEGMENT_BYTES_MIN));
        config
    }

    pub(super) fn limits(self) -> Limits {
        let usual = Limits::default();
        Limits {
            min_log_bytes: usual.min_log_bytes.min(self.bytes / 8),
            kept_bytes: usual.kept_bytes.min(self.bytes / 32),
            max_postponed_bytes: self.bytes / 3,
            ..usual
        }
    }
}

/// Smaller segments would hold less than one long command.
const SEGMENT_BYTES_MIN: u32 = 1 << 20;

/// With less, a node would write snapshots all the time.
const ROOM_BYTES_MIN: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_log_leaves_half_of_a_small_disk_free() {
        for mebibytes in [16, 32, 60, 200, 1000] {
            let room = Room::new(Some(mebibytes << 20), 0);
            let limits = room.limits();
            let since_snapshot = limits.max_postponed_bytes.max(limits.min_log_bytes * 5 / 4);
            let segment = room.fit(quorate_wal::Config::default()).segment_bytes as usize;
            assert!(since_snapshot + limits.kept_bytes + segment <= room.bytes / 2, "{mebibytes}");
        }
    }

    #[test]
    fn a_large_or_unknown_disk_has_the_usual_sizes() {
        for room in [Room::new(Some(1 << 30), 0), Room::new(None, 0)] {
            assert_eq!(room.fit(quorate_wal::Config::default()), quorate_wal::Config::default());
            assert_eq!(room.limits().min_log_bytes, Limits::default().min_log_bytes);
        }
    }
}
