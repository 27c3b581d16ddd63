//! Ranges of keys, and sets of them.

use std::collections::BTreeMap;
use std::ops::{self, Bound, RangeBounds as _};

use super::key::Key;

/// A range that [`Transaction::scan`](super::Transaction::scan) accepts: `..`, `"a".."b"`, `"a"..`,
/// `..="b"` or a pair of [`Bound`]s, over any type of keys.
///
/// With [`RangeBounds`](ops::RangeBounds) instead, `scan(..)` would need a type annotation.
pub trait KeyBounds {
    /// Returns the lower bound.
    fn lower(&self) -> Bound<&[u8]>;

    /// Returns the upper bound.
    fn upper(&self) -> Bound<&[u8]>;
}

impl KeyBounds for ops::RangeFull {
    fn lower(&self) -> Bound<&[u8]> {
        Bound::Unbounded
    }

    fn upper(&self) -> Bound<&[u8]> {
        Bound::Unbounded
    }
}

macro_rules! key_bounds {
    ($range:ty) => {
        impl<K: AsRef<[u8]>> KeyBounds for $range {
            fn lower(&self) -> Bound<&[u8]> {
                self.start_bound().map(K::as_ref)
            }

            fn upper(&self) -> Bound<&[u8]> {
                self.end_bound().map(K::as_ref)
            }
        }
    };
}

key_bounds!(ops::Range<K>);
key_bounds!(ops::RangeFrom<K>);
key_bounds!(ops::RangeInclusive<K>);
key_bounds!(ops::RangeTo<K>);
key_bounds!(ops::RangeToInclusive<K>);
key_bounds!((Bound<K>, Bound<K>));

/// The keys from `first` up to `end`. `first` is less than `end`.
#[derive(Clone)]
pub(super) struct Range {
    pub(super) first: Key,
    /// `None` if there is no upper bound.
    pub(super) end: Option<Key>,
}

impl Range {
    /// Returns `None` if no key can be in `range`.
    pub(super) fn new(range: &impl KeyBounds) -> Option<Self> {
        let first = match range.lower() {
            Bound::Included(key) => Key::new(key),
            Bound::Excluded(key) => Key::after(key),
            Bound::Unbounded => Key::new(&[]),
        };
        let end = match range.upper() {
            Bound::Included(key) => Some(Key::after(key)),
            Bound::Excluded(key) => Some(Key::new(key)),
            Bound::Unbounded => None,
        };
        if end.as_ref().is_some_and(|end| *end <= first) {
            return None;
        }
        Some(Self { first, end })
    }

    /// Returns the range that has only `key`.
    pub(super) fn point(key: &Key) -> Self {
        Self { first: key.clone(), end: Some(Key::after(key.as_slice())) }
    }

    pub(super) fn bounds(&self) -> (Bound<&Key>, Bound<&Key>) {
        (Bound::Included(&self.first), self.end.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Returns the length of both bounds.
    pub(super) fn bytes(&self) -> usize {
        self.first.as_slice().len() + self.end.as_ref().map_or(0, |end| end.as_slice().len())
    }

    /// Returns whether `key` is not beyond the end. A range that begins at `key` then has no gap to
    /// this one.
    fn reaches(&self, key: &Key) -> bool {
        self.end.as_ref().is_none_or(|end| key <= end)
    }
}

/// A union of ranges. Ranges that touch are merged, so that paging leaves one range.
#[derive(Default)]
pub(super) struct Ranges {
    by_first: BTreeMap<Key, Range>,
    bytes: usize,
}

impl Ranges {
    pub(super) fn insert(&mut self, mut range: Range) {
        if let Some(before) = self.at_or_before(&range.first)
            && before.reaches(&range.first)
        {
            range.first = before.first.clone();
        }
        while let Some((first, _)) = self.by_first.range(&range.first..).next()
            && range.reaches(first)
        {
            let first = first.clone();
            let merged = self.by_first.remove(&first).expect("the key was just found");
            self.bytes -= merged.bytes();
            // If either range has no end, the union has none.
            range.end = range.end.zip(merged.end).map(|(one, other)| one.max(other));
        }
        self.bytes += range.bytes();
        self.by_first.insert(range.first.clone(), range);
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.at_or_before(key).is_some_and(|range| range.bounds().contains(key))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Range> {
        self.by_first.values()
    }

    pub(super) fn len(&self) -> usize {
        self.by_first.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_first.is_empty()
    }

    /// Returns the length of all bounds.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn at_or_before(&self, key: &Key) -> Option<&Range> {
        self.by_first.range(..=key).next_back().map(|(_, range)| range)
    }
}
