//! Runs functions on a directory.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;

use futures::channel::oneshot;
use quorate_core::{Runtime, Storage};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::{CallError, directory};

use super::internal::{Registry, result_of, saga_id};
use super::{Config, Error, Functions, Handle, StartError, Status, StopError, TraceContext, Value};
use crate::saga::flow::Start;
use crate::saga::host::{self, Launch, Problems, Runner, SagaHost};
use crate::saga::record::Change;
use crate::saga::{Executor, Record, SagaId, Sagas};

/// Runs sagas on a directory, and starts and inspects them. It is a handle, and cheap to clone.
/// Dropping the last one stops it. The [module](super) begins with an example.
///
/// The log has threads of its own. Functions and steps are tasks on the runtime of the caller.
#[derive(Clone, Debug)]
#[must_use = "the sagas stop when the last handle is dropped"]
pub struct Workflows {
    runner: Arc<dyn Runner>,
    registry: Arc<Registry>,
    pub(super) max_value_bytes: usize,
    problems: Problems,
    trace: Option<TraceContext>,
}

impl Workflows {
    /// Opens a directory, and continues its open sagas. `config` is a path, or a [`Config`].
    ///
    /// Functions and steps run on the tokio runtime of the caller, or on a background one if there
    /// is none. The sagas stop if that runtime shuts down.
    ///
    /// # Errors
    ///
    /// [`StartError`] if a setting or a name is invalid, or the directory is in use, corrupt, or
    /// has another kind of log.
    #[cfg(feature = "tokio")]
    pub async fn start<S: Send + Sync + 'static>(
        config: impl Into<Config>,
        functions: Functions<S>,
    ) -> Result<Self, StartError> {
        Self::start_on(quorate_transport::Tokio, config, functions).await
    }

    /// Like `start`, and runs functions and steps on `runtime`, such as `quorate_transport::Smol`.
    ///
    /// # Errors
    ///
    /// As for `start`. A simulated runtime is refused, because the log has threads. For virtual
    /// time, use [`on`](Self::on) with a simulated host.
    pub async fn start_on<S: Send + Sync + 'static>(
        runtime: impl Runtime,
        config: impl Into<Config>,
        functions: Functions<S>,
    ) -> Result<Self, StartError> {
        Self::launch(directory::user_runtime(runtime)?, config.into(), functions).await
    }

    /// Continues the sagas in your own `storage`, as tasks of `runtime`. Of `config`, `data` and
    /// `creates_directory` are not used. [`Sagas::over`] has the rules for a storage that several
    /// processes can open.
    ///
    /// # Errors
    ///
    /// [`StartError`] if a setting or a name is invalid, or the records are unreadable or
    /// incomplete.
    pub fn over<S: Send + Sync + 'static>(
        config: Config,
        functions: Functions<S>,
        storage: impl Storage<Record, Query = Infallible, Answer = Infallible> + 'static,
        runtime: impl Runtime,
    ) -> Result<Self, StartError> {
        let registry = functions.into_registry().map_err(invalid)?;
        let max_value_bytes = config.sagas.max_output_bytes;
        let launch = Launch::of_functions(config.sagas, Arc::clone(&registry));
        let problems = Arc::clone(&launch.problems);

        let (mut restore, worker) = launch.prepare()?;
        let path = || PathBuf::from("the storage");
        if config.accept_lost_records {
            restore.accept_lost_records();
            storage.end_doubt();
        } else if storage.is_in_doubt() {
            return Err(StartError::LostRecords { path: path() });
        }

        let runner = restore.start_on_storage(storage, worker, AnyRuntime::new(runtime));
        let runner =
            runner.map_err(|error| StartError::Open { path: path(), source: error.into() })?;
        Ok(Self { runner, registry, max_value_bytes, problems, trace: None })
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
    pub async fn on<S: Send + Sync + 'static, Marker>(
        host: &impl SagaHost<Marker>,
        name: &str,
        functions: Functions<S>,
    ) -> Result<Self, StartError> {
        let registry = functions.into_registry().map_err(invalid)?;
        let config = Config::default().sagas;
        let max_value_bytes = config.max_output_bytes;
        let launch = Launch::of_functions(config, Arc::clone(&registry));
        let problems = Arc::clone(&launch.problems);
        let runner = host.start_sagas(name, launch).await?;
        Ok(Self { runner, registry, max_value_bytes, problems, trace: None })
    }

    /// Returns a clone whose new sagas pass a W3C trace on to their [steps](super::Step::trace).
    pub fn in_trace(&self, trace: TraceContext) -> Self {
        Self { trace: Some(trace), ..self.clone() }
    }

    /// Starts the saga `id` of the function `name`, and waits for its output.
    ///
    /// A repeat within the retention starts nothing, and gets the same result. Each function has
    /// its own ids, of 1 to 1,024 bytes without control characters. Dropping the future does not
    /// cancel the saga.
    ///
    /// # Errors
    ///
    /// The errors of [`submit`](Self::submit) and of [`Handle::result`].
    pub async fn run<O: Value>(&self, name: &str, id: &str, input: impl Value) -> Result<O, Error> {
        let number = saga_id(name, id)?;
        let start = self.prepare(name, id, input)?;
        match self
            .sagas()
            .start(number, name, start.encode())
            .await
            .map_err(|error| self.explain(error))
        {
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
        match self
            .sagas()
            .submit(number, name, start.encode())
            .await
            .map_err(|error| self.explain(error))
        {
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

    /// Returns a line for each problem that needs an operator: a full disk, parked sagas, or steps
    /// that have been failing for two minutes. Show them on a status page, and alert on them.
    #[doc(alias = "health")]
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.runner.warnings();
        problems.extend_from_slice(&self.problems.lock());
        problems
    }

    /// Drops the running attempts, and waits until the directory is free. The next start repeats
    /// these attempts. Any other end counts towards `max_crashes`, so call this before `main`
    /// returns.
    pub async fn stop(&self) {
        // The sender is dropped once the command has run, or at once if the executor has stopped.
        let (noting, noted) = oneshot::channel::<()>();
        _ = self.runner.post(Box::new(|executor, _, _| {
            executor.note_clean_stop();
            drop(noting);
        }));
        _ = noted.await;
        self.runner.stop().await;
    }

    /// Waits until the sagas have stopped.
    ///
    /// # Errors
    ///
    /// [`StopError`] if the disk has failed, or the runtime has ended.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.runner.stopped().await
    }

    pub(super) fn sagas(&self) -> Sagas {
        Sagas::run_by(Arc::clone(&self.runner))
    }

    pub(super) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Executor) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let answer = host::call(&*self.runner, |executor, _, _| query(executor)).await;
        answer.map_err(|error| Error::Unavailable(error.into()))
    }

    /// Refuses a write that would wait until the disk has room.
    pub(super) fn check_disk(&self) -> Result<(), Error> {
        if self.runner.is_disk_full() {
            let causes = self.runner.warnings().join("; ");
            return Err(Error::Unavailable(format!("the log cannot be written: {causes}").into()));
        }
        Ok(())
    }

    /// Names the cause if a call was ended because the log takes no writes.
    pub(super) fn explain<E: Into<Error> + std::error::Error>(&self, error: CallError<E>) -> Error {
        match (error, self.check_disk()) {
            (CallError::Ended, Err(cause)) => cause,
            (error, _) => Error::of_call(error),
        }
    }

    async fn launch<S: Send + Sync + 'static>(
        runtime: AnyRuntime,
        config: Config,
        functions: Functions<S>,
    ) -> Result<Self, StartError> {
        let registry = functions.into_registry().map_err(invalid)?;
        let max_value_bytes = config.sagas.max_output_bytes;
        let launch = Launch::of_functions(config.sagas, Arc::clone(&registry));
        let problems = Arc::clone(&launch.problems);

        let mut settings = directory::Config::new(config.data, launch.kind());
        settings.creates_directory = config.creates_directory;
        settings.accept_lost_records = config.accept_lost_records;
        let runner = super::directory::start(settings, launch, runtime).await?;
        Ok(Self { runner, registry, max_value_bytes, problems, trace: None })
    }

    fn prepare(&self, name: &str, id: &str, input: impl Value) -> Result<Start, Error> {
        let input = self.registry.encode_input(name, input, self.max_value_bytes)?;
        self.check_disk()?;
        Ok(Start::new(id, self.runner.runtime().random(), input, self.trace.as_ref()))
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
        let stored = self.sagas().run_durably(read).await.map_err(|error| self.explain(error))?;
        self.registry.check_repeat(name, stored, &start.input)
    }
}

fn invalid(reason: &str) -> StartError {
    StartError::Invalid { key: "functions", reason: reason.to_owned() }
}
