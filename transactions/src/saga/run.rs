//! Runs the tasks of an executor as futures.
//!
//! ```text
//! Sagas --commands--> drive: Executor, Storage --tasks--> attempts, all at the same time
//!       <--outcomes--                          <-results-
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{self, Either, FutureExt as _, select};
use futures::stream::StreamExt as _;
use quorate_core::{Instant, NodeId, Storage, StorageError, Timer};
use quorate_transport::{Application, CallError, DriveError, Handle, Host, Network, drive};
use thiserror::Error;

use super::record::{Change, Record};
use super::{CommandError, Config, ConfigError, Delivery, Event, Executor, Outcome, Progress};
use super::{Resolution, SagaId, StartError, StepError, Task};

/// Starts and inspects sagas. It is cheap to clone. See the [example](crate) of the crate.
#[derive(Clone, Debug)]
pub struct Sagas(Handle<Executor, Callers>);

/// Why [`Sagas`] cannot start. Nothing has run, and nothing was written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A setting or a definition is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The records cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

type Attempted = Result<Bytes, StepError>;

/// Passes tasks to the attempts, and outcomes to the callers that wait for them.
struct Callers {
    /// The executor limits the tasks: each step of an open saga has at most one.
    tasks: mpsc::UnboundedSender<Task>,
    outcomes: BTreeMap<SagaId, Vec<oneshot::Sender<Outcome>>>,
    recorded: VecDeque<oneshot::Sender<()>>,
}

impl Sagas {
    /// Restores the sagas in `storage`. Returns their handle, and the future that runs them.
    ///
    /// The future calls `act` for each attempt of a step or an undo, and polls all attempts in its
    /// own task, so they must not block. An attempt has an unknown effect if it panics, exceeds
    /// `attempt_timeout`, or returns more than `max_output_bytes`.
    ///
    /// The future ends only if the storage fails. Drop it to stop, which is as safe as a crash.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if `config` is invalid, or the records cannot be read.
    pub fn over<F: Future<Output = Result<Bytes, StepError>> + Send>(
        config: Config,
        storage: impl Storage<Record, Query = Infallible, Answer = Infallible>,
        timer: impl Timer,
        act: impl Fn(Task) -> F + Send + Sync,
    ) -> Result<(Self, impl Future<Output = Result<(), DriveError>> + Send), OpenError> {
        let (timeout, max_commands) = (config.attempt_timeout, config.max_open.max(BATCH));
        let mut failure = None;
        let records = storage.replay().map_while(|it| it.map_err(|it| failure = Some(it)).ok());
        let executor = Executor::new(config, records, timer.now());
        failure.map_or(Ok(()), Err)?;
        let (tasks, queue) = mpsc::unbounded();
        let callers = Callers { tasks, outcomes: BTreeMap::new(), recorded: VecDeque::new() };
        let (host, handle) = Host::new(executor?, callers, max_commands);
        let sagas = Self(handle.clone());
        let running = async move {
            let attempts = queue.map(|task: Task| {
                let begun = std::panic::catch_unwind(AssertUnwindSafe(|| act(task.clone())));
                attempt(begun.ok(), timer.sleep_until(timer.now() + timeout)).map(|it| (task, it))
            });
            let results = attempts.buffer_unordered(usize::MAX).ready_chunks(BATCH);
            let reported = results.for_each(|batch| report(batch, &handle, &timer)).boxed();
            let driven = drive(host, Network::new().join(NodeId(0)), storage, Borrowed(&timer));
            future::try_join(driven, reported.map(Ok)).await.map(drop)
        };
        Ok((sagas, running))
    }

