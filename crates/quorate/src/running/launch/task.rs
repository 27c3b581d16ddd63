//! Runs a node as a single task. Simulations need this, because threads are not deterministic.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join;
use quorate_core::{Runtime as _, Storage};
use quorate_transport::Application;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{StartError, StopError};

use super::{Launch, OpenNode, Owner, Started, ending};
use crate::running::SendProtocol;

impl<P, A, S> Launch<P, A, S>
where
    P: SendProtocol,
    A: Application<P> + 'static,
    S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
{
    /// Starts the node, and spawns the task that drives it.
    pub(crate) async fn in_task(
        self,
        runtime: AnyRuntime,
    ) -> Result<(Started<P, A>, Owner), StartError> {
        let Self { config, protocol, mut open, build } = self;
        let (mut node, mut sockets) = OpenNode::new(config, &protocol, runtime.clone(), &mut open)?;
        if node.must_rebuild(&mut sockets).await {
            node = node.rebuild(&mut open)?;
        }
        let (core, commands) = node.replay(build)?;

        let environment = node.environment.clone();
        let (ending, report_end) = ending();
        let started = node.started(commands, ending);

        let upkeep = node.upkeep.start_inline(runtime.clone());
        let run = async move {
            let keep_up = async {
                loop {
                    node.environment.runtime().sleep(Duration::from_secs(1)).await;
                    node.keep_up().await;
                }
            };

            // The housekeeping never finishes, so only the driver can end this.
            let driven = tokio::select! {
                biased;
                driven = node.drive(core, sockets) => driven,
                ((), never) = join(upkeep, keep_up) => never,
            };
            node.close(driven).await
        };

        let owner = Owner::of(&environment);
        runtime.spawn(async move {
            let outcome = AssertUnwindSafe(run).catch_unwind().await;
            report_end(&environment, outcome.unwrap_or(Err(StopError::Panicked)));
        });
        Ok((started, owner))
    }
}
