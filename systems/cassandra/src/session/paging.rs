//! Fills one page of a result, and tells the client where the next one begins.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::call::Answer;
use crate::error::Result;
use crate::packed::pack;
use crate::partition::Row;
use crate::plan::{Position, Select};
use crate::protocol::Rows;
use crate::value::bigint;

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

/// A page ends with the row that reaches this size.
const PAGE_BYTES: usize = 1 << 20;
