//! Runs functions on a directory.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{Either, select};
use quorate_core::Runtime as _;
use quorate_host::Host;
use quorate_host::internal::{AnyRuntime, Kind, Members, current_runtime};

use super::internal::{Registry, result_of, saga_id};
use super::{Config, Error, Functions, Handle, StartError, Status, StopError, TraceContext, Value};
use crate::saga::flow::{Reply, Start};
use crate::saga::record::Change;
use crate::saga::run::part::{self, Hosted, SagasPart};
use crate::saga::{self, Executor, Failure, SagaId, Sagas, Task};

/// Runs sagas on a directory, and starts and inspects them. It is a handle, and cheap to clone.
/// Dropping the last one stops it. The [module](super) begins with an example.
///
/// The log has threads of its own. Functions and steps are tasks on the tokio runtime of the caller
/// of [`start`](Self::start), or on a background one if there is none.
#[derive(Clone, Debug)]
#[must_use = "the sagas stop when the last handle is dropped"]
pub struct Workflows {
    running: Hosted,
    registry: Arc<Registry>,
    pub(super) max_value_bytes: usize,
    trace: Option<TraceContext>,
}

impl Workflows {
    /// Opens a directory, and continues its open sagas. `config` is a path, or a [`Config`].
    ///
    /// # Errors
    ///
    /// [`StartError`] if a setting or a name is invalid, or the directory is in use, corrupt, or
    /// has another kind of log.
    pub async fn start<S: Send + Sync + 'static>(
        config: impl Into<Config>,
        functions: Functions<S>,
    ) -> Result<Self, StartError> {
        let config = config.into();
        let mut directory = quorate_host::Config::local(config.data);
        directory.creates_directory = config.creates_directory;
        directory.accept_lost_records = config.accept_lost_records;
        Self::launch(directory, config.sagas, functions.into_registry().map_err(invalid)?).await
    }

    /// Runs sagas as the part `name` of `host`, whose peers notice an old copy of the directory.
    /// [`Sagas::on`] describes that, and lists the settings in the table of the part.
    ///
    /// **Each host has its own sagas.** An id that is submitted at two hosts runs twice, with
    /// different [keys](super::Step::key). The [module](super#several-processes) has the remedies.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on<S: Send + Sync + 'static>(
        host: &Host,
        name: &str,
        functions: Functions<S>,
    ) -> Result<Self, StartError> {
        let registry = functions.into_registry().map_err(invalid)?;
        let opening = host.open_part(name, KIND).await?;
        let mut config = Config::new("").sagas;
        let directory = part::read_settings(opening.part(), &mut config)?;

        let workflows = Self::launch(directory, config, registry).await?;
        let running = workflows.running.attach(opening, SagasPart::default()).await?;
        Ok(Self { running, ..workflows })
    }

    /// Returns a clone whose new sagas pass a W3C trace on to their [steps](super::Step::trace).
    pub fn in_trace(&self, trace: TraceContext) -> Self {
        Self { trace: Some(trace), ..self.clone() }
    }

    /// Starts the saga `id` of the function `name`, and waits for its output.
    ///
    /// A repeat within the retention starts nothing, and gets the same result. Each function has
    /// its own ids, of 1 to 1,024 bytes. Dropping the future does not cancel the saga.
    ///
    /// # Errors
    ///
    /// The errors of [`submit`](Self::submit) and of [`Handle::result`].
    pub async fn run<O: Value>(&self, name: &str, id: &str, input: impl Value) -> Result<O, Error> {
        let number = saga_id(name, id)?;
        let start = self.prepare(name, id, input)?;
        match self.sagas().start(number, name, start.encode()).await.map_err(Error::of_call) {
            Ok(outcome) => {
                if let Some(result) = result_of(&outcome) {
                    return result;
                }
            }
            Err(Error::Mismatch) => self.check_repeat(number, name, &start).await?,
            Err(error) => return Err(error),
        }
        self.saga(name, id).result().await
    }

    /// Starts a saga like [`run`](Self::run), but waits only until its start is durable.
    ///
    /// # Errors
    ///
    /// [`Error::NoFunction`], [`Error::Invalid`], [`Error::Type`] or [`Error::TooLarge`] for a
    /// wrong argument. [`Error::Mismatch`] if the id has another input, and [`Error::Full`].
    #[doc(alias = "enqueue")]
    pub async fn submit(&self, name: &str, id: &str, input: impl Value) -> Result<Handle, Error> {
        let number = saga_id(name, id)?;
        let start = self.prepare(name, id, input)?;
        match self.sagas().submit(number, name, start.encode()).await.map_err(Error::of_call) {
            Err(Error::Mismatch) => self.check_repeat(number, name, &start).await?,
            other => other?,
        }
        Ok(self.saga(name, id))
    }

    /// Returns the handle of a saga, without checking that it exists.
    #[must_use]
    pub fn saga(&self, name: &str, id: &str) -> Handle {
        Handle { workflows: self.clone(), name: name.to_owned(), id: id.to_owned() }
    }

    /// Returns up to `limit` sagas that have not ended, in a fixed order. For the next page, pass
    /// the last one as `after`.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] after a stop.
    #[doc(alias = "list")]
    pub async fn open(&self, after: Option<&Status>, limit: usize) -> Result<Vec<Status>, Error> {
        let after = after.map(|last| saga_id(&last.name, &last.id)).transpose()?;
        self.read(move |executor| executor.statuses(after).take(limit).collect()).await
    }

    /// Returns up to `limit` sagas that need an operator.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] after a stop.
    pub async fn parked(&self, limit: usize) -> Result<Vec<Status>, Error> {
        self.read(move |it| it.parked().filter_map(|id| it.status(id)).take(limit).collect()).await
    }

    /// Returns a line for each problem of the directory, such as a full disk. Show them in a health
    /// check.
    #[doc(alias = "health")]
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.running.status().warnings
    }

    /// Drops the running attempts, and waits until the directory is free. The next start repeats
    /// these attempts. Any other end counts towards `max_crashes`.
    pub async fn stop(&self) {
        _ = self.running.at_once(|executor, _| executor.note_clean_stop()).await;
        self.running.stop().await;
    }

    /// Waits until the sagas have stopped.
    ///
    /// # Errors
    ///
    /// [`StopError`] if the disk has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.running.stopped().await
    }

    pub(super) fn sagas(&self) -> Sagas {
        Sagas::hosted(self.running.clone())
    }

    pub(super) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Executor) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let answer = self.running.with(|executor, _, _| query(executor)).await;
        answer.map_err(|error| Error::Unavailable(error.into()))
    }

    /// Refuses a write that would wait until the disk has room.
    pub(super) fn check_disk(&self) -> Result<(), Error> {
        if self.running.environment().is_disk_full() {
            return Err(Error::Unavailable(
                "the disk is full, or cannot be written: see `problems`".into(),
            ));
        }
        Ok(())
    }

    async fn launch(
        directory: quorate_host::Config,
        mut config: saga::Config,
        registry: Arc<Registry>,
    ) -> Result<Self, StartError> {
        config.definitions = registry.definitions();
        let saga::Config { attempt_timeout, max_output_bytes, .. } = config;
        let (running, queue) = part::start_executor(directory, KIND.name, config).await?;

        let own = running.runtime().clone();
        let of_user = if own.is_simulated() { Ok(own.clone()) } else { current_runtime() };
        let of_user = of_user.map_err(StartError::Thread)?;
        let spawner = Spawner { registry: Arc::clone(&registry), own, of_user, attempt_timeout };
        running.spawn(|running| async move {
            part::serve(&running, queue, |task| spawner.perform(task)).await;
        });
        running.spawn(follow_wall_clock);

        Ok(Self { running, registry, max_value_bytes: max_output_bytes, trace: None })
    }

    fn prepare(&self, name: &str, id: &str, input: impl Value) -> Result<Start, Error> {
        let input = self.registry.encode_input(name, input, self.max_value_bytes)?;
        self.check_disk()?;
        Ok(Start::new(id, self.running.runtime().random(), input, self.trace.as_ref()))
    }

    /// Compares a start with the first one of its id, once that is durable. The executor takes each
    /// repeat for a mismatch, because the salts differ.
    async fn check_repeat(&self, number: SagaId, name: &str, start: &Start) -> Result<(), Error> {
        let read = move |executor: &mut Executor, _| {
            let Some([Change::Started { input, .. }, ..]) = executor.history(number) else {
                return Err(Error::UnknownSaga);
            };
            let input = input.clone();
            executor.report_recorded(number);
            Ok(input)
        };
        let stored = self.sagas().run_durably(read).await.map_err(Error::of_call)?;
        self.registry.check_repeat(name, stored, &start.input)
    }
}

