//! Notices old copies of a disk, and ends the refill of a new one.

use std::collections::BTreeSet;

use quorate_core::{NodeId, SplitMix64, WriteId};

use super::Store;
use super::peer::Stage;
use crate::leaderless::Condition;
use crate::leaderless::body::Body;
use crate::leaderless::link::Invalid;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct OwnEpoch {
    /// The write that makes the present epoch durable.
    pub(super) write: WriteId,
    /// Whether the next change of an item raises it.
    pub(super) is_due: bool,
    /// Whether such a change has happened.
    pub(super) has_changes: bool,
    /// Whether an item has changed since the epoch was raised.
    pub(super) has_later_changes: bool,
}

impl Store {
    pub(super) fn handle_known(&mut self, index: usize, epoch: u64) -> Result<(), Invalid> {
        let peer = &mut self.peers[index];
        if peer.session.stage != Stage::New {
            return Err(Invalid);
        }

        // Epochs that an old copy has reached without this peer must not hide those that it lacks.
        let id = peer.id;
        let own = self.epoch_of(self.local.config.id);
        let identity = &mut self.local.identity;
        let explicable = identity.evidence.unmet.get(&id).map_or(own, |unmet| unmet.epoch);
        if epoch > explicable {
            self.go_back(index);
            return Ok(());
        }

        // Other entries need no write, because the next start would make them again.
        let unmet = identity.evidence.unmet.remove(&id);
        if unmet.is_some_and(|unmet| unmet.epoch != own || !unmet.writers.is_empty()) {
            // A new disk continues the epochs of the lost one.
            identity.epochs.insert(identity.id, own.max(epoch));
            self.epoch.write = self.local.write_identity();
        }

        self.peers[index].session.stage = Stage::Verified;
        self.raise_epoch_if_due();
        self.announce_epoch(index);
        Ok(())
    }

    /// Ends all work, because `witness` has shown that the disk is an old copy or a clone.
    #[doc(hidden)]
    pub fn become_outdated(&mut self, witness: NodeId) {
        if !self.is_outdated() {
            self.local.identity.go_back(witness);
            self.set_condition(Condition::Outdated);
            self.local.write_identity();
            self.interrupt_requests();
        }
    }

    /// Leaves all quorums, because the peer `witness` has known a later state of this disk.
    fn go_back(&mut self, witness: usize) {
        if self.local.is_complete() {
            self.set_condition(Condition::Refilling);
        }
        self.local.identity.go_back(self.peers[witness].id);
        self.local.write_identity();

        // A peer counts this replica for as long as their session lasts.
        self.close_sessions();
        self.interrupt_requests();
        self.begin_quarantine();
    }

    pub(super) fn handle_epoch(&mut self, index: usize, epoch: u64, is_complete: bool) {
        self.note_epoch(self.peers[index].id, epoch);
        let peer = &mut self.peers[index];
        let former = peer.session.stage;
        if is_complete && former != Stage::Complete {
            peer.session.stage = Stage::Complete;
            peer.session.requests = self.requests.ids();
        }

        if former == Stage::Verified {
            peer.session.stage = peer.session.stage.max(Stage::Refilling);
            if !self.local.is_complete() && !self.local.is_quarantined() && !peer.is_copied {
                peer.begin_walk(&self.local);
            }
            self.flush(index);
        }
        self.continue_quarantine();
    }

    /// An acknowledged write may be left on any single peer, so a refill needs all of them.
    pub(super) fn end_refill_if_copied(&mut self) {
        let is_refilling = self.local.identity.condition == Condition::Refilling;
        if !is_refilling || !self.peers.iter().all(|peer| peer.is_copied) {
            return;
        }
        self.discard_refilled();
        self.local.identity.evidence.new_writers.clear();
        self.rename_writer();
        self.set_condition(Condition::Complete);
        self.raise_epoch();
        self.begin_waiting();
    }

    /// Ends an exchange interval. A copy from before its last change is noticed from now on.
    pub(super) fn end_interval(&mut self) {
        // On a full disk, new sessions would wait for the epoch.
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
        self.local.identity.epochs[&id]
    }

    pub(super) fn rename_writer(&mut self) {
        self.local.identity.writer = self.draw_writer();
        self.local.identity.floor = 0;
    }

    pub(super) fn raise_epoch(&mut self) {
        self.epoch.has_changes = false;
        self.epoch.has_later_changes = false;
        let id = self.local.config.id;
        let epoch = self.epoch_of(id).saturating_add(1);
        self.local.identity.epochs.insert(id, epoch);
        self.epoch.write = self.local.write_identity();
        for index in 0..self.peers.len() {
            self.announce_epoch(index);
        }
    }

    fn announce_epoch(&mut self, index: usize) {
        if self.peers[index].session.stage >= Stage::Verified {
            self.peers[index].session.is_epoch_due = true;
        }
    }

    /// Sends the own epoch if it is new to the peer. An absent peer gets only the last one.
    pub(super) fn send_epoch(&mut self, index: usize) {
        let epoch = self.epoch_of(self.local.config.id);
        let peer = &mut self.peers[index];
        if peer.session.is_epoch_due {
            peer.session.is_epoch_due = false;
            let body = Body::Epoch { epoch, is_complete: self.local.is_complete() };
            peer.send_after(&self.local, self.epoch.write, body);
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

    /// Returns a name that no key has, even if the caller has repeated its seed.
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
