//! The messages, statements and data that mini-sql reads from clients. Each input is tried as a
//! message, as data of `COPY`, and as SQL, which is planned and evaluated. The spans of a search
//! must hold each row that its conditions accept.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the node uses some items of its modules")]

#[path = "../../../examples/systems/sql/src"]
mod mini_sql {
    pub(crate) mod error;
    pub(crate) mod expr;
    pub(crate) mod plan;
    pub(crate) mod protocol;
    pub(crate) mod sql;
    pub(crate) mod table;
    pub(crate) mod value;
}

use std::sync::{Arc, LazyLock};

use error::Result;
use expr::{Accumulator, Expr, Folder, satisfies};
use libfuzzer_sys::fuzz_target;
use mini_sql::*;
use plan::{Field, Input, Parameters, Plan, Search, Span, Task};
use protocol::{CopyText, Request, Response, Severity, Startup, copy_line};
use quorate_fuzz::with_memory_limit;
use sql::{CopyFormat, Definition, Query, Statement};
use table::{Index, IndexKind, Table};
use value::{DataType, Value, utf8};

fuzz_target!(|input: &[u8]| {
    with_memory_limit(input.len(), 256, || drop(Startup::decode(input)));
    if let Some((tag, body)) = input.split_first() {
        with_memory_limit(input.len(), 64, || drop(Request::decode(*tag, body)));
    }
    for format in [false, true].map(CopyFormat::new) {
        let rows = copy([input], &format);
        assert_eq!(copy(input.chunks(1), &format), rows);
        for row in rows.iter().filter(|row| row.len() == 3) {
            let values: Vec<_> =
                row.iter().map(|it| it.as_ref().map_or(Value::Null, Value::text)).collect();
            let line = copy_line(&values, &vec![Field::new("", DataType::Text); 3], &format);
            assert_eq!(copy([&line[..]], &format), std::slice::from_ref(row));
        }
    }
    if let Ok(text) = utf8(input) {
        sql::parse_type(text);
        _ = sql::NamePattern::parse(&format!("^({text})$")).map(|pattern| pattern.matches("name"));
    }
    if let Err(error) = run(input) {
        Response::Report(Severity::Error, &error).encode(&mut Vec::new());
    }
});

/// Returns the rows before the first error.
fn copy<'a>(
    parts: impl IntoIterator<Item = &'a [u8]>,
    format: &CopyFormat,
) -> Vec<Vec<Option<String>>> {
    let mut text = CopyText::new(format.clone(), 3);
    let mut rows = Vec::new();
    for part in parts.into_iter().map(Some).chain([None]) {
        text.push(part.unwrap_or_default());
        loop {
            match text.next_row(part.is_none()) {
                Ok(Some(row)) => rows.push(row),
                Ok(None) => break,
                Err(_) => return rows,
            }
        }
    }
    rows
}

