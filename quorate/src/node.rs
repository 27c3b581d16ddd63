//! A node of a cluster, as users see it.

mod backup;
mod health;
mod members;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
mod read;
mod write;

use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{BoxFuture, Shared};
use quorate_consensus::Term;
use quorate_core::{Certainty, Instant, NodeId};
use quorate_transport::{Handle, Host};

use crate::ClusterId;
use crate::closing::Presence;
use crate::config::Config;
use crate::dispatcher::{Dispatcher, Environment, Progress};
use crate::error::{ReadError, StartError, StopError, WriteError};
use crate::keeper::{Job, Kept};
use crate::machine::Machine;
use crate::meter::{Kind, Outcome, Stopwatch, Timed};
use crate::relay::{Content, Relay};
use crate::reply::Reply;
use crate::requests::Request;
use crate::running::Runner;
use crate::service::Service;
use crate::state::{Caller, Task};
use crate::status::{Status, Summary};
use crate::threads::Queues;

/// A node that replicates the state `S`. Cheap to clone.
///
/// Never name `V`. It is the value that readers see, and lets the compiler infer `S` from a read.
///
/// Every node accepts writes and reads. A write goes to the leader of Raft, which appends it to the
/// replicated log. Once a majority has synced the entry, each node applies it to its own state.
///
/// ```text
///  caller        this node               leader                  other nodes
///    | write        |                       |                         |
///    |------------->| command               |                         |
///    |              |---------------------->| entry                   |
///    |              |<----------------------|------------------------>|
///    |              | synced                |                  synced |
///    |              |---------------------->|<------------------------|
///    |              |             committed | committed               |
///    |              |<----------------------|------------------------>|
///    |       answer | apply                 | apply                   | apply
///    |<-------------|                       |                         |
/// ```
///
/// The node repeats a command if it is lost, or if the leader changes. The log may therefore have a
/// command several times, but a replicated deduplication table lets only the first copy be applied.
///
/// | task | methods |
/// |---|---|
/// | start | [`start`](Self::start); [`over`](Self::over) with another storage or transport |
/// | start with a state on disk | [`start_on`](Node::start_on) |
/// | write | [`write`](Self::write), [`write_once`](Self::write_once) |
/// | read | [`read`](Self::read), [`read_stale`](Self::read_stale), [`wait_for`](Self::wait_for) |
/// | feed other systems | [`follow`](Self::follow) |
/// | answer a [`Client`](crate::Client) | [`serve`](Self::serve) |
/// | members | [`add`](Self::add), [`add_reader`](Self::add_reader), [`remove`](Self::remove) |
/// | operate | [`status`](Self::status), [`health`](Self::health), [`backup`](Self::backup) |
/// | end | [`transfer`](Self::transfer), [`stop`](Self::stop), [`stopped`](Self::stopped) |
///
/// Dropping the last clone stops the node without a handover: nothing acknowledged is lost. A
/// following [`start`](Self::start) in this process waits until the port and the log are closed.
///
/// Source: Ongaro, "Consensus: Bridging Theory and Practice" (2014), chapter 6.
///
/// # Threads
///
/// After [`start`](Self::start), the code of `S` runs on these threads, so it delays no heartbeat:
///
/// | thread | task |
/// |---|---|
/// | `quorate-state` | applies entries, and runs reads |
/// | `quorate-trials` | reads commands of other programs, and pieces of copies and snapshots |
/// | `quorate-snapshot` | encodes one snapshot, or computes one fingerprint |
/// | `quorate-store` | runs one commit of a state on disk |
///
/// # Examples
///
/// A cluster of one node. The examples of the methods use the same `Counter`, and the
/// [front page](crate) starts three nodes.
///
/// ```
/// use quorate::{Config, Node, NodeId, StateMachine, found_alone};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Counter {
///     total: u64,
/// }
///
/// impl StateMachine for Counter {
///     type Command = u64;
///     type Answer = u64;
///
///     fn apply(&mut self, amount: u64) -> u64 {
///         self.total += amount;
///         self.total
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let directory = tempfile::tempdir()?;
///     let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
///     // Once in the life of the cluster, and not at each start.
///     found_alone(&config)?;
///     let node = Node::<Counter>::start(config).await?;
///
///     assert_eq!(node.write(2).await?, 2);
///     assert_eq!(node.write(3).await?, 5);
///     assert_eq!(node.read(|counter| counter.total).await?, 5);
///
///     node.stop().await;
///     Ok(())
/// }
/// ```
pub struct Node<S: Machine, V = <S as Machine>::State> {
    shared: Arc<Inner<S>>,
    /// Dropped with the last `Node` of the user, which stops the driver. The clones that answer
    /// clients have none.
    alive: Option<Arc<oneshot::Sender<()>>>,
    view: PhantomData<fn() -> V>,
}

