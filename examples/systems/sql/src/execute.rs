//! Runs statements in a transaction.

mod catalog;
mod define;
mod foreign_keys;
mod indexes;
mod inspect;
mod join;
mod outcome;
mod references;
mod scan;
mod select;
mod write;

use bytes::Bytes;

pub(crate) use self::catalog::{Inquiry, catalog_fields};
pub(crate) use self::define::define;
pub(crate) use self::inspect::{explain, explain_fields, range_fields, table_fields};
pub(crate) use self::inspect::{show_ranges, show_tables};
pub(crate) use self::outcome::{Outcome, ResultSet};
pub(crate) use self::references::References;
pub(crate) use self::write::Writer;
use crate::error::Result;
use crate::memory::Memory;
use crate::plan::{Plan, Selection, Span, Task};
use crate::protocol::Formats;
use crate::transaction::{FETCH_KEYS_MAX, Transaction};

pub(crate) async fn run(
    transaction: &mut Transaction,
    plan: &Plan,
    task: &Task,
    formats: &Formats,
) -> Result<Outcome> {
    let fields = plan.fields.clone().unwrap_or_default();
    let mut rows = ResultSet::new(fields, formats, &transaction.node.memory);
    let count = match task {
        Task::Select(selection) => {
            select::select(transaction, selection, plan.weight, &mut rows).await?;
            rows.count()
        }
        Task::Insert(insertion) => {
            let mut writer = Writer::new(transaction, &insertion.table)?;
            let count = writer.insert_all(insertion, plan.weight, &mut rows).await?;
            writer.finish().await?;
            count
        }
        Task::Change(change) => {
            let mut writer = Writer::new(transaction, &change.search.table)?;
            let count = writer.change_all(change, plan.weight, &mut rows).await?;
            writer.finish().await?;
            count
        }
    };
    let rows = plan.fields.is_some().then_some(rows);
    Ok(Outcome { count: Some(count), rows, ..Outcome::new(task.verb()) })
}

/// Runs a `SELECT` without `FROM`, which needs no transaction.
pub(crate) fn run_without_table(
    memory: &Memory,
    plan: &Plan,
    selection: &Selection,
    formats: &Formats,
) -> Result<Outcome> {
    let mut rows = ResultSet::new(plan.fields.clone().unwrap_or_default(), formats, memory);
    select::select_constants(selection, &mut rows, memory)?;
    Ok(Outcome { count: Some(rows.count()), ..Outcome::with_rows("SELECT", rows) })
}

/// Returns the rows that `task` will fetch first.
pub(crate) fn first_keys(task: &Task) -> Vec<Bytes> {
    if let Task::Insert(insertion) = task {
        let rows = insertion.rows.iter().take(FETCH_KEYS_MAX).map(|row| insertion.complete(row));
        return rows.flat_map(|row| write::unique_keys(&insertion.table, &row)).collect();
    }
    let spans = task.search().into_iter().flat_map(|search| &search.spans);
    spans.take(FETCH_KEYS_MAX).map_while(Span::key).cloned().collect()
}
