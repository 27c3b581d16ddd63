//! The driver of an executor, which runs its tasks as futures.

#[cfg(feature = "directory")]
pub mod host;

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{self, Either, FutureExt as _, select};
use futures::stream::StreamExt as _;
use quorate_core::{Instant, NodeId, Storage, StorageError, Timer};
use quorate_transport::{
    Application, CallError, CommandError as QueueError, DriveError, Driver, Handle, Network, drive,
};
use thiserror::Error;

use super::flow::{Clock, Reply};
use super::guard::{Guarded, Identity};
use super::slots::Slots;
use super::{CommandError, Config, ConfigError, Delivery, Event, Executor, Failure, Outcome};
use super::{Progress, Record, Resolution, SagaId, StartError, StepError, Task};

/// Runs sagas, and starts and inspects them. It is a handle, and cheap to clone.
///
/// [`over`](Self::over) returns the handle and a future. The future drives an [`Executor`], writes
/// its records to a storage, and calls your function for each [`Task`]: one attempt of a step or of
/// its compensation. The [module](super) explains the order of steps and compensations.
///
/// ```text
///          start, cancel, ..   +----------+   tasks    +-------------+   act(task)
///  Sagas --------------------> | Executor | ---------> | at most     | ------------> services
///        <-------------------- |          | <--------- | max_running | <------------
///              outcomes        +----------+  results   +-------------+
///                                   | records: durable before the next task or outcome
///                                   v
///                                Storage
/// ```
///
/// # Examples
///
/// The card is declined, so the flight is cancelled.
///
/// ```
/// use std::sync::mpsc;
///
/// use bytes::Bytes;
/// use quorate_transactions::saga::{Config, Definition, Outcome, SagaId, Sagas, StepError, Task};
/// use quorate_transport::TokioTimer;
/// use quorate_wal::RecordStore;
///
/// async fn act(requests: mpsc::Sender<&'static str>, task: Task) -> Result<Bytes, StepError> {
///     let request = match task.step() {
///         "flight" if task.is_undo() => "cancel flight",
///         "flight" => "book flight",
///         _ => return Err(StepError::Refused("card declined".into())),
///     };
///     requests.send(request).map_err(|_| StepError::Unknown)?;
///     Ok(Bytes::new())
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let trip = Definition::new("trip").step("flight", &[]).pivot("card", &["flight"]);
///     let directory = tempfile::tempdir()?;
///     let (log, _) = RecordStore::open(directory.path(), quorate_wal::Config::default())?;
///     let (requests, airline) = mpsc::channel();
///     let act = move |task| act(requests.clone(), task);
///     let (sagas, running) = Sagas::over(Config::new([trip]), log, TokioTimer::new(), act)?;
///     tokio::spawn(running);
///
///     let outcome = sagas.start(SagaId(17), "trip", "Ada to Oslo").await?;
///     assert_eq!(outcome, Outcome::Undone("card declined".into()));
///     assert_eq!(Vec::from_iter(airline.try_iter()), ["book flight", "cancel flight"]);
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Sagas(Link);

/// The queue for commands to the executor.
#[derive(Clone, Debug)]
enum Link {
    Driver(Handle<Executor, Dispatcher>),
    #[cfg(feature = "directory")]
    Runner(Arc<dyn host::Runner>),
}

/// Why [`Sagas`] cannot start. Nothing has run, and nothing was written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A setting or a definition is invalid, or a record is missing.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The records cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// A task that has ended, with its result.
#[derive(Clone)]
struct Attempt {
    task: Task,
    reply: Reply,
}

/// The application of an [`Executor`]. It passes tasks to the attempts, and outcomes to the callers
/// that wait for them.
#[derive(Debug)]
#[cfg_attr(not(feature = "directory"), expect(unreachable_pub, reason = "only hosts name it"))]
pub struct Dispatcher {
    slots: Slots,
    /// The tasks that have got a slot.
    tasks: mpsc::UnboundedSender<Task>,
    /// The callers of `start` that wait for the outcome of each saga.
    outcomes: BTreeMap<SagaId, Vec<oneshot::Sender<Outcome>>>,
    /// The callers that wait for [`Event::Recorded`], in the order of their commands.
    recorded: VecDeque<oneshot::Sender<()>>,
    is_storage_full: Arc<AtomicBool>,
}

