//! Changes of a [`RevisionStore`] that share one revision.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::RangeBounds;

use super::{Revision, RevisionEntry, RevisionStore, entry};
use crate::lamport::Exhausted;

/// Changes that are applied together by [`commit`](Self::commit). A dropped batch has no effect.
#[derive(Debug)]
#[must_use = "nothing is changed before `commit`"]
pub struct Batch<'a, K, V> {
    store: &'a mut RevisionStore<K, V>,
    changes: Vec<(K, Option<V>)>,
    /// The last change of each key, among the first `indexed` changes.
    newest: BTreeMap<K, Pending>,
    indexed: usize,
}

/// The position of a change in its batch, and what it makes of its key if it is a write.
#[derive(Clone, Copy, Debug)]
struct Pending {
    position: usize,
    create_revision: Revision,
    version: u64,
}

impl<'a, K: Clone + Ord, V> Batch<'a, K, V> {
    pub(super) const fn new(store: &'a mut RevisionStore<K, V>) -> Self {
        Self { store, changes: Vec::new(), newest: BTreeMap::new(), indexed: 0 }
    }

    /// Writes `value` to a key.
    pub fn put(&mut self, key: K, value: V) {
        self.changes.push((key, Some(value)));
    }

    /// Deletes a key. Has no effect if the key does not exist.
    pub fn delete(&mut self, key: K) {
        self.changes.push((key, None));
    }

    /// Returns the value of a key as it will be after the changes so far. The revision of those is
    /// the next one of the store. Takes O(log n) time, and that again for each new change.
    pub fn get<Q>(&mut self, key: &Q) -> Option<RevisionEntry<'_, V>>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.index_changes();
        match self.newest.get(key) {
            Some(pending) => self.pending_entry(*pending),
            None => entry(self.store.chains.get(key)?.newest()),
        }
    }

    /// Returns the keys in `range` with their values, in order, as [`get`](Self::get) does.
    ///
    /// # Panics
    ///
    /// If the range ends before it begins.
    pub fn range<Q>(
        &mut self,
        range: impl RangeBounds<Q>,
    ) -> impl Iterator<Item = (&K, RevisionEntry<'_, V>)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.index_changes();
        let bounds = (range.start_bound(), range.end_bound());
        let batch = &*self;
        let mut stored = batch.store.chains.range(bounds).peekable();
        let mut changed = batch.newest.range(bounds).peekable();
        let merged = std::iter::from_fn(move || {
            let is_next = |(key, _): &(&K, _)| stored.peek().is_none_or(|(other, _)| key <= other);
            let Some((key, pending)) = changed.next_if(is_next) else {
                return stored.next().map(|(key, chain)| (key, entry(chain.newest())));
            };
            stored.next_if(|(other, _)| *other == key);
            Some((key, batch.pending_entry(*pending)))
        });
        merged.filter_map(|(key, entry)| Some((key, entry?)))
    }

    /// Applies the changes in order, and returns their revision. A batch without an effect makes no
    /// new revision, and returns the last one.
    ///
    /// # Errors
    ///
    /// [`Exhausted`] after 2^64 - 1 revisions. The store is then unchanged.
    pub fn commit(self) -> Result<Revision, Exhausted> {
        let Self { store, changes, .. } = self;
        let revision = Revision(store.current.0.checked_add(1).ok_or(Exhausted)?);
        let start = store.changes.len();
        let mut sub = 0;
        for (key, value) in changes {
            if !store.apply(revision, &key, value) {
                continue;
            }
            store.changes.push_back((revision, sub, key));
            sub += 1;
        }
        if sub == 0 {
            return Ok(store.current);
        }
        store.current = revision;
        if 1 < sub {
            store.forget_repeats(start);
        }
        Ok(revision)
    }

    /// Adds the changes since the last read to `newest`. Batches without reads need no such map.
    fn index_changes(&mut self) {
        let revision = self.revision();
        for (position, (key, _)) in self.changes.iter().enumerate().skip(self.indexed) {
            let before = match self.newest.get(key) {
                Some(pending) => self.pending_entry(*pending),
                None => self.store.chains.get(key).and_then(|chain| entry(chain.newest())),
            };
            let (create_revision, version) =
                before.map_or((revision, 1), |it| (it.create_revision, it.version + 1));
            self.newest.insert(key.clone(), Pending { position, create_revision, version });
        }
        self.indexed = self.changes.len();
    }

    fn pending_entry(&self, pending: Pending) -> Option<RevisionEntry<'_, V>> {
        let Pending { position, create_revision, version } = pending;
        let value = self.changes[position].1.as_ref()?;
        Some(RevisionEntry { value, create_revision, mod_revision: self.revision(), version })
    }

    const fn revision(&self) -> Revision {
        Revision(self.store.current.0.saturating_add(1))
    }
}

impl<K: Clone + Ord, V> RevisionStore<K, V> {
    /// Drops all but the last change of each key, beginning at position `start`.
    fn forget_repeats(&mut self, start: usize) {
        let last: BTreeMap<K, u32> =
            self.changes.range(start..).map(|(_, sub, key)| (key.clone(), *sub)).collect();
        if last.len() < self.changes.len() - start {
            let batch: Vec<_> = self.changes.drain(start..).collect();
            self.changes.extend(batch.into_iter().filter(|(_, sub, key)| last[key] == *sub));
        }
    }
}