struct Inner<S: Machine> {
    id: NodeId,
    handle: Handle<Relay, Dispatcher<S>>,
    ending: Ending,
    progress: Arc<Progress>,
    /// The number of open requests.
    open: Arc<AtomicUsize>,
    max_requests: usize,
    max_command_bytes: usize,
    /// Whether addresses are those of TCP. Other transports have their own.
    uses_tcp: bool,
    command_error: Mutex<Option<String>>,
    service: Service<S>,
}

/// Ready once the node has ended.
pub(crate) type Ending = Shared<BoxFuture<'static, Result<(), StopError>>>;

/// Identifies a request of a client that repeats its requests: see [`Node::write_once`].
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_structs, reason = "made by callers")]
pub struct RequestKey {
    /// The client. A random number is unique enough.
    pub client: u128,
    /// The number of the request. Each new request of the client has a greater one.
    pub number: u64,
}

/// A new node, and the parts of the future that runs it.
pub(crate) struct Parts<S: Machine> {
    pub(crate) node: Node<S>,
    pub(crate) runner: Runner<Relay, Dispatcher<S>>,
    /// Reports that the node has ended.
    pub(crate) ended: oneshot::Sender<Result<(), StopError>>,
}

impl<S: Machine> Node<S> {
    /// Makes a node around `relay`. With an `environment`, its state has threads of its own.
    pub(crate) fn assemble(
        config: &Config,
        relay: Relay,
        state: Job<Kept<S>>,
        environment: Option<Box<dyn Environment>>,
    ) -> Result<Parts<S>, StartError> {
        let (end_sender, end) = oneshot::channel();
        let (alive, dropped) = oneshot::channel();
        let (ended, result) = oneshot::channel();
        let progress = Arc::new(Progress::default());
        let uses_tcp = environment.is_some();
        // The number of commands is limited by that of open requests.
        let (host, handle) = match environment {
            None => Host::new(
                relay,
                Dispatcher::new(state(), end_sender, Arc::clone(&progress)),
                usize::MAX,
            ),
            Some(environment) => {
                progress.directory.get_or_init(|| config.data.clone());
                let (queues, threads) = Queues::new();
                let dispatcher = Dispatcher::with_threads(
                    end_sender,
                    Arc::clone(&progress),
                    queues,
                    environment,
                );
                let (host, handle) = Host::new(relay, dispatcher, usize::MAX);
                threads.start(&handle, state, Arc::clone(&progress)).map_err(StartError::Thread)?;
                (host, handle)
            }
        };
        let shared = Arc::new(Inner {
            id: config.node,
            handle,
            // Without a result, the future of the node was dropped, or has panicked.
            ending: result.map(|result| result.unwrap_or(Err(StopError::Aborted))).boxed().shared(),
            progress: Arc::clone(&progress),
            open: Arc::default(),
            max_requests: config.max_requests,
            max_command_bytes: config.allowed_command_bytes(),
            uses_tcp,
            command_error: Mutex::default(),
            service: Service::new(config),
        });
        let node = Self { shared, alive: Some(Arc::new(alive)), view: PhantomData };
        Ok(Parts { node, runner: Runner { id: config.node, host, end, dropped, progress }, ended })
    }

    /// Returns the status of this node, for monitoring.
    ///
    /// # Errors
    ///
    /// [`ReadError::Stopped`] if the node has stopped.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError, StateMachine};
    ///
    /// async fn is_healthy<S: StateMachine>(node: &Node<S>) -> Result<bool, ReadError> {
    ///     let status = node.status().await?;
    ///     for problem in &status.peer_problems {
    ///         // For example: n2 does not answer: check that it runs, and its address
    ///         eprintln!("{problem}");
    ///     }
    ///     Ok(status.raft.leader.is_some() && status.peer_problems.is_empty())
    /// }
    /// ```
    pub async fn status(&self) -> Result<Status, ReadError> {
        let status = self.inspect(|relay, dispatcher| dispatcher.status(relay)).await;
        let mut status = status.ok_or(ReadError::Stopped)?;
        status.command_error.clone_from(&self.command_error());
        status.refused_calls = self.shared.service.refused_calls();
        Ok(status)
    }

