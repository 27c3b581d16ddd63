//! Detects a rolled-back disk, and completes the rebuild of a new one.
//!
//! The *epoch* of a disk is a counter that rises as its data changes. Peers store it, and report it
//! back (`Known`) at the start of each session. A peer that knows a higher epoch than it can have
//! been sent is the *witness* of a rollback. Raising the epoch costs a write at every replica, so
//! changes to items raise it only at the beginning and end of each exchange interval.

use std::collections::BTreeSet;

use quorate_core::{NodeId, SplitMix64, WriteId};

use super::Store;
use super::peer::Stage;
use crate::leaderless::Condition;
use crate::leaderless::body::Body;
use crate::leaderless::link::Invalid;

/// Tracks when the epoch of the local disk must be raised.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct OwnEpoch {
    /// The write that makes the current epoch durable.
    pub(super) write: WriteId,
    /// Whether the next change of an item should raise the epoch.
    pub(super) is_due: bool,
    /// Whether a change is waiting for the epoch to be raised.
    pub(super) has_changes: bool,
    /// Whether any item has changed since the last raise. If so, the interval ends with another.
    pub(super) has_later_changes: bool,
}

impl Store {
    /// Checks for a rollback. `epoch` is the highest epoch of this disk that the peer has seen.
    pub(super) fn handle_known(&mut self, peer_index: usize, epoch: u64) -> Result<(), Invalid> {
        let peer = &mut self.peers[peer_index];
        if peer.session.stage != Stage::New {
            return Err(Invalid);
        }

        // A peer is "unmet" until its first session since the start. Compare its report with the
        // epoch from before that start, because a rolled-back disk may have counted up since then.
        let id = peer.id;
        let local_epoch = self.epoch_of(self.local.config.id);
        let identity = &mut self.local.identity;
        let max_expected =
            identity.evidence.unmet.get(&id).map_or(local_epoch, |unmet| unmet.epoch);
        if epoch > max_expected {
            self.handle_rollback(peer_index);
            return Ok(());
        }

        // The check has passed. Persist that only if the removed entry differs from the one that
        // the next start would create anyway.
        let unmet = identity.evidence.unmet.remove(&id);
        if unmet.is_some_and(|unmet| unmet.epoch != local_epoch || !unmet.writers.is_empty()) {
            // A new disk continues the epochs of the lost one.
            identity.epochs.insert(identity.id, local_epoch.max(epoch));
            self.epoch.write = self.local.write_identity();
        }

        self.peers[peer_index].session.stage = Stage::Verified;
        self.raise_epoch_if_due();
        self.announce_epoch(peer_index);
        Ok(())
    }

    /// Stops serving, because `witness` has shown that the disk was rolled back or cloned.
    #[doc(hidden)]
    pub fn become_outdated(&mut self, witness: NodeId) {
        if !self.is_outdated() && self.local.identity.condition != Condition::NoMember {
            self.local.identity.handle_rollback(witness);
            self.set_condition(Condition::Outdated);
            self.local.write_identity();
            self.interrupt_requests();
        }
    }

    /// Leaves all quorums and starts the recovery, because the peer `witness` revealed a rollback.
    fn handle_rollback(&mut self, witness: usize) {
        if self.local.is_complete() {
            self.set_condition(Condition::Refilling);
        }
        self.local.identity.handle_rollback(self.peers[witness].id);
        self.local.write_identity();

        // Peers count this replica toward quorums until their session with it ends.
        self.close_sessions();
        self.interrupt_requests();
        self.local.stats.rollbacks += 1;
        self.begin_quarantine();
    }

    /// Stores a peer's epoch. The first `Epoch` of a session completes the handshake.
    pub(super) fn handle_epoch(&mut self, peer_index: usize, epoch: u64, is_complete: bool) {
        self.note_epoch(self.peers[peer_index].id, epoch);
        let peer = &mut self.peers[peer_index];
        let former = peer.session.stage;

        // The peer now counts toward quorums, so send it all open requests.
        if is_complete && former != Stage::Complete {
            peer.session.stage = Stage::Complete;
            peer.session.requests = self.requests.ids();
            peer.session.requests.extend(self.scans.ids());
        }

        // The handshake is complete. Resume the work that was waiting for this peer.
        if former == Stage::Verified {
            peer.session.stage = peer.session.stage.max(Stage::Rebuilding);
            if !self.local.is_complete() && !self.local.is_quarantined() && !peer.is_copied {
                // A joining node has nothing to rebuild, because requests also need the current
                // replicas. It only has to learn that no member has finished the move.
                if self.local.layout.current().nodes().contains(&self.local.config.id) {
                    peer.begin_walk(&self.local);
                } else {
                    peer.is_copied = true;
                }
            }
            self.flush(peer_index);
        }
        self.continue_quarantine();
        self.end_rebuild_if_copied();
        self.continue_move();
    }

