//! The entries of a store: a key, the dot of the write, and a payload.

use smallvec::SmallVec;

use crate::dots::Dot;

/// An entry with its key, as it is sent to another replica. Entries sort by key, then by dot.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Entry<K, P> {
    pub(crate) key: K,
    pub(crate) dot: Dot,
    pub(crate) payload: P,
}

/// An entry without its key, as the store keeps it under that key.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Dotted<P> {
    pub(crate) dot: Dot,
    pub(crate) payload: P,
}

/// The entries of one key, sorted by dot. There is at least one.
pub(crate) type Entries<P> = SmallVec<[Dotted<P>; 1]>;

/// The entries of a delta. A single one, which is the usual case, needs no allocation.
pub(crate) type DeltaEntries<K, P> = SmallVec<[Entry<K, P>; 1]>;

#[cfg(feature = "serde")]
impl<K, P> Entry<K, P> {
    /// Returns an entry that borrows its key and its payload.
    pub(crate) const fn borrowed(&self) -> Entry<&K, &P> {
        Entry { key: &self.key, dot: self.dot, payload: &self.payload }
    }
}

impl<K: Clone, P: Clone> Entry<&K, &P> {
    /// Returns an entry that owns its key and its payload.
    pub(crate) fn cloned(&self) -> Entry<K, P> {
        Entry { key: self.key.clone(), dot: self.dot, payload: self.payload.clone() }
    }
}

/// Splits the entries of one key into those of each writer.
pub(crate) fn by_writer<P>(entries: &[Dotted<P>]) -> impl Iterator<Item = &[Dotted<P>]> {
    entries.chunk_by(|entry, next| entry.dot.by == next.dot.by)
}
