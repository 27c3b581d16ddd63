//! The value of one column in one row, or one element of a collection.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Cell {
    /// [`Self::ROW_MARKER`], or a result of [`Self::column_at`].
    pub(crate) column: u64,
    /// Names an element of a collection, or a shard of a counter. A tombstone without a path
    /// deletes these too.
    pub(crate) path: Bytes,
    pub(crate) timestamp: i64,
    /// `None` in a tombstone.
    pub(crate) value: Option<Bytes>,
    /// The second since 1970 in which the value expires, or the tombstone was made.
    pub(crate) ends_at: Option<u64>,
}

impl Cell {
    /// An `INSERT` writes this hidden column, so that its row exists without other cells.
    pub(crate) const ROW_MARKER: u64 = 0;

    /// Returns the number of the regular column with this index.
    pub(crate) const fn column_at(index: usize) -> u64 {
        index as u64 + 1
    }

    pub(super) const fn name(&self) -> (u64, &Bytes) {
        (self.column, &self.path)
    }

    pub(super) fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.path.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    pub(super) fn deletes_column(&self) -> bool {
        self.path.is_empty() && self.value.is_none()
    }

    pub(super) fn is_live(&self, now: u64) -> bool {
        self.value.is_some() && !self.has_ended(now)
    }

    pub(super) fn has_ended(&self, now: u64) -> bool {
        self.ends_at.is_some_and(|end| end <= now)
    }

    /// A total order, so that arrival never decides: the greater timestamp wins, then a tombstone,
    /// then the greater bytes, and then a TTL, because `None < Some`.
    fn rank(&self) -> (i64, bool, &Option<Bytes>, Option<u64>) {
        (self.timestamp, self.value.is_none(), &self.value, self.ends_at)
    }
}

/// Sorts the cells of a row, and drops those that others replace or delete.
pub(super) fn reconcile(cells: &mut Vec<Cell>) {
    cells.sort_by(|left, right| {
        left.name().cmp(&right.name()).then_with(|| right.rank().cmp(&left.rank()))
    });
    cells.dedup_by(|loser, winner| loser.name() == winner.name());

    // The tombstone of a column precedes its elements.
    let mut deleted = None;
    cells.retain(|cell| {
        if cell.deletes_column() {
            deleted = Some((cell.column, cell.timestamp));
            return true;
        }
        deleted
            .is_none_or(|(column, timestamp)| cell.column != column || cell.timestamp > timestamp)
    });
}

pub(super) fn of_column(cells: &[Cell], column: u64) -> &[Cell] {
    let start = cells.partition_point(|cell| cell.column < column);
    let end = cells.partition_point(|cell| cell.column <= column);
    &cells[start..end]
}

const OVERHEAD_BYTES: usize = 24;
