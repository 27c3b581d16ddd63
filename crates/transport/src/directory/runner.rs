//! The handle of a core that runs on a directory, on a thread of its own.

use std::convert::Infallible;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::thread;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::executor::block_on;
use futures::future::{self, BoxFuture, Either, FutureExt as _, Shared, select};
use futures::stream::StreamExt as _;
use parking_lot::Mutex;
use quorate_core::{
    Closed, Instant, NodeId, Protocol, RequestError, Runtime as _, Transport, Wire,
};
use quorate_wal::data_dir::Run;

use super::abandoned::{self, CoreThread, Starting};
use super::user_runtime::end_of;
use super::{BoxError, Config, Health, Observed, OwnDirectory, StartError, StopError, open_log};
use crate::any_runtime::AnyRuntime;
use crate::{Application, CommandError, Driver, Handle, ThreadTimer, drive};

/// A handle to a core `P` without peers and its application `A`, running with a log on disk. Cheap
/// to clone.
///
/// The core has threads of its own, and needs no async runtime. Dropping the last clone stops it,
/// and blocks until its directory is free. [`stop`](Self::stop) does not block.
pub struct Runner<P, A> {
    commands: Handle<P, Observed<A>>,
    node: Arc<Node>,
    /// `None` in the core's own tasks, which must not keep it running.
    owner: Option<Arc<Owner>>,
}

/// The arguments for the constructor of a core, whose records have the type `R`.
#[non_exhaustive]
pub struct Start<'a, R> {
    /// The records of former runs, oldest first.
    pub records: &'a mut dyn Iterator<Item = R>,
    /// The clock of the driver, and random numbers.
    pub runtime: &'a AnyRuntime,
    /// Takes the warnings of the application.
    pub health: &'a Health,
}

/// The part of a runner that does not depend on the type of its core.
struct Node {
    runtime: AnyRuntime,
    health: Health,
    /// Weak, because a strong reference would keep the directory locked.
    run: Weak<Run>,
    /// Dropping this sender closes `NoPeers`, which ends the driver.
    alive: Mutex<Option<oneshot::Sender<Infallible>>>,
    ending: Ending,
}

/// Ready once the directory is free.
type Ending = Shared<BoxFuture<'static, Result<(), StopError>>>;

/// Stops the core when it is dropped.
struct Owner {
    node: Arc<Node>,
    thread: Option<CoreThread>,
}

