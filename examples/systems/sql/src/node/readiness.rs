//! Tells the operator whether a node can serve transactions.

use std::sync::Arc;
use std::time::Duration;

use quorate_shards::transactions::{Error, Isolation};
use quorate_systems::Failure;
use tokio::time::sleep;

use super::Node;

/// Waits until the node can begin a transaction. Fails if the cluster has the other clock.
pub(crate) async fn wait_until_usable(node: &Node) -> Result<(), Failure> {
    loop {
        if node.shards.health().await.is_ready {
            match node.transactions.begin(Isolation::Snapshot).await {
                Ok(_) => return Ok(()),
                Err(Error::Refused { reason }) => {
                    return Err(format!("{}: check --clock: {reason}", node.id).into());
                }
                Err(_) => {}
            }
        }
        sleep(START_POLL_INTERVAL).await;
    }
}

/// Prints a line when the node loses or regains its readiness. Never ends.
pub(crate) async fn report_readiness(node: Arc<Node>) {
    let check = || async {
        let health = node.shards.health().await;
        if health.is_ready { Ok(()) } else { Err(health.reason.unwrap_or_default()) }
    };
    quorate_systems::report_readiness(node.id, check).await;
}

const START_POLL_INTERVAL: Duration = Duration::from_millis(100);
