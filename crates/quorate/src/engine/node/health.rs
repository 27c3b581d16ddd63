//! The checks of liveness and readiness.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use quorate_core::Timer as _;

use super::{AnyNode, Node};
use crate::engine::admin::health::{Health, LOCAL_WORK_WITHIN};
use crate::engine::error::ReadError;
use crate::engine::server::service::ClientService;
use crate::engine::state::machine::Machine;
use crate::engine::state::work::Work;

impl<S: Machine> Node<S> {
    /// Checks whether this node is live and ready, for the probes of a supervisor or a load
    /// balancer. Takes about a second if the node is not ready, up to 3 s with a long election
    /// timeout, and 5 s if it hangs.
    ///
    /// If the state has changed, the check also encodes a clone of it, so that the reason names a
    /// state that can no longer be saved. It encodes at most 500 kB a second on average. If the
    /// snapshots exceed 16 MiB, only the next one notices such a state.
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

impl AnyNode {
    /// Makes a linearizable read within `patience`, and finds out whether the state can be saved.
    pub(super) async fn check_state(&self, patience: Duration) -> Result<(), ReadError> {
        let runtime = self.config.runtime();
        let began_at = runtime.now();
        let progress = Arc::clone(self.progress());
        let (done, tried) = oneshot::channel();
        let read = self.probe(patience, move |view| {
            let at = view.current.applied.index;
            if progress.saveable.begin(began_at, at)
                && let Some(encode) = view.keeper.try_saving(view.state())
            {
                view.work.push(Work::TrySaving { at, encode, done });
            }
        });
        read.await?;

        // A slow attempt must not make the node unready. The next check reports its result.
        let until = began_at + patience + LOCAL_WORK_WITHIN / 2;
        _ = runtime.within(until.saturating_duration_since(runtime.now()), tried).await;
        Ok(())
    }
}
