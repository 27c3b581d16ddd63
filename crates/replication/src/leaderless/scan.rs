//! Ranges of keys, and the pages in which a store returns them.

use std::ops::{Bound, RangeBounds};

use quorate_core::Bytes;

use super::Found;

/// A range of keys to read in the order of their bytes.
///
/// # Examples
///
/// ```
/// use quorate_replication::leaderless::Scan;
///
/// let last_ten = Scan::prefix("events/").reversed().limit(10);
/// assert_eq!(last_ten.end.unwrap(), "events0");
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Scan {
    /// The lowest key of the range.
    pub start: Bytes,
    /// The first key after the range, or `None` for no bound.
    pub end: Option<Bytes>,
    /// Whether the highest key comes first.
    pub is_reversed: bool,
    /// The maximum number of entries in one page. Zero counts as 1.
    pub limit: usize,
}

/// One part of the result of a [`Scan`].
///
/// A page also ends after 1,024 keys including deleted ones, after about 1 MiB, and where the
/// replicas change. **A short or empty page need not be the last one.**
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Page {
    /// The keys that have a value, in the order of the scan.
    pub entries: Vec<(Bytes, Found)>,
    /// The rest of the range, or `None` at its end.
    pub next: Option<Scan>,
}

impl Scan {
    /// Returns an ascending scan of `keys`.
    pub fn new(keys: impl RangeBounds<Bytes>) -> Self {
        let successor = |key: &Bytes| Bytes::from([key, &[0][..]].concat());
        let start = match keys.start_bound() {
            Bound::Included(key) => key.clone(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => Bytes::new(),
        };
        let end = match keys.end_bound() {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some(key.clone()),
            Bound::Unbounded => None,
        };
        Self { start, end, is_reversed: false, limit: PAGE_KEYS_MAX }
    }

    /// Returns an ascending scan of the keys that begin with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        // A prefix without a byte that can be raised extends to the last key.
        let end = prefix
            .iter()
            .rposition(|byte| *byte < u8::MAX)
            .map(|last| Bytes::from([&prefix[..last], &[prefix[last] + 1]].concat()));
        Self { start: Bytes::copy_from_slice(prefix), end, ..Self::new(..) }
    }

    /// Returns this scan in descending order.
    #[must_use]
    pub const fn reversed(mut self) -> Self {
        self.is_reversed = true;
        self
    }

    /// Returns this scan with at most `limit` entries in each page.
    #[must_use]
    pub const fn limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }

    /// Makes the scan stop at the boundary just below `key`, if that lies within its range.
    pub(super) fn stop_at(&mut self, key: Bytes) {
        if key <= self.start || !self.ends_after(&key) {
            return;
        }
        if self.is_reversed {
            self.start = key;
        } else {
            self.end = Some(key);
        }
    }

    /// Returns the keys that are left after `covered`, which is the first part of this scan.
    pub(super) fn after(&self, covered: &Self) -> Option<Self> {
        let rest = if self.is_reversed {
            Self { end: Some(covered.start.clone()), ..self.clone() }
        } else {
            Self { start: covered.end.clone()?, ..self.clone() }
        };
        if rest.is_empty() { None } else { Some(rest) }
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.ends_after(&self.start)
    }

    pub(super) fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| end > key)
    }

    /// Returns the length of both bounds.
    pub(super) fn bytes(&self) -> usize {
        self.start.len() + self.end.as_ref().map_or(0, Bytes::len)
    }
}

/// Other requests wait while a page is made, and its digests are sent to the peers.
pub(super) const PAGE_KEYS_MAX: usize = 1024;
