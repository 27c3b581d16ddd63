//! `SHOW TABLES`, `SHOW RANGES` and `EXPLAIN`, which show where rows live.

use std::sync::Arc;

use bytes::Bytes;
use quorate_shards::{KeyRange, RangeInfo};

use super::write::valid_key;
use super::{Outcome, ResultSet};
use crate::error::{Code, Result};
use crate::expr::Expr;
use crate::node::Node;
use crate::plan::{Field, Input, Insertion, JoinStep, Search, Selection, Span, Task};
use crate::protocol::Formats;
use crate::table::{Index, Table, key};
use crate::transaction::Transaction;
use crate::value::{DataType, Value};

pub(crate) fn table_fields() -> Arc<[Field]> {
    ["table_name", "columns", "primary_key"].map(|name| Field::new(name, DataType::Text)).into()
}

pub(crate) fn range_fields() -> Arc<[Field]> {
    Arc::new([
        Field::new("range", DataType::Bigint),
        Field::new("start_key", DataType::Text),
        Field::new("end_key", DataType::Text),
        Field::new("nodes", DataType::Text),
        Field::new("is_changing", DataType::Bool),
    ])
}

pub(crate) fn explain_fields() -> Arc<[Field]> {
    Arc::new([Field::new("QUERY PLAN", DataType::Text)])
}

pub(crate) async fn show_tables(
    transaction: &mut Transaction,
    formats: &Formats,
) -> Result<Outcome> {
    let mut rows = ResultSet::new(table_fields(), formats, &transaction.node.memory);
    for table in transaction.all_tables().await? {
        let columns = table.columns.iter().map(|it| format!("{} {}", it.name, it.data_type));
        let key = table.key.iter().map(|position| table.columns[*position].name.clone());
        rows.push(&[table.name.clone(), join(columns, ", "), join(key, ", ")].map(Value::text))?;
    }
    Ok(Outcome::with_rows("SHOW", rows))
}

pub(crate) async fn show_ranges(
    transaction: &mut Transaction,
    formats: &Formats,
) -> Result<Outcome> {
    let mut tables = transaction.tables_below(&[key::DEFINITIONS]).await?;
    tables.extend(transaction.tables_below(key::LATER_DEFINITIONS).await?);
    let describe = |key: &Bytes| Value::text(key::describe(key, &tables));
    let mut rows = ResultSet::new(range_fields(), formats, &transaction.node.memory);
    for range in ranges(&transaction.node).await? {
        rows.push(&[
            Value::Integer(range.id.0.into()),
            describe(&range.keys.start),
            range.keys.end.as_ref().map_or(Value::Null, describe),
            Value::text(nodes(&range)),
            Value::Bool(range.is_changing),
        ])?;
    }
    Ok(Outcome::with_rows("SHOW", rows))
}

pub(crate) async fn explain(node: &Node, task: &Task, formats: &Formats) -> Result<Outcome> {
    let ranges = ranges(node).await?;
    let mut lines = vec![task.verb().to_lowercase()];
    if let Task::Select(selection) = task {
        lines.extend(steps(selection));
        if let Input::Join(steps) = &selection.input {
            lines.extend(joins(steps, &ranges));
        }
    }
    if let Task::Insert(insertion) = task {
        lines.push(format!("write {}", insertion.table.name));
        lines.extend(places(&insertion.table, &new_keys(insertion), &ranges));
        for index in &insertion.table.indexes {
            lines.push(format!("write index {}", index.name));
            lines.extend(places(&insertion.table, &new_entries(insertion, index), &ranges));
        }
    }
    if let Some(search) = task.search() {
        lines.extend(reads(search, &ranges));
    }
    let mut rows = ResultSet::new(explain_fields(), formats, &node.memory);
    for line in lines {
        rows.push(&[Value::text(line)])?;
    }
    Ok(Outcome::with_rows("EXPLAIN", rows))
}

/// Returns the steps after the scan, the last one first.
fn steps(selection: &Selection) -> impl Iterator<Item = String> {
    let steps = [
        selection.limit.map(|limit| format!("limit {limit}")),
        (selection.offset > 0).then(|| format!("offset {}", selection.offset)),
        (!selection.order.is_empty()).then(|| "sort".to_owned()),
        selection.is_distinct.then(|| "distinct".to_owned()),
        selection.aggregates.is_some().then(|| "aggregate".to_owned()),
    ];
    steps.into_iter().flatten()
}

