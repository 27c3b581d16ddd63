//! The in-memory items of a replica, ordered by *position* (the hash of the key), and by key.
//!
//! The table also maintains the Merkle trees for anti-entropy: one for each peer, over the items
//! that the peer holds too. The *sum* of a range is the wrapping sum of its items' digests, so it
//! can be updated without reading any other item.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use quorate_core::{Bytes, Instant, WriteId};
use smallvec::SmallVec;

use super::item::{self, ABSENT, Item, ItemId};
use super::peer_set::PeerSet;
use super::range::{CHILDREN, Range};
use super::scan::{PAGE_KEYS_MAX, Scan};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Table {
    /// Keys whose hashes collide share a position, in the order of their bytes.
    slots: BTreeMap<u64, SmallVec<[Slot; 1]>>,
    /// Each key shares the allocation of its current item.
    keys: BTreeSet<Bytes>,
    /// By peer index.
    trees: Vec<Tree>,
    /// The time at which each tombstone was stored or replayed.
    pub(super) tombstones: BTreeMap<ItemId, Instant>,
    pub(super) items: usize,
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Slot {
    pub(super) item: Item,
    /// The write that makes the item durable.
    pub(super) write: WriteId,
    /// The place of its newest record in the log.
    pub(super) offset: u64,
    /// The other replicas of the key.
    pub(super) peers: PeerSet,
}

/// The first page of a scan, including tombstones.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Listing {
    pub(super) items: Vec<Item>,
    /// The write that makes all items durable.
    pub(super) write: WriteId,
    /// Set if items were left out. The page ends just below this key, from either direction.
    pub(super) boundary: Option<Bytes>,
}

/// The sums at the depths 1 and 2. Deeper ones are computed from the items.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Tree {
    top_sums: [u64; CHILDREN],
    lower_sums: Vec<[u64; CHILDREN]>,
}

impl Table {
    /// Assigns the peers of all items anew, and rebuilds the trees.
    pub(super) fn share(&mut self, peer_count: usize, peers_of: impl Fn(&[u8]) -> PeerSet) {
        let empty = Tree { top_sums: [0; CHILDREN], lower_sums: vec![[0; CHILDREN]; CHILDREN] };
        self.trees = vec![empty; peer_count];
        for slot in self.slots.values_mut().flatten() {
            slot.peers = peers_of(slot.item.key());
            add_to_sums(&mut self.trees, slot, slot.item.digest);
        }
    }

    /// Inserts a slot, and returns the previous slot of its key.
    pub(super) fn insert(&mut self, now: Instant, slot: Slot) -> Option<Slot> {
        let item = slot.item.clone();
        add_to_sums(&mut self.trees, &slot, item.digest);
        self.keys.replace(item.shared_key());

        let slots = self.slots.entry(item.position).or_default();
        let former = match slots.binary_search_by(|other| other.item.key().cmp(item.key())) {
            Ok(index) => Some(std::mem::replace(&mut slots[index], slot)),
            Err(index) => {
                slots.insert(index, slot);
                None
            }
        };
        if let Some(former) = &former {
            self.subtract(former);
        }

        self.items += 1;
        self.bytes += size(&item);
        if item.is_tombstone {
            self.tombstones.insert(item.id(), now);
        }
        former
    }

    pub(super) fn remove(&mut self, id: ItemId) -> Option<Slot> {
        let slots = self.slots.get_mut(&id.position)?;
        let index = slots.iter().position(|slot| slot.item.digest == id.digest)?;
        let slot = slots.remove(index);
        if slots.is_empty() {
            self.slots.remove(&id.position);
        }
        self.keys.remove(slot.item.key());
        self.subtract(&slot);
        Some(slot)
    }

    /// Returns the slot whose newest record is at `offset` in the log.
    pub(super) fn logged_at(&mut self, position: u64, offset: u64) -> Option<&mut Slot> {
        self.slots.get_mut(&position)?.iter_mut().find(|slot| slot.offset == offset)
    }

    pub(super) fn at(&self, position: u64) -> &[Slot] {
        self.slots.get(&position).map_or(&[], SmallVec::as_slice)
    }

    pub(super) fn get(&self, position: u64, key: &[u8]) -> Option<&Slot> {
        let slots = self.at(position);
        slots.binary_search_by(|slot| slot.item.key().cmp(key)).ok().map(|index| &slots[index])
    }

    pub(super) fn find(&self, id: ItemId) -> Option<&Slot> {
        self.at(id.position).iter().find(|slot| slot.item.digest == id.digest)
    }

    pub(super) fn range(&self, positions: impl RangeBounds<u64>) -> impl Iterator<Item = &Item> {
        self.slots.range(positions).flat_map(|(_, slots)| slots).map(|slot| &slot.item)
    }

    /// Returns the items at `positions` of which a peer is a replica too.
    pub(super) fn shared_with(
        &self,
        peer_index: usize,
        positions: impl RangeBounds<u64>,
    ) -> impl Iterator<Item = &Item> {
        let slots = self.slots.range(positions).flat_map(|(_, slots)| slots);
        slots.filter(move |slot| slot.peers.contains(peer_index)).map(|slot| &slot.item)
    }

