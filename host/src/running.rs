//! The handle of a core that runs on a thread of its own.

use std::convert::Infallible;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate_core::{Instant, Protocol, Storage, Wire};
use quorate_transport::tcp::Tcp;
use quorate_transport::{Application, CommandError};
use quorate_wal::Wal;
use quorate_wal::data_dir::OnRollback;
use tokio::runtime;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::directory::{self, Opened};
use crate::thread::{Launch, Replay, Started};
use crate::{
    Boot, BoxError, Caller, Config, Environment, RequestError, StartError, Status, StopError,
};

/// A core `P` with its application `A`, which run on a directory and TCP. Cheap to clone. The
/// [front page](crate) has an example.
///
/// The node has threads of its own, so its futures work on any runtime. Dropping the last clone
/// stops it, and blocks until its port and its directory are free. [`stop`](Self::stop) does not
/// block.
///
/// # Invariants
///
/// - A request whose command has begun ends with the answer of its [`Caller`], or as `Unknown`.
/// - A core gets only the records of its own node, protocol and cluster.
pub struct Running<P, A> {
    shared: Arc<Shared<P, A>>,
    /// `None` in the tasks of the node itself.
    owner: Option<Arc<Owner>>,
}

struct Shared<P, A> {
    node: Started<P, A>,
    turns: Arc<Semaphore>,
    /// `None` while the node runs.
    outcome: watch::Receiver<Option<Result<(), StopError>>>,
}

impl<P, A> Running<P, A>
where
    P: Protocol<Message: Wire> + 'static,
    A: Application<P> + 'static,
{
    /// Starts a node. Does not wait for its peers.
    ///
    /// `build` makes the core from the replayed records. `protocol` names the formats of its
    /// records and messages, by the rules of [`Config::cluster`]. Messages may have 8 MiB, and
    /// records 16 MiB.
    ///
    /// If the future is dropped, the port and the directory stay in use until the replay has ended.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(
        config: Config,
        protocol: &str,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
    {
        let open = directory::open_log;
        let build = with_all_records(build);
        Self::launch(Launch { config, protocol: protocol.to_owned(), open, build }).await
    }

    /// Like [`start`](Self::start), for a log that may be much larger than its core. `build` reads
    /// the records one by one, and [`Boot::records`] is empty.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. An unreadable record ends the iterator, and fails the start.
    #[doc(hidden)]
    pub async fn start_streaming<B>(
        config: Config,
        protocol: &str,
        build: B,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
        B: FnOnce(Boot<P::Record>, &mut dyn Iterator<Item = P::Record>) -> Result<(P, A), BoxError>
            + Send
            + 'static,
    {
        let open = directory::open_log;
        let build = |boot, replay: &mut Replay<'_, P::Record>| {
            let mut failure = None;
            let mut records = replay.map_while(|record| match record {
                Ok(record) => Some(record),
                Err(error) => {
                    failure = Some(error);
                    None
                }
            });
            let built = build(boot, &mut records).map_err(StartError::Core);
            failure.map_or(built, Err)
        };
        Self::launch(Launch { config, protocol: protocol.to_owned(), open, build }).await
    }

    /// Like [`start`](Self::start), with the storage that `open` makes in the directory. A core
    /// that reads its records again needs this, such as Raft with a `RaftStore`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_on<S: Storage<P::Record, Query = P::Query, Answer = P::Answer>>(
        config: Config,
        protocol: &str,
        open: impl FnOnce(&Path) -> Result<S, BoxError> + Send + 'static,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError> {
        // Claims need the logs below the storage.
        let config = Config { on_rollback: OnRollback::Ignore, ..config };
        let mut open = Some(open);
        let open_once = move |path: &Path| {
            let open = open.take().ok_or("only a rebuild opens a storage twice")?;
            Ok((open(path)?, Vec::new()))
        };
        Self::start_on_logs(config, protocol, open_once, build).await
    }

    /// Like [`start_on`](Self::start_on), for a storage whose one or two logs are watched like the
    /// usual one. `open` also returns these logs, and is called again after a rebuild.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    #[doc(hidden)]
    pub async fn start_on_logs<S: Storage<P::Record, Query = P::Query, Answer = P::Answer>>(
        config: Config,
        protocol: &str,
        mut open: impl FnMut(&Path) -> Result<(S, Vec<Wal>), BoxError> + Send + 'static,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError> {
        let open = move |config: &Config, environment: &Environment| {
            let (storage, logs) = open(&config.data).map_err(directory::failed(config))?;
            if storage.is_in_doubt() {
                directory::accept_loss(config, environment)?;
                storage.end_doubt();
            }
            Ok(Opened { storage, logs, _io_thread: None })
        };
        let build = with_all_records(build);
        Self::launch(Launch { config, protocol: protocol.to_owned(), open, build }).await
    }

    /// Runs `command` on the thread of the node once a second, until the node stops.
    #[doc(hidden)]
    pub fn each_second(&self, command: fn(&mut P, &mut A)) {
        self.spawn(|running| async move {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                // If the queue is full, the next second has another try.
                _ = running.post(move |core, application, _| command(core, application));
            }
        });
    }

    async fn launch<O, B, S>(launch: Launch<O, B>) -> Result<Self, StartError>
    where
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer>,
        O: FnMut(&Config, &Environment) -> Result<Opened<S>, StartError> + Send + 'static,
        B: FnOnce(Boot<P::Record>, &mut Replay<'_, P::Record>) -> Result<(P, A), StartError>
            + Send
            + 'static,
    {
        let max_requests = launch.config.max_requests;
        let (announcer, started) = oneshot::channel();
        let (reporter, outcome) = watch::channel(None);

        let run = move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(StartError::Thread)?;
            let mut environment = None;
            let announce = |started: Started<P, A>| {
                environment = Some(started.environment.clone());
                // If the caller has dropped its future, dropping the owner stops the node.
                let owner = Owner { tcp: started.environment.tcp.clone(), thread: None };
                _ = announcer.send((started, owner));
            };
            let ended = catch_unwind(AssertUnwindSafe(|| launch.run(&runtime, announce)));
            // A lookup of a name may hang for a long time.
            runtime.shutdown_background();

            let outcome = match ended {
                Ok(outcome) => outcome?,
                Err(panic) if environment.is_none() => resume_unwind(panic),
                Err(_) => Err(StopError::Panicked),
            };
            if let (Some(environment), Err(error)) = (environment, &outcome) {
                environment.set_warning("end", Some(error.to_string()));
            }
            reporter.send_replace(Some(outcome));
            Ok(())
        };

        let builder = thread::Builder::new().name("quorate-host".to_owned());
        let thread = builder.stack_size(STACK_BYTES).spawn(run).map_err(StartError::Thread)?;
        let Ok((node, mut owner)) = started.await else {
            // The thread is about to end.
            let result = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
            return Err(result.expect_err("a node that has started announces that"));
        };

        let turns = Arc::new(Semaphore::new(max_requests));
        owner.thread = Some(thread);
        Ok(Self { shared: Arc::new(Shared { node, turns, outcome }), owner: Some(Arc::new(owner)) })
    }
}

