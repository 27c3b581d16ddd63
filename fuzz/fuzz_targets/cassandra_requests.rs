//! The frames, statements, values and paging states that mini-cassandra reads from clients. Each
//! input is tried as a frame and as CQL, and is planned, bound and answered.

#![no_main]
#![expect(dead_code, unused_imports, reason = "only the node uses some items of its modules")]

#[path = "../../systems/cassandra/src"]
mod cassandra {
    pub(crate) mod catalog;
    pub(crate) mod clock;
    pub(crate) mod cql;
    pub(crate) mod error;
    pub(crate) mod level;
    pub(crate) mod packed;
    pub(crate) mod partition;
    pub(crate) mod plan;
    pub(crate) mod protocol;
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
use partition::Partition;
use plan::{Action, Mutations, Plan, Position};
use protocol::{Header, Invocation, Request, Response, Source};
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
    Response::Prepared(CATALOG.version, Arc::clone(&plan)).into_frame(0);
    let values = plan.bind(statement)?;
    let mut mutations = Mutations::new(1, 1);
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
        Action::Batch { writes, .. } => {
            for write in writes {
                mutations.add(write, &values)?;
            }
        }
        Action::Change(change) => {
            let mut schema = CATALOG.schema.clone();
            schema.apply(change, 1)?;
            assert!(packed::unpack(&packed::pack(&schema)) == Some(schema));
        }
        Action::Use(_) | Action::Describe(_) => {}
    }
    for mutation in mutations.finish(false)? {
        mutation.table.layout.split_routing_key(mutation.routing_key).unwrap();
        Partition::from_siblings(&[mutation.cells]).unwrap();
    }
    Ok(())
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let mut schema = Schema::default();
    for text in DEFINITIONS {
        let plan = Plan::new(text, &Catalog::new(Schema::default()), None).unwrap();
        let Action::Change(change) = plan.action else { panic!("{text} defines nothing") };
        schema.apply(&change, 1).unwrap();
    }
    Catalog::new(schema)
});

const DEFINITIONS: [&str; 3] = [
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    "CREATE TABLE ks.t (k int, c int, v text, t timestamp, PRIMARY KEY (k, c))",
    "CREATE TABLE ks.u (a text, b boolean, c blob, d double, e timeuuid, \
        PRIMARY KEY ((a, b), c, d, e)) WITH CLUSTERING ORDER BY (c DESC)",
];