/// A transport without peers, which is closed once its future is ready.
struct NoPeers(Shared<BoxFuture<'static, ()>>);

impl<P, A> Runner<P, A>
where
    P: Protocol<Message: Wire, Record: Wire, Query = Infallible, Answer = Infallible> + 'static,
    A: Application<P> + 'static,
{
    /// Opens the directory, and runs the core that `build` makes from its records.
    ///
    /// The core stops if `user_runtime` shuts down. If the future is dropped, the directory stays
    /// in use until the replay has ended; another start in this process waits for that.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(
        config: Config,
        user_runtime: &AnyRuntime,
        build: impl FnOnce(Start<'_, P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError> {
        if config.path().as_os_str().is_empty() {
            return Err(StartError::Invalid { key: "data", reason: "name a directory".to_owned() });
        }

        let path = config.path();
        let earlier_starts = abandoned::take(&path);
        let runtime_end = end_of(user_runtime);
        let (announcer, started) = oneshot::channel();
        let builder = thread::Builder::new().name("quorate-core".to_owned());
        let thread = builder.stack_size(STACK_BYTES).spawn(|| {
            for earlier_start in earlier_starts {
                // Its caller is gone, so only its release of the directory matters.
                _ = earlier_start.join();
            }
            Self::run(config, build, announcer, runtime_end)
        });

        let starting = Starting::new(path, thread.map_err(StartError::Thread)?);
        let started = started.await;
        let thread = starting.finish();

        let Ok(mut runner) = started else {
            // The start has failed. The thread is about to exit, so joining it is quick.
            let result = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
            return Err(result.expect_err("a core that has started announces that"));
        };
        let owner = Owner { node: Arc::clone(&runner.node), thread: Some(thread) };
        runner.owner = Some(Arc::new(owner));
        Ok(runner)
    }

    /// The thread of the core. Returns an error only if the start fails.
    fn run(
        config: Config,
        build: impl FnOnce(Start<'_, P::Record>) -> Result<(P, A), BoxError>,
        announcer: oneshot::Sender<Self>,
        runtime_end: oneshot::Receiver<Infallible>,
    ) -> Result<(), StartError> {
        let health = &config.health;
        let (spawner, tasks) = mpsc::unbounded();
        let timer = ThreadTimer::start().map_err(StartError::Thread)?;
        let runtime = AnyRuntime::offline(timer, spawner);

        let directory = OwnDirectory::acquire(&config)?;
        if !config.creates_directory {
            directory.require_log(&config)?;
        }
        directory.check_consent(&config)?;
        let (log, upkeep) = directory.open(&config, &runtime, || open_log(&config, &runtime))?;
        let (core, application) =
            log.replay(&config, |records| build(Start { records, runtime: &runtime, health }))?;
        directory.note_consent(&config)?;
        let (driver, commands) =
            Driver::new(core, health.observe(application), POSTED_COMMANDS_MAX);
        #[cfg(feature = "tracing")]
        tracing::info!(path = %config.path().display(), "node has started");

        let (alive, stopping) = oneshot::channel();
        let runtime_end = runtime_end.shared();
        let closing = select(stopping, runtime_end.clone()).map(drop).boxed().shared();
        let (reporter, ended) = oneshot::channel();
        let node = Node {
            runtime: runtime.clone(),
            health: health.clone(),
            run: Arc::downgrade(upkeep.run()),
            alive: Mutex::new(Some(alive)),
            ending: ended.map(|end| end.unwrap_or(Err(StopError::Panicked))).boxed().shared(),
        };

        let log = Arc::new(log);
        let each_second = {
            let log = Arc::clone(&log);
            let config = config.clone();
            let run = Arc::clone(upkeep.run());
            move || {
                block_on(log.keep_up(&config));
                config.health.inspect(&run);
            }
        };
        runtime.spawn(runtime.start_upkeep(&upkeep, each_second));

        // If the caller has dropped its future, this drops `alive`, which stops the core.
        _ = announcer.send(Self { commands, node: Arc::new(node), owner: None });
        let driver = drive(driver, NoPeers(closing), &log.storage, runtime);
        let outcome = block_on_with_tasks(driver, tasks);
        upkeep.stop();
        let mut outcome = outcome.and_then(|()| block_on(log.close()));
        if outcome.is_ok() && runtime_end.peek().is_some() {
            outcome = Err(StopError::RuntimeEnded);
        }

        // Free the directory before anyone hears of the end. `directory` has the file lock.
        drop(upkeep);
        drop(log);
        drop(directory);
        health.set_warning("end", outcome.as_ref().err().map(ToString::to_string));
        #[cfg(feature = "tracing")]
        tracing::info!(failed = outcome.is_err(), "node has ended");
        // All handles may be gone.
        _ = reporter.send(outcome);
        Ok(())
    }
}

impl<P, A> Runner<P, A> {
    /// Queues `command` for the thread of the core. It runs before all later commands, unless the
    /// core stops. It must not block. If it panics, the core stops.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the core has stopped, or about a million commands are waiting.
    pub fn post(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) + Send + 'static,
    ) -> Result<(), RequestError> {
        // The driver gives commands priority, so under load it might never notice a stop.
        if self.node.alive.lock().is_none() {
            return Err(RequestError::Stopped);
        }
        let queued =
            self.commands.with(|core, observed, now| command(core, &mut observed.application, now));
        queued.map(drop).map_err(CommandError::for_caller)
    }

    /// Like [`post`](Self::post), and waits for the result of `command`. If the future is dropped
    /// after its first poll, the command still runs.
    ///
    /// # Errors
    ///
    /// As for `post`. The command has not run then, or has panicked.
    pub async fn with<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let (sender, answer) = oneshot::channel();
        self.post(|core, application, now| _ = sender.send(command(core, application, now)))?;
        answer.await.map_err(|_| RequestError::Stopped)
    }

    /// Stops the core for all clones, and waits until its directory is free.
    pub async fn stop(&self) {
        self.node.alive.lock().take();
        _ = self.stopped().await;
    }

    /// Waits until the core has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.node.ending.clone().await
    }

    /// Returns a clone that does not keep the core running, for the core's own tasks.
    #[must_use]
    pub fn non_owning_clone(&self) -> Self {
        Self { owner: None, ..self.clone() }
    }

    /// Returns the runtime of the core. Its tasks share the thread of the core, and end with it.
    /// Its timers keep working after that.
    #[must_use]
    pub fn runtime(&self) -> &AnyRuntime {
        &self.node.runtime
    }

    /// Returns the problems that need an operator, such as a full disk.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.node.health.warnings(self.node.run.upgrade().as_deref()).into_values().collect()
    }

    /// Returns why the log takes no writes, such as that its files were deleted. A full disk is not
    /// among these reasons.
    #[must_use]
    pub fn impairment(&self) -> Option<String> {
        self.node.run.upgrade()?.impairment()
    }

    /// Returns whether the log refuses writes.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.node.health.is_disk_full()
    }
}

impl<P, A> Clone for Runner<P, A> {
    fn clone(&self) -> Self {
        Self {
            commands: self.commands.clone(),
            node: Arc::clone(&self.node),
            owner: self.owner.clone(),
        }
    }
}

impl<P, A> fmt::Debug for Runner<P, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runner").field("warnings", &self.warnings()).finish_non_exhaustive()
    }
}

impl<R> fmt::Debug for Start<'_, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Start").finish_non_exhaustive()
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.node.alive.lock().take();
        // A command may drop the last handle on the core's own thread, which cannot join itself.
        if let Some(thread) = self.thread.take()
            && thread.thread().id() != thread::current().id()
        {
            _ = thread.join();
        }
    }
}

impl Transport for NoPeers {
    async fn send(&self, _: NodeId, _: Bytes) {}

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        self.0.clone().await;
        Err(Closed)
    }
}

/// Runs `driver` to its end, and meanwhile all `tasks`. A panic of either ends both.
fn block_on_with_tasks(
    driver: impl Future<Output = Result<(), impl Into<StopError>>>,
    tasks: mpsc::UnboundedReceiver<BoxFuture<'static, ()>>,
) -> Result<(), StopError> {
    let tasks =
        tasks.for_each_concurrent(None, |task| task).then(|()| future::pending::<Infallible>());
    let run = || {
        let Either::Left((driven, _)) = block_on(select(pin!(driver), pin!(tasks)));
        driven.map_err(Into::into)
    };
    catch_unwind(AssertUnwindSafe(run)).unwrap_or(Err(StopError::Panicked))
}

/// The queue capacity for commands whose callers cannot wait for backpressure.
pub const POSTED_COMMANDS_MAX: usize = 1 << 20;

/// The stack of the thread of a core. It is large because commands recursively clone, compare and
/// drop user values, which may be nested 1,024 levels deep.
pub const STACK_BYTES: usize = 64 << 20;
