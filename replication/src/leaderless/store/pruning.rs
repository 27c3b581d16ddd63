//! Drops the writers of a key whose versions every replica has replaced.
//!
//! Each start has a new name, so a busy key would otherwise grow with each restart. A sweep shows
//! that no disk and no session has a replaced value, as it does for a tombstone.

use std::collections::BTreeMap;

use quorate_clocks::VersionVector;
use quorate_core::Bytes;

use super::Store;
use super::local::Local;
use super::peer::Peer;
use crate::leaderless::body::TOMBSTONES_MAX;
use crate::leaderless::item::{Item, ItemId};

/// The writers of one item that have no value left, with their counters.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Replaced {
    pub(super) id: ItemId,
    key: Bytes,
    versions: VersionVector<u64>,
}

/// The versions that were pruned in this exchange interval and in the former one, by their keys.
/// The items and contexts that are under way would bring them back to a busy key.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Pruned {
    present: BTreeMap<Bytes, VersionVector<u64>>,
    former: BTreeMap<Bytes, VersionVector<u64>>,
}

impl Replaced {
    pub(super) fn of(item: &Item) -> Self {
        let mut siblings = item.siblings();
        siblings.retain(|_, _, values| values.is_empty());
        // A shared key would keep the values in memory.
        let key = Bytes::copy_from_slice(item.key());
        Self { id: item.id(), key, versions: siblings.context() }
    }
}

impl Pruned {
    pub(super) fn end_interval(&mut self) {
        self.former = std::mem::take(&mut self.present);
    }

    /// Returns `item` without the pruned writers of its key.
    pub(super) fn strip(&self, item: Item) -> Item {
        let Some(pruned) = self.present.get(item.key()).or_else(|| self.former.get(item.key()))
        else {
            return item;
        };

        // A greater counter replaces a value that some replica may still have.
        let mut siblings = item.siblings();
        siblings.retain(|by, counter, values| !values.is_empty() || counter > pruned.get(by));
        if siblings.is_empty() { item } else { Item::new(&item.shared_key(), &siblings) }
    }
}

impl Peer {
    /// Remembers an item of this peer, because its key may change before the `Forget` arrives.
    pub(super) fn note_prunable(&mut self, local: &Local, item: &Item) {
        if item.needs_pruning(local.config.max_replaced_writers) {
            self.session.prunable.truncate(TOMBSTONES_MAX - 1);
            self.session.prunable.push_front(Replaced::of(item));
        }
    }
}

impl Store {
    /// Drops writers for which a sweep has ended.
    pub(super) fn prune(&mut self, Replaced { id, key, versions }: Replaced) {
        self.raise_floor(&versions);
        self.pruned.present.insert(key.clone(), versions);

        let Some(slot) = self.local.table.get(id.position, &key) else { return };
        let item = self.pruned.strip(slot.item.clone());
        if item != slot.item {
            self.store(item);
        }
    }
}