    /// Starts a saga, and waits until it is finished or parked. A repeated start returns the
    /// outcome of the first. If the future is dropped after its first poll, the saga still runs.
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
        let (name, input) = (name.to_owned(), input.into());
        let (caller, outcome) = oneshot::channel();
        let call = self.0.with(move |executor, callers, now| {
            let known = executor.start(now, id, &name, input)?;
            let waiting = callers.outcomes.entry(id).or_default();
            waiting.retain(|caller| !caller.is_canceled());
            waiting.push(caller);
            if let Some(outcome) = known {
                callers.deliver(Delivery::Finished { id, outcome });
            }
            Ok(())
        });
        call?.await?.map_err(CallError::Refused)?;
        outcome.await.map_err(|_| CallError::Ended)
    }

    /// Turns a saga back, and waits until that is durable. Its undos run afterwards.
    ///
    /// # Errors
    ///
    /// [`CallError`] with a [`CommandError`] if the saga cannot be cancelled.
    pub async fn cancel(&self, id: SagaId) -> Result<(), CallError<CommandError>> {
        self.command(id, Change::Cancelled).await
    }

    /// Continues or ends a parked saga, and waits until that is durable.
    ///
    /// # Errors
    ///
    /// [`CallError`] with a [`CommandError`] if the saga is not parked, or the resolution does not
    /// suit it.
    pub async fn resume(&self, id: SagaId, to: Resolution) -> Result<(), CallError<CommandError>> {
        self.command(id, Change::Resumed(to)).await
    }

    /// Returns the state of a saga, or `None` if it is unknown.
    ///
    /// # Errors
    ///
    /// [`CallError`] if too many commands are waiting, or the driver has ended.
    pub async fn progress(&self, id: SagaId) -> Result<Option<Progress>, CallError<Infallible>> {
        Ok(self.0.with(move |executor, _, _| executor.progress(id))?.await?)
    }

    /// Returns the sagas that wait for an operator.
    ///
    /// # Errors
    ///
    /// [`CallError`] if too many commands are waiting, or the driver has ended.
    pub async fn parked(&self) -> Result<Vec<SagaId>, CallError<Infallible>> {
        Ok(self.0.with(|executor, _, _| executor.parked().collect())?.await?)
    }

    async fn command(&self, id: SagaId, change: Change) -> Result<(), CallError<CommandError>> {
        let (caller, recorded) = oneshot::channel();
        let call = self.0.with(move |executor, callers, now| {
            executor.command(now, id, change).map(|()| callers.recorded.push_back(caller))
        });
        call?.await?.map_err(CallError::Refused)?;
        recorded.await.map_err(|_| CallError::Ended)
    }
}

impl Application<Executor> for Callers {
    fn deliver(&mut self, delivery: Delivery) {
        let (id, outcome) = match delivery {
            Delivery::Run(task) => return drop(self.tasks.unbounded_send(task)),
            Delivery::Finished { id, outcome } => (id, outcome),
            Delivery::Parked { id, .. } => (id, Outcome::Parked),
        };
        // A caller may have dropped its future.
        let waiting = self.outcomes.remove(&id).unwrap_or_default();
        waiting.into_iter().for_each(|caller| _ = caller.send(outcome.clone()));
    }

    fn event(&mut self, Event::Recorded(_): Event) {
        _ = self.recorded.pop_front().map(|caller| caller.send(()));
    }
}

/// Reports results to the executor. They must not be lost if callers have filled the queue.
async fn report(batch: Vec<(Task, Attempted)>, to: &Handle<Executor, Callers>, timer: &impl Timer) {
    let command = move |executor: &mut Executor, _: &mut Callers, now| {
        batch.into_iter().for_each(|(task, result)| _ = executor.complete(now, &task, result));
    };
    while let Err(quorate_transport::CommandError::Full { .. }) = to.with(command.clone()) {
        timer.sleep_until(timer.now() + FULL_PAUSE).await;
    }
}

/// Returns the result of one attempt. `begun` is `None` if `act` has panicked.
async fn attempt(begun: Option<impl Future<Output = Attempted>>, limit: impl Future) -> Attempted {
    let acting = AssertUnwindSafe(begun.ok_or(StepError::Unknown)?).catch_unwind();
    match select(pin!(acting), pin!(limit)).await {
        Either::Left((Ok(result), _)) => result,
        _ => Err(StepError::Unknown),
    }
}

/// A timer that the driver shares with the attempts.
struct Borrowed<'a, T>(&'a T);

impl<T: Timer> Timer for Borrowed<'_, T> {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.0.sleep_until(at)
    }
}

/// The greatest number of results in one command.
const BATCH: usize = 1024;

/// The time after which results are reported again, if the queue of commands was full.
const FULL_PAUSE: Duration = Duration::from_millis(1);