impl<P, A> Running<P, A> {
    /// Runs `command` on the thread of the node, and returns the answer that its [`Caller`] gets,
    /// at once or from a later delivery. The command must not block. If it panics, the node stops.
    ///
    /// If the future is dropped, the command may still run.
    ///
    /// # Errors
    ///
    /// The error of the answer. If the node stops, [`RequestError::Stopped`] before the command and
    /// [`RequestError::Unknown`] after it.
    pub async fn request<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant, Caller<T>) + Send + 'static,
    ) -> Result<T, RequestError> {
        let turn = Arc::clone(&self.shared.turns).acquire_owned().await;
        let turn = turn.map_err(|_| RequestError::Stopped)?;
        let (sender, answer) = oneshot::channel();
        self.post(move |core, application, now| {
            command(core, application, now, Caller::new(sender, turn));
        })?;
        answer.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Like [`request`](Self::request), for a command that returns its answer at once.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn with<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.request(|core, application, now, caller| {
            caller.answer(Ok(command(core, application, now)));
        })
        .await
    }

    /// Queues `command` without waiting. It runs before all later requests, unless the node stops.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped, or about a million commands are waiting.
    pub fn post(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) + Send + 'static,
    ) -> Result<(), RequestError> {
        let commands = &self.shared.node.commands;
        match commands.with(|core, observed, now| command(core, &mut observed.application, now)) {
            Ok(_) => Ok(()),
            Err(CommandError::Full { .. }) => Err(RequestError::Full),
            Err(_) => Err(RequestError::Stopped),
        }
    }

    /// Runs the future of `task` on the tokio runtime of the node, until the node stops. `task`
    /// gets a handle that does not keep the node running.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(Self) -> F) {
        let weak = Self { shared: Arc::clone(&self.shared), owner: None };
        self.shared.node.runtime.spawn(task(weak));
    }

    /// Stops the node for all clones, and waits until its port and its directory are free.
    pub async fn stop(&self) {
        // The driver prefers commands, so endless requests would keep it from seeing the end.
        self.shared.turns.close();
        self.shared.node.environment.tcp.close();
        _ = self.stopped().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        let mut outcome = self.shared.outcome.clone();
        let ended = outcome.wait_for(Option::is_some).await;
        ended.ok().and_then(|outcome| outcome.clone()).unwrap_or(Err(StopError::Panicked))
    }

    /// See [`Environment::impairment`].
    #[doc(hidden)]
    #[must_use]
    pub fn impairment(&self) -> Option<String> {
        self.shared.node.environment.impairment()
    }

    /// Returns the state of the network and the disk.
    #[must_use]
    pub fn status(&self) -> Status {
        self.shared.node.environment.status()
    }
}

impl<P, A> Clone for Running<P, A> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), owner: self.owner.clone() }
    }
}

impl<P, A> fmt::Debug for Running<P, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running").field("status", &self.status()).finish_non_exhaustive()
    }
}

fn with_all_records<R, T>(
    build: impl FnOnce(Boot<R>) -> Result<T, BoxError>,
) -> impl FnOnce(Boot<R>, &mut Replay<'_, R>) -> Result<T, StartError> {
    |mut boot, replay| {
        boot.records = replay.collect::<Result<_, _>>()?;
        build(boot).map_err(StartError::Core)
    }
}

/// Stops the node when it is dropped.
struct Owner {
    tcp: Tcp,
    /// `None` until the start has returned.
    thread: Option<JoinHandle<Result<(), StartError>>>,
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.tcp.close();
        // A command may have held the last handle.
        if let Some(thread) = self.thread.take()
            && thread.thread().id() != thread::current().id()
        {
            _ = thread.join();
        }
    }
}

/// Commands clone, compare and drop values of the user, which may have 1,024 levels.
const STACK_BYTES: usize = 64 << 20;
