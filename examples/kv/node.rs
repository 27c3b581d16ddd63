//! Runs one node.

use std::time::Duration;

use quorate::{Config, Index, Node, StartError, StopError};
use thiserror::Error;

use super::state::{Counts, Get, Pairs};

/// The reason why a node does not start, or stops. All acknowledged writes are on its disk.
#[derive(Debug, Error)]
pub(super) enum NodeError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("the node has stopped")]
    Stop(#[source] StopError),
    #[error(
        "the node has stopped: {error}. If this happens on all nodes, and no corrected program \
         helps, run `kv skip --index {index}` for each of them"
    )]
    Panicked { error: StopError, index: Index },
}

impl From<StopError> for NodeError {
    fn from(error: StopError) -> Self {
        match error {
            StopError::Panicked { index, .. } => Self::Panicked { error, index },
            _ => Self::Stop(error),
        }
    }
}

/// Runs a node until it fails.
pub(super) async fn run(config: Config) -> Result<(), NodeError> {
    let node = Node::<Pairs>::start(config).await?;
    node.serve::<Get>();
    node.serve::<Counts>();
    if let Ok(status) = node.status().await {
        print_findings(&status);
    }

    tokio::select! {
        stopped = node.stopped() => stopped?,
        _ = tokio::signal::ctrl_c() => node.stop().await,
    }
    Ok(())
}

/// Prints what the start has found in the log and in the configuration.
fn print_findings(status: &quorate::Status) {
    let id = status.raft.id;
    if let Some(address) = status.client_address {
        eprintln!("{id}: clients at {address}");
    }
    if status.torn_bytes > 0 {
        eprintln!("{id}: cut a torn tail of {} bytes", status.torn_bytes);
    }
    if status.raft.is_in_doubt {
        eprintln!("{id}: the end of the log was corrupted; all other voters must answer once");
    }
    for warning in &status.warnings {
        eprintln!("{id}: warning: {warning}");
    }
}

/// Applies the settings that all nodes of `kv` have.
pub(super) fn tune(config: &mut Config) {
    config.cluster = CLUSTER.to_owned();
    config.request_timeout = ANSWER_WITHIN;
    config.election_timeout = Duration::from_millis(600)..Duration::from_millis(1200);
    config.heartbeat_interval = Duration::from_millis(100);
}

/// The name of all clusters of `kv`, which their directories store.
const CLUSTER: &str = "27510";

/// The time after which requests end without a result. The timeout of clients is longer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
