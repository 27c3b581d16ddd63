//! Merges the changes of another copy: its whole store, or a delta.
//!
//! Each *dot* (the id of a write) is unseen, *live* (it has an entry) or *gone* (it was seen, but
//! has no entry). A merge takes the later of the two states, in that order.

use std::cmp::Ordering;

use super::journal::Step;
use super::{DeltaEntries, Dotted, Entries, Entry, SCAN_SHARE, Store};
use crate::dots::{self, Context, Dot};

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    /// Merges all of `other`.
    pub(crate) fn merge(&mut self, other: &Self) {
        let is_much_smaller = other.keys.len() < self.keys.len() / SCAN_SHARE;
        let Difference { gone, new } =
            if is_much_smaller { self.compare_by_lookups(other) } else { self.compare(other) };

        for dot in gone {
            self.drop_entry(dot);
        }
        self.insert_all(new);
        self.see(&other.seen);
    }

    /// Merges a delta. Each dot of `dots` that has no entry in `entries` is gone.
    pub(crate) fn absorb(&mut self, dots: &Context, mut entries: DeltaEntries<K, P>) {
        // Fast path: a single unseen write removes nothing.
        if let Some(dot) = dots::only_dot(dots)
            && !self.seen.contains(&dot)
        {
            if let Some(entry) = entries.pop() {
                self.insert(entry);
            }
            self.receive(dot);
            return;
        }

        // Remove the entries that are live here, and gone in the delta.
        let mut live_in_delta: Vec<Dot> = entries.iter().map(|entry| entry.dot).collect();
        live_in_delta.sort_unstable();
        let is_gone = |dot: &Dot| live_in_delta.binary_search(dot).is_err();
        let gone: Vec<Dot> = self.live_in(dots).filter(is_gone).collect();
        for dot in gone {
            self.drop_entry(dot);
        }

        // Add only unseen entries: a seen one is either here already, or was removed.
        entries.retain(|entry| !self.seen.contains(&entry.dot));
        self.insert_all(entries.into_vec());
        self.see(dots);
    }

    /// Adds `dots` to the seen ones. New dots without an entry count as gone.
    pub(crate) fn see(&mut self, dots: &Context) {
        let new = dots.difference(&self.seen);
        self.writer.counter = self.writer.counter.max(dots::last(&new, self.writer.id));
        self.seen_count += dots::count(&new);
        self.seen.union(&new);
        self.received.union(&new);
        self.note(|| Step::SeenAll(new));
    }

    /// Like [`compare`](Self::compare), but visits only the dots that `other` has seen. Otherwise a
    /// server that merges small values from many clients would scan its whole store each time.
    fn compare_by_lookups(&self, other: &Self) -> Difference<K, P> {
        let mut gone = Vec::new();
        for dot in self.live_in(&other.seen) {
            let (key, payload) = self.entry(dot).expect("the dot is live");
            if other.supersedes(key, &Dotted { dot, payload: payload.clone() }) {
                gone.push(dot);
            }
        }

        let mut new = Vec::new();
        for (key, entries) in &other.entries {
            for entry in entries.iter().filter(|entry| self.lacks(key, entry)) {
                let Dotted { dot, payload } = entry.clone();
                new.push(Entry { key: other.key_of(dot).clone(), dot, payload });
            }
        }
        Difference { gone, new }
    }

    /// Returns the changes that a merge of `other` must make here, from one pass over both stores.
    fn compare(&self, other: &Self) -> Difference<K, P> {
        let mut gone = Vec::new();
        let mut new = Vec::new();
        for Pair { key, own, theirs } in join(self.entries.iter(), other.entries.iter()) {
            if own == theirs {
                continue;
            }
            // An entry that only this copy has stays, unless the other copy has superseded it.
            for entry in own.iter().filter(|entry| !has_entry(theirs, entry)) {
                if other.supersedes(key, entry) {
                    gone.push(entry.dot);
                }
            }
            // An entry that only the other copy has is added, unless this copy has superseded it.
            for entry in theirs.iter().filter(|entry| !has_entry(own, entry)) {
                if self.lacks(key, entry) {
                    let Dotted { dot, payload } = entry.clone();
                    new.push(Entry { key: other.key_of(dot).clone(), dot, payload });
                }
            }
        }
        Difference { gone, new }
    }

    /// Returns whether a merge must add `entry`, which is from another copy.
    fn lacks(&self, key: &K, entry: &Dotted<P>) -> bool {
        !self.seen.contains(&entry.dot) || self.is_beaten_by(key, entry)
    }

    /// Returns whether this copy has a later state for the dot of `entry`, which is from another
    /// copy.
    fn supersedes(&self, key: &K, entry: &Dotted<P>) -> bool {
        if !self.seen.contains(&entry.dot) {
            return false;
        }
        match self.entry(entry.dot) {
            // The entry was removed here.
            None => true,
            // Two writers have shared an id. The greater entry wins, so that the copies converge.
            Some(own) => own > (key, &entry.payload),
        }
    }

    /// Returns whether this copy has a smaller entry with the same dot, because two writers have
    /// shared an id.
    fn is_beaten_by(&self, key: &K, entry: &Dotted<P>) -> bool {
        self.entry(entry.dot).is_some_and(|own| own < (key, &entry.payload))
    }
}

/// Returns whether the sorted `entries` have `wanted`. A counter has an entry for each of its
/// writers, so a scan would make a merge quadratic.
fn has_entry<P: Eq>(entries: &[Dotted<P>], wanted: &Dotted<P>) -> bool {
    let found = entries.binary_search_by_key(&wanted.dot, |entry| entry.dot);
    found.is_ok_and(|at| entries[at] == *wanted)
}

/// The changes that a merge with another copy makes.
struct Difference<K, P> {
    gone: Vec<Dot>,
    new: Vec<Entry<K, P>>,
}

/// The entries of two copies for one key. One side may be empty.
struct Pair<'a, K, P> {
    key: &'a K,
    own: &'a [Dotted<P>],
    theirs: &'a [Dotted<P>],
}

/// Returns a pair for each key of either copy: a full outer join. Both inputs are sorted by key.
fn join<'a, K: Ord + 'a, P: 'a>(
    own: impl Iterator<Item = (&'a K, &'a Entries<P>)>,
    theirs: impl Iterator<Item = (&'a K, &'a Entries<P>)>,
) -> impl Iterator<Item = Pair<'a, K, P>> {
    let mut own = own.peekable();
    let mut theirs = theirs.peekable();
    std::iter::from_fn(move || {
        let order = match (own.peek(), theirs.peek()) {
            (Some((own_key, _)), Some((their_key, _))) => own_key.cmp(their_key),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return None,
        };
        match order {
            // Only this copy has the next key.
            Ordering::Less => {
                let (key, entries) = own.next()?;
                Some(Pair { key, own: entries.as_slice(), theirs: &[] })
            }
            // Only the other copy has the next key.
            Ordering::Greater => {
                let (key, entries) = theirs.next()?;
                Some(Pair { key, own: &[], theirs: entries.as_slice() })
            }
            Ordering::Equal => {
                let (key, own_entries) = own.next()?;
                let (_, their_entries) = theirs.next()?;
                Some(Pair { key, own: own_entries.as_slice(), theirs: their_entries.as_slice() })
            }
        }
    })
}
