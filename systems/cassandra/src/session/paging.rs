//! Fills one page of a result, and tells the client where the next one begins.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::call::Answer;
use crate::error::{Result, invalid};
use crate::packed::{pack, unpack};
use crate::partition::Row;
use crate::plan::Select;
use crate::protocol::Rows;
use crate::uuid::Uuid;
use crate::value::bigint;

/// A paging state: the last row that the client has. Every node can continue from it.
#[derive(Deserialize, Serialize)]
pub(crate) struct Position {
    table: Uuid,
    pub(super) routing_key: Bytes,
    pub(super) row_key: Bytes,
    /// The rest of the `LIMIT`.
    pub(super) remaining: usize,
}

pub(super) struct Page<'a> {
    select: &'a Select,
    size: Option<usize>,
    remaining: usize,
    now: u64,
    rows: Rows,
    last: Option<Position>,
    /// For `count(*)`, whose one row no limit and no page divides.
    counted: usize,
}

impl Position {
    pub(crate) fn decode(state: &[u8], select: &Select) -> Result<Self> {
        let position = unpack::<Self>(state);
        let position = position.filter(|it| it.table == select.table.id && it.remaining > 0);
        position.ok_or_else(foreign_state)
    }
}

impl<'a> Page<'a> {
    pub(super) fn new(select: &'a Select, size: Option<usize>, limit: usize, now: u64) -> Self {
        let rows = Rows::new(Arc::clone(&select.fields));
        Self { select, size, remaining: limit, now, rows, last: None, counted: 0 }
    }

    /// Adds the rows of the next partition. Breaks when the page is complete.
    pub(super) fn add(&mut self, routing_key: &Bytes, rows: Vec<Row>) -> Result<ControlFlow<()>> {
        if self.select.is_count() {
            self.counted += rows.len();
            return Ok(ControlFlow::Continue(()));
        }
        for row in rows {
            if self.is_full() {
                self.rows.paging_state = self.last.as_ref().map(pack);
                return Ok(ControlFlow::Break(()));
            }
            let values = self.select.project(routing_key, &row, self.now);
            self.rows.push(values.ok_or_else(Answer::unexpected)?)?;
            self.remaining -= 1;
            if self.remaining == 0 {
                return Ok(ControlFlow::Break(()));
            }
            self.last = Some(Position {
                table: self.select.table.id,
                routing_key: routing_key.clone(),
                row_key: row.key,
                remaining: self.remaining,
            });
        }
        Ok(ControlFlow::Continue(()))
    }

    pub(super) fn finish(mut self) -> Result<Rows> {
        if self.select.is_count() {
            self.rows.push([Some(bigint(self.counted.try_into().unwrap_or(i64::MAX)))])?;
        }
        Ok(self.rows)
    }

    /// Includes one more row than fits, which shows whether another page follows.
    pub(super) fn wanted_rows(&self) -> usize {
        match self.size {
            _ if self.select.is_count() => usize::MAX,
            Some(size) => self.remaining.min(size + 1 - self.rows.count()),
            None => self.remaining,
        }
    }

    fn is_full(&self) -> bool {
        self.size.is_some_and(|size| self.rows.count() >= size || self.rows.bytes() >= PAGE_BYTES)
    }
}

pub(super) fn foreign_state() -> crate::error::Error {
    invalid("the paging state does not belong to this query")
}

/// A page ends with the row that reaches this size.
const PAGE_BYTES: usize = 1 << 20;
