//! A range of keys.

use std::fmt;
use std::ops::Bound;

use bytes::Bytes;

use crate::wire::Quoted;

/// The keys from `first` on, and before `end`. The default has all keys.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct KeyRange {
    /// The first key. The empty key comes before all others.
    pub first: Bytes,
    /// The first key after the range, or `None` if the range has no end.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// Returns whether `key` is in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.first[..] <= *key && self.end.as_ref().is_none_or(|end| *key < end[..])
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.contains(&self.first)
    }

    /// Returns bounds for which no `BTreeMap` panics, also if the range ends before it begins.
    pub(super) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = match &self.end {
            Some(end) => Bound::Excluded(&end.max(&self.first)[..]),
            None => Bound::Unbounded,
        };
        (Bound::Included(&self.first), end)
    }

    pub(super) fn bytes(&self) -> usize {
        self.first.len() + self.end.as_ref().map_or(0, Bytes::len)
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..", Quoted(&self.first))?;
        self.end.as_ref().map_or(Ok(()), |end| Quoted(end).fmt(f))
    }
}
