//! Runs sagas on a host, which supplies the directory and the thread.
//!
//! Most programs only call [`Sagas::on`] or [`Workflows::on`](crate::workflow::Workflows::on) with
//! a `quorate::Host`. The types here are for the authors of hosts. A host takes these steps:
//!
//! 1. Apply its own settings to [`Launch::config`], and call [`Launch::prepare`].
//! 2. Replay the log with [`Restore::replay`], and drive the executor.
//! 3. Implement [`Runner`] for the handle of that driver, and spawn [`Worker::run`].

mod own_storage;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, FutureExt as _, join};
use parking_lot::Mutex;
use quorate_core::{Instant, RequestError, Timer as _};
use quorate_transport::CallError;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{BoxError, POSTED_COMMANDS_MAX, StartError, StopError};

use super::{Link, QueueError, Sagas, attempt, run_tasks, writer_id};
use crate::saga::flow::Clock;
use crate::saga::{Config, Executor, Record, SagaId, StepError, Task};
use crate::workflow::internal::Registry;
use crate::workflow::spawner::Spawner;

pub use super::Dispatcher;

/// A process with a data directory, on which sagas can run.
///
/// `Marker` is any type of the implementing crate. It lets that crate implement this trait for a
/// host of another crate. The compiler infers it.
#[diagnostic::on_unimplemented(
    note = "pass a `&quorate::Host`, and turn on the feature `transactions` of `quorate`"
)]
pub trait SagaHost<Marker> {
    /// Runs `launch` as the part `name`. The returned handle keeps the part running.
    fn start_sagas(
        &self,
        name: &str,
        launch: Launch,
    ) -> impl Future<Output = Result<Arc<dyn Runner>, StartError>> + Send;
}

/// The handle of a running [`Executor`].
pub trait Runner: fmt::Debug + Send + Sync {
    /// Queues `command` for the thread of the executor.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the queue is full, or the executor has stopped.
    fn post(&self, command: Command) -> Result<(), RequestError>;

    /// Like `post`, for the command of a caller. May wait for backpressure, or for the start of the
    /// executor. `Ok` means that the command is queued, or has already run.
    fn request(&self, command: Command) -> BoxFuture<'_, Result<(), RequestError>>;

    /// Returns why the log must take no commands, such as that it is an old copy.
    fn refusal_reason(&self) -> BoxFuture<'_, Option<String>>;

    /// Stops the executor, and waits until its directory is free.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Waits until the executor has ended.
    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>>;

    /// Returns the clock of the driver.
    fn runtime(&self) -> &AnyRuntime;

    /// Returns the problems that need an operator.
    fn warnings(&self) -> Vec<String>;

    /// Returns whether the log refuses writes.
    fn is_disk_full(&self) -> bool;
}

/// A command for the thread of an executor.
pub type Command = Box<dyn FnOnce(&mut Executor, &mut Dispatcher, Instant) + Send>;

/// The settings and the code of the sagas that a [`SagaHost`] is asked to run.
#[derive(Debug)]
pub struct Launch {
    /// The retries, the limits and the definitions.
    pub config: Config,
    steps: Steps,
    pub(crate) problems: Problems,
}

/// The sagas that need attention. The worker of functions refreshes the lines each second.
pub(crate) type Problems = Arc<Mutex<Vec<String>>>;

/// Builds an executor from its log.
#[derive(Debug)]
pub struct Restore {
    config: Config,
    dispatcher: Dispatcher,
}

/// Runs the user's code for the tasks of an executor.
#[derive(Debug)]
pub struct Worker {
    steps: Steps,
    queue: mpsc::UnboundedReceiver<Task>,
    problems: Problems,
}

