//! The lifecycle of a node behind `Running`.
//!
//! A node opens its port and its directory, and asks its peers whether the directory was rolled
//! back to an old copy. It then replays the log into a new core, drives the core until it is
//! stopped, and syncs the log a last time.
//!
//! `OpenNode` implements these steps. `launch/thread.rs` runs them on a dedicated thread, and
//! `launch/task.rs` as a task in a simulation. In this file, `Host` is the type of
//! `quorate-transport` that pairs a core with its application.

mod task;
mod thread;

use std::sync::{Arc, Weak};

use futures::future::{self, BoxFuture, FutureExt as _, Shared};
use quorate_core::{Protocol, Runtime as _, Storage, Timer as _, Wire};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{
    BoxError, Observed, Opened, OwnDirectory, POSTED_COMMANDS_MAX, StartError, StopError,
};
use quorate_transport::{Application, DriveError, Driver, Handle, drive};
use quorate_wal::data_dir::{OnRollback, Upkeep};

use crate::running::barrier::Barrier;
use crate::running::directory::prepare_rebuild;
use crate::running::listen::listen;
use crate::running::storage::Borrowed;
use crate::running::trials::CoreFrames;
use crate::running::{Boot, CoreConfig, Environment};

pub(crate) use self::thread::Owner;

/// The arguments of a start.
pub(crate) struct Launch<P: Protocol, A, S> {
    pub(crate) config: CoreConfig,
    pub(crate) protocol: String,
    /// Opens the storage. Called again if the directory is rebuilt.
    pub(crate) open: Open<S>,
    /// Builds the core and its application from the replayed records.
    pub(crate) build: Build<P::Record, (P, A)>,
}

/// The state of a started node that `Running` needs.
pub(crate) struct Started<P, A> {
    pub(crate) commands: Handle<P, Observed<A>>,
    pub(crate) environment: Environment,
    pub(crate) ending: Ending,
    pub(crate) max_requests: usize,
    pub(crate) request_timeout: std::time::Duration,
    /// Pauses the node for a backup. Weak, because a strong reference would keep the directory
    /// locked.
    pub(crate) barrier: Weak<Barrier>,
}

/// Ready once the port and the directory of a node are free.
pub(crate) type Ending = Shared<BoxFuture<'static, Result<(), StopError>>>;

/// Opens the storage `S` of a node.
pub(crate) type Open<S> =
    Box<dyn FnMut(&CoreConfig, &Environment) -> Result<Opened<S>, StartError> + Send>;

/// Makes `T`, a core with its application, from records of the type `R`.
pub(crate) enum Build<R, T> {
    /// Expects the whole log in `Boot::records`.
    FromAll(Box<dyn FnOnce(Boot<R>) -> Result<T, BoxError> + Send>),
    /// Reads the records one by one.
    Streaming(Box<StreamingBuild<R, T>>),
}

type StreamingBuild<R, T> =
    dyn FnOnce(Boot<R>, &mut dyn Iterator<Item = R>) -> Result<T, BoxError> + Send;

/// A node whose port and directory are open. Fields are dropped in declaration order, so
/// `directory`, which holds the lock, must come last.
struct OpenNode<S> {
    config: CoreConfig,
    environment: Environment,
    barrier: Arc<Barrier>,
    upkeep: Upkeep,
    opened: Arc<Opened<S>>,
    directory: OwnDirectory,
}

/// The future that runs all connections. Dropping it frees the port.
type Sockets = BoxFuture<'static, ()>;

/// The input of a driver, and the handle for commands to it.
type Built<P, A> = (Driver<P, Observed<A>>, Handle<P, Observed<A>>);

impl<S> OpenNode<S> {
    /// Opens the port, the directory and the storage. Blocks on disk I/O.
    fn new(
        config: CoreConfig,
        protocol: &str,
        runtime: AnyRuntime,
        open: &mut Open<S>,
    ) -> Result<(Self, Sockets), StartError> {
        // Open the port first, so that a failure to bind leaves the disk untouched.
        let (environment, sockets) = listen(&config, protocol, runtime)?;
        let directory = OwnDirectory::acquire(&environment.directory)?;
        let (opened, upkeep) = open_storage(&directory, &config, &environment, open)?;
        let barrier = Barrier::new(config.place(), opened.logs.clone());
        let opened = Arc::new(opened);
        Ok((Self { config, environment, barrier, upkeep, opened, directory }, sockets))
    }

    /// Asks the peers whether the directory was rolled back. Returns `true` if it was, and they can
    /// rebuild this node.
    async fn must_rebuild(&self, sockets: &mut Sockets) -> bool {
        let Self { config, environment, .. } = self;
        if self.directory.is_new() || !config.on_rollback.refuses() {
            return false;
        }
        let can_rebuild = config.on_rollback == OnRollback::Rebuild;
        environment.tcp.ask_peers(environment.runtime(), sockets, can_rebuild).await
    }

    /// Closes the rolled-back storage, and reopens the directory for a rebuild. Blocks on disk I/O.
    fn rebuild(self, open: &mut Open<S>) -> Result<Self, StartError> {
        let Self { config, environment, barrier, upkeep, opened, mut directory } = self;
        drop(barrier);
        drop(upkeep);
        drop(opened);

        let set_aside = prepare_rebuild(&mut directory, &config, &environment)?;
        let (opened, upkeep) = open_storage(&directory, &config, &environment, open)?;
        if let Some(path) = set_aside {
            upkeep.run().note_rebuild(path);
        }

        let barrier = Barrier::new(config.place(), opened.logs.clone());
        let opened = Arc::new(opened);
        Ok(Self { config, environment, barrier, upkeep, opened, directory })
    }

