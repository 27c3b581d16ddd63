//! A node without the types of its state, which is compiled once for all of them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{BoxFuture, Shared};
use quorate_core::{Certainty, Instant, NodeId, SplitMix64};
use quorate_transport::{Driver, Handle};

use super::remote::Remote;
use crate::engine::admin::meter::{Kind, Outcome, Stopwatch, Timed};
use crate::engine::admin::status::Status;
use crate::engine::config::NodeConfig;
use crate::engine::error::{ReadError, StartError, StopError, WriteError};
use crate::engine::gauge::Gauge;
use crate::engine::node::dispatcher::{Dispatcher, Environment, Progress};
use crate::engine::protocol::relay::{Content, Relay};
use crate::engine::protocol::requests::Request;
use crate::engine::server::running::Runner;
use crate::engine::state::keeper::InitialState;
use crate::engine::state::machine::erased::AnyMachine;
use crate::engine::state::reply::Reply;
use crate::engine::state::threads::Queues;
use crate::engine::state::{Caller, Task};

/// Does the work of a [`Node`](super::Node), whose methods only convert the user's values.
pub(crate) struct AnyNode {
    pub(super) config: NodeConfig,
    machine: &'static dyn AnyMachine,
    handle: Handle<Relay, Dispatcher>,
    ending: Ending,
    progress: Arc<Progress>,
    /// The number of open requests.
    pub(super) open: Arc<AtomicUsize>,
    pub(super) max_requests: usize,
    max_command_bytes: usize,
    command_error: Mutex<Option<String>>,
    random: Mutex<SplitMix64>,
    gauges: Mutex<Vec<Gauge>>,
    remote: Remote,
}

/// Keeps a node running. The ports and the upkeep of the node hold only the [`AnyNode`].
#[derive(Clone)]
pub(crate) struct Owner {
    pub(crate) node: Arc<AnyNode>,
    /// Dropped with the last owner, which stops the driver.
    pub(super) alive: Arc<oneshot::Sender<()>>,
    /// The handle of a part keeps its host running.
    pub(super) host: Option<crate::Host>,
}

/// Ready once the node has ended.
pub(crate) type Ending = Shared<BoxFuture<'static, Result<(), StopError>>>;

/// A new node, and the parts of the future that runs it.
pub(crate) struct Parts {
    pub(crate) owner: Owner,
    pub(crate) runner: Runner<Relay, Dispatcher>,
    /// Reports that the node has ended.
    pub(crate) ended: oneshot::Sender<Result<(), StopError>>,
}

impl AnyNode {
    /// Makes a node around `relay`. With an `environment` in real time, its state has threads.
    pub(crate) fn assemble(
        config: &NodeConfig,
        mut relay: Relay,
        state: InitialState,
        environment: Option<Box<dyn Environment>>,
    ) -> Result<Parts, StartError> {
        let InitialState { machine, make, .. } = state;
        let (end_sender, end) = oneshot::channel();
        let (alive, dropped) = oneshot::channel();
        let (ended, result) = oneshot::channel();
        let progress = Arc::new(Progress::default());
        let random = Mutex::new(SplitMix64::new(relay.seed()));
        // A node with the timer of its caller has no wall clock.
        if machine.needs_start_time() && !config.revisions_from_one && environment.is_some() {
            relay.stamp_before_first_request();
        }

        // The number of commands is limited by that of open requests.
        let (mut driver, handle) = match environment {
            Some(environment) if config.has_threads() => {
                if let Some(path) = config.place().system_path() {
                    progress.directory.get_or_init(|| path.to_owned());
                }
                let (queues, threads) = Queues::new();
                let dispatcher =
                    Dispatcher::with_threads(end_sender, Arc::clone(&progress), queues)
                        .within(environment, config.runtime());
                let (driver, handle) = Driver::new(relay, dispatcher, usize::MAX);
                threads
                    .start(&handle, machine, make, Arc::clone(&progress))
                    .map_err(StartError::Thread)?;
                (driver, handle)
            }
            Some(environment) => {
                let dispatcher = Dispatcher::new(make(), end_sender, Arc::clone(&progress));
                Driver::new(relay, dispatcher.within(environment, config.runtime()), usize::MAX)
            }
            None => Driver::new(
                relay,
                Dispatcher::new(make(), end_sender, Arc::clone(&progress)),
                usize::MAX,
            ),
        };

        // Each snapshot frees much of the log, and a small disk needs that room.
        driver.compact_at_once();

        let node = Arc::new(Self {
            config: config.clone(),
            machine,
            handle,
            // Without a result, the future of the node was dropped, or has panicked.
            ending: result.map(|result| result.unwrap_or(Err(StopError::Aborted))).boxed().shared(),
            progress: Arc::clone(&progress),
            open: Arc::default(),
            max_requests: config.max_requests,
            max_command_bytes: config.max_command_bytes,
            command_error: Mutex::default(),
            random,
            gauges: Mutex::default(),
            remote: Remote::new(config),
        });
        let owner = Owner { node, alive: Arc::new(alive), host: None };
        Ok(Parts {
            owner,
            runner: Runner { id: config.node, driver, end, dropped, progress },
            ended,
        })
    }

