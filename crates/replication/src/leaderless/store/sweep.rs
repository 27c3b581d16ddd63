//! Removes tombstones and obsolete writer ids, once no replica can need them.
//!
//! The replica of a key with the lowest id is its *remover*, and *sweeps* one batch at a time:
//!
//! 1. It sends `Check`. Each peer flushes its sessions (`Flush`, `Flushed`), so that none of its
//!    older items is still in flight, and answers `Checked`.
//! 2. The remover flushes its own sessions, which shows that no peer has restarted since.
//! 3. It sends `Forget`, and every replica drops the batch.
//!
//! The section "Tombstones" in `../manual.md` explains why this is safe.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use quorate_core::NodeId;

use super::Store;
use super::local::Local;
use super::peer::{Peer, Stage};
use super::pruning::Replaced;
use crate::leaderless::body::{Body, TOMBSTONES_MAX};
use crate::leaderless::item::ItemId;
use crate::leaderless::link::Invalid;
use crate::leaderless::peer_set::PeerSet;
use crate::leaderless::table::Slot;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Sweep {
    /// Rises with each step, so that answers to an abandoned one are ignored.
    number: u64,
    step: Step,
    answered: PeerSet,
    /// The last number of a step or of a `Check`'s flush.
    last_number: u64,
}

/// The `Check` of a remover. Its `answer` waits until all peers have confirmed a flush.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Check {
    /// The number of the remover's step.
    number: u64,
    flush_number: u64,
    flushed: PeerSet,
    answer: Body,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
enum Step {
    #[default]
    Idle,
    /// The remover waits for `Checked`.
    Checking(Batch),
    /// The remover waits for `Flushed`.
    Confirming(Batch),
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Batch {
    tombstones: BTreeSet<ItemId>,
    /// The writers to prune. A batch has either these or tombstones, never both.
    replaced: Vec<Replaced>,
    /// The last item of the batch. The next batch starts after it, even if it could not be removed.
    last: ItemId,
    /// The other replicas of the keys. Only these take part.
    peers: PeerSet,
}

impl Store {
    /// Starts a sweep of the expired tombstones from `start` on, of which this is the remover.
    /// When none are left, it continues with pruning.
    pub(super) fn begin_sweep(&mut self, start: Bound<ItemId>) {
        if !self.may_sweep() {
            return;
        }

        let age = self.local.config.tombstone_age;
        let candidates = self.local.table.tombstones.range((start, Bound::Unbounded));
        let old =
            candidates.filter(|(_, at)| self.local.now.saturating_duration_since(**at) >= age);
        let limit = self.peers.iter().map(batch_size).min().unwrap_or(usize::MAX);
        let slots = old.filter_map(|(id, _)| self.local.table.find(*id));
        let own = slots.filter(|slot| self.is_remover(slot)).take(limit);
        let tombstones: BTreeMap<_, _> = own.map(|slot| (slot.item.id(), slot.peers)).collect();
        let Some(last) = tombstones.keys().next_back().copied() else {
            return self.begin_pruning(Bound::Unbounded);
        };

        let peers = tombstones.values().copied().fold(PeerSet::default(), PeerSet::union);

        // A rollback to before these deletions must be detectable once the tombstones are gone.
        self.raise_epoch();
        self.enter(Step::Checking(Batch {
            tombstones: tombstones.keys().copied().collect(),
            replaced: Vec::new(),
            last,
            peers,
        }));
        for peer in self.peers.iter_mut().filter(|peer| peers.contains(peer.index)) {
            let shared = tombstones.iter().filter(|(_, peers)| peers.contains(peer.index));
            let tombstones = shared.map(|(id, _)| *id).collect();
            peer.send(Body::Check { number: self.sweep.number, tombstones });
        }
        self.continue_sweep();
    }

    /// Starts a sweep of the items from `start` on that list too many obsolete writers.
    fn begin_pruning(&mut self, start: Bound<ItemId>) {
        if !self.may_sweep() {
            return;
        }

        // Send whole items rather than ids, because a busy key may never be equal at all replicas.
        let mut replaced = Vec::new();
        let mut peers = PeerSet::default();
        for id in self.local.prunable.range((start, Bound::Unbounded)) {
            let slot = self.local.table.find(*id).expect("a prunable item is in the table");
            if !self.is_remover(slot) {
                continue;
            }
            for peer in self.peers.iter_mut().filter(|peer| slot.peers.contains(peer.index)) {
                peer.send_after(&self.local, slot.write, Body::Item(slot.item.clone()));
            }
            replaced.push(Replaced::of(&slot.item));
            peers = peers.union(slot.peers);

            let has_room =
                |peer: &Peer| peer.has_room_for_repairs() && replaced.len() < batch_size(peer);
            if !self.peers.iter().all(has_room) {
                break;
            }
        }
        let Some(last) = replaced.last().map(|writers| writers.id) else { return };

        // A rollback to a state with the replaced values must be detectable.
        self.raise_epoch();
        self.enter(Step::Checking(Batch { tombstones: BTreeSet::new(), replaced, last, peers }));
        for peer in self.peers.iter_mut().filter(|peer| peers.contains(peer.index)) {
            // The check must not overtake an item that waits for the disk.
            let check = Body::Check { number: self.sweep.number, tombstones: Vec::new() };
            peer.send_after(&self.local, self.epoch.write, check);
        }
        self.continue_sweep();
    }

