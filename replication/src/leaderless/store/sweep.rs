//! Removes tombstones that every replica holds, and writers that every replica has replaced. The
//! manual of the module has the argument.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::Store;
use super::peer::{Peer, PeerSet, Stage};
use super::pruning::Replaced;
use crate::leaderless::body::{Body, TOMBSTONES_MAX};
use crate::leaderless::item::ItemId;
use crate::leaderless::link::Invalid;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Sweep {
    /// Rises with each step, so that answers to an abandoned one are ignored.
    number: u64,
    step: Step,
    answered: PeerSet,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
enum Step {
    #[default]
    Idle,
    /// The remover waits for `Checked`.
    Checking(Batch),
    /// The remover waits for `Flushed`.
    Confirming(Batch),
    /// Another replica waits for `Flushed`, and then sends this `Checked`.
    Answering(Body),
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Batch {
    tombstones: BTreeSet<ItemId>,
    /// A batch has either these or tombstones.
    replaced: Vec<Replaced>,
    /// The next batch begins after this one, even if some replica lacks it.
    last: ItemId,
}

impl Store {
    /// Checks the next old tombstones from `start` on, if this replica is the remover.
    pub(super) fn begin_sweep(&mut self, start: Bound<ItemId>) {
        if !self.may_sweep() {
            return;
        }

        let age = self.local.config.tombstone_age;
        let candidates = self.local.table.tombstones.range((start, Bound::Unbounded));
        let old =
            candidates.filter(|(_, at)| self.local.now.saturating_duration_since(**at) >= age);
        let limit = self.peers.iter().map(batch_size).min().unwrap_or(usize::MAX);
        let tombstones: Vec<_> = old.map(|(id, _)| *id).take(limit).collect();
        let Some(last) = tombstones.last().copied() else {
            return self.begin_pruning(Bound::Unbounded);
        };

        // A copy of this disk from before the deletions must be noticed.
        self.raise_epoch();
        self.enter(Step::Checking(Batch {
            tombstones: tombstones.iter().copied().collect(),
            replaced: Vec::new(),
            last,
        }));
        for peer in &mut self.peers {
            peer.send(Body::Check { number: self.sweep.number, tombstones: tombstones.clone() });
        }
        self.continue_sweep();
    }

    /// Sends the next items with too many writers from `start` on, and checks their arrival.
    fn begin_pruning(&mut self, start: Bound<ItemId>) {
        if !self.may_sweep() {
            return;
        }

        // The items are sent, and not named, because a busy key is never equal at all replicas.
        let mut replaced = Vec::new();
        for id in self.local.prunable.range((start, Bound::Unbounded)) {
            let slot = self.local.table.find(*id).expect("a prunable item is in the table");
            for peer in &mut self.peers {
                peer.send_after(&self.local, slot.write, Body::Item(slot.item.clone()));
            }
            replaced.push(Replaced::of(&slot.item));

            let has_room =
                |peer: &Peer| peer.has_room_for_repairs() && replaced.len() < batch_size(peer);
            if !self.peers.iter().all(has_room) {
                break;
            }
        }
        let Some(last) = replaced.last().map(|it| it.id) else { return };

        // A copy of this disk that still has the replaced values must be noticed.
        self.raise_epoch();
        self.enter(Step::Checking(Batch { tombstones: BTreeSet::new(), replaced, last }));
        for peer in &mut self.peers {
            // The check must not overtake an item that waits for the disk.
            let check = Body::Check { number: self.sweep.number, tombstones: Vec::new() };
            peer.send_after(&self.local, self.epoch.write, check);
        }
        self.continue_sweep();
    }

    pub(super) fn handle_check(
        &mut self,
        index: usize,
        number: u64,
        mut tombstones: Vec<ItemId>,
    ) -> Result<(), Invalid> {
        self.require_remover(index)?;
        self.raise_epoch();
        tombstones.retain(|id| self.local.table.find(*id).is_none());
        self.enter(Step::Answering(Body::Checked { number, lacking: tombstones }));
        Ok(())
    }

    pub(super) fn handle_checked(&mut self, index: usize, number: u64, lacking: &[ItemId]) {
        if let Step::Checking(batch) = &mut self.sweep.step
            && number == self.sweep.number
        {
            for id in lacking {
                batch.tombstones.remove(id);
            }
            self.sweep.answered.insert(index);
            self.continue_sweep();
        }
    }

    pub(super) fn handle_flushed(&mut self, index: usize, number: u64) {
        if self.sweep.is_flushing() && number == self.sweep.number {
            self.sweep.answered.insert(index);
            self.continue_sweep();
        }
    }

    pub(super) fn handle_forget(&mut self, index: usize, ids: Vec<ItemId>) -> Result<(), Invalid> {
        self.require_remover(index)?;
        for replaced in std::mem::take(&mut self.peers[index].session.prunable) {
            if ids.contains(&replaced.id) {
                self.prune(replaced);
            }
        }
        for id in ids {
            self.drop_tombstone(id);
        }
        Ok(())
    }

    /// Handles the end of a session. The peer may have lost its disk after its answer.
    pub(super) fn interrupt_sweep(&mut self, index: usize) {
        if self.is_remover() || index == REMOVER {
            self.enter(Step::Idle);
        }
    }

    /// Sends `Flush` if the present step needs it. It follows all items that wait for the disk, and
    /// its answer therefore also shows that the own tombstones are durable.
    pub(super) fn flush(&mut self, index: usize) {
        let peer = &mut self.peers[index];
        if self.sweep.is_flushing() && peer.session.stage >= Stage::Refilling {
            let body = Body::Flush { number: self.sweep.number };
            peer.send_after(&self.local, self.local.log.last_write(), body);
        }
    }

    fn continue_sweep(&mut self) {
        if self.sweep.answered.len() < self.peers.len() {
            return;
        }
        match std::mem::take(&mut self.sweep.step) {
            Step::Idle => {}
            Step::Answering(checked) => self.peers[REMOVER].send(checked),
            Step::Checking(batch) => {
                self.enter(Step::Confirming(batch));
                self.continue_sweep();
            }
            Step::Confirming(batch) => self.forget(batch),
        }
    }

    fn forget(&mut self, Batch { tombstones, replaced, last }: Batch) {
        // Replicas of release 0.1.1 ignore the ids of items that have a value.
        let ids = tombstones.iter().copied().chain(replaced.iter().map(|it| it.id));
        for peer in &mut self.peers {
            peer.send(Body::Forget { tombstones: ids.clone().collect() });
        }

        if replaced.is_empty() {
            for id in tombstones {
                self.drop_tombstone(id);
            }
            self.begin_sweep(Bound::Excluded(last));
        } else {
            for writers in replaced {
                self.prune(writers);
            }
            self.begin_pruning(Bound::Excluded(last));
        }
    }

    fn may_sweep(&self) -> bool {
        let are_all_complete = self.local.is_complete()
            && self.peers.iter().all(|peer| peer.session.stage == Stage::Complete);
        let is_idle = self.sweep.step == Step::Idle;
        self.is_remover() && are_all_complete && is_idle && !self.local.is_disk_full
    }

    fn enter(&mut self, step: Step) {
        self.sweep = Sweep { number: self.sweep.number + 1, step, answered: PeerSet::default() };
        for index in 0..self.peers.len() {
            self.flush(index);
        }
    }

    fn is_remover(&self) -> bool {
        self.local.config.replicas.first() == Some(&self.local.config.id)
    }

    fn require_remover(&self, index: usize) -> Result<(), Invalid> {
        if index == REMOVER && !self.is_remover() { Ok(()) } else { Err(Invalid) }
    }
}

impl Sweep {
    const fn is_flushing(&self) -> bool {
        matches!(self.step, Step::Confirming(_) | Step::Answering(_))
    }
}

/// A `Forget` and the next `Check` do not wait for room, so together they fill one window.
fn batch_size(peer: &Peer) -> usize {
    (peer.link.sender.window_bytes() / 2 / size_of::<ItemId>()).min(TOMBSTONES_MAX)
}

/// The index of the replica with the lowest id, among the peers of each other replica.
const REMOVER: usize = 0;
