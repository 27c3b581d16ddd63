//! Keeps a rolled-back disk from resurrecting deleted values.
//!
//! Such a disk may hold values whose tombstones have been removed everywhere else. Every value from
//! before the restore is therefore a *suspect* until a peer is found to know its version.
//!
//! 1. In *quarantine*, the replica sends no items. It fetches those of one complete peer, the
//!    *reference*, which is preferably the *witness* that revealed the rollback. Keys that the
//!    reference does not hold are then compared with the next one.
//! 2. The suspects that the reference does not know are set aside for the operator.
//! 3. The replica rebuilds from all peers. Set-aside values that any peer knows are discarded from
//!    that list.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::Bytes;

use super::Store;
use super::exchange::ASKED_MAX;
use super::peer::Stage;
use crate::leaderless::Layout;
use crate::leaderless::body::Body;
use crate::leaderless::item::{Item, Siblings};
use crate::leaderless::link::Invalid;
use crate::leaderless::peer_set::PeerSet;
use crate::leaderless::range::Range;
use crate::leaderless::record::Area;

/// The progress of a quarantine. It is not persisted, so a restart starts over.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Quarantine {
    /// The values that may have been deleted, by the positions of their keys.
    suspects: BTreeMap<u64, Vec<Suspect>>,
    /// The ranges with suspects that no reference has sent completely, by the peers that hold
    /// these suspects' keys. No set of ranges is empty.
    ranges: BTreeMap<PeerSet, BTreeSet<Range>>,
    /// The peer index of the reference.
    reference: Option<usize>,
}

/// The values of one writer in one key.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Suspect {
    key: Bytes,
    writer: u64,
    /// The version of the newest value.
    counter: u64,
    /// The other current replicas of the key.
    peers: PeerSet,
}

impl Store {
    pub(super) fn begin_quarantine(&mut self) {
        for peer in &mut self.peers {
            peer.is_copied = false;
            peer.is_copied_for_move = false;
        }

        let mut quarantine = Quarantine::default();
        let new_writers = &self.local.identity.evidence.new_writers;
        for item in self.local.table.range(..) {
            let peers = self.local.peer_set(self.local.layout.current().replicas(item.key()));
            for (writer, counter, values) in item.siblings().parts() {
                // An old deletion is harmless, because it replaces no later version.
                let has_value = values.iter().any(|value| value.0.is_some());
                if has_value && !new_writers.contains(writer) {
                    let suspect =
                        Suspect { key: item.shared_key(), writer: *writer, counter, peers };
                    quarantine.suspects.entry(item.position).or_default().push(suspect);
                    quarantine.ranges.entry(peers).or_default().insert(range_of(item.position));
                }
            }
        }
        self.quarantine = quarantine;
        self.continue_quarantine();
    }

    /// Asks the reference for further ranges, or ends the quarantine.
    pub(super) fn continue_quarantine(&mut self) {
        if !self.local.is_quarantined() || self.local.awaits_layout() {
            return;
        }
        self.keep_last_copies();
        if self.quarantine.ranges.is_empty() {
            return self.end_quarantine();
        }

        let unfinished = self.quarantine.reference.filter(|index| self.quarantine.needs(*index));
        self.quarantine.reference = unfinished.or_else(|| self.choose_reference());
        let Some(peer_index) = self.quarantine.reference else { return };

        let peer = &mut self.peers[peer_index];
        for range in self.quarantine.ranges_of(peer_index).take(ASKED_MAX) {
            let is_new = peer.session.wanted.insert(*range);
            if is_new {
                peer.send(Body::Want { range: *range, digests: Vec::new() });
            }
        }
    }

    /// Clears the suspects whose versions the reference knows. The normal merge then decides
    /// whether their values are still current.
    pub(super) fn clear_suspects(&mut self, peer_index: usize, theirs: &Item) {
        if self.quarantine.reference == Some(peer_index)
            && let Some(suspects) = self.quarantine.suspects.get_mut(&theirs.position)
        {
            // The reference must know at least the suspect's counter. A lower one proves nothing,
            // because a write with an old context can add the writer back to a deleted key.
            let known = theirs.siblings().context();
            suspects.retain(|suspect| {
                // The verdict of an earlier reference stands.
                let is_judged = !self.quarantine.ranges.contains_key(&suspect.peers);
                is_judged
                    || suspect.key != theirs.key()
                    || known.get(&suspect.writer) < suspect.counter
            });
        }
    }

    /// Handles `Done`: the reference has sent all items of `range`.
    pub(super) fn handle_supplied(
        &mut self,
        peer_index: usize,
        range: Range,
    ) -> Result<(), Invalid> {
        let was_wanted = self.peers[peer_index].session.wanted.remove(&range);
        if !was_wanted {
            return Err(Invalid);
        }

        self.quarantine.ranges.retain(|peers, ranges| {
            if peers.contains(peer_index) {
                ranges.remove(&range);
            }
            !ranges.is_empty()
        });
        self.continue_quarantine();
        Ok(())
    }

    /// Forgets the reference if its session has ended, because it may return with an empty disk.
    pub(super) fn interrupt_quarantine(&mut self, peer_index: usize) {
        if self.quarantine.reference == Some(peer_index) {
            self.quarantine.reference = None;
        }
    }

