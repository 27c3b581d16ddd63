//! Prunes obsolete writer ids from the version vectors of keys.
//!
//! A replica draws a new writer id at each start, so a busy key would grow with every restart. An
//! id can be dropped once no disk and no session has any of its values. The *sweep* in `sweep.rs`
//! establishes that, as it does for tombstones.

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

/// The versions pruned in the current and the previous exchange interval, by key. Without this
/// memory, items and contexts that are still in flight would add them back.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Pruned {
    present: BTreeMap<Bytes, VersionVector<u64>>,
    former: BTreeMap<Bytes, VersionVector<u64>>,
}

impl Replaced {
    pub(super) fn of(item: &Item) -> Self {
        let mut siblings = item.siblings();
        siblings.retain(|_, _, values| values.is_empty());
        // Copy the key, because a shared slice would keep the whole item in memory.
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

        // Keep a writer whose counter has risen since. That counter supersedes a value that some
        // replica may still have.
        let mut siblings = item.siblings();
        siblings.retain(|by, counter, values| !values.is_empty() || counter > pruned.get(by));
        if siblings.is_empty() { item } else { Item::new(&item.shared_key(), &siblings) }
    }
}

impl Peer {
    /// Remembers which writers of a received item are obsolete. `Forget` names only the item's id,
    /// and the key may have changed by the time it arrives.
    pub(super) fn note_prunable(&mut self, local: &Local, item: &Item) {
        if item.needs_pruning(local.config.max_replaced_writers) {
            self.session.prunable.truncate(TOMBSTONES_MAX - 1);
            self.session.prunable.push_front(Replaced::of(item));
        }
    }
}

impl Store {
    /// Drops the writers that a sweep has confirmed as obsolete.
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
