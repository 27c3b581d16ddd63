//! Ranges of keys.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::coordination::Refused;

/// One key, or a range of keys in the order of their bytes. Each `&str` or `&[u8]` converts to the
/// first kind.
///
/// # Examples
///
/// ```
/// use quorate::coordination::Keys;
///
/// // A prefix is the range up to the next prefix of the same length: `0` follows `/` in ASCII.
/// assert_eq!(Keys::prefix("jobs/"), Keys::range("jobs/", "jobs0"));
/// ```
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Keys {
    pub(crate) first: Bytes,
    /// The first key after the range, or `None` if the range has no end.
    pub(crate) end: Option<Bytes>,
}

impl Keys {
    /// Returns the keys that begin with `prefix`. With an empty prefix, these are all keys.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        // The end is the prefix with its last byte raised by one. Bytes of 0xff cannot be raised,
        // and are cut off first. If no byte remains, the range has no end.
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map(|last| {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            Bytes::from(end)
        });
        Self { first: copy(prefix), end }
    }

    /// Returns the keys from `first` on that are less than `end`. There may be none.
    pub fn range(first: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self { first: copy(first), end: Some(copy(end)) }
    }

    /// Returns `first` and all greater keys.
    pub fn since(first: impl AsRef<[u8]>) -> Self {
        Self { first: copy(first), end: None }
    }

    /// Returns all keys.
    #[must_use]
    pub const fn all() -> Self {
        Self { first: Bytes::new(), end: None }
    }

    /// Refuses the empty key. Ranges may begin with it.
    pub(crate) fn check(&self) -> Result<(), Refused> {
        if self.first.is_empty() && self.is_one() { Err(Refused::EmptyKey) } else { Ok(()) }
    }

    /// Returns whether this is a single key: the range ends at that key followed by a zero byte.
    pub(crate) fn is_one(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end.strip_suffix(&[0]) == Some(&self.first))
    }

    /// Returns bounds whose end is never before their start, because maps panic at those.
    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let first = &self.first[..];
        let end = match &self.end {
            Some(end) => Bound::Excluded(Ord::max(first, &end[..])),
            None => Bound::Unbounded,
        };
        (Bound::Included(first), end)
    }

    /// Returns those of these keys that are greater than `key`.
    pub(crate) fn after(&self, key: &[u8]) -> Self {
        Self { first: Bytes::from([key, &[0]].concat()), end: self.end.clone() }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        &self.first[..] <= key && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Returns a prefix that all these keys have: the bytes that `first` and `end` share.
    pub(crate) fn common_prefix(&self) -> Bytes {
        let Some(end) = &self.end else { return Bytes::new() };
        let pairs = self.first.iter().zip(end.iter());
        let length = pairs.take_while(|(left, right)| left == right).count();
        self.first.slice(..length)
    }
}

impl<K: AsRef<[u8]>> From<K> for Keys {
    fn from(key: K) -> Self {
        // The next possible key is this one followed by a zero byte.
        let end = Bytes::from([key.as_ref(), &[0]].concat());
        Self { first: copy(key), end: Some(end) }
    }
}

impl From<&Self> for Keys {
    fn from(keys: &Self) -> Self {
        keys.clone()
    }
}

pub(crate) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
