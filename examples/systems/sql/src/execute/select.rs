//! Runs `SELECT`: aggregates, `DISTINCT`, `ORDER BY`, `OFFSET` and `LIMIT`, in this order.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::join::join;
use super::outcome::{self, ResultSet};
use super::scan::Scan;
use crate::error::{Code, Result};
use crate::expr::{Accumulator, Expr};
use crate::memory::{Memory, Reservation};
use crate::plan::{Input, Selection, SortKey};
use crate::transaction::Transaction;
use crate::value::{Value, row_bytes};

pub(super) async fn select(
    transaction: &mut Transaction,
    selection: &Selection,
    weight: usize,
    result: &mut ResultSet,
) -> Result<()> {
    let mut output = Output::new(selection, result, &transaction.node.memory);
    let search = match &selection.input {
        Input::Table(search) => search,
        Input::Join(steps) => {
            Box::pin(join(transaction, steps, weight, &mut output)).await?;
            return output.finish();
        }
        Input::Constant { .. } => {
            return select_constants(selection, result, &transaction.node.memory);
        }
    };

    let reads_all = selection.aggregates.is_some() || !selection.order.is_empty();
    let mut scan = Scan::new(search, output.end().filter(|_| !reads_all), weight);
    while !output.is_complete()
        && let Some(found) = scan.next(transaction).await?
    {
        output.push(&found.row)?;
    }
    output.finish()
}

pub(super) fn select_constants(
    selection: &Selection,
    result: &mut ResultSet,
    memory: &Memory,
) -> Result<()> {
    let mut output = Output::new(selection, result, memory);
    if matches!(selection.input, Input::Constant { has_row: true }) && !output.is_complete() {
        output.push(&[])?;
    }
    output.finish()
}

/// Evaluates `outputs` for `row`, and stops as soon as they are too large.
pub(super) fn project(outputs: &[Expr], row: &[Value]) -> Result<Vec<Value>> {
    let mut values = Vec::with_capacity(outputs.len());
    let mut bytes = 0;
    for output in outputs {
        let value = output.evaluate(row)?;
        bytes += value.bytes();
        if bytes > outcome::BYTES_MAX {
            let message = format!("a row of a result has more than {} bytes", outcome::BYTES_MAX);
            return Err(Code::LimitExceeded.error(message));
        }
        values.push(value);
    }
    Ok(values)
}

/// Reserves the memory of the rows that a statement holds before it can answer.
pub(super) fn hold(memory: &mut Reservation, bytes: usize) -> Result<()> {
    if bytes > HELD_BYTES_MAX {
        return Err(Code::LimitExceeded.error(format!(
            "a statement needs more than {} MiB to sort, join or collect rows: let it select fewer",
            HELD_BYTES_MAX >> 20
        )));
    }
    memory.resize(bytes)
}

pub(super) struct Output<'a> {
    selection: &'a Selection,
    result: &'a mut ResultSet,
    accumulators: Vec<Accumulator<'a>>,
    accumulated_bytes: usize,
    skipped: usize,
    seen: BTreeSet<Vec<Value>>,
    seen_bytes: usize,
    unsorted: Vec<Vec<Value>>,
    unsorted_bytes: usize,
    memory: Reservation,
}

impl<'a> Output<'a> {
    fn new(selection: &'a Selection, result: &'a mut ResultSet, memory: &Memory) -> Self {
        let aggregates = selection.aggregates.iter().flatten();
        let accumulators: Vec<Accumulator<'_>> = aggregates.map(Accumulator::new).collect();
        Self {
            selection,
            result,
            accumulated_bytes: accumulators.iter().map(Accumulator::bytes).sum(),
            accumulators,
            skipped: 0,
            seen: BTreeSet::new(),
            seen_bytes: 0,
            unsorted: Vec::new(),
            unsorted_bytes: 0,
            memory: memory.empty_reservation(),
        }
    }

    pub(super) fn push(&mut self, input: &[Value]) -> Result<()> {
        if self.selection.aggregates.is_none() {
            return self.add_row(input);
        }
        for accumulator in &mut self.accumulators {
            self.accumulated_bytes -= accumulator.bytes();
            accumulator.add(input)?;
            self.accumulated_bytes += accumulator.bytes();
            hold(&mut self.memory, self.accumulated_bytes)?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<()> {
        if self.selection.aggregates.is_some() && !self.is_complete() {
            let totals: Vec<Value> = self.accumulators.drain(..).map(Accumulator::finish).collect();
            self.add_row(&totals)?;
        }
        self.sort();
        for row in std::mem::take(&mut self.unsorted) {
            self.emit(&row)?;
        }
        Ok(())
    }

    pub(super) fn is_complete(&self) -> bool {
        Some(self.result.count()) == self.selection.limit
    }

    /// Returns the number of rows up to the last one of the result.
    fn end(&self) -> Option<usize> {
        self.selection.limit.map(|limit| limit.saturating_add(self.selection.offset))
    }

    fn add_row(&mut self, input: &[Value]) -> Result<()> {
        let row = project(&self.selection.outputs, input)?;
        if self.selection.is_distinct && !self.record_distinct(&row) {
            return Ok(());
        }
        if self.selection.order.is_empty() {
            self.emit(&row)?;
        } else {
            self.unsorted_bytes += row_bytes(&row);
            self.unsorted.push(row);
            // With a limit, memory depends on that limit and not on the table.
            if self.end().is_some_and(|end| self.unsorted.len() / 2 > end) {
                self.sort();
            }
        }
        hold(&mut self.memory, self.seen_bytes + self.unsorted_bytes)
    }

    /// Returns whether no earlier row was equal.
    fn record_distinct(&mut self, row: &[Value]) -> bool {
        let mut comparable = row.to_vec();
        for (value, field) in comparable.iter_mut().zip(self.result.fields.iter()) {
            if field.data_type.is_char() {
                *value = value.clone().trimmed();
            }
        }
        let bytes = row_bytes(&comparable);
        let is_first = self.seen.insert(comparable);
        if is_first {
            self.seen_bytes += bytes;
        }
        is_first
    }

    /// Sorts the rows, and drops those after the limit.
    fn sort(&mut self) {
        let order = &self.selection.order;
        self.unsorted.sort_by(|left, right| {
            let mut orderings = order.iter().map(|key| compare(*key, left, right));
            orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
        });
        self.unsorted.truncate(self.end().unwrap_or(usize::MAX));
        self.unsorted_bytes = self.unsorted.iter().map(|row| row_bytes(row)).sum();
    }

    fn emit(&mut self, row: &[Value]) -> Result<()> {
        if self.skipped < self.selection.offset {
            self.skipped += 1;
            return Ok(());
        }
        self.result.push(row)
    }
}

fn compare(key: SortKey, left: &[Value], right: &[Value]) -> Ordering {
    let (left, right) = (&left[key.output], &right[key.output]);
    let ascending = match (left, right) {
        (Value::Text(left), Value::Text(right)) if key.is_char => {
            left.trim_end_matches(' ').cmp(right.trim_end_matches(' '))
        }
        _ => left.cmp(right),
    };
    // Null is the greatest value.
    let has_null = left.is_null() || right.is_null();
    let is_reversed = if has_null { key.has_nulls_first } else { key.is_descending };
    if is_reversed { ascending.reverse() } else { ascending }
}

const HELD_BYTES_MAX: usize = 128 << 20;