    /// Returns the parts of the status that a server needs for each request. Does not wait.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, StateMachine};
    ///
    /// fn accepts_calls<S: StateMachine>(node: &Node<S>) -> bool {
    ///     let summary = node.summary();
    ///     summary.leader.is_some() && summary.open_requests < 1000
    /// }
    /// ```
    #[must_use]
    pub fn summary(&self) -> Summary {
        let progress = self.progress();
        Summary {
            identity: progress.identity.get().map(|identity| ClusterId(identity.id)),
            leader: progress.leader(),
            term: Term(progress.term.load(Ordering::Relaxed)),
            open_requests: self.shared.open.load(Ordering::Relaxed),
        }
    }

    /// Stops the node: hands leadership over, waits for open requests for at most an election
    /// timeout, and closes the log. The directory can then be used again.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError, StateMachine};
    ///
    /// async fn shut_down<S: StateMachine>(node: &Node<S>) {
    ///     node.stop().await;
    ///     assert_eq!(node.status().await, Err(ReadError::Stopped));
    /// }
    /// ```
    pub async fn stop(&self) {
        _ = self.shared.handle.with(|relay, _, now| relay.stop(now));
        _ = self.stopped().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// Why it has ended, unless [`stop`](Self::stop) was called.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::process::ExitCode;
    ///
    /// use quorate::{Node, StateMachine, StopError};
    ///
    /// async fn serve<S: StateMachine>(node: &Node<S>) -> ExitCode {
    ///     match node.stopped().await {
    ///         Ok(()) | Err(StopError::Removed) => ExitCode::SUCCESS,
    ///         Err(error) => {
    ///             eprintln!("{error}");
    ///             ExitCode::FAILURE
    ///         }
    ///     }
    /// }
    /// ```
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.ending().await
    }

    pub(crate) fn ending(&self) -> Ending {
        self.shared.ending.clone()
    }

    pub(crate) fn presence(&self) -> Presence {
        self.alive.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// Returns a clone that does not keep the node running.
    pub(crate) fn detached(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), alive: None, view: PhantomData }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.shared.id
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.shared.progress
    }

    pub(crate) fn service(&self) -> &Service<S> {
        &self.shared.service
    }

    pub(crate) fn max_command_bytes(&self) -> usize {
        self.shared.max_command_bytes
    }

    pub(crate) fn handle(&self) -> &Handle<Relay, Dispatcher<S>> {
        &self.shared.handle
    }

    async fn change(&self, content: Content) -> Result<(), WriteError> {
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
        let request =
            tracing::Instrument::instrument(request, crate::events::request_span(self.id(), kind));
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
        inspect: impl FnOnce(&Relay, &Dispatcher<S>) -> R + Send + 'static,
    ) -> Option<R> {
        let call = self.shared.handle.with(|relay, dispatcher, _| inspect(relay, dispatcher));
        call.ok()?.await.ok()
    }

    fn command_error(&self) -> MutexGuard<'_, Option<String>> {
        self.shared.command_error.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a request, and waits for its result.
    pub(crate) async fn request<T: Send + 'static>(
        &self,
        open: impl FnOnce(&mut Relay, Instant) -> Request + Send + 'static,
        caller: impl FnOnce(Reply<Result<T, WriteError>>) -> Caller<S::Answer>,
    ) -> Result<T, WriteError> {
        let limit = self.shared.max_requests;
        let (reply, result) =
            Reply::new(&self.shared.open, limit).ok_or(WriteError::Full { limit })?;
        let caller = caller(reply);
        let begun = self.shared.handle.with(move |relay, dispatcher, now| {
            let request = open(relay, now);
            dispatcher.give(relay, now, Task::Call(request, caller));
        });
        let begun = begun.map_err(|_| WriteError::Stopped)?;
        match result.await {
            Ok(result) => result,
            // The node has ended. A request that it has not seen was not written.
            Err(_) if begun.await.is_err() => Err(WriteError::Stopped),
            Err(_) => Err(WriteError::Unknown),
        }
    }
}

impl<S: Machine, V> Clone for Node<S, V> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), alive: self.alive.clone(), view: PhantomData }
    }
}

impl<S: Machine> fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let open = self.shared.open.load(Ordering::Relaxed);
        f.debug_struct("Node").field("open_requests", &open).finish_non_exhaustive()
    }
}
