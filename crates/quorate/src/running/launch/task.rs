//! Runs a node as a single task. Simulations need this, because threads are not deterministic.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join;
use quorate_core::{Runtime as _, Storage};
use quorate_transport::Application;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{StartError, StopError};

use super::{Launch, OpenNode, Owner, Started, ending, keep_up};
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

        // The storage waits in virtual time, so its housekeeping cannot be blocking work.
        let upkeep = runtime.start_upkeep(&node.upkeep, || {});
        let run = async move {
            let housekeeping = async {
                loop {
                    node.environment.runtime().sleep(Duration::from_secs(1)).await;
                    keep_up(&node.opened, &node.environment).await;
                }
            };

            // The housekeeping never finishes, so only the driver can end this.
            let driven = tokio::select! {
                biased;
                driven = node.drive(core, sockets) => driven,
                ((), never) = join(upkeep, housekeeping) => never,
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
