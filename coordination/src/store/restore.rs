//! Continues after `recover_alone`, which may have lost the newest revisions.
//!
//! Former holders may have fencing tokens from these revisions, and watches may have seen them. No
//! member knows how many there were. A cluster makes fewer than a million revisions a second, so
//! the time in microseconds is greater than all of them.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_clocks::Revision;

use super::Store;

impl Store {
    pub(super) fn leave_lost_revisions(&mut self, time: SystemTime) {
        // A lost command may have passed a lock to another holder.
        for id in Vec::from_iter(self.leases.keys().copied()) {
            self.revoke(id).expect("the lease exists, and deletions have no limit");
        }
        let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let micros = u64::try_from(micros).unwrap_or(u64::MAX).min(MICROS_MAX);
        // The ids of leases derive from this number, and must not repeat either.
        self.last_number = self.last_number.max(micros);
        // One revision is always skipped, so that a watch at the next one ends as well.
        let first = Revision(micros.max(self.revision().0 + 2));
        self.keys.skip_to(first);
        self.keys.compact(Revision(first.0 - 1)).expect("the revision was just skipped");
        self.costs.clear();
        self.history_bytes = 0;
    }
}

/// Even an absurd clock leaves revisions for further writes.
const MICROS_MAX: u64 = 1 << 62;
