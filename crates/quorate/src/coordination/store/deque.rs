//! A queue whose clones share their items.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Items in the order of their arrival, stored as a sequence. A clone copies one pointer for each
/// chunk.
///
/// # Invariants
///
/// No chunk is empty, and all except the first and the last one are full.
#[derive(Clone, Debug)]
pub(super) struct Deque<T> {
    chunks: VecDeque<Arc<VecDeque<T>>>,
    len: usize,
}

impl<T: Clone> Deque<T> {
    pub(super) fn push_back(&mut self, item: T) {
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK_ITEMS => Arc::make_mut(last).push_back(item),
            _ => self.chunks.push_back(Arc::new(VecDeque::from([item]))),
        }
        self.len += 1;
    }

    pub(super) fn pop_back(&mut self) -> Option<T> {
        let last = Arc::make_mut(self.chunks.back_mut()?);
        let item = last.pop_back();
        if last.is_empty() {
            self.chunks.pop_back();
        }
        self.len -= 1;
        item
    }

    pub(super) fn pop_front(&mut self) -> Option<T> {
        let first = Arc::make_mut(self.chunks.front_mut()?);
        let item = first.pop_front();
        if first.is_empty() {
            self.chunks.pop_front();
        }
        self.len -= 1;
        item
    }
}

impl<T> Deque<T> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn front(&self) -> Option<&T> {
        self.chunks.front()?.front()
    }

    /// Returns the last of the items at the front for which `is_earlier` holds.
    pub(super) fn last_where(&self, is_earlier: impl Fn(&T) -> bool) -> Option<&T> {
        let newest = self.chunks.back()?.back()?;
        if is_earlier(newest) {
            return Some(newest);
        }
        let begun = self.chunks.partition_point(|chunk| chunk.front().is_some_and(&is_earlier));
        let chunk = &self.chunks[begun.checked_sub(1)?];
        chunk.get(chunk.partition_point(is_earlier) - 1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// Skips the items at the front for which `is_earlier` holds, by a binary search.
    pub(super) fn iter_after(&self, is_earlier: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
        let skipped = self.chunks.partition_point(|chunk| chunk.back().is_some_and(&is_earlier));
        let chunks = self.chunks.range(skipped..);
        chunks.flat_map(move |chunk| chunk.range(chunk.partition_point(&is_earlier)..))
    }
}

impl<T> Default for Deque<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), len: 0 }
    }
}

impl<T: PartialEq> PartialEq for Deque<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for Deque<T> {}

impl<T: Serialize> Serialize for Deque<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut sequence = serializer.serialize_seq(Some(self.len))?;
        for item in self.iter() {
            sequence.serialize_element(item)?;
        }
        sequence.end()
    }
}

impl<'de, T: Clone + Deserialize<'de>> Deserialize<'de> for Deque<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::from_iter)
    }
}

impl<T: Clone> FromIterator<T> for Deque<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut deque = Self::default();
        for item in items {
            deque.push_back(item);
        }
        deque
    }
}

/// The first change after a clone copies up to so many items.
const CHUNK_ITEMS: usize = 1024;