/// The user's code.
enum Steps {
    Graphs(Box<dyn Fn(Task) -> BoxFuture<'static, Result<Bytes, StepError>> + Send + Sync>),
    Functions(Arc<Registry>),
}

impl Sagas {
    /// Runs sagas as the part `name` of `host`, such as a `quorate::Host`. Each host has its own
    /// sagas, and their log is not replicated. If its directory is lost, no step runs until an
    /// operator decides. After a restart, no step runs until another host has answered, if there is
    /// one. An old copy of the directory stops once it reaches a host that has seen a later state.
    /// A rollback of less than about 5 s may go unnoticed.
    ///
    /// **Ids are unique only within one host.** A start that is repeated at another host runs a
    /// second saga, so send each id to one host, also after a failure.
    ///
    /// `act` is called as by [`over`](Self::over). Its futures share one thread, on which the tokio
    /// runtime of the caller is the current one, if there is one. A handle of another part
    /// that `act` captures keeps the host running, until you call `quorate::Host::stop`.
    ///
    /// The section of the part in the settings file overrides `config`. It may have
    /// `attempt_timeout`, `min_pause`, `max_pause`, `retention`, `max_running`,
    /// `max_running_per_step`, `max_open`, `max_known`, `max_bytes`, `max_steps`,
    /// `max_history_bytes` and `max_signals`. Its `accept_lost_records` parks all open sagas, and
    /// so does a restore or a recovery.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on<F: Future<Output = Result<Bytes, StepError>> + Send + 'static, Marker>(
        host: &impl SagaHost<Marker>,
        name: &str,
        config: Config,
        act: impl Fn(Task) -> F + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        let steps = Steps::Graphs(Box::new(move |task| act(task).boxed()));
        let launch = Launch { config, steps, problems: Problems::default() };
        Ok(Self::run_by(host.start_sagas(name, launch).await?))
    }

    pub(crate) const fn run_by(runner: Arc<dyn Runner>) -> Self {
        Self(Link::Runner(runner))
    }
}

impl Launch {
    pub(crate) fn of_functions(mut config: Config, registry: Arc<Registry>) -> Self {
        config.definitions = registry.definitions();
        Self { config, steps: Steps::Functions(registry), problems: Problems::default() }
    }

    /// Returns the name of the protocol, which the directory stores.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self.steps {
            Steps::Graphs(_) => "sagas",
            Steps::Functions(_) => "workflows",
        }
    }

    /// Splits the launch into its part for the executor's thread, and its part for the user's code.
    ///
    /// # Errors
    ///
    /// [`StartError::Invalid`] if a limit allows a record that the log cannot store.
    pub fn prepare(self) -> Result<(Restore, Worker), StartError> {
        let Self { config, steps, problems } = self;
        // One record may hold the whole history of a workflow.
        let limits = [
            ("max_output_bytes", config.max_output_bytes),
            ("max_history_bytes", config.max_history_bytes),
        ];
        if let Some((key, _)) = limits.into_iter().find(|(_, bytes)| *bytes > OUTPUT_BYTES_MAX) {
            let reason = format!("use at most {OUTPUT_BYTES_MAX} bytes");
            return Err(StartError::Invalid { key, reason });
        }

        let (dispatcher, queue) = Dispatcher::new(&config);
        let worker = Worker { steps, queue, problems };
        Ok((Restore { config, dispatcher }, worker))
    }
}

impl Restore {
    /// Parks all open sagas, because the log may be an old copy or may lack records.
    pub const fn accept_lost_records(&mut self) {
        self.config.may_be_old_copy = true;
        self.config.salvage = true;
    }

    /// Returns the executor and its application. `seed` must be new for each start.
    ///
    /// # Errors
    ///
    /// If a setting or a definition is invalid, or a record is missing.
    pub fn replay(
        self,
        records: &mut dyn Iterator<Item = Record>,
        seed: u64,
        runtime: &AnyRuntime,
    ) -> Result<(Executor, Dispatcher), BoxError> {
        let writer = Some(writer_id(seed));
        let executor = Executor::with_writer(self.config, writer, records, read_clock(runtime))?;
        Ok((executor, self.dispatcher))
    }
}