    pub(crate) async fn status(&self) -> Result<Status, ReadError> {
        let status = self.inspect(|relay, dispatcher| dispatcher.status(relay)).await;
        let mut status = status.ok_or(ReadError::Stopped)?;
        status.command_error.clone_from(&self.command_error());
        self.remote.measure(&mut status);
        Ok(status)
    }

    pub(super) fn begin_stop(&self) {
        _ = self.handle.with(|relay, _, now| relay.stop(now));
    }

    pub(crate) fn ending(&self) -> Ending {
        self.ending.clone()
    }

    pub(crate) fn open_requests(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    pub(crate) fn machine(&self) -> &'static dyn AnyMachine {
        self.machine
    }

    pub(crate) fn id(&self) -> NodeId {
        self.config.node
    }

    pub(crate) fn progress(&self) -> &Arc<Progress> {
        &self.progress
    }

    pub(crate) fn remote(&self) -> &Remote {
        &self.remote
    }

    pub(crate) fn max_command_bytes(&self) -> usize {
        self.max_command_bytes
    }

    pub(crate) fn handle(&self) -> &Handle<Relay, Dispatcher> {
        &self.handle
    }

    pub(super) async fn change(&self, content: Content) -> Result<(), WriteError> {
        let changed = self.request(|relay, now| relay.write(now, content), Caller::Change);
        self.observe(Kind::Change, changed).await
    }

    /// Runs a request in its span, and records its outcome.
    pub(crate) async fn observe<T, E: Certainty>(
        &self,
        kind: Kind,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        #[cfg(feature = "tracing")]
        let request = tracing::Instrument::instrument(
            request,
            crate::engine::admin::events::request_span(self.id(), kind),
        );
        let stopwatch = Stopwatch::start();
        let result = request.await;
        let meter = &self.progress().meter;
        meter.count(kind, Outcome::of(&result), 1);
        if matches!(kind, Kind::Write) {
            meter.time(Timed::Write, stopwatch);
        }
        result
    }

    /// Runs `inspect` in the task of the node. Returns `None` if the node has stopped.
    pub(crate) async fn inspect<R: Send + 'static>(
        &self,
        inspect: impl FnOnce(&Relay, &Dispatcher) -> R + Send + 'static,
    ) -> Option<R> {
        let call = self.handle.with(|relay, dispatcher, _| inspect(relay, dispatcher));
        call.ok()?.await.ok()
    }

    pub(super) fn command_error(&self) -> MutexGuard<'_, Option<String>> {
        self.command_error.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn random(&self) -> u64 {
        self.random.lock().unwrap_or_else(PoisonError::into_inner).next_u64()
    }

    pub(super) fn gauges(&self) -> MutexGuard<'_, Vec<Gauge>> {
        self.gauges.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a request, and waits for its result.
    pub(crate) async fn request<T: Send + 'static>(
        &self,
        open: impl FnOnce(&mut Relay, Instant) -> Request + Send + 'static,
        caller: impl FnOnce(Reply<Result<T, WriteError>>) -> Caller,
    ) -> Result<T, WriteError> {
        if self.config.is_refused() {
            return Err(WriteError::NoLeader);
        }

        let limit = self.max_requests;
        let (reply, result) = Reply::new(&self.open, limit).ok_or(WriteError::Full { limit })?;
        let caller = caller(reply);
        let begun = self.handle.with(move |relay, dispatcher, now| {
            let request = open(relay, now);
            dispatcher.give(relay, now, Task::Call(request, caller));
        });
        let begun = begun.map_err(|_| WriteError::Stopped)?;
        if let Ok(result) = result.await {
            return result;
        }

        // The node has ended. A request that it has not seen was not written.
        match begun.await {
            Ok(()) => Err(WriteError::Unknown),
            Err(_) => Err(WriteError::Stopped),
        }
    }
}