    /// Builds the core from the records in the log. Blocks on disk I/O.
    fn replay<P: Protocol, A>(
        &self,
        build: Build<P::Record, (P, A)>,
    ) -> Result<Built<P, A>, StartError>
    where
        S: Storage<P::Record>,
    {
        let Self { config, environment, opened, .. } = self;
        let boot = Boot {
            config: config.clone(),
            records: Vec::new(),
            has_lost_records: environment.directory.health.has_lost_records(),
            seed: environment.runtime().random(),
            now: environment.runtime().now(),
            environment: environment.clone(),
        };
        let settings = &environment.directory;
        let (core, application) = match build {
            Build::FromAll(build) => {
                let records = opened.records(settings).collect::<Result<_, _>>()?;
                build(Boot { records, ..boot }).map_err(StartError::Core)?
            }
            Build::Streaming(build) => opened.replay(settings, |records| build(boot, records))?,
        };

        let observed = settings.health.observe(application);
        Ok(Driver::new(core, observed, config.max_requests + POSTED_COMMANDS_MAX))
    }

    fn started<P, A>(&self, commands: Handle<P, Observed<A>>, ending: Ending) -> Started<P, A> {
        Started {
            commands,
            environment: self.environment.clone(),
            ending,
            max_requests: self.config.max_requests,
            request_timeout: self.config.part.host_config().request_timeout,
            barrier: Arc::downgrade(&self.barrier),
        }
    }

    /// Runs the core until the transport is closed.
    async fn drive<P, A>(&self, core: Driver<P, A>, sockets: Sockets) -> Result<(), StopError>
    where
        P: Protocol<Message: Wire>,
        A: Application<P>,
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer>,
    {
        let Self { config, environment, opened, .. } = self;
        let runtime = environment.runtime();

        #[cfg(feature = "tracing")]
        tracing::info!(node = config.node.0, path = %config.data.display(), "node has started");

        // Run the sockets in a separate task, so that they and the driver cannot starve each other.
        // Dropping the handle cancels the task.
        let (sockets, socket_task) = sockets.remote_handle();
        runtime.spawn(sockets);

        let storage = Borrowed { storage: &opened.storage, gate: &self.barrier.gate };
        let driver = drive(core, CoreFrames::new(config, environment), storage, runtime.clone());
        tokio::select! {
            biased;
            driven = run_until_rebuild(driver, config, environment) => driven,
            // The socket task ends only if it panics. Stop, because the node would stay
            // disconnected.
            () = socket_task => Err(StopError::Panicked),
        }
    }

    /// Makes the last records durable, unless the driver has failed.
    async fn close<R>(&self, driven: Result<(), StopError>) -> Result<(), StopError>
    where
        S: Storage<R>,
    {
        self.upkeep.stop();
        self.environment.save_pins(&self.config.place());
        driven?;
        self.opened.close().await
    }
}

/// Does the periodic housekeeping. Saves the log's mark (how far it is synced) and the ids of the
/// peers' directories, and refreshes the warnings. Blocks on disk I/O.
async fn keep_up<R>(opened: &Opened<impl Storage<R>>, environment: &Environment) {
    opened.keep_up(&environment.directory).await;
    environment.save_pins(&environment.part.place());
    environment.update_warnings();
    environment.log_peer_changes();
}

/// Opens the storage, and lets the peers check the directory for a rollback.
fn open_storage<S>(
    directory: &OwnDirectory,
    config: &CoreConfig,
    environment: &Environment,
    open: &mut Open<S>,
) -> Result<(Opened<S>, Upkeep), StartError> {
    let open = || open(config, environment);
    let (opened, upkeep) = directory.open(&environment.directory, environment.runtime(), open)?;
    environment.set_run(config, upkeep.run());
    Ok((opened, upkeep))
}

/// Returns a future for the node's exit result, and the function that completes it. If the function
/// is dropped without a call, the result is `Panicked`.
fn ending() -> (Ending, impl FnOnce(&Environment, Result<(), StopError>) + Send) {
    let (sender, outcome) = futures::channel::oneshot::channel();
    let report = |environment: &Environment, outcome: Result<(), StopError>| {
        environment.set_warning("end", outcome.as_ref().err().map(ToString::to_string));
        #[cfg(feature = "tracing")]
        environment.runtime().enter(|| {
            tracing::info!(node = environment.node.0, failed = outcome.is_err(), "node has ended");
        });
        // All handles may be gone.
        _ = sender.send(outcome);
    };
    (outcome.map(|received| received.unwrap_or(Err(StopError::Panicked))).boxed().shared(), report)
}

/// Runs `driver` until it ends. Stops early if the directory was rolled back and the peers are
/// ready to rebuild the node, which requires a restart.
async fn run_until_rebuild(
    driver: impl Future<Output = Result<(), DriveError>>,
    config: &CoreConfig,
    environment: &Environment,
) -> Result<(), StopError> {
    let rebuild = async {
        match config.on_rollback {
            OnRollback::Rebuild => environment.tcp.until_rebuild(environment.runtime()).await,
            OnRollback::Ignore | OnRollback::Merge | OnRollback::Refuse => future::pending().await,
        }
    };
    tokio::select! {
        biased;
        driven = driver => Ok(driven?),
        () = rebuild => Err(StopError::WentBack),
    }
}