impl Worker {
    /// Returns whether [`run`](Self::run) polls the user's code itself, and so needs a thread that
    /// may block.
    #[must_use]
    pub const fn may_block(&self) -> bool {
        matches!(self.steps, Steps::Graphs(_))
    }

    /// Runs the tasks of the executor, and reports their results, until it stops. Functions and
    /// their steps are spawned on `user_runtime`. `runner` must not keep the executor running.
    pub async fn run(self, runner: Arc<dyn Runner>, user_runtime: AnyRuntime) {
        let Self { steps, queue, problems } = self;
        let link = Link::Runner(Arc::clone(&runner));
        let own = runner.runtime();
        match steps {
            Steps::Graphs(act) => {
                run_tasks(queue, &link, own, |task| attempt(task, own, &act)).await;
            }
            Steps::Functions(registry) => {
                let spawner = Spawner { registry, own: own.clone(), of_user: user_runtime };
                let tasks = run_tasks(queue, &link, own, |task| spawner.perform(task));
                join(tasks, tick(&*runner, &problems)).await;
            }
        }
    }
}

impl fmt::Debug for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Graphs(_) => f.write_str("Graphs"),
            Self::Functions(registry) => registry.fmt(f),
        }
    }
}

/// Waits until the present state of the executor is durable. Returns `false` if that has failed.
pub async fn sync(runner: Arc<dyn Runner>) -> bool {
    let record = |executor: &mut Executor, _| {
        // Any id will do, because only the sync matters.
        executor.report_recorded(SagaId(0));
        Ok(())
    };
    let synced: Result<(), CallError<Infallible>> = Sagas::run_by(runner).run_durably(record).await;
    synced.is_ok()
}

/// Runs the `command` of a caller, and returns its result.
pub(crate) async fn call<T: Send + 'static>(
    runner: &dyn Runner,
    command: impl FnOnce(&mut Executor, &mut Dispatcher, Instant) -> T + Send + 'static,
) -> Result<T, RequestError> {
    let (sender, answer) = oneshot::channel();
    let command: Command =
        Box::new(|executor, dispatcher, now| _ = sender.send(command(executor, dispatcher, now)));
    runner.request(command).await?;
    answer.await.map_err(|_| RequestError::Stopped)
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn queue_error(error: RequestError) -> QueueError {
    match error {
        RequestError::NotReady { .. } => QueueError::Held,
        RequestError::Full => QueueError::Full { limit: POSTED_COMMANDS_MAX },
        _ => QueueError::Closed,
    }
}

/// Each second, passes the wall time to the executor, and asks it for its problems. Also dismisses
/// the callers that a log without writes would keep waiting.
async fn tick(runner: &dyn Runner, problems: &Problems) {
    let mut seconds_full = 0_u64;
    loop {
        runner.runtime().sleep(Duration::from_secs(1)).await;
        let clock = read_clock(runner.runtime());
        let problems = Arc::clone(problems);
        seconds_full = if runner.is_disk_full() { seconds_full + 1 } else { 0 };
        let is_lost = seconds_full > 0 && runner.refusal_reason().await.is_some();

        // If the queue is full, the next second has another try.
        let posted = runner.post(Box::new(move |executor, dispatcher, now| {
            executor.set_clock(clock);
            *problems.lock() = executor.problems(now);
            if is_lost || seconds_full > FULL_DISK_PATIENCE_SECONDS {
                dispatcher.dismiss_writers();
            }
            if is_lost {
                dispatcher.dismiss_callers();
            }
        }));
        if posted == Err(RequestError::Stopped) {
            return;
        }
    }
}

fn read_clock(runtime: &AnyRuntime) -> Clock {
    Clock { now: runtime.now(), wall: Instant::default() + runtime.time_since_1970() }
}

/// A record has 16 MiB.
const OUTPUT_BYTES_MAX: usize = 15 << 20;

/// How long a call that has reached a full log waits for room.
const FULL_DISK_PATIENCE_SECONDS: u64 = 10;
