//! Runs a node on a thread of its own, so that its commands delay no other node or part.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::executor::block_on;
use quorate_core::{Protocol, Runtime as _, Storage, Wire};
use quorate_transport::Application;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{STACK_BYTES, StartError, StopError};
use quorate_transport::tcp::Tcp;

use super::{Ending, Launch, OpenNode, Started, ending, keep_up};
use crate::running::Environment;

/// Stops the node when it is dropped.
pub(crate) struct Owner {
    tcp: Tcp,
}

impl<P, A, S> Launch<P, A, S>
where
    P: Protocol<Message: Wire> + 'static,
    A: Application<P> + 'static,
    S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
{
    /// Spawns the node's thread, and waits until the node has started or failed to start.
    pub(crate) async fn on_thread(self) -> Result<(Started<P, A>, Owner), StartError> {
        let (announcer, started) = oneshot::channel();
        let (ending, report_end) = ending();

        let run = move || {
            let runtime = self.config.part.peer_runtime();
            let mut announced = None;
            let announce = |started: Started<P, A>| {
                announced = Some(started.environment.clone());
                // If the caller has dropped its future, dropping the owner stops the node.
                let owner = Owner::of(&started.environment);
                _ = announcer.send((started, owner));
            };

            let run = || runtime.enter(|| self.run(&runtime, ending, announce));
            let ended = catch_unwind(AssertUnwindSafe(run));

            let outcome = match ended {
                Ok(outcome) => outcome?,
                // A panic during the start is passed on to the caller, through `join` below.
                Err(panic) if announced.is_none() => resume_unwind(panic),
                Err(_) => Err(StopError::Panicked),
            };
            if let Some(environment) = announced {
                report_end(&environment, outcome);
            }
            Ok(())
        };

        let builder = thread::Builder::new().name("quorate-host".to_owned());
        let thread = builder.stack_size(STACK_BYTES).spawn(run).map_err(StartError::Thread)?;
        let Ok((node, owner)) = started.await else {
            // The start has failed. The thread is about to exit, so joining it is quick.
            let result = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
            return Err(result.expect_err("a node that has started announces that"));
        };

        // Never join the thread, because a host must be able to drop a part that hangs.
        Ok((node, owner))
    }

    /// Runs the node until its transport is closed, and calls `announce` once it has started. The
    /// outer error is a failure to start, and the inner one a failure after that.
    fn run(
        self,
        runtime: &AnyRuntime,
        ending: Ending,
        announce: impl FnOnce(Started<P, A>),
    ) -> Result<Result<(), StopError>, StartError> {
        let Self { config, protocol, mut open, build } = self;
        let (mut node, mut sockets) = OpenNode::new(config, &protocol, runtime.clone(), &mut open)?;
        if block_on(node.must_rebuild(&mut sockets)) {
            node = node.rebuild(&mut open)?;
        }
        let (core, commands) = node.replay(build)?;

        let opened = Arc::clone(&node.opened);
        let environment = node.environment.clone();
        let each_second = move || block_on(keep_up(&opened, &environment));
        // Dropping the handle cancels the task.
        let (rounds, _task) = runtime.start_upkeep(&node.upkeep, each_second).remote_handle();
        runtime.spawn(rounds);

        announce(node.started(commands, ending));
        let driven = block_on(node.drive(core, sockets));
        Ok(block_on(node.close(driven)))
    }
}

impl Owner {
    pub(super) fn of(environment: &Environment) -> Self {
        Self { tcp: environment.tcp.clone() }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.tcp.close();
    }
}
