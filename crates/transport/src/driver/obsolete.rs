//! Decides when a driver lets its storage drop records.

use std::time::Duration;

use quorate_core::{Instant, StorageError, WriteId};

/// The records that the storage may drop.
#[derive(Default)]
pub(super) struct Obsolete {
    pub(super) appended: WriteId,
    durable: WriteId,
    /// Whether a sync has ended since the last check, and whether it has found the disk full.
    has_synced: bool,
    is_full: bool,
    /// A first needed write of the core that may not be durable yet. On a busy node, the present
    /// one never is.
    candidate: WriteId,
    /// The newest first needed write that is durable.
    before: WriteId,
    /// The argument and the time of the last compaction.
    compacted_before: WriteId,
    compacted_at: Instant,
    compacted_while_full: bool,
    compacts_at_once: bool,
}

impl Obsolete {
    pub(super) fn new(compacts_at_once: bool) -> Self {
        Self { compacts_at_once, ..Self::default() }
    }

    /// `durable` is `None` if the disk is full.
    pub(super) fn handle_synced(&mut self, durable: Option<WriteId>) {
        self.has_synced = true;
        self.is_full = durable.is_none();
        self.durable = durable.unwrap_or(self.durable);
    }

    /// Returns the first write that the storage must keep, if a compaction is due.
    pub(super) fn take_due(&mut self, now: Instant, first_needed: WriteId) -> Option<WriteId> {
        if !self.has_synced && self.deadline().is_none_or(|at| at > now) {
            return None;
        }
        self.has_synced = false;
        if self.candidate <= self.durable {
            self.before = self.before.max(self.candidate);
            self.candidate = first_needed.min(self.appended);
        }
        if self.candidate <= self.durable {
            self.before = self.before.max(self.candidate);
        }

        let count = self.before.0 - self.compacted_before.0;
        let waited = now.saturating_duration_since(self.compacted_at);
        let is_late = self.compacts_at_once || waited >= COMPACT_INTERVAL;
        // A storage may have kept the records at the last attempt, so a full disk repeats it.
        let needs_room = self.is_full && self.before.0 > 0;
        if !(needs_room || count >= OBSOLETE_MAX || (is_late && count > 0)) {
            return None;
        }
        self.compacted_before = self.before;
        self.compacted_at = now;
        self.compacted_while_full = self.is_full;
        Some(self.before)
    }

    /// Returns the time at which a node compacts, even if it has become idle.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (self.before > self.compacted_before).then(|| self.compacted_at + COMPACT_INTERVAL)
    }

    /// A storage that compacts by copying fails on a full disk. If it is broken, the next sync
    /// reports that.
    pub(super) fn check_compacted(
        &self,
        outcome: Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if self.compacted_while_full { Ok(()) } else { outcome }
    }
}

/// The number of obsolete records that start a compaction. Each compaction costs syncs.
const OBSOLETE_MAX: u64 = 4096;

/// The interval after which fewer obsolete records start a compaction, because they may be large.
const COMPACT_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_node_drops_its_obsolete_records_once() {
        let mut obsolete = Obsolete { appended: WriteId(9), ..Obsolete::default() };
        obsolete.handle_synced(Some(WriteId(9)));
        assert_eq!(obsolete.take_due(Instant::default(), WriteId(9)), None);
        let deadline = obsolete.deadline().expect("some records are obsolete");
        assert_eq!(obsolete.take_due(deadline, WriteId(9)), Some(WriteId(9)));
        assert_eq!(obsolete.deadline(), None);
    }

    #[test]
    fn each_sync_on_a_full_disk_starts_a_compaction_at_once() {
        let now = Instant::default();
        let mut obsolete = Obsolete { appended: WriteId(9), ..Obsolete::default() };
        obsolete.handle_synced(Some(WriteId(9)));
        assert_eq!(obsolete.take_due(now, WriteId(9)), None);
        for _ in 0..2 {
            obsolete.handle_synced(None);
            assert_eq!(obsolete.take_due(now, WriteId(9)), Some(WriteId(9)));
            assert_eq!(obsolete.take_due(now, WriteId(9)), None);
        }
    }

    #[test]
    fn records_stay_until_their_replacement_is_durable() {
        let mut obsolete = Obsolete::default();
        let mut now = Instant::default();
        for (first_needed, durable, expected) in [
            (10, Some(9), None),
            (10, None, None),
            (20, Some(19), Some(10)),
            (20, None, Some(10)),
            (30, Some(30), Some(30)),
        ] {
            now = now + COMPACT_INTERVAL;
            obsolete.appended = WriteId(first_needed);
            obsolete.handle_synced(durable.map(WriteId));
            assert_eq!(obsolete.take_due(now, WriteId(first_needed)), expected.map(WriteId));
            if expected.is_some() {
                let failure = Err(StorageError::failed("no room for a copy"));
                assert_eq!(obsolete.check_compacted(failure).is_ok(), durable.is_none());
            }
        }
    }
}
