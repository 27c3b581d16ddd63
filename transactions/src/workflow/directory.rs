//! An executor on a directory of its own, without a host.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::{RequestError, Runtime as _};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{self, StartError, StopError};

use crate::saga::Executor;
use crate::saga::host::{Command, Dispatcher, Launch, Runner};

type OnDirectory = directory::Runner<Executor, Dispatcher>;

/// Restores the sagas of a directory, and runs their functions on `user_runtime`.
pub(super) async fn start(
    config: directory::Config,
    launch: Launch,
    user_runtime: AnyRuntime,
) -> Result<Arc<dyn Runner>, StartError> {
    let (mut restore, worker) = launch.prepare()?;
    if config.accept_lost_records {
        restore.accept_lost_records();
    }

    let runner = OnDirectory::start(config, &user_runtime, |start| {
        restore.replay(start.records, start.runtime.random(), start.runtime)
    });
    let runner = runner.await?;
    runner.runtime().spawn(worker.run(Arc::new(runner.non_owning_clone()), user_runtime));
    Ok(Arc::new(runner))
}

impl Runner for OnDirectory {
    fn post(&self, command: Command) -> Result<(), RequestError> {
        self.post(command)
    }

    fn request(&self, command: Command) -> BoxFuture<'_, Result<(), RequestError>> {
        ready(self.post(command)).boxed()
    }

    fn refusal_reason(&self) -> BoxFuture<'_, Option<String>> {
        ready(self.impairment()).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        self.stop().boxed()
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.stopped().boxed()
    }

    fn runtime(&self) -> &AnyRuntime {
        self.runtime()
    }

    fn warnings(&self) -> Vec<String> {
        self.warnings()
    }

    fn is_disk_full(&self) -> bool {
        self.is_disk_full()
    }
}
