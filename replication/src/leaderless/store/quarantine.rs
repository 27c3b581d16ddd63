//! Keeps an old copy of a disk from bringing deleted values back.
//!
//! ```text
//! quarantine   no item leaves; one complete peer, the reference, sends its items
//! its end      old values whose versions the reference lacks are set aside
//! refill       from all peers; values that return are no longer set aside
//! ```

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::Bytes;

use super::Store;
use super::exchange::ASKED_MAX;
use super::peer::Stage;
use crate::leaderless::body::Body;
use crate::leaderless::item::{Item, Siblings};
use crate::leaderless::link::Invalid;
use crate::leaderless::range::Range;
use crate::leaderless::record::Area;

/// The progress of a quarantine. A restart begins it again.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Quarantine {
    /// The values that may have been deleted, by the positions of their keys.
    suspects: BTreeMap<u64, Vec<Suspect>>,
    /// The ranges with suspects that no reference has sent completely.
    ranges: BTreeSet<Range>,
    reference: Option<usize>,
}

/// The values of one writer in one key.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Suspect {
    key: Bytes,
    writer: u64,
    /// The version of the newest value.
    counter: u64,
}

impl Store {
    pub(super) fn begin_quarantine(&mut self) {
        self.local.stats.rollbacks += 1;
        for peer in &mut self.peers {
            peer.is_copied = false;
        }

        let mut quarantine = Quarantine::default();
        let new_writers = &self.local.identity.evidence.new_writers;
        for item in self.local.table.range(..) {
            for (writer, counter, values) in item.siblings().parts() {
                // An old deletion is harmless, because it replaces no later version.
                let has_value = values.iter().any(|value| value.0.is_some());
                if has_value && !new_writers.contains(writer) {
                    let suspect = Suspect { key: item.shared_key(), writer: *writer, counter };
                    quarantine.suspects.entry(item.position).or_default().push(suspect);
                    quarantine.ranges.insert(range_of(item.position));
                }
            }
        }
        self.quarantine = quarantine;
        self.continue_quarantine();
    }

    /// Asks the reference for further ranges, or ends the quarantine.
    pub(super) fn continue_quarantine(&mut self) {
        if !self.local.is_quarantined() {
            return;
        }
        if self.peers.iter().all(|peer| peer.session.stage == Stage::Refilling) {
            // No replica is complete, so the old values are the best that is left.
            self.quarantine.suspects.clear();
            return self.end_quarantine();
        }
        let Some(index) = self.quarantine.reference.or_else(|| self.choose_reference()) else {
            return;
        };
        if self.quarantine.ranges.is_empty() {
            return self.end_quarantine();
        }

        self.quarantine.reference = Some(index);
        let peer = &mut self.peers[index];
        for range in self.quarantine.ranges.iter().take(ASKED_MAX) {
            let is_new = peer.session.wanted.insert(*range);
            if is_new {
                peer.send(Body::Want { range: *range, digests: Vec::new() });
            }
        }
    }

    /// Notes the versions that the reference has. The usual merge decides about their values.
    pub(super) fn clear_suspects(&mut self, index: usize, theirs: &Item) {
        if self.quarantine.reference == Some(index)
            && let Some(suspects) = self.quarantine.suspects.get_mut(&theirs.position)
        {
            // A lower counter proves nothing: an old context brings one back to a deleted key.
            let known = theirs.siblings().context();
            suspects.retain(|it| it.key != theirs.key() || known.get(&it.writer) < it.counter);
        }
    }

    pub(super) fn handle_supplied(&mut self, index: usize, range: Range) -> Result<(), Invalid> {
        let was_wanted = self.peers[index].session.wanted.remove(&range);
        if !was_wanted {
            return Err(Invalid);
        }
        self.quarantine.ranges.remove(&range);
        self.continue_quarantine();
        Ok(())
    }

    /// Handles the end of a session. The reference may return with an empty disk.
    pub(super) fn interrupt_quarantine(&mut self, index: usize) {
        if self.quarantine.reference == Some(index) {
            self.quarantine.reference = None;
        }
    }

    /// Discards the set-aside values that some peer has held or replaced.
    pub(super) fn discard_refilled(&mut self) {
        let items: Vec<Item> = self.local.set_aside.range(..).cloned().collect();
        for item in items {
            let Some(slot) = self.local.table.get(item.position, item.key()) else { continue };
            let known = slot.item.siblings().context();
            let mut rest = item.siblings();
            rest.retain(|writer, counter, _| counter > known.get(writer));
            self.reduce(Area::SetAside, &item, &rest);
        }
    }

    fn choose_reference(&self) -> Option<usize> {
        let stage_of = |index: usize| self.peers[index].session.stage;
        let witness = self.local.identity.evidence.witness;
        let witness = self.peers.iter().position(|peer| Some(peer.id) == witness);
        match witness.map(stage_of) {
            // Other peers may be old copies that have not been noticed yet.
            Some(Stage::Complete) => witness,
            // The refill needs the witness anyway, so waiting for it costs nothing.
            Some(Stage::New | Stage::Verified) => None,
            Some(Stage::Refilling) | None => {
                (0..self.peers.len()).find(|index| stage_of(*index) == Stage::Complete)
            }
        }
    }

    fn end_quarantine(&mut self) {
        for (position, suspects) in std::mem::take(&mut self.quarantine).suspects {
            for suspect in suspects {
                self.move_aside(position, &suspect);
            }
        }
        self.local.identity.evidence.witness = None;
        self.local.write_identity();

        // New sessions begin the refill. In the present ones, peers would not repeat large items.
        self.close_sessions();
    }

    fn move_aside(&mut self, position: u64, Suspect { key, writer, .. }: &Suspect) {
        let Some(slot) = self.local.table.get(position, key) else { return };
        let item = slot.item.clone();
        let mut moved = item.siblings();
        moved.retain(|by, _, values| by == writer && !values.is_empty());
        if moved.is_empty() {
            // A peer has replaced the values meanwhile.
            return;
        }

        // This record comes first, so that a crash cannot lose the values.
        if let Some(former) = self.local.set_aside.get(position, key) {
            moved.sync(&former.item.siblings());
        }
        self.local.write_item(Area::SetAside, Item::new(key, &moved));

        // The counter goes too. Without its values, it would replace them at other peers.
        let mut rest = item.siblings();
        rest.retain(|by, _, _| by != writer);
        self.reduce(Area::Served, &item, &rest);
    }

    /// Replaces `item` by a part of its siblings.
    fn reduce(&mut self, area: Area, item: &Item, rest: &Siblings) {
        if rest.values().next().is_none() {
            self.local.forget(area, item.id());
        } else if *rest != item.siblings() {
            self.local.write_item(area, Item::new(&item.shared_key(), rest));
        }
    }
}

/// Returns one of 4,096 ranges, so that the end of a session repeats little work.
const fn range_of(position: u64) -> Range {
    let top = Range::WHOLE.child(Range::WHOLE.index_of(position));
    top.child(top.index_of(position))
}
