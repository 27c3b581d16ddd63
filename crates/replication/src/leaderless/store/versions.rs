//! Creates new versions of a key, and merges the versions of other replicas.
//!
//! A version is a writer id and a counter. When a tombstone is removed, its counters disappear from
//! the store, but callers may still hold contexts with them. The replica therefore remembers the
//! highest of its counters that it has dropped, the *floor*, and numbers new versions above it.

use quorate_clocks::VersionVector;
use quorate_core::Bytes;

use super::Store;
use super::local::Local;
use crate::leaderless::Refused;
use crate::leaderless::item::{Item, ItemId, Siblings, Value};
use crate::leaderless::record::Area;
use crate::leaderless::table::{Slot, size};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Write {
    pub(super) value: Value,
    /// The versions to replace. `None` replaces all versions that this replica has.
    pub(super) seen: Option<VersionVector<u64>>,
}

impl Local {
    /// Returns the item after `write`, or `None` for a deletion that has nothing to delete.
    pub(super) fn prepare(
        &self,
        position: u64,
        key: &Bytes,
        write: &Write,
    ) -> Result<Option<Item>, Refused> {
        if self.is_disk_full {
            return Err(Refused::DiskFull);
        }

        let former = self.table.get(position, key).map(|slot| &slot.item);
        let mut siblings = former.map(Item::siblings).unwrap_or_default();
        let known = siblings.context();
        let seen = write.seen.as_ref().unwrap_or(&known);
        let is_deletion = write.value.0.is_none();
        if is_deletion && seen.is_empty() {
            return Ok(None);
        }

        // A forged context must not grow the key without bound.
        let new_writers = seen.iter().filter(|(writer, _)| known.get(writer) == 0).count();
        if new_writers > WRITERS_MAX.saturating_sub(known.len()) {
            return Err(Refused::ForeignContext);
        }

        // Merges may have pushed the key over the sibling limit. Refuse only writes that add to it.
        let former_count = siblings.values().count();
        let former_value_bytes = value_bytes(&siblings);
        self.add_version(&mut siblings, seen, &write.value)?;
        let count = siblings.values().count();
        let max_siblings = self.config.max_siblings;
        if count > max_siblings.max(former_count) {
            return Err(Refused::TooManySiblings { siblings: count, max_siblings });
        }

        let item = Item::new(key, &siblings);
        if self.config.reserved_key == Some(key) {
            return Ok(Some(item));
        }

        let bytes = self.table.bytes + size(&item) - former.map_or(0, size);
        let max_store_bytes = self.config.max_store_bytes;
        // A full store must still accept writes that free data, even if their metadata (a tombstone
        // or a new writer id) makes the item larger.
        let adds_data = count > former_count || value_bytes(&siblings) > former_value_bytes;
        if bytes > max_store_bytes.max(self.table.bytes) && adds_data && !is_deletion {
            return Err(Refused::StoreFull { bytes, max_store_bytes });
        }
        Ok(Some(item))
    }

    /// Adds `value` as a new version that replaces the versions in `seen`.
    fn add_version(
        &self,
        siblings: &mut Siblings,
        seen: &VersionVector<u64>,
        value: &Value,
    ) -> Result<(), Refused> {
        let writer = self.identity.writer;
        let floor = self.identity.floor;
        // The update fails if a counter overflows, which only a forged context can cause.
        let update = |siblings: &mut Siblings, seen| {
            siblings.update(seen, value.clone(), writer).map_err(|_| Refused::ForeignContext)
        };

        let counter = siblings.context().get(&writer);
        // The context claims a version that this writer never created.
        if seen.get(&writer) > counter.max(floor) {
            return Err(Refused::ForeignContext);
        }
        if counter >= floor {
            return update(siblings, seen).map(drop);
        }

        // The key's counter is below the floor. Suppose that the key was dropped at counter 5, and
        // an old context has brought back counter 2. The next version would be 3, which another old
        // context with counter 4 would wrongly replace. So also compute a result above the floor.
        let mut raised_seen = seen.clone();
        raised_seen.merge(&VersionVector::from_iter([(writer, floor)]));
        let mut raised = siblings.clone();
        update(&mut raised, &raised_seen)?;
        update(siblings, seen)?;

        // Use the raised result, unless it would replace a sibling value of this writer. Such a
        // value is newer than all dropped versions of the key, so the plain next counter is safe.
        // Deletions do not count here, because a rolled-back disk may have brought back an old one.
        let count_values = |set: &Siblings| set.values().filter(|value| value.0.is_some()).count();
        let keeps_own_sibling = count_values(siblings) > count_values(&raised);
        if !keeps_own_sibling {
            *siblings = raised;
        }
        Ok(())
    }
}

