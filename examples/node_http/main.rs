//! Counts votes in three processes, which answer HTTP requests.
//!
//! ```text
//! cargo build --release --features examples --example node_http
//! for n in 1 2 3; do target/release/examples/node_http $n & done
//! curl -X POST localhost:7301/tea     # 1
//! curl localhost:7303/tea             # 1, at another node
//! kill %1                             # the others continue
//! ```

use std::collections::BTreeMap;
use std::error::Error;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use quorate::{Config, Node, NodeId, StateMachine, WriteError};
use serde::{Deserialize, Serialize};

/// The state that every node holds: how many votes each name has.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Poll(BTreeMap<String, u64>);

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        let votes = self.0.entry(name).or_default();
        *votes += 1;
        *votes
    }
}

type Failure = (StatusCode, String);

async fn vote(State(node): State<Node<Poll>>, Path(name): Path<String>) -> Result<String, Failure> {
    let votes = node.write(name).await.map_err(|error| {
        let status = match error {
            WriteError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            // The vote may have been counted, so the client must not simply repeat it.
            WriteError::Unknown => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{error}\n"))
    })?;
    Ok(format!("{votes}\n"))
}

async fn count(
    State(node): State<Node<Poll>>,
    Path(name): Path<String>,
) -> Result<String, Failure> {
    let votes = node.read(move |poll| poll.0.get(&name).copied().unwrap_or_default()).await;
    let fail = |error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n"));
    Ok(format!("{}\n", votes.map_err(fail)?))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = std::env::args().nth(1).unwrap_or_default();
    let number = name.trim().trim_start_matches(['n', 'N']).parse::<u64>();
    let number = number.map_err(|_| "which node? 1, 2 or 3")?;
    let peers = [1, 2, 3].map(|n| (NodeId(n), format!("127.0.0.1:740{n}")));
    let data = std::env::temp_dir().join(format!("node_http-{number}"));
    let node = Node::<Poll>::start(Config::new(NodeId(number), data, peers)).await?;

    let routes = Router::new().route("/{name}", get(count).post(vote)).with_state(node.clone());
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:730{number}")).await?;
    let interrupted = async { _ = tokio::signal::ctrl_c().await };
    tokio::select! {
        served = async { axum::serve(listener, routes).await } => served?,
        stopped = node.stopped() => stopped?,
        () = interrupted => node.stop().await,
    }
    Ok(())
}