impl Sagas {
    /// Restores the sagas in `storage`. Returns their handle, and the future that runs them.
    ///
    /// The future calls `act` for each attempt of a step or a compensation, and polls all attempts
    /// in its own task, so they must not block. At most [`Config::max_running`] attempts run
    /// concurrently. An attempt has an unknown effect if it panics, or times out.
    ///
    /// The future ends only if the storage fails, or another process takes over the log. Drop it to
    /// stop, which is as safe as a crash.
    ///
    /// # A log that several processes can open
    ///
    /// Of two processes on one log, one must stop. A `RecordStore` locks its directory. Other
    /// storages should refuse a [`Record::sequence`] that they have already.
    ///
    /// ```text
    /// append, sync --> replay --> is this process still the writer? --> yes: tasks may run
    ///                                                               --> no: the future ends
    /// ```
    ///
    /// For a storage that does neither, the future calls `replay` again after a sync, and ends with
    /// a storage error if it finds that it is replaced. This check is exact while the log has up to
    /// 256 records. A longer log is read once for each 256 records per sync and 2,000 records per
    /// second, and both processes run until then. The check ends if the first of these replays
    /// lacks the new records, and [`Config::rereads_log`] turns it off.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if `config` is invalid, or the records are unreadable or incomplete.
    pub fn over<F: Future<Output = Result<Bytes, StepError>> + Send>(
        config: Config,
        storage: impl Storage<Record, Query = Infallible, Answer = Infallible>,
        timer: impl Timer,
        act: impl Fn(Task) -> F + Send + Sync,
    ) -> Result<(Self, impl Future<Output = Result<(), DriveError>> + Send), OpenError> {
        let Config { max_open, rereads_log, .. } = config;
        let (dispatcher, queue) = Dispatcher::new(&config);
        let now = timer.now();
        let (executor, identity) = restore(config, &storage, Clock { now, wall: now })?;
        let (driver, handle) = Driver::new(executor, dispatcher, max_open.max(BATCH_MAX));
        let link = Link::Driver(handle);
        let sagas = Self(link.clone());
        let running = async move {
            let perform = |task| attempt(task, &timer, &act);
            let reported = run_tasks(queue, &link, &timer, perform).boxed();

            // An executor sends no messages, so its transport is an empty network.
            let transport = Network::new().join(NodeId(0));
            let storage = Guarded::new(storage, &timer, identity, rereads_log);
            let driven = drive(driver, transport, storage, &timer);
            future::try_join(driven, reported.map(Ok)).await.map(drop)
        };
        Ok((sagas, running))
    }

    /// Starts a saga, and waits until it is finished or parked. A repeated start returns the
    /// outcome of the first, within [`Config::retention`]. If the future is dropped after its first
    /// poll, the saga still runs.
    ///
    /// # Errors
    ///
    /// [`CallError`] with a [`StartError`] if the saga was refused. After an error that is not
    /// definite, the saga may continue at the next start of the program: start it again there.
    pub async fn start(
        &self,
        id: SagaId,
        name: &str,
        input: impl Into<Bytes>,
    ) -> Result<Outcome, CallError<StartError>> {
        let name = name.to_owned();
        let input = input.into();
        self.check_start().await?;

        self.run_to_outcome(id, move |executor, now| executor.start(now, id, &name, input)).await
    }

