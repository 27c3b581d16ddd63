//! Counters, a CRDT with one cell for each writer: its *shard*.
//!
//! A shard holds the running total of its writer, who raises the timestamp with each change. The
//! usual merge of cells therefore keeps the latest totals, and the usual tombstones delete them.

use bytes::Bytes;

use super::{Cell, Partition, Row};

impl Partition {
    /// Adds `amount` to the total that this partition has for `shard`, and writes the sum there.
    /// The returned cell wins against all cells and tombstones that the row has here and in `read`.
    pub(crate) fn increment(
        &mut self,
        row: &Bytes,
        mut shard: Cell,
        amount: i64,
        read: &Self,
    ) -> Cell {
        let deleted_at = read.deleted_at(row, shard.column);
        let own = self.column(row, shard.column).iter().find(|cell| cell.path == shard.path);
        let total = match own {
            // `None < Some`
            Some(own) if Some(own.timestamp) > deleted_at => total(own),
            _ => 0,
        };

        if let Some(last) = self.last_timestamp(row).max(deleted_at) {
            shard.timestamp = shard.timestamp.max(last.saturating_add(1));
        }
        shard.value = Some(Bytes::copy_from_slice(&total.wrapping_add(amount).to_be_bytes()));
        self.write(row.clone(), vec![shard.clone()]);
        shard
    }
}

impl Row {
    /// Returns the sum of the shards. It wraps around, as in Cassandra.
    pub(crate) fn counter(&self, column: u64) -> Option<i64> {
        self.column(column).iter().map(total).reduce(i64::wrapping_add)
    }
}

fn total(shard: &Cell) -> i64 {
    let bytes = shard.value.as_deref().and_then(<[u8]>::first_chunk);
    bytes.map_or(0, |bytes| i64::from_be_bytes(*bytes))
}
