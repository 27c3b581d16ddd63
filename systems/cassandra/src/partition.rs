//! The rows of one partition key: one value of a store, and also the form of a write.
//!
//! The version vectors of the store decide which values are obsolete. Timestamps decide between
//! the cells of the remaining siblings.

mod cell;
mod deletions;
mod format;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quorate_core::{DecodeError, Wire as _};
use serde::{Deserialize, Serialize};

use self::deletions::Deletions;

pub(crate) use cell::Cell;
pub(crate) use deletions::Deletion;

/// A CRDT: merges commute, and may be repeated.
///
/// # Invariants
///
/// - Each row has cells, sorted by column.
/// - Each cell has a greater timestamp than the deletion that covers its row.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Partition {
    /// By clustering key, in its sortable form.
    rows: BTreeMap<Bytes, Vec<Cell>>,
    deletions: Deletions,
}

/// The rows that a read asks for.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Slice {
    /// Ascending and disjoint.
    pub(crate) ranges: Vec<Range<Bytes>>,
    pub(crate) is_reversed: bool,
    pub(crate) max_rows: usize,
    /// The second since 1970 at which cells must be live.
    pub(crate) now: u64,
}

/// A row with its live cells.
#[derive(Deserialize, Serialize)]
pub(crate) struct Row {
    pub(crate) key: Bytes,
    pub(crate) cells: Vec<Cell>,
}

impl Partition {
    pub(crate) fn from_siblings(siblings: &[Bytes]) -> Result<Self, DecodeError> {
        let mut merged = Self::default();
        for sibling in siblings {
            merged.merge(Self::decode(&mut sibling.clone())?);
        }
        Ok(merged)
    }

    pub(crate) fn merge(&mut self, other: Self) {
        if self.is_empty() {
            *self = other;
            return;
        }
        for (range, deletion) in other.deletions.iter() {
            self.delete(range, deletion);
        }
        for (key, cells) in other.rows {
            self.write(key, cells);
        }
    }

    pub(crate) fn write(&mut self, key: Bytes, mut cells: Vec<Cell>) {
        if let Some(deletion) = self.deletions.at(&key) {
            cells.retain(|cell| !deletion.covers(cell));
        }
        if cells.is_empty() {
            return;
        }
        let row = self.rows.entry(key).or_default();
        for cell in cells {
            match row.binary_search_by_key(&cell.column, |it| it.column) {
                Ok(index) if cell.supersedes(&row[index]) => row[index] = cell,
                Ok(_) => {}
                Err(index) => row.insert(index, cell),
            }
        }
    }

    /// Deletes a row, a range of rows, or the whole partition.
    pub(crate) fn delete(&mut self, range: Range<Bytes>, deletion: Deletion) {
        if range.is_empty() {
            return;
        }
        let mut emptied = Vec::new();
        for (key, cells) in self.rows.range_mut(range.clone()) {
            cells.retain(|cell| !deletion.covers(cell));
            if cells.is_empty() {
                emptied.push(key.clone());
            }
        }
        for key in emptied {
            self.rows.remove(&key);
        }
        self.deletions.raise(range, deletion);
    }

    /// Removes exactly the tombstones and cells that `garbage` has.
    pub(crate) fn purge(&mut self, garbage: &Self) {
        self.rows.retain(|key, cells| {
            if let Some(dead) = garbage.rows.get(key) {
                cells.retain(|cell| !dead.contains(cell));
            }
            !cells.is_empty()
        });
        for (range, deletion) in garbage.deletions.iter() {
            self.deletions.remove(range, deletion);
        }
    }

    /// Returns the tombstones and expired cells that were dead in the second `cutoff`.
    pub(crate) fn into_garbage(self, cutoff: u64) -> Self {
        let mut garbage = Self::default();
        for (range, deletion) in self.deletions.iter().filter(|(_, it)| it.made_at <= cutoff) {
            garbage.delete(range, deletion);
        }
        for (key, mut cells) in self.rows {
            cells.retain(|cell| cell.has_ended(cutoff));
            garbage.write(key, cells);
        }
        garbage
    }

    pub(crate) fn read(&self, slice: &Slice) -> Vec<Row> {
        let ranges = slice.ranges.iter().filter(|range| !range.is_empty());
        let rows = ranges.flat_map(|range| self.rows.range(range.clone()));
        let live = rows.filter_map(|(key, cells)| {
            let cells: Vec<_> = cells.iter().filter(|it| it.is_live(slice.now)).cloned().collect();
            (!cells.is_empty()).then(|| Row { key: key.clone(), cells })
        });
        if slice.is_reversed {
            live.rev().take(slice.max_rows).collect()
        } else {
            live.take(slice.max_rows).collect()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.deletions.iter().next().is_none()
    }

    pub(crate) fn has_values(&self) -> bool {
        self.rows.values().flatten().any(|cell| cell.value.is_some())
    }
}

/// Each write rewrites its partition, and sends all of it to the other replicas.
pub(crate) const PARTITION_BYTES_MAX: usize = 1 << 20;
