//! Sends the writes of a request to their partitions.

use futures::future::join_all;

use crate::call::Operation;
use crate::error::{Error, Result, invalid};
use crate::level::Level;
use crate::node::{Node, Route};
use crate::plan::Mutation;
use crate::protocol::Response;

struct Routed {
    route: Route,
    operation: Operation,
}

pub(super) async fn run(node: &Node, mutations: Vec<Mutation>, level: Level) -> Result<Response> {
    // "Unavailable" promises that nothing was written, so all routes are checked first.
    let mut writes = Vec::new();
    for Mutation { table, routing_key, cells } in mutations {
        let store = node.ring.store_of(&routing_key, table.factor);
        let route = node.route(store, table.factor, level)?;
        let key = table.id.store_key(&routing_key);
        let operation = Operation::Write { key, cells, copies: route.copies };
        writes.push(Routed { route, operation });
    }
    for chunk in writes.chunks(CONCURRENT_MAX) {
        let sending = chunk.iter().map(|it| node.gather(&it.route, it.operation.clone(), 1));
        for (outcome, write) in join_all(sending).await.into_iter().zip(chunk) {
            match outcome {
                Ok(_) => {}
                Err(error) if writes.len() == 1 => return Err(error),
                Err(error) => return Err(partial_failure(error, &write.route)),
            }
        }
    }
    Ok(Response::Void)
}

/// Takes back the promise that nothing was written.
fn partial_failure(error: Error, route: &Route) -> Error {
    match error {
        Error::Invalid(problem) => invalid(format!("{problem}; other partitions may be written")),
        Error::WriteTimeout { shortfall, .. } => Error::WriteTimeout { shortfall, is_batch: true },
        _ => Error::WriteTimeout { shortfall: route.shortfall(0), is_batch: true },
    }
}

const CONCURRENT_MAX: usize = 64;
