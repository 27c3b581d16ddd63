//! Merges two whole stores, in one pass over their sorted entries.

use std::cmp::Ordering;
use std::iter::Peekable;

use super::{Entries, Entry, Store};
use crate::dots::Dot;

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    /// Merges all of `other`.
    pub(crate) fn merge(&mut self, other: &Self) {
        let Difference { gone, new } = self.compare(other);
        for dot in gone {
            self.drop_entry(dot);
        }
        self.insert_all(new);
        self.see(&other.seen);
    }

    fn compare(&self, other: &Self) -> Difference<K, P> {
        let mut gone = Vec::new();
        let mut new = Vec::new();
        for Pair { key, own, theirs } in join(self.entries.iter(), other.entries.iter()) {
            if own == theirs {
                continue;
            }
            for entry in own.iter().filter(|it| !theirs.contains(it)) {
                if other.is_later(key, entry) {
                    gone.push(entry.0);
                }
            }
            for entry in theirs.iter().filter(|it| !own.contains(it)) {
                if !self.seen.contains(&entry.0) || self.is_beaten_by(key, entry) {
                    let (dot, payload) = entry.clone();
                    new.push(Entry { key: other.key_of(dot).clone(), dot, payload });
                }
            }
        }
        Difference { gone, new }
    }

    /// Returns whether this replica has a later state of the dot of `entry`, which another one has.
    fn is_later(&self, key: &K, entry: &(Dot, P)) -> bool {
        self.seen.contains(&entry.0)
            && self.entry(entry.0).is_none_or(|(own, payload)| (key, &entry.1) < (own, payload))
    }

    /// Returns whether this replica has a smaller entry with the same dot, because two writers have
    /// shared an id.
    fn is_beaten_by(&self, key: &K, entry: &(Dot, P)) -> bool {
        self.entry(entry.0).is_some_and(|(own, payload)| (own, payload) < (key, &entry.1))
    }
}

/// The changes that a merge with another replica makes.
struct Difference<K, P> {
    gone: Vec<Dot>,
    new: Vec<Entry<K, P>>,
}

/// The entries of two replicas for one key.
struct Pair<'a, K, P> {
    key: &'a K,
    own: &'a [(Dot, P)],
    theirs: &'a [(Dot, P)],
}

/// Joins the entries of two replicas, which are sorted by key.
fn join<'a, K: Ord + 'a, P: 'a>(
    own: impl Iterator<Item = (&'a K, &'a Entries<P>)>,
    theirs: impl Iterator<Item = (&'a K, &'a Entries<P>)>,
) -> impl Iterator<Item = Pair<'a, K, P>> {
    let (mut own, mut theirs) = (own.peekable(), theirs.peekable());
    std::iter::from_fn(move || {
        let order = match (own.peek(), theirs.peek()) {
            (Some((own, _)), Some((theirs, _))) => own.cmp(theirs),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let own = next_unless(&mut own, order == Ordering::Greater);
        let theirs = next_unless(&mut theirs, order == Ordering::Less);
        let key = own.or(theirs)?.0;
        let entries = |it: Option<(_, &'a Entries<P>)>| it.map_or(&[][..], |it| it.1.as_slice());
        Some(Pair { key, own: entries(own), theirs: entries(theirs) })
    })
}

fn next_unless<I: Iterator>(iterator: &mut Peekable<I>, is_skipped: bool) -> Option<I::Item> {
    if is_skipped { None } else { iterator.next() }
}