    /// Sets aside the writes since a restore that `layout` would drop. They were accepted under an
    /// old layout after their keys had moved, so no other node has copied them.
    pub(super) fn set_aside_stranded(&mut self, layout: &Layout) {
        let identity = &self.local.identity;
        let mut writers = identity.evidence.new_writers.clone();
        if identity.has_missed_move(layout) {
            writers = identity.unchecked_writers();
        }
        if writers.is_empty() {
            return;
        }

        let is_stranded = |item: &&Item| {
            let is_space_dropped = layout.current().replicas(item.key()).is_empty();
            !is_space_dropped
                && !layout.is_copy_valid(identity.id, item.key(), identity.layout_version)
        };
        let stranded: Vec<_> = self.local.table.range(..).filter(is_stranded).cloned().collect();
        for item in stranded {
            for writer in &writers {
                self.move_aside(item.position, &item.shared_key(), *writer);
            }
        }
    }

    /// Discards the set-aside values that some peer has held or replaced.
    pub(super) fn discard_rebuilt(&mut self) {
        let items: Vec<Item> = self.local.set_aside.range(..).cloned().collect();
        for item in items {
            let Some(slot) = self.local.table.get(item.position, item.key()) else { continue };
            let known = slot.item.siblings().context();
            let mut rest = item.siblings();
            rest.retain(|writer, counter, _| counter > known.get(writer));
            self.reduce(Area::SetAside, &item, &rest);
        }
    }

    /// Clears the suspects whose keys have no complete replica. Their old values are the best that
    /// is left.
    fn keep_last_copies(&mut self) {
        let is_rebuilding = |index: usize| self.peers[index].session.stage == Stage::Rebuilding;
        let groups = self.quarantine.ranges.keys().copied();
        let orphaned: BTreeSet<_> =
            groups.filter(|peers| peers.iter().all(is_rebuilding)).collect();
        if orphaned.is_empty() {
            return;
        }

        self.quarantine.ranges.retain(|peers, _| !orphaned.contains(peers));
        for suspects in self.quarantine.suspects.values_mut() {
            suspects.retain(|suspect| !orphaned.contains(&suspect.peers));
        }
    }

    fn choose_reference(&self) -> Option<usize> {
        let stage_of = |peer_index: usize| self.peers[peer_index].session.stage;
        let mut useful = (0..self.peers.len()).filter(|index| self.quarantine.needs(*index));
        let witness = self.local.identity.evidence.witness;
        let witness = useful.clone().find(|index| Some(self.peers[*index].id) == witness);
        match witness.map(stage_of) {
            // Prefer the witness, because other peers may have undetected rollbacks of their own.
            Some(Stage::Complete) => witness,
            // The rebuild needs the witness anyway, so waiting for it costs nothing.
            Some(Stage::New | Stage::Verified) => None,
            Some(Stage::Rebuilding) | None => {
                useful.find(|index| stage_of(*index) == Stage::Complete)
            }
        }
    }

    fn end_quarantine(&mut self) {
        for (position, suspects) in std::mem::take(&mut self.quarantine).suspects {
            for suspect in suspects {
                self.move_aside(position, &suspect.key, suspect.writer);
            }
        }

        self.local.identity.evidence.witness = None;
        self.local.write_identity();

        // The rebuild needs new sessions. In the current ones, peers would skip large items that
        // they have already sent.
        self.close_sessions();
    }

    fn move_aside(&mut self, position: u64, key: &Bytes, writer: u64) {
        let Some(slot) = self.local.table.get(position, key) else { return };
        let item = slot.item.clone();
        let mut moved = item.siblings();
        moved.retain(|by, _, values| *by == writer && !values.is_empty());
        if moved.is_empty() {
            // A peer has replaced the values meanwhile.
            return;
        }

        // Write the set-aside copy first, so that a crash cannot lose the values.
        if let Some(former) = self.local.set_aside.get(position, key) {
            moved.sync(&former.item.siblings());
        }
        if self.local.config.reserved_key != Some(key) {
            self.local.write_item(Area::SetAside, Item::new(key, &moved));
        }

        // Remove the writer's counter too. A counter without values would delete them at the peers.
        let mut rest = item.siblings();
        rest.retain(|by, _, _| *by != writer);
        self.reduce(Area::Served, &item, &rest);
    }

    /// Replaces the siblings of `item` with the subset `rest`, or drops the item if that is empty.
    fn reduce(&mut self, area: Area, item: &Item, rest: &Siblings) {
        if rest.values().next().is_none() {
            self.local.forget(area, item.id());
        } else if *rest != item.siblings() {
            self.local.write_item(area, Item::new(&item.shared_key(), rest));
        }
    }
}

impl Quarantine {
    /// Returns the ranges with suspects that a peer can judge. A range may occur several times.
    fn ranges_of(&self, peer_index: usize) -> impl Iterator<Item = &Range> {
        let shared = self.ranges.iter().filter(move |(peers, _)| peers.contains(peer_index));
        shared.flat_map(|(_, ranges)| ranges)
    }

    fn needs(&self, peer_index: usize) -> bool {
        self.ranges_of(peer_index).next().is_some()
    }
}

/// Returns the range at depth 2 that contains `position`. With 4,096 such ranges, little work is
/// lost when a session ends.
const fn range_of(position: u64) -> Range {
    let top = Range::WHOLE.child(Range::WHOLE.index_of(position));
    top.child(top.index_of(position))
}
