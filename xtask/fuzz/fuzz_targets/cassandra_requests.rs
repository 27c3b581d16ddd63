//! The frames, statements, values and paging states that mini-cassandra reads from clients. Each
//! input is tried as a frame and as CQL, and is planned, bound and answered.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the node uses some items of its modules")]

#[path = "../../../examples/systems/cassandra/src"]
mod cassandra {
    pub(crate) mod catalog;
    pub(crate) mod clock;
    pub(crate) mod cql;
    pub(crate) mod error;
    pub(crate) mod key;
    pub(crate) mod level;
    pub(crate) mod metadata;
    pub(crate) mod mutation;
    pub(crate) mod packed;
    pub(crate) mod partition;
    pub(crate) mod plan;
    pub(crate) mod protocol;
    pub(crate) mod ring;
    pub(crate) mod schema;
    pub(crate) mod uuid;
    pub(crate) mod value;
}

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use cassandra::*;
use catalog::Catalog;
use error::Result;
use libfuzzer_sys::fuzz_target;
use mutation::{Mutation, Update};
use partition::{Partition, Row};
use plan::{Action, Mutations, Plan, Position, Timing, Writes};
use protocol::{Header, Invocation, Request, Response, Source};
use quorate_core::Wire as _;
use quorate_fuzz::with_memory_limit;
use schema::Schema;

fuzz_target!(|input: &[u8]| {
    let source = Source::Text(String::from_utf8_lossy(input).into_owned());
    let statement = Invocation { source, values: Vec::new(), names: Vec::new() };
    for outcome in [run(statement, None), run_frame(input)] {
        if let Err(error) = outcome {
            Response::Error(error).into_frame(0);
        }
    }
});

fn run_frame(input: &[u8]) -> Result<()> {
    let Some((header, body)) = input.split_first_chunk() else { return Ok(()) };
    let decode = || Request::decode(Header::decode(*header), Bytes::copy_from_slice(body));
    with_memory_limit(input.len(), 64, || drop(decode()));
    match decode()? {
        Request::Run(statement, parameters) => run(statement, parameters.paging_state),
        Request::Batch(batch, _) => batch.statements.into_iter().try_for_each(|it| run(it, None)),
        _ => Ok(()),
    }
}

fn run(statement: Invocation, paging_state: Option<Bytes>) -> Result<()> {
    let Source::Text(text) = &statement.source else { return Ok(()) };
    let plan = Arc::new(Plan::new(text, &CATALOG, Some("ks"))?);
    Response::Prepared(Bytes::new(), Arc::clone(&plan)).into_frame(0);
    let values = plan.bind(statement)?;
    let timing = if plan.is_conditional() { Timing::Conditional } else { Timing::At(1) };
    let mut mutations = Mutations::new(None, timing, 1);
    match &plan.action {
        Action::Select(select) => {
            let mut ranges = select.keys.ranges(&values)?;
            ranges.retain(|range| !range.is_empty());
            assert!(ranges.is_sorted_by(|left, right| left.end <= right.start));
            select.tokens(&values)?;
            select.limit(&values)?;
            select.keys.partitions(&values)?;
            Position::decode(&paging_state.unwrap_or_default(), select)?;
        }
        Action::Write(write) => mutations.add(write, &values)?,
        Action::Batch { kind, writes, .. } => {
            mutations = Mutations::new(Some(*kind), timing, 1);
            for write in writes {
                mutations.add(write, &values)?;
            }
        }
        Action::Change(change) => {
            let mut schema = CATALOG.schema.clone();
            schema.apply(change)?;
            assert!(packed::unpack(&packed::pack(&schema)) == Some(schema));
        }
        Action::Use(_) | Action::Describe(_) => {}
    }

    match mutations.finish()? {
        Writes::Plain { mutations, .. } => {
            for mutation in mutations {
                write_and_read(mutation)?;
            }
        }
        Writes::Conditional { mutation, conditions, receipt } => {
            let rows = write_and_read(mutation)?;
            receipt.fill(conditions.hold(&rows).unwrap(), &rows)?;
        }
    }
    Ok(())
}

/// Each value that a statement has written must be readable as its type.
fn write_and_read(mutation: Mutation) -> Result<Vec<Row>> {
    let Mutation { table, routing_key, cells, edits } = mutation;
    let mut update = Update::new(&table, routing_key.clone(), cells);
    update.complete(&edits, &[], 1, 1)?;
    let stored = Partition::decode(&mut update.cells.to_bytes()).unwrap();
    let rows: Vec<_> = stored.into_rows(1).collect();

    let plan = Plan::new(&format!("SELECT * FROM ks.{}", table.name), &CATALOG, None).unwrap();
    let Action::Select(select) = plan.action else { panic!("the statement is a SELECT") };
    for row in &rows {
        let values = select.project(&routing_key, row, 1).unwrap();
        for (value, field) in values.into_iter().zip(&*select.fields) {
            assert_eq!(value.clone().and_then(|it| field.kind.validate(it)), value);
        }
    }
    Ok(rows)
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let mut schema = Schema::default();
    for text in DEFINITIONS {
        let plan = Plan::new(text, &Catalog::new(Schema::default()), None).unwrap();
        let Action::Change(change) = plan.action else { panic!("{text} defines nothing") };
        schema.apply(&change).unwrap();
    }
    Catalog::new(schema)
});

const DEFINITIONS: [&str; 5] = [
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE ks.t (k int, c int, v text, t timestamp, PRIMARY KEY (k, c))",
    "CREATE TABLE ks.u (a text, b boolean, c blob, d double, e timeuuid, \
        PRIMARY KEY ((a, b), c, d, e)) WITH CLUSTERING ORDER BY (c DESC)",
    "CREATE TABLE ks.c (k varint PRIMARY KEY, d decimal, f frozen<map<date, list<time>>>, \
        l list<float>, m map<text, inet>, s set<varint>)",
    "CREATE TABLE ks.n (k tinyint PRIMARY KEY, n counter)",
];