    /// Completes a rebuild once every peer has been copied. A quorum is not enough, because any
    /// single peer may hold the last copy of an acknowledged write.
    pub(super) fn end_rebuild_if_copied(&mut self) {
        let is_rebuilding =
            self.local.identity.condition == Condition::Refilling && !self.local.awaits_layout();
        if !is_rebuilding || !self.peers.iter().all(|peer| peer.is_copied) {
            return;
        }

        self.discard_rebuilt();
        self.local.identity.evidence.new_writers.clear();
        self.local.identity.copied_version = self.local.layout.last_finished_move;
        self.rename_writer();
        self.set_condition(Condition::Complete);
        self.raise_epoch();
        self.begin_waiting();
        self.restart_scans();
    }

    /// Raises the epoch if the exchange interval had changes, so that their loss can be detected.
    pub(super) fn end_interval(&mut self) {
        // On a full disk the new epoch could not be persisted, which would block new sessions.
        if !self.local.is_disk_full {
            self.epoch.has_changes |= self.epoch.has_later_changes;
            self.raise_epoch_if_due();
        }
        self.epoch.is_due = true;
    }

    pub(super) fn raise_epoch_if_due(&mut self) {
        let has_met_peer = self.local.identity.evidence.unmet.len() < self.peers.len();
        if self.epoch.has_changes && self.local.is_complete() && has_met_peer {
            self.epoch.is_due = false;
            self.raise_epoch();
        }
    }

    pub(super) fn epoch_of(&self, id: NodeId) -> u64 {
        self.local.identity.epochs.get(&id).copied().unwrap_or(0)
    }

    /// Switches to a new writer id for the versions that this replica creates.
    pub(super) fn rename_writer(&mut self) {
        self.local.identity.writer = self.draw_writer();
        self.local.identity.floor = 0;
    }

    /// Like `rename_writer`, without visiting all keys. The new id derives from the present one,
    /// which no other run has.
    pub(super) fn derive_writer(&mut self) {
        let seed = self.local.identity.writer ^ self.random.next_u64();
        self.local.identity.writer = SplitMix64::new(seed).next_u64();
        self.local.identity.floor = 0;
    }

    pub(super) fn raise_epoch(&mut self) {
        self.epoch.has_changes = false;
        self.epoch.has_later_changes = false;

        let id = self.local.config.id;
        let epoch = self.epoch_of(id).saturating_add(1);
        self.local.identity.epochs.insert(id, epoch);
        self.epoch.write = self.local.write_identity();

        for peer_index in 0..self.peers.len() {
            self.announce_epoch(peer_index);
        }
    }

    fn announce_epoch(&mut self, peer_index: usize) {
        if self.peers[peer_index].session.stage >= Stage::Verified {
            self.peers[peer_index].session.is_epoch_due = true;
        }
    }

    /// Sends the current epoch if an announcement is due. A slow peer skips intermediate epochs.
    pub(super) fn send_epoch(&mut self, peer_index: usize) {
        let epoch = self.epoch_of(self.local.config.id);
        let peer = &mut self.peers[peer_index];
        if peer.session.is_epoch_due {
            peer.session.is_epoch_due = false;
            let body = Body::Epoch { epoch, is_complete: self.local.is_complete() };
            peer.send_after(&self.local, self.epoch.write, body);
            if self.local.has_copied() {
                peer.send_after(&self.local, self.epoch.write, Body::Copied);
            }
        }
    }

    fn note_epoch(&mut self, id: NodeId, epoch: u64) {
        if epoch > self.epoch_of(id) {
            self.local.identity.epochs.insert(id, epoch);
            self.local.write_identity();
        }
    }

    fn set_condition(&mut self, condition: Condition) {
        self.local.identity.condition = condition;
        self.local.outputs.event(condition);
    }

    /// Returns a writer id that no key uses, even if the caller has reused its seed.
    fn draw_writer(&mut self) -> u64 {
        let mut used = BTreeSet::new();
        for item in self.local.table.range(..) {
            used.extend(item.siblings().context().iter().map(|(writer, _)| *writer));
        }

        let epoch = self.epoch_of(self.local.config.id);
        let mut random = SplitMix64::new(self.random.next_u64() ^ epoch);
        loop {
            let writer = random.next_u64();
            if !used.contains(&writer) {
                return writer;
            }
        }
    }
}