/// The spans of a linked table are an upper bound, because the earlier rows narrow them.
fn joins(steps: &[JoinStep], ranges: &[RangeInfo]) -> Vec<String> {
    let mut lines = reads(&steps[0].search, ranges);
    for JoinStep { search, link, .. } in &steps[1..] {
        lines.push(match link.as_ref().map(|link| &link.own) {
            Some(Expr::Column(column)) => {
                format!("join by equal values of {}", search.table.columns[*column].name)
            }
            Some(_) => "join by equal values".to_owned(),
            None => "join all pairs".to_owned(),
        });
        lines.extend(reads(search, ranges));
    }
    lines
}

fn reads(search: &Search, ranges: &[RangeInfo]) -> Vec<String> {
    let Search { table, index, spans, .. } = search;
    let heading = match index {
        Some(index) => format!("read {} by index {}", table.name, table.indexes[*index].name),
        None => format!("read {}", table.name),
    };
    [heading].into_iter().chain(places(table, spans, ranges)).collect()
}

fn new_keys(insertion: &Insertion) -> Vec<Span> {
    let table = &insertion.table;
    if table.key.is_empty() || insertion.draws.iter().any(|draw| table.key.contains(&draw.column)) {
        return vec![Span::Range(key::span(&key::rows(table.id)))];
    }
    let keys = insertion.rows.iter().filter_map(|row| valid_key(table, &insertion.complete(row)));
    keys.take(SPANS_MAX + 1).map(Span::Key).collect()
}

fn new_entries(insertion: &Insertion, index: &Index) -> Vec<Span> {
    let table = &insertion.table;
    let entry = |values: &Vec<Value>| {
        let row = insertion.complete(values);
        match valid_key(table, &row) {
            Some(key) => table.entry_of(index, &row, &key).ok(),
            None => table.unique_entry_of(index, &row).ok()?,
        }
    };
    let entries: Option<Vec<Bytes>> =
        insertion.rows.iter().take(SPANS_MAX + 1).map(entry).collect();
    match entries.filter(|_| insertion.draws.iter().all(|it| !index.columns.contains(&it.column))) {
        Some(entries) => entries.into_iter().map(Span::Key).collect(),
        None => vec![Span::Range(key::span(&key::rows(index.id)))],
    }
}

fn places(table: &Table, spans: &[Span], ranges: &[RangeInfo]) -> Vec<String> {
    let mut lines = Vec::new();
    for span in spans.iter().take(SPANS_MAX) {
        lines.push(match span {
            Span::Key(key) => format!("  key {}", table.describe_key(key)),
            Span::Range(keys) => format!("  span {}", describe_span(table, keys)),
        });
        let holds_span = |range: &&RangeInfo| match span {
            Span::Key(key) => range.keys.contains(key),
            Span::Range(keys) => range.keys.overlaps(keys),
        };
        for range in ranges.iter().filter(holds_span) {
            lines.push(format!("    range {} on nodes {}", range.id.0, nodes(range)));
        }
    }
    match spans.len() {
        0 => lines.push("  no keys".to_owned()),
        1..=SPANS_MAX => {}
        _ => lines.push("  and further keys".to_owned()),
    }
    lines
}

fn describe_span(table: &Table, keys: &KeyRange) -> String {
    let start = table.describe_key(&keys.start);
    match &keys.end {
        Some(end) if key::owner(end) == key::owner(&keys.start) => {
            format!("from {start} until {}", table.describe_key(end))
        }
        _ if key::owner(&keys.start) == Some(table.id) => {
            format!("from {start} to the end of the table")
        }
        _ => format!("from {start} to the end of the index"),
    }
}

async fn ranges(node: &Node) -> Result<Vec<RangeInfo>> {
    node.shards.ranges().await.map_err(|error| Code::Unavailable.error(error.to_string()))
}

fn nodes(range: &RangeInfo) -> String {
    let mut ids = range.nodes.clone();
    ids.sort();
    join(ids.iter().map(|id| format!("{:x}", id.0)), ",")
}

fn join(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}

/// A person reads the plan.
const SPANS_MAX: usize = 100;
