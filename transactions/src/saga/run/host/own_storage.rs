//! Runs an executor on a storage of the user, as a task of the user's runtime.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, Either, FutureExt as _, Shared, ready, select};
use futures::stream::StreamExt as _;
use quorate_core::{NodeId, RequestError, Runtime as _, Storage};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StopError;
use quorate_transport::{CommandError, Driver, Handle, Network, drive};

use super::{Command, Dispatcher, Restore, Runner, Worker, read_clock, sync};
use crate::saga::guard::Guarded;
use crate::saga::run::{BATCH_MAX, restore};
use crate::saga::{Config, Executor, OpenError, Record};

/// A handle of the task that runs the executor.
#[derive(Clone, Debug)]
struct ExecutorTask {
    handle: Handle<Executor, Dispatcher>,
    runtime: AnyRuntime,
    /// The task ends when this channel closes. `None` for the worker, which never stops it.
    keep_alive: Option<mpsc::UnboundedSender<Infallible>>,
    end: Shared<oneshot::Receiver<Result<(), StopError>>>,
    is_full: Arc<AtomicBool>,
}

impl Restore {
    /// Replays `storage`, and spawns the executor and its `worker` on `runtime`.
    pub(crate) fn start_on_storage(
        self,
        storage: impl Storage<Record, Query = Infallible, Answer = Infallible> + 'static,
        worker: Worker,
        runtime: AnyRuntime,
    ) -> Result<Arc<dyn Runner>, OpenError> {
        let Config { max_open, rereads_log, .. } = self.config;
        let (executor, identity) = restore(self.config, &storage, read_clock(&runtime))?;
        let is_full = Arc::clone(&self.dispatcher.is_storage_full);
        let (driver, handle) = Driver::new(executor, self.dispatcher, max_open.max(BATCH_MAX));

        let (keep_alive, mut stop_signal) = mpsc::unbounded();
        let (outcome_sender, end) = oneshot::channel();
        let timer = runtime.clone();
        runtime.spawn(async move {
            let storage = Guarded::new(storage, &timer, identity, rereads_log);
            // An executor sends no messages, so its transport is an empty network.
            let driven = drive(driver, Network::new().join(NodeId(0)), storage, &timer);
            let driven = AssertUnwindSafe(driven).catch_unwind().boxed();

            // This statement drops `driven`, and with it the storage, before `stopped` returns.
            let outcome = match select(driven, stop_signal.next()).await {
                Either::Left((Ok(outcome), _)) => outcome.map(drop).map_err(StopError::from),
                Either::Left((Err(_panic), _)) => Err(StopError::Panicked),
                Either::Right(_) => Ok(()),
            };
            _ = outcome_sender.send(outcome);
        });

        let runner = ExecutorTask { handle, runtime, keep_alive: None, end: end.shared(), is_full };
        runner.runtime.spawn(worker.run(Arc::new(runner.clone()), runner.runtime.clone()));
        Ok(Arc::new(ExecutorTask { keep_alive: Some(keep_alive), ..runner }))
    }
}

impl Runner for ExecutorTask {
    fn post(&self, command: Command) -> Result<(), RequestError> {
        match self.handle.with(command) {
            Ok(_) => Ok(()),
            Err(CommandError::Full { .. }) => Err(RequestError::Full),
            Err(_) => Err(RequestError::Stopped),
        }
    }

    fn request(&self, command: Command) -> BoxFuture<'_, Result<(), RequestError>> {
        ready(self.post(command)).boxed()
    }

    fn refusal_reason(&self) -> BoxFuture<'_, Option<String>> {
        ready(None).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.runtime.within(LAST_SYNC_TIMEOUT, sync(Arc::new(self.clone()))).await;
            if let Some(keep_alive) = &self.keep_alive {
                keep_alive.close_channel();
            }
            _ = self.stopped().await;
        })
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.end.clone().map(|end| end.unwrap_or(Err(StopError::RuntimeEnded))).boxed()
    }

    fn runtime(&self) -> &AnyRuntime {
        &self.runtime
    }

    fn warnings(&self) -> Vec<String> {
        match self.stopped().now_or_never() {
            Some(Err(error)) => vec![format!("the sagas have stopped: {error}")],
            _ if self.is_disk_full() => vec!["the storage is full: make room".to_owned()],
            _ => Vec::new(),
        }
    }

    fn is_disk_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }
}

/// A stop gives up on a storage that hangs. That is safe: no unsynced record was acknowledged.
const LAST_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