/// Runs each task on the runtime of the user. Timeouts run on the own one, which no step can block.
struct Spawner {
    registry: Arc<Registry>,
    own: AnyRuntime,
    of_user: AnyRuntime,
    attempt_timeout: Duration,
}

impl Spawner {
    async fn perform(&self, task: Task) -> Reply {
        let timeout = (!task.is_turn()).then(|| task.timeout().unwrap_or(self.attempt_timeout));
        let registry = Arc::clone(&self.registry);
        let (mut sender, reply) = oneshot::channel();

        self.of_user.spawn(async move {
            #[cfg(feature = "tracing")]
            let span = span_of(&task);
            let work = registry.perform(task);
            #[cfg(feature = "tracing")]
            let work = tracing::Instrument::instrument(work, span);

            // A timeout or a stop drops the receiver, which ends the attempt.
            let work = std::pin::pin!(work);
            if let Either::Right((reply, _)) = select(sender.cancellation(), work).await {
                _ = sender.send(reply);
            }
        });

        let reply = match timeout {
            Some(timeout) => self.own.within(timeout, reply).await,
            None => Some(reply.await),
        };
        match reply {
            Some(Ok(reply)) => reply,
            // The runtime of the user has ended. That is a crash, and no failure of the step.
            Some(Err(oneshot::Canceled)) => pending().await,
            None => Reply::Attempt(Err(Failure::TimedOut)),
        }
    }
}

#[cfg(feature = "tracing")]
fn span_of(task: &Task) -> tracing::Span {
    let Some(start) = task.start().filter(|_| !task.is_turn()) else {
        return tracing::Span::none();
    };
    tracing::info_span!(
        "attempt",
        saga = start.id,
        definition = task.definition(),
        step = task.step(),
        is_undo = task.is_undo(),
        attempt = task.attempt(),
        trace_id = start.trace_id(),
        parent_span_id = start.parent_span_id(),
    )
}

async fn follow_wall_clock(running: Hosted) {
    loop {
        running.runtime().sleep(Duration::from_secs(1)).await;
        let clock = part::read_clock(running.runtime());
        // If the queue is full, the next second has another try.
        _ = running.post(move |executor, _, _| executor.set_clock(clock));
    }
}

fn invalid(reason: &str) -> StartError {
    StartError::Invalid { key: "functions", reason: reason.to_owned() }
}

const KIND: Kind = Kind { name: "workflows", members: Members::Local };
