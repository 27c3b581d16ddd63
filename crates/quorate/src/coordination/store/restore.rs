//! Skips revisions that a restore or a recovery has lost, or that an earlier cluster has used.
//!
//! The documentation of `Store::after_restore` explains the new revision.

use std::io::Read;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_clocks::Revision;

use super::Store;
use super::deque::Deque;
use crate::coordination::{Command, LeaseId};
use crate::engine::config::NodeConfig;
use crate::{BackupError, BackupInfo};

/// Like [`crate::restore`], but keeps the leases with their keys, as etcd does. Take it if leases
/// give keys a long lifetime, such as that of a login.
///
/// Each lease has the time that it had left in the backup, and up to a minute more. Locks return to
/// their holders in the backup, until these leases end.
///
/// A holder that still renews its lease is not told that it has lost
/// a lock which it took after the backup, so guard writes by fencing tokens. New tokens are greater
/// than all former ones.
///
/// # Errors
///
/// As for `restore`.
pub fn restore_with_leases(
    config: &crate::Config,
    source: impl Read,
) -> Result<BackupInfo, BackupError> {
    crate::engine::admin::backup::restore_main(config, source, |node, source| {
        restore_node_with_leases(node, source)
    })
}

pub(crate) fn restore_node_with_leases(
    config: &NodeConfig,
    source: impl Read,
) -> Result<BackupInfo, BackupError> {
    crate::engine::admin::backup::restore_after::<Store>(config, source, &Command::KeepLeases)
}

impl Store {
    /// Ends the leases and the history, and continues above every revision that may be lost.
    pub(super) fn skip_lost_revisions(&mut self, time: SystemTime) {
        if !self.keeps_leases {
            // A lost command may have passed a lock to another holder.
            let ids: Vec<LeaseId> = self.leases().collect();
            for id in ids {
                self.revoke(id).expect("the lease exists, and deletions have no limit");
            }
        }
        self.keeps_leases = false;

        let micros = micros_of(time);
        // The lease ids of older releases derive from this number, and must not repeat either.
        self.leases.last_number = self.leases.last_number.max(micros);
        // At least one revision is skipped, so that even an up-to-date watch ends as compacted.
        self.jump_to(Revision(micros.max(self.revision().0 + 2)));
    }

    /// Continues above the revisions of all earlier clusters, unless a key was written already.
    pub(super) fn skip_earlier_clusters(&mut self, time: SystemTime) {
        if self.revision() == Revision(1) {
            self.jump_to(Revision(micros_of(time).max(2)));
            self.began_at = Some(self.revision());
        }
    }

    /// Returns where the changes from `first` on begin. A watch of the empty store has missed
    /// nothing by the jump of a new cluster, unlike one that has seen an earlier cluster.
    pub(crate) fn past_first_jump(&self, first: Revision) -> Revision {
        match self.began_at {
            Some(began_at) if first <= Revision(2) => began_at,
            _ => first,
        }
    }

    fn jump_to(&mut self, first: Revision) {
        self.keys.current = first;
        self.keys.compact(Revision(first.0 - 1));
        self.costs = Deque::default();
        self.history_bytes = 0;
    }
}

/// Returns the number at which counters continue after a recovery at `time`.
pub(crate) fn micros_of(time: SystemTime) -> u64 {
    let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    u64::try_from(micros).unwrap_or(u64::MAX).min(MICROS_MAX)
}

/// Even an absurd clock leaves revisions for further writes.
const MICROS_MAX: u64 = 1 << 62;
