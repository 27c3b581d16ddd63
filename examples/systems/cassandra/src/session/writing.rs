//! Sends the writes of a request to their partitions.

use std::collections::BTreeSet;

use futures::future::join_all;

use crate::clock::{next_timestamp, wall_seconds};
use crate::error::{Error, Result, WriteKind, check_limit, invalid};
use crate::key::PartitionKey;
use crate::level::Level;
use crate::mutation::{Edit, Mutation, Update};
use crate::node::{Node, Route};
use crate::operation::{Answer, FETCHED_BYTES_MAX, Slice, Task, Transaction, Verdict};
use crate::partition::{Row, only};
use crate::plan::Conditions;
use crate::protocol::{Parameters, Response};

/// `is_logged` demands that all mutations are written, or none.
pub(super) async fn run(
    node: &Node,
    mutations: Vec<Mutation>,
    level: Level,
    is_logged: bool,
) -> Result<Response> {
    level.check_for_writes()?;

    // "Unavailable" promises that nothing was written, so all routes are checked first.
    let mut updates = Vec::new();
    let mut routes = Vec::new();
    let mut increments = Vec::new();
    let mut fetched_bytes = 0;
    for Mutation { table, routing_key, cells, edits } in mutations {
        let mut update = Update::new(&table, routing_key, cells);
        let route = node.route(update.key.prefix.clone(), Some(table.factor), level)?;
        let rows = read_lists(node, &route, &update.key, &edits, &mut fetched_bytes).await?;
        update.complete(&edits, &rows, next_timestamp(), wall_seconds())?;
        if edits.iter().any(Edit::is_increment) {
            increments.push((route.clone(), Task::Increment { key: update.key.clone(), edits }));
        }
        if !update.cells.is_empty() {
            updates.push(update);
            routes.push(route);
        }
    }

    if is_logged && updates.len() > 1 && increments.is_empty() {
        Box::pin(node.write_logged(updates, &routes, level)).await?;
    } else {
        let kind =
            if increments.is_empty() { WriteKind::UnloggedBatch } else { WriteKind::Counter };
        let writes = routes.into_iter().zip(updates.into_iter().map(Task::Write));
        send_all(node, writes.chain(increments).collect(), kind).await?;
    }
    Ok(Response::Void)
}

/// Runs a lightweight transaction. The timestamps of `mutation` count from 0.
pub(super) async fn run_if(
    node: &Node,
    mutation: Mutation,
    conditions: Conditions,
    options: &Parameters,
) -> Result<Verdict> {
    options.level.check_for_writes()?;
    if !options.serial_level.is_serial() {
        return Err(invalid("the serial consistency level must be SERIAL or LOCAL_SERIAL"));
    }

    let Mutation { table, routing_key, cells, edits } = mutation;
    let update = Update::new(&table, routing_key, cells);
    let route = |level| node.route(update.key.prefix.clone(), Some(table.factor), level);
    let serial = route(options.serial_level)?;
    let plain = route(options.level)?;
    let route = if plain.copies > serial.copies { plain } else { serial };

    let transaction = Box::new(Transaction { conditions, update, edits });
    match node.send(&route, Task::Transact(transaction)).await? {
        Answer::Verdict(verdict) => Ok(verdict),
        _ => Err(Answer::unexpected()),
    }
}

/// Returns the rows in which `edits` look for elements, and adds their size to `bytes`.
async fn read_lists(
    node: &Node,
    route: &Route,
    key: &PartitionKey,
    edits: &[Edit],
    bytes: &mut usize,
) -> Result<Vec<Row>> {
    let keys: BTreeSet<_> = edits.iter().filter(|it| it.reads_list()).map(|it| &it.row).collect();
    let ranges: Vec<_> = keys.into_iter().map(only).collect();
    let mut slice = Slice::new(key, &ranges, false, wall_seconds());

    let mut rows = Vec::new();
    while !slice.spans.is_empty() {
        let Answer::Rows(portion) = node.send(route, Task::Read(slice.clone())).await? else {
            return Err(Answer::unexpected());
        };
        slice.advance(portion.reached.as_ref());
        for row in portion.partitions.into_iter().flat_map(|(_, rows)| rows) {
            *bytes += row.bytes();
            rows.push(row);
        }
        check_limit("bytes that a write reads", *bytes, FETCHED_BYTES_MAX)?;
    }
    Ok(rows)
}

async fn send_all(node: &Node, writes: Vec<(Route, Task)>, kind: WriteKind) -> Result<()> {
    for chunk in writes.chunks(CONCURRENT_MAX) {
        let sending = chunk.iter().map(|(route, task)| node.send(route, task.clone()));
        for (outcome, (route, _)) in join_all(sending).await.into_iter().zip(chunk) {
            match outcome {
                Ok(_) => {}
                Err(error) if writes.len() == 1 => return Err(error),
                Err(error) => return Err(partial_failure(error, route, kind)),
            }
        }
    }
    Ok(())
}

/// Takes back the promise that nothing was written.
fn partial_failure(error: Error, route: &Route, kind: WriteKind) -> Error {
    match error {
        Error::Invalid(problem) => invalid(format!("{problem}; other partitions may be written")),
        Error::WriteTimeout { shortfall, .. } => Error::WriteTimeout { shortfall, kind },
        _ => Error::WriteTimeout { shortfall: route.shortfall(0), kind },
    }
}

const CONCURRENT_MAX: usize = 64;
