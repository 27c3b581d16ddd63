//! Entries, and batches of them that share their memory.

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

use quorate_clocks::Generation;
use quorate_core::Bytes;

use super::horizon::Horizon;
use super::{Index, Position};

/// The data of one append, with its position.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Entry {
    /// The index in the log.
    pub index: Index,
    /// The generation of the primary that appended the entry.
    pub generation: Generation,
    /// The data, which may be empty.
    pub data: Bytes,
}

/// A slice of consecutive entries. Clones share its memory.
///
/// In a log that is [compacted by key](super#compaction-by-key), a run of removed entries appears
/// as one empty entry with the last index of the run.
#[derive(Clone, Default)]
pub struct Entries {
    batch: Arc<[Entry]>,
    range: Range<usize>,
    pub(super) horizon: Horizon,
}

impl Entry {
    /// Returns the entry that stands for the removed entries up to `last`, all of its generation.
    pub(super) const fn gap(last: Position) -> Self {
        Self { index: last.index, generation: last.generation, data: Bytes::new() }
    }

    /// Returns the generation and the index.
    #[must_use]
    pub const fn position(&self) -> Position {
        Position { generation: self.generation, index: self.index }
    }

    /// Returns the size of the entry as the limits count it: its data plus a fixed overhead.
    pub(super) const fn weight(&self) -> usize {
        self.data.len() + OVERHEAD_BYTES
    }
}

impl Entries {
    /// Returns the index up to which a compaction by key may have removed tombstones, or 0.
    ///
    /// If you read a log yourself, and the horizon has risen beyond your last entry since the
    /// previous read, you may have missed a deletion: discard your state and read from the start.
    #[must_use]
    pub const fn horizon(&self) -> Index {
        self.horizon.index
    }

    pub(super) fn with_horizon(self, horizon: Horizon) -> Self {
        Self { horizon, ..self }
    }

    /// Like `within`, but shortens a gap in which `range` ends, instead of dropping it. These
    /// entries must cover the start of `range`.
    pub(super) fn covering(&self, range: Range<Index>) -> Self {
        let last = range.end.previous();
        let found = self.within(range);
        if found.last_index() == last.min(self.last_index()) {
            return found;
        }

        let generation = self[self.partition_point(|entry| entry.index < last)].generation;
        let gap = Entry::gap(Position { generation, index: last });
        found.iter().cloned().chain([gap]).collect::<Self>().with_horizon(self.horizon)
    }

    /// Returns whether `entry`, which is one of these, may follow the index `previous`.
    pub(super) fn may_follow(&self, previous: Index, entry: &Entry) -> bool {
        entry.index == previous.next() || (entry.index > previous && self.is_gap(entry))
    }

    pub(super) const fn is_gap(&self, entry: &Entry) -> bool {
        self.horizon.is_compacted() && entry.data.is_empty()
    }

    /// Returns the entries whose indexes are in `range`.
    pub(super) fn within(&self, range: Range<Index>) -> Self {
        let end = self.partition_point(|entry| entry.index < range.end);
        let start = self[..end].partition_point(|entry| entry.index < range.start);
        self.slice(start..end)
    }

    /// Returns the first entries that fit into `max_bytes`, but at least one.
    pub(super) fn up_to(&self, max_bytes: usize) -> Self {
        let mut bytes = 0;
        for (count, entry) in self.iter().enumerate() {
            bytes += entry.weight();
            if bytes > max_bytes {
                return self.slice(0..count.max(1));
            }
        }
        self.clone()
    }

    pub(super) fn weight(&self) -> usize {
        self.iter().map(Entry::weight).sum()
    }

    /// Returns the index of the last entry, or 0.
    pub(super) fn last_index(&self) -> Index {
        self.last().map_or(Index(0), |entry| entry.index)
    }

    fn slice(&self, range: Range<usize>) -> Self {
        let range = self.range.start + range.start..self.range.start + range.end;
        Self { batch: Arc::clone(&self.batch), range, horizon: self.horizon }
    }
}

impl Deref for Entries {
    type Target = [Entry];

    fn deref(&self) -> &[Entry] {
        &self.batch[self.range.clone()]
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let batch: Arc<[Entry]> = entries.into_iter().collect();
        Self { range: 0..batch.len(), batch, horizon: Horizon::default() }
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(entries: Vec<Entry>) -> Self {
        Self { range: 0..entries.len(), batch: entries.into(), horizon: Horizon::default() }
    }
}

impl<'a> IntoIterator for &'a Entries {
    type Item = &'a Entry;
    type IntoIter = std::slice::Iter<'a, Entry>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        **self == **other && self.horizon == other.horizon
    }
}

impl Eq for Entries {}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

impl fmt::Display for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &**self {
            [] => f.write_str("none"),
            [only] => only.position().fmt(f),
            [first, .., last] => write!(f, "{}..{}", first.position(), last.position()),
        }
    }
}

/// The memory of an entry without data, so that limits also hold for empty entries.
pub(super) const OVERHEAD_BYTES: usize = 48;
