//! An index that finds the key of an entry by its dot.

use std::ops::RangeInclusive;

use crate::ReplicaId;
use crate::dots::Dot;

/// A map from dots to keys, with one sorted column for each replica.
///
/// Each replica numbers its writes in ascending order, so an insertion is usually a push.
#[derive(Clone, Debug)]
pub(super) struct DotIndex<K> {
    /// Sorted by replica.
    columns: Vec<Column<K>>,
    /// The position of the column that got the last key. It usually gets the next one too.
    last_used: usize,
    /// The number of keys in all columns.
    len: usize,
}

/// The keys that one replica has written.
#[derive(Clone, Debug)]
struct Column<K> {
    by: ReplicaId,
    /// Sorted by counter.
    slots: Vec<Slot<K>>,
    /// The number of slots without a key.
    vacant: usize,
}

#[derive(Clone, Debug)]
struct Slot<K> {
    counter: u64,
    /// `None` if the entry is gone. A removal leaves the slot, so that later ones need not move.
    key: Option<K>,
}

impl<K> DotIndex<K> {
    pub(super) const fn new() -> Self {
        Self { columns: Vec::new(), last_used: 0, len: 0 }
    }

    /// Adds the key of a dot that has none. Takes O(n) time if the replica has later dots.
    pub(super) fn insert(&mut self, dot: Dot, key: K) {
        self.len += 1;
        let column = self.column_mut(dot.by);
        let slot = Slot { counter: dot.counter, key: Some(key) };
        if column.slots.last().is_none_or(|last| dot.counter > last.counter) {
            column.slots.push(slot);
            return;
        }
        match column.find(dot.counter) {
            Ok(at) => {
                if column.slots[at].key.is_none() {
                    column.vacant -= 1;
                }
                column.slots[at] = slot;
            }
            Err(at) => column.slots.insert(at, slot),
        }
    }

    /// Adds many keys, in any order. Only the slots after the first new one of a replica are moved.
    pub(super) fn extend(&mut self, mut keys: Vec<(Dot, K)>) {
        self.len += keys.len();
        keys.sort_unstable_by_key(|(dot, _)| *dot);
        let mut new = keys.into_iter().peekable();
        // Each pass merges the new keys of one replica with the tail of its column.
        while let Some(&(first, _)) = new.peek() {
            let column = self.column_mut(first.by);
            let tail_start = column.slots.partition_point(|slot| slot.counter < first.counter);
            let mut tail = column.slots.split_off(tail_start).into_iter().peekable();
            while let Some((dot, key)) = new.next_if(|(dot, _)| dot.by == first.by) {
                while let Some(earlier) = tail.next_if(|slot| slot.counter < dot.counter) {
                    column.slots.push(earlier);
                }
                let replaced = tail.next_if(|slot| slot.counter == dot.counter);
                if replaced.is_some_and(|slot| slot.key.is_none()) {
                    column.vacant -= 1;
                }
                column.slots.push(Slot { counter: dot.counter, key: Some(key) });
            }
            column.slots.extend(tail);
        }
    }

    /// Removes the key of an entry that is gone.
    pub(super) fn remove(&mut self, dot: &Dot) -> Option<K> {
        let at = self.find_column(dot.by).ok()?;
        let key = self.columns[at].remove(dot.counter)?;
        self.len -= 1;
        Some(key)
    }

    /// Moves the key of `old` to `counter`, which is greater than all live ones of its replica.
    #[inline]
    pub(super) fn renumber(&mut self, old: Dot, counter: u64) {
        let column = self.column_mut(old.by);
        // Fast path: the last slot stays the last one.
        if let Some(last) = column.slots.last_mut()
            && last.counter == old.counter
        {
            last.counter = counter;
            return;
        }
        self.move_to_new_slot(old, counter);
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether `dot` has a slot, which may be vacant.
    #[cfg(feature = "named")]
    pub(super) fn has_slot(&self, dot: Dot) -> bool {
        self.column(dot.by).is_some_and(|column| column.find(dot.counter).is_ok())
    }

    pub(super) fn get(&self, dot: &Dot) -> Option<&K> {
        let column = self.column(dot.by)?;
        let at = column.find(dot.counter).ok()?;
        column.slots[at].key.as_ref()
    }

    /// Returns the dots of `by` in `range` that have a key, in ascending order.
    pub(super) fn range(
        &self,
        by: ReplicaId,
        range: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Dot> {
        let slots: &[Slot<K>] = match self.column(by) {
            Some(column) => {
                let first = column.slots.partition_point(|slot| slot.counter < *range.start());
                let end = column.slots.partition_point(|slot| slot.counter <= *range.end());
                &column.slots[first..end]
            }
            None => &[],
        };
        let live = slots.iter().filter(|slot| slot.key.is_some());
        live.map(move |slot| Dot { by, counter: slot.counter })
    }

    /// Returns all dots that have a key, in ascending order.
    pub(super) fn dots(&self) -> impl Iterator<Item = Dot> {
        self.columns.iter().flat_map(|column| self.range(column.by, 0..=u64::MAX))
    }

    #[inline(never)]
    fn move_to_new_slot(&mut self, old: Dot, counter: u64) {
        if let Some(key) = self.remove(&old) {
            // Not a push: a change that was undone may have left a vacant slot with this counter.
            self.insert(Dot { by: old.by, counter }, key);
        }
    }

    fn column(&self, by: ReplicaId) -> Option<&Column<K>> {
        let at = self.find_column(by).ok()?;
        Some(&self.columns[at])
    }

    /// Returns the column of `by`. Adds it if there is none.
    #[inline]
    fn column_mut(&mut self, by: ReplicaId) -> &mut Column<K> {
        if self.columns.get(self.last_used).is_some_and(|column| column.by == by) {
            return &mut self.columns[self.last_used];
        }
        self.find_or_add_column(by)
    }

    #[inline(never)]
    fn find_or_add_column(&mut self, by: ReplicaId) -> &mut Column<K> {
        let at = match self.find_column(by) {
            Ok(at) => at,
            Err(at) => {
                self.columns.insert(at, Column { by, slots: Vec::new(), vacant: 0 });
                at
            }
        };
        self.last_used = at;
        &mut self.columns[at]
    }

    fn find_column(&self, by: ReplicaId) -> Result<usize, usize> {
        self.columns.binary_search_by_key(&by, |column| column.by)
    }
}

impl<K> Column<K> {
    fn remove(&mut self, counter: u64) -> Option<K> {
        let at = self.find(counter).ok()?;
        let key = self.slots[at].key.take()?;
        self.vacant += 1;
        // Compacting only when most slots are vacant takes amortized constant time.
        if 2 * self.vacant > self.slots.len() {
            self.slots.retain(|slot| slot.key.is_some());
            self.vacant = 0;
        }
        Some(key)
    }

    /// Returns the position of `counter`, in the form of `binary_search`.
    fn find(&self, counter: u64) -> Result<usize, usize> {
        // Fast path: recent counters usually have no gaps. The distance to the last counter is then
        // the distance to the last slot.
        if let Some(last) = self.slots.last()
            && let Some(distance) = last.counter.checked_sub(counter)
            && let Ok(distance) = usize::try_from(distance)
            && let Some(at) = (self.slots.len() - 1).checked_sub(distance)
            && self.slots[at].counter == counter
        {
            return Ok(at);
        }
        self.slots.binary_search_by_key(&counter, |slot| slot.counter)
    }
}
