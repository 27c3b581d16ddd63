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
    pub(super) at_start: u64,
    /// The write that makes the present epoch durable.
    pub(super) write: WriteId,
    /// Whether the next change of an item raises it.
    pub(super) is_due: bool,
    /// Whether such a change has happened.
    pub(super) has_changes: bool,
}

impl Store {
    pub(super) fn handle_known(&mut self, index: usize, epoch: u64) -> Result<(), Invalid> {
        let peer = &mut self.peers[index];
        if peer.session.stage != Stage::New {
            return Err(Invalid);
        }

        // In later sessions, the peer may know epochs of this run.
        let is_of_former_run = !peer.has_named_epoch;
        peer.has_named_epoch = true;
        if !self.local.is_complete() {
            // A new disk continues the epochs of the lost one.
            self.note_epoch(self.local.config.id, epoch);
        } else if is_of_former_run && epoch > self.epoch.at_start {
            self.become_outdated();
            return Ok(());
        }

        self.peers[index].session.stage = Stage::Verified;
        self.raise_epoch_if_due();
        self.announce_epoch(index);
        Ok(())
    }

    /// Ends all work, because the disk is an old copy.
    pub(crate) fn become_outdated(&mut self) {
        if !self.is_outdated() {
            self.set_condition(Condition::Outdated);
            self.local.write_identity();
            self.abandon_requests();
        }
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
            if !self.local.is_complete() && !peer.is_copied {
                peer.begin_walk(&self.local);
            }
            self.flush(index);
        }
    }

    /// An acknowledged write may be left on any single peer, so a refill needs all of them.
    pub(super) fn end_refill_if_copied(&mut self) {
        let is_refilling = self.local.identity.condition == Condition::Refilling;
        if !is_refilling || !self.peers.iter().all(|peer| peer.is_copied) {
            return;
        }
        self.rename_writer();
        self.set_condition(Condition::Complete);
        self.raise_epoch();
        self.begin_waiting();
    }

    pub(super) fn raise_epoch_if_due(&mut self) {
        // Without a peer, an old copy could catch up with the epoch that it has lost.
        let is_verified = || self.peers.iter().any(|peer| peer.has_named_epoch);
        if self.epoch.has_changes && self.local.is_complete() && is_verified() {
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

    /// Returns a name that no former disk has used, even if the caller has repeated its seed.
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
