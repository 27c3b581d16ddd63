//! Fills one page of a result, and tells the client where the next one begins.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::Result;
use crate::operation::Answer;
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
            let values = self.select.project(routing_key, &row, self.now);
            let values = values.ok_or_else(Answer::unexpected)?;
            if self.ends_before(&values) {
                self.rows.paging_state = self.last.as_ref().map(pack);
                return Ok(ControlFlow::Break(()));
            }

            self.rows.push(values)?;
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

    /// A page has the requested number of rows, unless they exceed the limit of a result.
    fn ends_before(&self, values: &[Option<Bytes>]) -> bool {
        let Some(size) = self.size else { return false };
        let lengths = values.len() * size_of::<i32>();
        let bytes = lengths + values.iter().flatten().map(Bytes::len).sum::<usize>();
        let overflows = self.rows.count() > 0 && self.rows.bytes() + bytes > Rows::BYTES_MAX;
        self.rows.count() >= size || overflows
    }
}
