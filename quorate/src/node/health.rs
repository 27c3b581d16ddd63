//! The checks of liveness and readiness.

use std::time::Duration;

use quorate_consensus::raft::ReadPolicy;
use tokio::time::timeout;

use super::Node;
use crate::health::Health;
use crate::machine::StateMachine;

impl<S: StateMachine> Node<S> {
    /// Checks whether this node is live and ready, for the probes of a supervisor or a load
    /// balancer. Takes about a second if the node is not ready, and 5 s if it hangs. Needs the
    /// timer of a tokio runtime.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, StateMachine};
    ///
    /// async fn readiness<S: StateMachine>(node: &Node<S>) -> u16 {
    ///     if node.health().await.is_ready { 200 } else { 503 }
    /// }
    /// ```
    pub async fn health(&self) -> Health {
        if let Err(reason) = self.check_liveness().await {
            return Health { is_live: false, is_ready: false, reason: Some(reason.to_owned()) };
        }
        let read = self.view(ReadPolicy::Index, READY_WITHIN / 2, |_| ());
        let reason = match timeout(READY_WITHIN, read).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the state is busy, or still catches up".to_owned()),
        };
        Health { is_live: true, is_ready: reason.is_none(), reason }
    }

    /// Returns why this node is not live.
    pub(crate) async fn check_liveness(&self) -> Result<(), &'static str> {
        match timeout(LIVE_WITHIN, self.inspect(|_, _| ())).await {
            Ok(Some(())) => Ok(()),
            Ok(None) => Err("the node has stopped"),
            Err(_) => Err("the driver of the node hangs"),
        }
    }
}

/// The driver runs no code of the user, so only a blocked runtime delays it for so long.
const LIVE_WITHIN: Duration = Duration::from_secs(5);

const READY_WITHIN: Duration = Duration::from_secs(1);
