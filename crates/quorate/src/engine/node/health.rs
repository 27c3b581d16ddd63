//! The checks of liveness and readiness.

use super::{AnyNode, Node};
use crate::engine::admin::health::Health;
use crate::engine::server::service::ClientService;
use crate::engine::state::machine::Machine;

impl<S: Machine> Node<S> {
    /// Checks whether this node is live and ready, for the probes of a supervisor or a load
    /// balancer. Takes about a second if the node is not ready, up to 3 s with a long election
    /// timeout, and 5 s if it hangs.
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
        ClientService::<AnyNode>(self.any()).health().await
    }
}
