//! The checks of liveness and readiness.

use std::time::Duration;

use quorate_consensus::raft::ReadPolicy;
use tokio::time::timeout;

use super::{AnyNode, Node};
use crate::health::{Health, LIVE_WITHIN};
use crate::machine::Machine;
use crate::relay::{COPY_WARNING, STALL_WARNING};
use crate::status::{PeerProblem, Reason, Status};

impl<S: Machine> Node<S> {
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
        self.any().health().await
    }
}

impl AnyNode {
    pub(crate) async fn health(&self) -> Health {
        if let Err(reason) = self.check_liveness().await {
            return Health { is_live: false, is_ready: false, reason: Some(reason.to_owned()) };
        }
        if let Some(reason) = self.progress().impairment() {
            return Health { is_live: true, is_ready: false, reason: Some(reason) };
        }

        let read = self.view(ReadPolicy::Index, READY_WITHIN / 2, |_| ());
        let failure = match timeout(READY_WITHIN, read).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the state is busy, or still catches up".to_owned()),
        };
        let is_ready = failure.is_none();
        let status = timeout(READY_WITHIN, self.status()).await.ok().and_then(Result::ok);
        let problem = status.as_ref().and_then(problem_in);
        let reason = problem.or_else(|| self.progress().directory_problem()).or(failure);
        Health { is_live: true, is_ready, reason }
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

/// Returns a problem that a read may not notice, and that explains its failure best.
pub(crate) fn problem_in(status: &Status) -> Option<String> {
    if status.is_disk_full {
        return Some("the disk is full".to_owned());
    }
    let is_foreign = |problem: &&PeerProblem| matches!(problem.reason, Reason::OtherCluster { .. });
    let foreign = status.peer_problems.iter().find(is_foreign).map(ToString::to_string);
    let is_grave =
        |warning: &&String| warning.starts_with(COPY_WARNING) || warning.starts_with(STALL_WARNING);
    foreign.or_else(|| status.warnings.iter().find(is_grave).cloned())
}

const READY_WITHIN: Duration = Duration::from_secs(1);