fn run(input: &[u8]) -> Result<()> {
    for statement in sql::parse(utf8(input)?)?.statements {
        match statement {
            Statement::Query(query) | Statement::CopyTo { query, .. } => {
                evaluate(&task(&query, &TABLE)?)?
            }
            Statement::Define(Definition::Create(create)) => {
                for column in &create.columns {
                    Folder::new(&[], 0).value(&plan::default_of(column)?)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn task(query: &Query, table: &Arc<Table>) -> Result<Task> {
    let tables: Vec<_> = query.sources().map(|_| Arc::clone(table)).collect();
    let plan = Plan::new(query, &tables, Parameters::Open(&[]))?;
    let parameters = plan.parameters.iter().map(|data_type| Value::parse("1", *data_type));
    plan.task(&mut Folder::new(&parameters.collect::<Result<Vec<_>>>()?, 0))
}

fn evaluate(task: &Task) -> Result<()> {
    for row in ROWS.iter() {
        if let Some(search) = task.search() {
            check_spans(search, row)?;
        }
        match task {
            Task::Select(selection) => {
                let row = &join_with_itself(&selection.input, row)?;
                let mut totals = Vec::new();
                for aggregate in selection.aggregates.iter().flatten() {
                    let mut accumulator = Accumulator::new(aggregate);
                    accumulator.add(row)?;
                    accumulator.add(row)?;
                    totals.push(accumulator.finish());
                }
                let input = if selection.aggregates.is_some() { &totals } else { row };
                for output in &selection.outputs {
                    output.evaluate(input)?;
                }
            }
            Task::Insert(insertion) => store(&insertion.complete(&insertion.rows[0]))?,
            Task::Change(change) => {
                let mut updated = row.clone();
                for setter in change.setters.iter().flatten() {
                    updated[setter.column] = setter.value.evaluate(row)?;
                }
                store(&updated)?;
            }
        }
    }
    Ok(())
}

fn join_with_itself(input: &Input, row: &[Value]) -> Result<Vec<Value>> {
    let Input::Join(steps) = input else { return Ok(row.to_vec()) };
    let mut joined = Vec::new();
    for step in steps {
        check_spans(&step.search, row)?;
        if let Some(link) = &step.link {
            let value = link.earlier.evaluate(&joined)?;
            check_spans(&step.search.among(&link.own, [value].into_iter()), row)?;
        }
        joined.extend_from_slice(row);
        satisfies(&joined, &step.conditions)?;
    }
    Ok(joined)
}

fn check_spans(search: &Search, row: &[Value]) -> Result<()> {
    let mut key = TABLE.key_of(row)?;
    if let Some(index) = search.index {
        key = TABLE.entry_of(&TABLE.indexes[index], row, &key)?;
    }
    let holds_row = |span: &&Span| match span {
        Span::Key(single) => *single == key,
        Span::Range(keys) => keys.contains(&key),
    };
    let places = search.spans.iter().filter(holds_row).count();
    assert!(places <= 1);
    assert!(places == 1 || !satisfies(row, &search.conditions)?);
    Ok(())
}

fn store(row: &[Value]) -> Result<()> {
    TABLE.check_not_null(row)?;
    assert_eq!(TABLE.decode_row(&TABLE.key_of(row)?, &TABLE.encode_row(row)?).unwrap(), row);
    Ok(())
}

static TABLE: LazyLock<Arc<Table>> = LazyLock::new(|| {
    let Statement::Define(Definition::Create(create)) = statement(DEFINITION) else { panic!() };
    let mut table =
        Table { id: 255, name: create.name, columns: create.columns, ..Table::default() };
    table.indexes = vec![
        Index { id: 256, name: "plain".to_owned(), columns: vec![6, 3, 1], kind: IndexKind::Plain },
        Index {
            id: 257,
            name: "unique".to_owned(),
            columns: vec![7, 4, 9],
            kind: IndexKind::Unique,
        },
    ];
    table.set_key(&create.primary_keys[0]).unwrap();
    Arc::new(table)
});

static ROWS: LazyLock<Vec<Vec<Value>>> = LazyLock::new(|| {
    let Statement::Query(query) = statement(CONTENT) else { panic!() };
    let Task::Insert(insertion) = task(&query, &TABLE).unwrap() else { panic!() };
    insertion.rows.iter().map(|values| insertion.complete(values)).collect()
});

fn statement(text: &str) -> Statement {
    sql::parse(text).unwrap().statements.remove(0)
}

const DEFINITION: &str = "CREATE TABLE t (i int, c char(2), v varchar(3), b bool, \
    n bigint DEFAULT 7, s timestamp, d numeric(4, 1) DEFAULT -1.5, r real DEFAULT 0.1, \
    y date DEFAULT '2000-01-02', x bytea DEFAULT 'a', PRIMARY KEY (i, c, v))";
const CONTENT: &str = "INSERT INTO t VALUES (1, 'a', 'a ', true, 9, '2000-01-01'), \
    (1, '', 'b', NULL, NULL, NULL), (-1, 'ab', '', false, 0, 'infinity'), \
    (255, 'b', '1', true, -1, 'epoch')";