    /// Runs a command that returns the outcome of `id` if it has one, and otherwise waits for it.
    pub(crate) async fn run_to_outcome<E: Send + 'static>(
        &self,
        id: SagaId,
        command: impl FnOnce(&mut Executor, Instant) -> Result<Option<Outcome>, E> + Send + 'static,
    ) -> Result<Outcome, CallError<E>> {
        let (caller, outcome) = oneshot::channel();
        let call = self.0.with(move |executor, dispatcher, now| {
            let known = command(executor, now)?;
            dispatcher.await_outcome(id, caller);
            if let Some(outcome) = known {
                // A repeated start of a finished or parked saga. No delivery will follow.
                dispatcher.deliver(Delivery::Finished { id, outcome });
            }
            Ok(())
        });
        let answer = call.await?;
        answer.map_err(CallError::Refused)?;
        outcome.await.map_err(|_| CallError::Ended)
    }

    /// Starts a saga, and waits only until its start is durable. The saga then reaches its end even
    /// after a crash, so a handler can answer "accepted". [`progress`](Self::progress) and
    /// [`start`](Self::start) with the same arguments return the outcome later.
    ///
    /// # Errors
    ///
    /// The errors of `start`.
    #[doc(alias("enqueue", "accept"))]
    pub async fn submit(
        &self,
        id: SagaId,
        name: &str,
        input: impl Into<Bytes>,
    ) -> Result<(), CallError<StartError>> {
        let name = name.to_owned();
        let input = input.into();
        self.check_start().await?;

        self.run_durably(move |executor, now| executor.submit(now, id, &name, input).map(drop))
            .await
    }

    /// Turns a saga back, and waits until that is durable. Its compensations run afterwards.
    ///
    /// # Errors
    ///
    /// [`CallError`] with a [`CommandError`] if the saga cannot be cancelled.
    pub async fn cancel(&self, id: SagaId) -> Result<(), CallError<CommandError>> {
        self.run_durably(move |executor, now| executor.cancel(now, id)).await
    }

    /// Parks a saga whose pivot, retryable step or compensation keeps failing, and waits until that
    /// is durable. [`resume`](Self::resume) can then end it. A running attempt may still take
    /// effect.
    ///
    /// # Errors
    ///
    /// [`CallError`] with a [`CommandError`] if the saga runs none of these.
    pub async fn park(&self, id: SagaId) -> Result<(), CallError<CommandError>> {
        self.run_durably(move |executor, now| executor.park(now, id)).await
    }

    /// Continues or ends a parked saga, and waits until that is durable.
    ///
    /// # Errors
    ///
    /// [`CallError`] with a [`CommandError`] if the saga is not parked, or the resolution does not
    /// suit it.
    pub async fn resume(&self, id: SagaId, to: Resolution) -> Result<(), CallError<CommandError>> {
        self.run_durably(move |executor, now| executor.resume(now, id, to)).await
    }

    /// Returns the state of a saga, or `None` if it is unknown.
    ///
    /// # Errors
    ///
    /// [`CallError`] if too many commands are waiting, or the driver has ended.
    pub async fn progress(&self, id: SagaId) -> Result<Option<Progress>, CallError<Infallible>> {
        Ok(self.0.with(move |executor, _, _| executor.progress(id)).await?)
    }

    /// Returns the state of each saga that runs or is parked, with its attempts and last errors.
    ///
    /// # Errors
    ///
    /// [`CallError`] if too many commands are waiting, or the driver has ended.
    #[doc(alias = "list")]
    pub async fn open(&self) -> Result<Vec<Progress>, CallError<Infallible>> {
        Ok(self.0.with(|executor, _, _| executor.open().collect()).await?)
    }

    /// Returns the sagas that wait for an operator.
    ///
    /// # Errors
    ///
    /// [`CallError`] if too many commands are waiting, or the driver has ended.
    pub async fn parked(&self) -> Result<Vec<SagaId>, CallError<Infallible>> {
        Ok(self.0.with(|executor, _, _| executor.parked().collect()).await?)
    }

    /// Returns whether the disk is full. All sagas and their callers then wait, and continue when
    /// there is room again. A health check should ask this.
    ///
    /// # Errors
    ///
    /// [`CallError`] if too many commands are waiting, or the driver has ended.
    pub async fn is_storage_full(&self) -> Result<bool, CallError<Infallible>> {
        Ok(self
            .0
            .with(|_, dispatcher, _| dispatcher.is_storage_full.load(Ordering::Relaxed))
            .await?)
    }

    /// Runs a command that causes [`Event::Recorded`], and waits for that event.
    pub(crate) async fn run_durably<T: Send + 'static, E: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Executor, Instant) -> Result<T, E> + Send + 'static,
    ) -> Result<T, CallError<E>> {
        if self.0.refusal_reason().await.is_some() {
            // The command would be lost when the newest directory returns.
            return Err(QueueError::Held.into());
        }

        let (caller, recorded) = oneshot::channel();
        let call = self.0.with(move |executor, dispatcher, now| {
            let answer = command(executor, now)?;
            dispatcher.recorded.push_back(caller);
            Ok(answer)
        });
        let answer = call.await?.map_err(CallError::Refused)?;
        recorded.await.map_err(|_| CallError::Ended)?;
        Ok(answer)
    }

    async fn check_start(&self) -> Result<(), CallError<StartError>> {
        match self.0.refusal_reason().await {
            Some(reason) => Err(CallError::Refused(StartError::NotReady { reason })),
            None => Ok(()),
        }
    }
}

impl Link {
    async fn refusal_reason(&self) -> Option<String> {
        match self {
            Self::Driver(_) => None,
            #[cfg(feature = "directory")]
            Self::Runner(runner) => runner.refusal_reason().await,
        }
    }