impl Store {
    /// Merges the item of a peer into the local copy, and returns the result.
    pub(super) fn merge(&mut self, theirs: Item) -> Slot {
        let theirs = self.pruned.strip(theirs);
        let Some(slot) = self.local.table.get(theirs.position, theirs.key()) else {
            return self.store(theirs);
        };
        if slot.item == theirs {
            return slot.clone();
        }

        let mut merged = slot.item.siblings();
        let their_siblings = theirs.siblings();
        merged.sync(&their_siblings);
        if merged == their_siblings {
            return self.store(theirs);
        }

        // Merging is commutative unless one version has two values. Merge the other way to check.
        let mut reversed = their_siblings;
        reversed.sync(&merged);
        let key = theirs.shared_key();
        let mut item = Item::new(&key, &merged);
        if merged != reversed {
            // All replicas must pick the same result, or they would never converge.
            self.local.stats.reused_versions += 1;
            item = std::cmp::max_by_key(item, Item::new(&key, &reversed), |item| item.digest);
        }
        if item == slot.item { slot.clone() } else { self.store(item) }
    }

    /// Stores an item that has a new version of this replica.
    pub(super) fn store_own(&mut self, item: Item) -> Slot {
        // Record the first use of this writer id. The record shares the item's sync.
        if self.local.identity.note_write() {
            self.local.write_identity();
        }
        self.store(self.pruned.strip(item))
    }

    /// Writes an item, and raises the epoch first if that is due (see `epochs.rs`).
    pub(super) fn store(&mut self, item: Item) -> Slot {
        self.epoch.has_changes |= self.epoch.is_due;
        self.raise_epoch_if_due();
        self.epoch.has_later_changes = true;
        self.local.write_item(Area::Served, item)
    }

    /// Drops a tombstone, unless its key has changed.
    pub(super) fn drop_tombstone(&mut self, id: ItemId) {
        let Some(slot) = self.local.table.find(id) else { return };
        if !slot.item.is_tombstone {
            return;
        }

        self.raise_floor(&slot.item.siblings().context());
        self.local.forget(Area::Served, id);
        self.local.stats.tombstones_removed += 1;
    }

    /// Keeps new versions above the `dropped` ones, which contexts and peers may still have.
    pub(super) fn raise_floor(&mut self, dropped: &VersionVector<u64>) {
        let counter = dropped.get(&self.local.identity.writer);
        if counter > FLOOR_MAX {
            self.rename_writer();
            self.local.write_identity();
        } else if counter > self.local.identity.floor {
            self.local.identity.floor = counter;
            self.local.write_identity();
        }
    }
}

fn value_bytes(siblings: &Siblings) -> usize {
    siblings.values().filter_map(|value| value.0.as_ref()).map(Bytes::len).sum()
}

/// A context may not increase the number of writers of a key beyond this.
const WRITERS_MAX: usize = 1024;

/// Only a forged context produces a higher counter. Using it as the floor could exhaust the
/// counters of all keys, so the replica switches to a new writer id instead.
const FLOOR_MAX: u64 = 1 << 63;
