//! Rows and deletions of one partition key: the form of a write, and of each stored value.
//!
//! The version vectors of the store decide which values are obsolete. Timestamps decide between
//! the cells of the remaining siblings.

mod cell;
mod counter;
mod deletions;
mod format;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::deletions::Deletions;

pub(crate) use cell::Cell;
pub(crate) use deletions::Deletion;

/// A CRDT: merges commute, and may be repeated.
///
/// # Invariants
///
/// - Each row has cells, sorted by column and path.
/// - Each cell has a greater timestamp than the deletions of its row and of its collection.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Partition {
    /// By clustering key, in its sortable form.
    rows: BTreeMap<Bytes, Vec<Cell>>,
    deletions: Deletions,
}

/// A row with its live cells.
#[derive(Deserialize, Serialize)]
pub(crate) struct Row {
    pub(crate) key: Bytes,
    pub(crate) cells: Vec<Cell>,
}

/// The share of a write that goes to one key of the store.
pub(crate) struct Part {
    pub(crate) extent: Extent,
    pub(crate) cells: Partition,
}

pub(crate) enum Extent {
    Row(Bytes),
    /// A deletion of several rows.
    Range(Range<Bytes>),
}

impl Partition {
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
        row.append(&mut cells);
        cell::reconcile(row);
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
                cells.retain(|cell| {
                    let found = dead.binary_search_by_key(&cell.name(), Cell::name);
                    !found.is_ok_and(|index| dead[index] == *cell)
                });
            }
            !cells.is_empty()
        });
        for (range, deletion) in garbage.deletions.iter() {
            self.deletions.remove(range, deletion);
        }
    }

    pub(crate) fn retain_rows(&mut self, is_kept: impl Fn(&Bytes) -> bool) {
        self.rows.retain(|key, _| is_kept(key));
    }

    /// Gives the deletions of single rows the form [`only`], which replicas recognize without the
    /// schema.
    pub(crate) fn narrow_deletions(&mut self, is_one_row: impl Fn(&Range<Bytes>) -> bool) {
        for (range, deletion) in std::mem::take(&mut self.deletions).iter() {
            let range = if is_one_row(&range) { only(&range.start) } else { range };
            self.deletions.raise(range, deletion);
        }
    }

    /// Adds `offset` to all timestamps.
    pub(crate) fn shifted(self, offset: i64) -> Self {
        let mut shifted = Self::default();
        for (range, mut deletion) in self.deletions.iter() {
            deletion.timestamp = deletion.timestamp.saturating_add(offset);
            shifted.delete(range, deletion);
        }
        for (key, mut cells) in self.rows {
            for cell in &mut cells {
                cell.timestamp = cell.timestamp.saturating_add(offset);
            }
            shifted.write(key, cells);
        }
        shifted
    }

    /// Returns the parts that the store holds under separate keys.
    pub(crate) fn into_parts(self) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut rows: BTreeMap<Bytes, Self> = BTreeMap::new();
        for (range, deletion) in self.deletions.iter() {
            let mut cells = Self::default();
            cells.delete(range.clone(), deletion);
            if range == only(&range.start) {
                rows.insert(range.start, cells);
            } else {
                parts.push(Part { extent: Extent::Range(range), cells });
            }
        }
        for (key, cells) in self.rows {
            rows.entry(key.clone()).or_default().rows.insert(key, cells);
        }

        parts.extend(rows.into_iter().map(|(key, cells)| Part { extent: Extent::Row(key), cells }));
        parts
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

    /// Returns the rows that are live in the second `now`, in ascending order.
    pub(crate) fn into_rows(self, now: u64) -> impl DoubleEndedIterator<Item = Row> {
        self.rows.into_iter().filter_map(move |(key, mut cells)| {
            cells.retain(|cell| cell.is_live(now));
            (!cells.is_empty()).then_some(Row { key, cells })
        })
    }

    pub(crate) fn count_rows(&self, now: u64) -> usize {
        self.rows.values().filter(|cells| cells.iter().any(|cell| cell.is_live(now))).count()
    }

    /// Returns a row deletion for each row of `other` in which this partition deletes a cell.
    ///
    /// The results need no grace period, because the original deletion still stops late writes.
    pub(crate) fn shadow_on(&self, other: &Self) -> Self {
        let mut shadow = Self::default();
        for (key, cells) in &other.rows {
            if let Some(deletion) = self.deletions.at(key)
                && cells.iter().any(|cell| deletion.covers(cell))
            {
                shadow.delete(only(key), Deletion { made_at: 0, ..deletion });
            }
        }
        shadow
    }

    pub(crate) fn deleted_ranges(&self) -> impl Iterator<Item = Range<Bytes>> {
        self.deletions.iter().map(|(range, _)| range)
    }

    pub(crate) fn row_keys(&self) -> impl Iterator<Item = Bytes> {
        self.rows.keys().cloned()
    }

    /// Returns the greatest timestamp among the cells and the deletion of a row.
    pub(crate) fn last_timestamp(&self, key: &Bytes) -> Option<i64> {
        let cells = self.rows.get(key).into_iter().flatten().map(|cell| cell.timestamp);
        cells.chain(self.deletions.at(key).map(|deletion| deletion.timestamp)).max()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.deletions.iter().next().is_none()
    }

    pub(crate) fn has_values(&self) -> bool {
        self.rows.values().flatten().any(|cell| cell.value.is_some())
    }

    /// Returns the timestamp up to which all elements of a column are deleted.
    pub(crate) fn deleted_at(&self, row: &Bytes, column: u64) -> Option<i64> {
        let tombstone = self.column(row, column).first().filter(|cell| cell.deletes_column());
        let deletion = self.deletions.at(row).map(|deletion| deletion.timestamp);
        deletion.max(tombstone.map(|cell| cell.timestamp))
    }

    fn column(&self, row: &Bytes, column: u64) -> &[Cell] {
        self.rows.get(row).map_or(&[], |cells| cell::of_column(cells, column))
    }
}

impl Row {
    /// Returns the cell of a plain column, or the elements of a collection.
    pub(crate) fn column(&self, column: u64) -> &[Cell] {
        cell::of_column(&self.cells, column)
    }

    /// Returns about the size in a message.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.cells.iter().map(Cell::bytes).sum::<usize>()
    }
}

/// Returns the range that has `key`, and nothing else.
pub(crate) fn only(key: &Bytes) -> Range<Bytes> {
    key.clone()..[&key[..], &[0]].concat().into()
}

/// Returns whether one of the ascending, disjoint `ranges` has `key`.
pub(crate) fn is_within(ranges: &[Range<Bytes>], key: &Bytes) -> bool {
    let index = ranges.partition_point(|range| range.end <= *key);
    ranges.get(index).is_some_and(|range| range.contains(key))
}

/// The limit of a row, and of the writes of one request to one partition. Each is one value.
pub(crate) const VALUE_BYTES_MAX: usize = 1 << 20;
