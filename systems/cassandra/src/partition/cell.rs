//! The value of one column in one row.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Cell {
    /// [`Self::ROW_MARKER`], or a result of [`Self::column_at`].
    pub(crate) column: u64,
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

    pub(super) fn supersedes(&self, other: &Self) -> bool {
        self.rank() > other.rank()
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
