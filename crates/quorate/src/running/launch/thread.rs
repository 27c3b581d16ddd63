//! Runs a node on a thread of its own, so that its commands delay no other node or part.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread::{self, JoinHandle};

use futures::channel::oneshot;
use futures::executor::block_on;
use quorate_core::{Protocol, Storage, Wire};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{STACK_BYTES, StartError, StopError};
use quorate_transport::tcp::Tcp;
use quorate_transport::{Application, Tokio};
use tokio::runtime;

use super::{Ending, Launch, OpenNode, Started, ending};
use crate::running::{Config, Environment};

/// Stops the node when it is dropped.
pub(crate) struct Owner {
    tcp: Tcp,
    /// The thread to join on drop. `None` for a part of a host.
    thread: Option<JoinHandle<Result<(), StartError>>>,
}

/// Runs futures on the node's thread.
struct Executor {
    runtime: AnyRuntime,
    /// The tokio runtime of a standalone node. `None` for a part, whose host runs the sockets.
    standalone: Option<runtime::Runtime>,
}

impl<P, A, S> Launch<P, A, S>
where
    P: Protocol<Message: Wire> + 'static,
    A: Application<P> + 'static,
    S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
{
    /// Spawns the node's thread, and waits until the node has started or failed to start.
    pub(crate) async fn on_thread(self) -> Result<(Started<P, A>, Owner), StartError> {
        let is_part = self.config.part.is_some();
        let (announcer, started) = oneshot::channel();
        let (ending, report_end) = ending();

        let run = move || {
            let executor = Executor::new(&self.config)?;
            let mut announced = None;
            let announce = |started: Started<P, A>| {
                announced = Some(started.environment.clone());
                // If the caller has dropped its future, dropping the owner stops the node.
                let owner = Owner::of(&started.environment);
                _ = announcer.send((started, owner));
            };

            let run = || executor.runtime.enter(|| self.run(&executor, ending, announce));
            let ended = catch_unwind(AssertUnwindSafe(run));
            executor.shut_down();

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
        let Ok((node, mut owner)) = started.await else {
            // The start has failed. The thread is about to exit, so joining it is quick.
            let result = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
            return Err(result.expect_err("a node that has started announces that"));
        };

        // Never join the thread of a part, because a host must be able to drop a part that hangs.
        if !is_part {
            owner.thread = Some(thread);
        }
        Ok((node, owner))
    }

    /// Runs the node until its transport is closed, and calls `announce` once it has started. The
    /// outer error is a failure to start, and the inner one a failure after that.
    fn run(
        self,
        executor: &Executor,
        ending: Ending,
        announce: impl FnOnce(Started<P, A>),
    ) -> Result<Result<(), StopError>, StartError> {
        let Self { config, protocol, mut open, build } = self;
        let runtime = &executor.runtime;
        let (mut node, mut sockets) = OpenNode::new(config, &protocol, runtime.clone(), &mut open)?;
        if executor.block_on(node.must_rebuild(&mut sockets)) {
            node = node.rebuild(&mut open)?;
        }
        let (core, commands) = node.replay(build)?;

        let driven = thread::scope(|scope| {
            let each_second = || runtime.enter(|| block_on(node.keep_up()));
            let _upkeep = node.upkeep.start_in(scope, each_second)?;
            announce(node.started(commands, ending));
            Ok(executor.block_on(node.drive(core, sockets)))
        });
        Ok(executor.block_on(node.close(driven.map_err(StartError::Thread)?)))
    }
}

impl Executor {
    fn new(config: &Config) -> Result<Self, StartError> {
        if let Some(part) = &config.part {
            return Ok(Self { runtime: part.peer_runtime(), standalone: None });
        }

        let standalone = runtime::Builder::new_current_thread().enable_all().build();
        let standalone = standalone.map_err(StartError::Thread)?;
        let context = standalone.enter();
        let runtime = AnyRuntime::new(Tokio);
        drop(context);
        Ok(Self { runtime, standalone: Some(standalone) })
    }

    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        match &self.standalone {
            Some(standalone) => standalone.block_on(future),
            None => block_on(future),
        }
    }

    fn shut_down(self) {
        if let Some(standalone) = self.standalone {
            // Do not wait for blocking tasks, because a DNS lookup may hang for a long time.
            standalone.shutdown_background();
        }
    }
}

impl Owner {
    pub(super) fn of(environment: &Environment) -> Self {
        Self { tcp: environment.tcp.clone(), thread: None }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.tcp.close();
        // A command may drop the last handle on the node's own thread, which cannot join itself.
        if let Some(thread) = self.thread.take()
            && thread.thread().id() != thread::current().id()
        {
            _ = thread.join();
        }
    }
}
