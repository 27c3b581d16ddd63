//! Local writes to a store. Each write, including a removal, takes the next *dot*: the id of this
//! replica with its next counter.

use std::borrow::Borrow;

use super::journal::Step;
use super::{Dotted, Entries, Entry, Store};
use crate::ReplicaId;
use crate::dots::Dot;

/// The new entry that [`Store::update`] writes.
pub(crate) struct Update<P> {
    /// The dot of the entry of this replica that the new one replaces, if any.
    pub(crate) replaces: Option<Dot>,
    pub(crate) payload: P,
}

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    /// Replaces all entries of `key` by a new one.
    pub(crate) fn put(&mut self, key: K, payload: P) {
        self.ensure_id();
        // The user's `clone` and `cmp` may panic, so they run before anything else changes.
        let indexed_key = key.clone();
        let entries = Entries::from_buf([Dotted { dot: self.next_dot(), payload }]);
        let replaced = self.entries.insert(key, entries);
        let dot = self.take_dot();
        self.keys.insert(dot, indexed_key);

        if let Some(replaced) = replaced {
            for entry in replaced {
                self.unindex(entry);
            }
            self.show_key_of(dot);
        }
    }

    /// Writes one entry of `key`, and keeps those of other replicas. Counters use this method.
    ///
    /// `change` gets the entries that this replica has written for `key`, and the new dot.
    pub(crate) fn update(&mut self, key: K, change: impl FnOnce(&[Dotted<P>], Dot) -> Update<P>) {
        self.ensure_id();
        let dot = self.next_dot();
        let Some(entries) = self.entries.get_mut(&key) else {
            let update = change(&[], dot);
            self.add(key, update.payload);
            return;
        };

        // The entries are sorted by dot, so those of this replica are adjacent.
        let own_first = first_of(dot.by, entries, self.own_hint);
        self.own_hint = own_first;
        let own_count =
            entries[own_first..].iter().take_while(|entry| entry.dot.by == dot.by).count();
        let own_end = own_first + own_count;
        let own = &mut entries[own_first..own_end];

        let Update { replaces, payload } = change(own, dot);
        if let Some(at) = own.iter().position(|entry| Some(entry.dot) == replaces) {
            let old = std::mem::replace(&mut own[at], Dotted { dot, payload });
            // The new dot is the greatest one of this replica, so its entry moves to the end.
            own[at..].rotate_left(1);
            let old_dot = old.dot;
            if let Some(journal) = &mut self.journal {
                let key = self.keys.get(&old_dot).cloned().unwrap_or(key);
                journal.push(Step::Removed(Entry { key, dot: old_dot, payload: old.payload }));
            }
            self.keys.renumber(old_dot, dot.counter);
        } else {
            entries.insert(own_end, Dotted { dot, payload });
            self.keys.insert(dot, key);
        }

        // The map must show the key of the first entry (see `Store`). That entry can have changed
        // only if this replica's entries come first. A single one keeps its place and its key.
        if own_first == 0 && own_count != 1 {
            let first_dot = entries[0].dot;
            self.show_key_of(first_dot);
        }
        self.take_dot();
    }

    /// Adds an entry, and keeps those that `key` has.
    pub(crate) fn add(&mut self, key: K, payload: P) {
        self.ensure_id();
        self.insert(Entry { key, dot: self.next_dot(), payload });
        self.take_dot();
    }

    /// Adds an entry in the name of another writer. Its dot must be unseen.
    pub(crate) fn add_for(&mut self, entry: Entry<K, P>) {
        let dot = entry.dot;
        self.insert(entry);
        self.receive(dot);
    }

    /// Removes all entries of `keys`, as one change. Returns whether there were any.
    pub(crate) fn remove<'a, Q>(&mut self, keys: impl IntoIterator<Item = &'a Q>) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized + 'a,
    {
        self.ensure_id();
        let mut has_removed = false;
        for key in keys {
            let Some(entries) = self.entries.remove(key) else { continue };
            for entry in entries {
                self.unindex(entry);
                has_removed = true;
            }
        }
        if has_removed {
            // A removal needs a dot of its own, so that other replicas notice that they lack it.
            self.take_dot();
        }
        has_removed
    }

    /// Removes the entries with these dots, as one change.
    pub(crate) fn remove_entries(&mut self, dots: &[Dot]) {
        self.ensure_id();
        for dot in dots {
            self.drop_entry(*dot);
        }
        if !dots.is_empty() {
            self.take_dot();
        }
    }

    /// Makes a change without an effect, whose dot follows all seen ones.
    #[cfg(feature = "named")]
    pub(crate) fn add_empty_change(&mut self) -> Dot {
        self.ensure_id();
        self.take_dot()
    }

    /// Completes the removal of an entry that the caller has taken out of `entries`.
    fn unindex(&mut self, entry: Dotted<P>) {
        let Dotted { dot, payload } = entry;
        if let Some(key) = self.keys.remove(&dot) {
            self.note(|| Step::Removed(Entry { key, dot, payload }));
        }
    }
}

impl<P: Clone + Ord> Store<(), P> {
    /// The fast path of [`update`](Self::update) for consecutive local writes. Moves the entry of
    /// the last write to the next dot, and returns the field that `select` picks for the caller to
    /// change.
    ///
    /// Returns `None` and changes nothing if the write needs `update`.
    #[inline]
    pub(crate) fn rewrite_last<T>(
        &mut self,
        select: impl FnOnce(&mut P) -> Option<&mut T>,
    ) -> Option<&mut T> {
        // Only `update` draws an id, records the former entry, and clears the received dots.
        if self.needs_id || self.journal.is_some() || !self.received.is_empty() {
            return None;
        }
        let dot = self.next_dot();
        let last = Dot { by: self.writer.id, counter: self.writer.counter };
        let entry = self.entries.get_mut(&())?.get_mut(self.own_hint)?;
        if entry.dot != last {
            return None;
        }
        let part = select(&mut entry.payload)?;

        // No dot lies between the two, so the entries stay sorted.
        entry.dot = dot;
        self.keys.renumber(last, dot.counter);

        // The rest of `take_dot` has no effect after the checks above.
        self.writer.counter = dot.counter;
        self.seen.insert_hinted(dot, &mut self.seen_hint);
        self.seen_count += 1;
        self.last_write = Some(dot);
        Some(part)
    }
}

/// Returns the number of entries before those of `writer`. Needs no search if that is `hint`.
fn first_of<P>(writer: ReplicaId, entries: &[Dotted<P>], hint: usize) -> usize {
    let is_before = |entry: &Dotted<P>| entry.dot.by < writer;
    if let Some((before, after)) = entries.split_at_checked(hint)
        && before.last().is_none_or(is_before)
        && !after.first().is_some_and(is_before)
    {
        return hint;
    }
    entries.partition_point(is_before)
}