    async fn with<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Executor, &mut Dispatcher, Instant) -> T + Send + 'static,
    ) -> Result<T, QueueError> {
        match self {
            Self::Driver(handle) => handle.with(command)?.await,
            #[cfg(feature = "directory")]
            Self::Runner(runner) => host::call(&**runner, command).await.map_err(host::queue_error),
        }
    }

    fn post(
        &self,
        command: impl FnOnce(&mut Executor, &mut Dispatcher, Instant) + Send + 'static,
    ) -> Result<(), QueueError> {
        match self {
            Self::Driver(handle) => handle.with(command).map(drop),
            #[cfg(feature = "directory")]
            Self::Runner(runner) => runner.post(Box::new(command)).map_err(host::queue_error),
        }
    }
}

impl Dispatcher {
    /// Also returns the tasks that get a slot.
    fn new(config: &Config) -> (Self, mpsc::UnboundedReceiver<Task>) {
        let (tasks, queue) = mpsc::unbounded();
        let dispatcher = Self {
            slots: Slots::new(config),
            tasks,
            outcomes: BTreeMap::new(),
            recorded: VecDeque::new(),
            is_storage_full: Arc::default(),
        };
        (dispatcher, queue)
    }

    /// Ends the waits for outcomes, because no further step will run.
    #[cfg(feature = "directory")]
    pub fn dismiss_callers(&mut self) {
        self.outcomes.clear();
    }

    /// Ends the waits for writes, because the log takes none.
    #[cfg(feature = "directory")]
    fn dismiss_writers(&mut self) {
        // Each place stays, for the event that comes if the log recovers.
        for caller in &mut self.recorded {
            (*caller, _) = oneshot::channel();
        }
    }

    /// Adds a caller that waits for the outcome of `id`.
    fn await_outcome(&mut self, id: SagaId, caller: oneshot::Sender<Outcome>) {
        let waiting = self.outcomes.entry(id).or_default();
        // Drop the callers that have given up, but only when the list is full. With the room that
        // is reserved then, the amortized cost is constant.
        if waiting.len() == waiting.capacity() {
            waiting.retain(|caller| !caller.is_canceled());
            waiting.reserve(waiting.len());
        }
        waiting.push(caller);
    }

    /// Begins waiting tasks while there are slots.
    fn dispatch(&mut self, executor: &Executor) {
        while let Some(task) = self.slots.pop() {
            if executor.open.get(&task.id).is_some_and(|saga| saga.is_running(&task)) {
                // The receiver is dropped together with the driver.
                _ = self.tasks.unbounded_send(task);
            } else {
                // An operator has parked or ended the saga while the task waited.
                self.slots.release(&task);
            }
        }
    }
}

impl Application<Executor> for Dispatcher {
    fn deliver(&mut self, delivery: Delivery) {
        let (id, outcome) = match delivery {
            // A turn needs no slot, so that slow steps delay no timer and no record.
            Delivery::Run(task) if task.is_turn() => {
                _ = self.tasks.unbounded_send(task);
                return;
            }
            Delivery::Run(task) => {
                self.slots.push(task);
                return;
            }
            Delivery::Finished { id, outcome } => (id, outcome),
            Delivery::Parked { id, .. } => (id, Outcome::Parked),
        };
        for caller in self.outcomes.remove(&id).unwrap_or_default() {
            // The caller may have dropped its future.
            _ = caller.send(outcome.clone());
        }
    }

    fn deliver_to(&mut self, executor: &mut Executor, _: Instant, delivery: Delivery) {
        #[cfg(feature = "tracing")]
        if let Delivery::Parked { id, .. } = &delivery
            && let Some(super::flow::Status { name, id, step, last_error, .. }) =
                executor.status(*id)
        {
            tracing::warn!(definition = name, saga = id, step, reason = last_error, "saga parked");
        }
        self.deliver(delivery);
        self.dispatch(executor);
    }

    fn event(&mut self, Event::Recorded(_): Event) {
        if let Some(caller) = self.recorded.pop_front() {
            // The caller may have dropped its future.
            _ = caller.send(());
        }
    }

    fn storage_full(&mut self, is_full: bool) {
        self.is_storage_full.store(is_full, Ordering::Relaxed);
    }
}

