//! Runs inner joins. The rows of the earlier tables wait in memory, while the next table is read.

use std::collections::BTreeMap;

use super::scan::Scan;
use super::select::{Output, hold};
use crate::error::Result;
use crate::expr::{Expr, satisfies};
use crate::plan::JoinStep;
use crate::transaction::Transaction;
use crate::value::{Value, row_bytes};

/// Rows, by the value that a row of the next table must have to match them.
#[derive(Default)]
struct Groups {
    rows: BTreeMap<Value, Vec<Vec<Value>>>,
    bytes: usize,
}

pub(super) async fn join(
    transaction: &mut Transaction,
    steps: &[JoinStep],
    weight: usize,
    output: &mut Output<'_>,
) -> Result<()> {
    let mut memory = transaction.node.memory.empty_reservation();
    // The first table is joined with one row without columns.
    let mut earlier = Groups::default();
    earlier.add(Vec::new(), &steps[0])?;

    for (position, step) in steps.iter().enumerate() {
        let link = step.link.as_ref();
        let narrowed = link.filter(|_| earlier.rows.len() <= LOOKUPS_MAX);
        let narrowed =
            narrowed.map(|link| step.search.among(&link.own, earlier.rows.keys().cloned()));
        let mut scan = Scan::new(narrowed.as_ref().unwrap_or(&step.search), None, weight);

        let mut joined = Groups::default();
        while !earlier.rows.is_empty()
            && let Some(found) = scan.next(transaction).await?
        {
            let value = link_value(link.map(|link| &link.own), &found.row)?;
            for start in earlier.rows.get(&value).into_iter().flatten() {
                if output.is_complete() {
                    return Ok(());
                }
                let row = [&start[..], &found.row].concat();
                transaction.spend(weight + row.len()).await;
                match (satisfies(&row, &step.conditions)?, steps.get(position + 1)) {
                    (false, _) => {}
                    (true, Some(next)) => joined.add(row, next)?,
                    (true, None) => output.push(&row)?,
                }
                hold(&mut memory, earlier.bytes + joined.bytes)?;
            }
        }
        earlier = joined;
    }
    Ok(())
}

impl Groups {
    fn add(&mut self, row: Vec<Value>, next: &JoinStep) -> Result<()> {
        let value = link_value(next.link.as_ref().map(|link| &link.earlier), &row)?;
        // Null equals nothing.
        if !value.is_null() {
            self.bytes += value.bytes() + row_bytes(&row);
            self.rows.entry(value).or_default().push(row);
        }
        Ok(())
    }
}

/// Without a link, all rows have the same value, so each meets each.
fn link_value(side: Option<&Expr>, row: &[Value]) -> Result<Value> {
    side.map_or(Ok(Value::Bool(true)), |side| side.evaluate(row))
}

/// Up to this number of values are looked up in a key or an index. Above it, one scan is cheaper.
const LOOKUPS_MAX: usize = 1000;