    /// Returns all slots in the range and the order of `scan`.
    pub(super) fn scan<'a>(&'a self, scan: &Scan) -> impl Iterator<Item = &'a Slot> + use<'a> {
        // An end before the start would panic.
        let end = scan.end.as_ref().map(|end| end.max(&scan.start));
        let bounds = (Bound::Included(&scan.start), end.map_or(Bound::Unbounded, Bound::Excluded));
        let mut keys = self.keys.range::<Bytes, _>(bounds);

        let is_reversed = scan.is_reversed;
        std::iter::from_fn(move || if is_reversed { keys.next_back() } else { keys.next() })
            .map(|key| self.get(item::position(key), key).expect("each key has its slot"))
    }

    pub(super) fn list(&self, scan: &Scan) -> Listing {
        let mut listing = Listing::default();
        let mut entries = 0;
        let mut bytes = 0;
        for Slot { item, write, .. } in self.scan(scan) {
            let is_full = entries >= scan.limit
                || listing.items.len() == PAGE_KEYS_MAX
                || bytes >= PAGE_BYTES;
            if is_full && let Some(last) = listing.items.last() {
                let above = if scan.is_reversed { last } else { item };
                listing.boundary = Some(Bytes::copy_from_slice(above.key()));
                break;
            }

            if !item.is_tombstone {
                entries += 1;
            }
            bytes += item.bytes().len();
            listing.write = listing.write.max(*write);
            listing.items.push(item.clone());
        }
        listing
    }

    pub(super) fn sum(&self, peer_index: usize, range: Range) -> u64 {
        if range.depth < 2 {
            return self.child_sums(peer_index, range).into_iter().fold(0, u64::wrapping_add);
        }
        if range.depth == 2 {
            let (top, lower) = indexes(*range.positions().start());
            return self.trees[peer_index].lower_sums[top][lower];
        }
        let items = self.shared_with(peer_index, range.positions());
        items.map(|item| item.digest).fold(0, u64::wrapping_add)
    }

    pub(super) fn child_sums(&self, peer_index: usize, range: Range) -> [u64; CHILDREN] {
        let tree = &self.trees[peer_index];
        match range.depth {
            0 => tree.top_sums,
            1 => tree.lower_sums[Range::WHOLE.index_of(*range.positions().start())],
            _ => {
                let mut sums = [0_u64; CHILDREN];
                for item in self.shared_with(peer_index, range.positions()) {
                    let sum = &mut sums[range.index_of(item.position)];
                    *sum = sum.wrapping_add(item.digest);
                }
                sums
            }
        }
    }

    fn subtract(&mut self, slot: &Slot) {
        let item = &slot.item;
        add_to_sums(&mut self.trees, slot, item.digest.wrapping_neg());
        self.items -= 1;
        self.bytes -= size(item);
        if item.is_tombstone {
            self.tombstones.remove(&item.id());
        }
    }
}

fn add_to_sums(trees: &mut [Tree], slot: &Slot, amount: u64) {
    let (top, lower) = indexes(slot.item.position);
    for peer_index in slot.peers.iter() {
        let tree = &mut trees[peer_index];
        for sum in [&mut tree.top_sums[top], &mut tree.lower_sums[top][lower]] {
            *sum = sum.wrapping_add(amount);
        }
    }
}

/// Returns the child indexes that lead to `position` at depths 1 and 2.
const fn indexes(position: u64) -> (usize, usize) {
    let top = Range::WHOLE.index_of(position);
    (top, Range::WHOLE.child(top).index_of(position))
}

pub(super) fn digest(slot: Option<&Slot>) -> u64 {
    slot.map_or(ABSENT, |slot| slot.item.digest)
}

/// Returns the memory that `item` takes in a store.
pub(super) const fn size(item: &Item) -> u64 {
    item.bytes().len() as u64 + SLOT_BYTES
}

/// An estimate for the nodes of the maps and the headers of the allocations.
const SLOT_BYTES: u64 = 250;

/// A page of differing items travels as one body, which delays the requests after it.
const PAGE_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas of different versions compare these numbers.
    #[test]
    fn the_digests_of_items_and_the_sums_of_ranges_never_change() {
        let peers = PeerSet::from_iter([0]);
        let mut table = Table::default();
        table.share(1, |_| peers);
        for key in *b"kl" {
            let bytes = [&[1, key][..], b"\x01\x07\0\0\0\0\0\0\0\x02\x01\x01\x03red"].concat();
            let item = Item::parse(&bytes.into()).unwrap();
            table.insert(Instant::default(), Slot { item, write: WriteId(1), offset: 0, peers });
        }
        let mut sums = [0; 64];
        sums[42] = 0x7ec5_9a72_a3e5_afbc;
        sums[48] = 0xfbb4_8821_6cc2_b6cb;
        assert_eq!(table.child_sums(0, Range::WHOLE), sums);
        assert_eq!(table.sum(0, Range::WHOLE), 0x7a7a_2294_10a8_6687);
    }
}