/// Starts an executor from the records of `storage`.
fn restore(
    config: Config,
    storage: &impl Storage<Record>,
    clock: Clock,
) -> Result<(Executor, Identity), OpenError> {
    #[expect(clippy::disallowed_methods, reason = "the id must differ between processes")]
    let writer = writer_id(quorate_core::system::random());
    let identity = Identity { owner: config.owner, writer };
    // The records are streamed. A read error ends the stream, and is returned before any error that
    // the missing records cause.
    let mut failure = None;
    let records = storage.replay().map_while(|record| match record {
        Ok(record) => Some(record),
        Err(error) => {
            failure = Some(error);
            None
        }
    });
    let executor = Executor::with_writer(config, Some(writer), records, clock);
    if let Some(error) = failure {
        return Err(error.into());
    }
    Ok((executor?, identity))
}

/// Returns the id of a generation. It is random, because two processes may start at the same time
/// from the same records. Its highest bit is set, so that records have the same length in each run
/// of a simulation.
const fn writer_id(random: u64) -> u64 {
    (1 << WRITER_RANDOM_BITS) | (random >> (u64::BITS - WRITER_RANDOM_BITS))
}

/// Runs the tasks of `queue` concurrently, and reports their results.
async fn run_tasks<F: Future<Output = Reply> + Send>(
    queue: mpsc::UnboundedReceiver<Task>,
    link: &Link,
    timer: &impl Timer,
    perform: impl Fn(Task) -> F + Send,
) {
    let attempts =
        queue.map(move |task| perform(task.clone()).map(|reply| Attempt { task, reply }));
    // The slots limit the concurrency, so the buffer needs no limit of its own.
    let results = attempts.buffer_unordered(usize::MAX).ready_chunks(BATCH_MAX);
    results.for_each(|batch| report(batch, link, timer)).boxed().await;
}

/// Reports results to the executor. A result must not be lost, so this waits while the queue of
/// commands is full.
async fn report(batch: Vec<Attempt>, link: &Link, timer: &impl Timer) {
    #[cfg(feature = "tracing")]
    batch.iter().for_each(log_failure);

    let command = move |executor: &mut Executor, dispatcher: &mut Dispatcher, now| {
        for Attempt { task, reply } in batch {
            if !task.is_turn() {
                dispatcher.slots.release(&task);
            }
            // An operator may have parked or ended the saga meanwhile.
            _ = executor.reply(now, &task, reply);
        }
        dispatcher.dispatch(executor);
    };
    while let Err(QueueError::Full { .. }) = link.post(command.clone()) {
        timer.sleep_until(timer.now() + FULL_PAUSE).await;
    }
}

/// Logs the attempts 1, 2, 4, 8 and so on, so that a long outage does not flood the log.
#[cfg(feature = "tracing")]
fn log_failure(Attempt { task, reply }: &Attempt) {
    if let Reply::Attempt(Err(failure)) = reply
        && !matches!(failure, Failure::Refused(_))
        && task.attempt().is_power_of_two()
    {
        let saga = task.start().map_or_else(|| task.id.to_string(), |start| start.id.clone());
        tracing::info!(
            definition = task.definition(),
            saga,
            step = task.step(),
            attempt = task.attempt(),
            reason = %failure,
            "attempt failed"
        );
    }
}

/// Begins an attempt of a graph, with a timeout.
fn attempt<F: Future<Output = Result<Bytes, StepError>> + Send>(
    task: Task,
    timer: &impl Timer,
    act: &impl Fn(Task) -> F,
) -> impl Future<Output = Reply> + Send {
    let timeout = task.timeout();
    let begun = std::panic::catch_unwind(AssertUnwindSafe(|| act(task)));
    await_attempt(begun.ok(), timer.sleep_until(timer.now() + timeout)).map(Reply::Attempt)
}

/// Returns the result of one attempt. `begun` is `None` if `act` has panicked.
async fn await_attempt(
    begun: Option<impl Future<Output = Result<Bytes, StepError>>>,
    timeout: impl Future,
) -> Result<Bytes, Failure> {
    let acting = AssertUnwindSafe(begun.ok_or(Failure::Panicked)?).catch_unwind();
    match select(pin!(acting), pin!(timeout)).await {
        Either::Left((Ok(result), _)) => result.map_err(Failure::from),
        Either::Left((Err(_panic), _)) => Err(Failure::Panicked),
        Either::Right(_) => Err(Failure::TimedOut),
    }
}

/// The random bits in the id of a generation. With one fixed bit, they fill a varint of 6 bytes.
const WRITER_RANDOM_BITS: u32 = 41;

/// The greatest number of results in one command.
const BATCH_MAX: usize = 1024;

/// The time after which results are reported again, if the queue of commands was full.
const FULL_PAUSE: Duration = Duration::from_millis(1);