    pub(super) fn handle_check(
        &mut self,
        peer_index: usize,
        number: u64,
        mut tombstones: Vec<ItemId>,
    ) -> Result<(), Invalid> {
        self.require_remover(peer_index)?;

        // The check of an abandoned sweep may have waited for the remover's disk. It must not
        // displace its successor, whose answer the remover awaits.
        let open = self.peers[peer_index].session.check.as_ref();
        if open.is_some_and(|check| check.number > number) {
            return Ok(());
        }

        self.raise_epoch();
        tombstones.retain(|id| self.local.table.find(*id).is_none());

        let flush_number = self.sweep.next_number();
        let answer = Body::Checked { number, lacking: tombstones };
        let check = Check { number, flush_number, flushed: PeerSet::default(), answer };
        self.peers[peer_index].session.check = Some(check);
        for index in 0..self.peers.len() {
            self.send_flush(index, flush_number);
        }
        Ok(())
    }

    pub(super) fn handle_checked(&mut self, peer_index: usize, number: u64, lacking: &[ItemId]) {
        if let Step::Checking(batch) = &mut self.sweep.step
            && number == self.sweep.number
        {
            for id in lacking {
                batch.tombstones.remove(id);
            }
            self.sweep.answered.insert(peer_index);
            self.continue_sweep();
        }
    }

    pub(super) fn handle_flushed(&mut self, peer_index: usize, number: u64) {
        if self.sweep.is_flushing() && number == self.sweep.number {
            self.sweep.answered.insert(peer_index);
            return self.continue_sweep();
        }

        let peer_count = self.peers.len();
        for remover in &mut self.peers {
            let Some(mut check) = remover.session.check.take() else { continue };
            if check.flush_number == number {
                check.flushed.insert(peer_index);
            }
            if check.flushed.len() == peer_count {
                remover.send(check.answer);
            } else {
                remover.session.check = Some(check);
            }
        }
    }

    pub(super) fn handle_forget(
        &mut self,
        peer_index: usize,
        ids: Vec<ItemId>,
    ) -> Result<(), Invalid> {
        self.require_remover(peer_index)?;
        for replaced in std::mem::take(&mut self.peers[peer_index].session.prunable) {
            if ids.contains(&replaced.id) {
                self.prune(replaced);
            }
        }
        for id in ids {
            self.drop_tombstone(id);
        }
        Ok(())
    }

    /// Abandons the own sweep after a session has ended, because the peer may have lost its disk
    /// since it answered.
    pub(super) fn interrupt_sweep(&mut self) {
        self.enter(Step::Idle);
    }

    /// Repeats the flushes of open checks in a new session.
    pub(super) fn flush(&mut self, peer_index: usize) {
        for remover in 0..self.peers.len() {
            if let Some(check) = &self.peers[remover].session.check {
                self.send_flush(peer_index, check.flush_number);
            }
        }
    }

    /// `Flush` waits for all pending writes, so it follows every earlier item, and its answer
    /// implies that the local tombstones are durable.
    fn send_flush(&mut self, peer_index: usize, number: u64) {
        let peer = &mut self.peers[peer_index];
        if peer.session.stage >= Stage::Rebuilding {
            peer.send_after(&self.local, self.local.log.last_write(), Body::Flush { number });
        }
    }

    /// Moves to the next step once all peers have answered.
    fn continue_sweep(&mut self) {
        if self.sweep.answered.len() < self.peers.len() {
            return;
        }
        match std::mem::take(&mut self.sweep.step) {
            Step::Idle => {}
            Step::Checking(batch) => {
                self.enter(Step::Confirming(batch));
                // Without peers, the new step is already complete.
                self.continue_sweep();
            }
            Step::Confirming(batch) => self.forget(batch),
        }
    }

    fn forget(&mut self, Batch { tombstones, replaced, last, peers }: Batch) {
        // The ids of pruned items share the list with tombstones.
        let ids = tombstones.iter().copied().chain(replaced.iter().map(|writers| writers.id));
        for peer in self.peers.iter_mut().filter(|peer| peers.contains(peer.index)) {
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

        // A node may keep keys across the layouts of a move, and must then find their tombstones.
        let is_moving = self.local.layout.target().is_some();
        let may_remove = self.local.may_remove(self.local.config.id);
        may_remove && are_all_complete && is_idle && !is_moving && !self.local.is_disk_full
    }

    fn enter(&mut self, step: Step) {
        self.sweep.number = self.sweep.next_number();
        self.sweep.answered = match &step {
            // Peers that hold none of the keys get no `Check`.
            Step::Checking(batch) => {
                (0..self.peers.len()).filter(|index| !batch.peers.contains(*index)).collect()
            }
            Step::Idle | Step::Confirming(_) => PeerSet::default(),
        };
        self.sweep.step = step;

        if self.sweep.is_flushing() {
            for peer_index in 0..self.peers.len() {
                self.send_flush(peer_index, self.sweep.number);
            }
        }
    }

    fn is_remover(&self, slot: &Slot) -> bool {
        slot.peers.iter().all(|peer_index| self.peers[peer_index].id > self.local.config.id)
    }

    fn require_remover(&self, peer_index: usize) -> Result<(), Invalid> {
        let id = self.peers[peer_index].id;
        if id < self.local.config.id && self.local.may_remove(id) { Ok(()) } else { Err(Invalid) }
    }
}

impl Local {
    /// Returns whether `node` can be the remover of any key. Layout 0 has only one remover.
    fn may_remove(&self, node: NodeId) -> bool {
        self.layout.version() > 0 || self.config.replicas.first() == Some(&node)
    }
}

impl Sweep {
    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    const fn is_flushing(&self) -> bool {
        matches!(self.step, Step::Confirming(_))
    }
}

/// Returns how many ids fill half of the send window. A `Forget` and the next `Check` are sent
/// together without flow control, and must not exceed one window.
fn batch_size(peer: &Peer) -> usize {
    (peer.link.sender.window_bytes() / 2 / size_of::<ItemId>()).min(TOMBSTONES_MAX)
}
