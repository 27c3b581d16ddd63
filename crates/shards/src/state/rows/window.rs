//! Issues timestamps from memory, below a replicated ceiling.
//!
//! The stored oracle has the ceiling as its last timestamp. A new leader and a `Tick` therefore
//! continue above all timestamps that a window may have issued.

use bytes::Bytes;
use quorate::ClientError;
use quorate_clocks::Timestamp;
use quorate_consensus::Term;
use quorate_core::{DecodeError, Wall};
use quorate_transactions::percolator::{Cells as _, Change};

use super::StoredRows;
use crate::transactions::rows::{ORACLE_CELL, Oracle};

#[derive(Default)]
pub(super) struct Window {
    /// The term of the entry that has raised the ceiling. Only its leader uses the window.
    term: Term,
    last_issued: u64,
    ceiling: u64,
}

impl Window {
    /// Returns `None` if the next timestamp needs a write.
    pub(super) fn issue(
        &mut self,
        rows: &StoredRows<'_>,
        key: &Bytes,
        wall: Wall,
    ) -> Result<Option<Timestamp>, ClientError> {
        let Some(stored) = load(rows, key)?.filter(|stored| self.is_valid(rows, stored)) else {
            return Ok(None);
        };

        let mut oracle = Oracle { last: self.last_issued, ..stored };
        oracle.tick(wall);
        if oracle.last > self.ceiling {
            return Ok(None);
        }
        self.last_issued = oracle.last;
        Ok(Some(Timestamp::from_u64(oracle.last)))
    }

    pub(super) fn raise_ceiling(
        &mut self,
        rows: &mut StoredRows<'_>,
        key: &Bytes,
        ceiling: Timestamp,
    ) -> Result<(), ClientError> {
        // The oracle must be able to tick after any ceiling.
        let ceiling = ceiling.min(Timestamp::floor(Wall(u64::MAX))).as_u64();
        // The first `Tick` creates the oracle, and fixes the kind of its clock.
        let Some(stored) = load(rows, key)? else { return Ok(()) };
        if stored.is_bound || ceiling <= stored.last {
            return Ok(());
        }

        let last_issued = self.last_issued(rows, &stored);
        *self = Self { term: rows.fence().term, last_issued, ceiling };

        let cell = Oracle { last: ceiling, ..stored }.to_cell().freeze();
        rows.change(
            key,
            vec![Change { name: Bytes::from_static(&ORACLE_CELL), value: Some(cell) }],
        );
        Ok(())
    }

    /// Returns the oracle as a snapshot sees it: all later timestamps are above its last one.
    pub(super) fn oracle(
        &self,
        rows: &StoredRows<'_>,
        key: &Bytes,
    ) -> Result<Option<Oracle>, ClientError> {
        Ok(load(rows, key)?
            .map(|stored| Oracle { last: self.last_issued(rows, &stored), ..stored }))
    }

    fn last_issued(&self, rows: &StoredRows<'_>, stored: &Oracle) -> u64 {
        if self.is_valid(rows, stored) { self.last_issued } else { stored.last }
    }

    fn is_valid(&self, rows: &StoredRows<'_>, stored: &Oracle) -> bool {
        // The leader of another term may have issued every timestamp of the window.
        let is_same_leader = self.term == rows.fence().term;
        // A `Tick` issues a timestamp above the ceiling.
        is_same_leader && self.ceiling == stored.last
    }
}

fn load(rows: &StoredRows<'_>, key: &Bytes) -> Result<Option<Oracle>, ClientError> {
    let row = rows.row(key);
    let Some(cell) = row.get(&ORACLE_CELL) else { return Ok(None) };
    let unreadable = || row.unreadable(&DecodeError::Mismatch { field: "oracle" });
    Oracle::from_cell(&cell).map(Some).ok_or_else(unreadable)
}
