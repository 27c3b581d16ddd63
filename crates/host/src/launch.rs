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
use quorate_core::{
    Instant, NodeId, Protocol, Runtime as _, Storage, StorageError, Timer as _, Wire,
};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::{Application, DriveError, Handle, Host, drive};
use quorate_wal::data_dir::{DataDir, OnRollback, Upkeep};

use crate::barrier::Barrier;
use crate::directory::{LOST_RECORDS, Opened, OwnDirectory};
use crate::environment::DISK_FULL;
use crate::listen::listen;
use crate::storage::Borrowed;
use crate::trials::CoreFrames;
use crate::{Boot, Config, Environment, StartError, StopError};

pub(crate) use self::thread::Owner;

/// The arguments of a start.
pub(crate) struct Launch<O, B> {
    pub(crate) config: Config,
    pub(crate) protocol: String,
    /// Opens the storage. Called again if the directory is rebuilt.
    pub(crate) open: O,
    /// Builds the core and its application from the replayed records.
    pub(crate) build: B,
}

/// The state of a started node that `Running` needs.
pub(crate) struct Started<P, A> {
    pub(crate) commands: Handle<P, Observed<A>>,
    pub(crate) environment: Environment,
    pub(crate) ending: Ending,
    pub(crate) max_requests: usize,
    /// Pauses the node for a backup. Weak, because a strong reference would keep the directory
    /// locked.
    pub(crate) barrier: Weak<Barrier>,
}

/// Ready once the port and the directory of a node are free.
pub(crate) type Ending = Shared<BoxFuture<'static, Result<(), StopError>>>;

/// Opens the storage `S` of a node.
pub(crate) trait Open<S>:
    FnMut(&Config, &Environment) -> Result<Opened<S>, StartError> + Send + 'static
{
}

impl<S, F> Open<S> for F where
    F: FnMut(&Config, &Environment) -> Result<Opened<S>, StartError> + Send + 'static
{
}

/// Makes `T`, a core with its application, from records of the type `R`.
pub(crate) trait Build<R, T>:
    FnOnce(Boot<R>, &mut Replay<'_, R>) -> Result<T, StartError> + Send + 'static
{
}

impl<R, T, F> Build<R, T> for F where
    F: FnOnce(Boot<R>, &mut Replay<'_, R>) -> Result<T, StartError> + Send + 'static
{
}

/// The records of former runs, oldest first.
pub(crate) type Replay<'a, R> = dyn Iterator<Item = Result<R, StartError>> + 'a;

/// Wraps the user's application, and copies the driver's problem reports into the node's status.
pub(crate) struct Observed<A> {
    pub(crate) application: A,
    environment: Environment,
}

/// A node whose port and directory are open. Fields are dropped in declaration order, so
/// `directory`, which holds the lock, must come last.
struct OpenNode<S> {
    config: Config,
    environment: Environment,
    barrier: Arc<Barrier>,
    upkeep: Upkeep,
    opened: Opened<S>,
    directory: OwnDirectory,
}

/// The future that runs all connections. Dropping it frees the port.
type Sockets = BoxFuture<'static, ()>;

/// The input of a driver, and the handle for commands to it.
type Built<P, A> = (Host<P, Observed<A>>, Handle<P, Observed<A>>);

impl<S> OpenNode<S> {
    /// Opens the port, the directory and the storage. Blocks on disk I/O.
    fn new(
        config: Config,
        protocol: &str,
        runtime: AnyRuntime,
        open: &mut impl Open<S>,
    ) -> Result<(Self, Sockets), StartError> {
        // Open the port first, so that a failure to bind leaves the disk untouched.
        let (environment, sockets) = listen(&config, protocol, runtime)?;
        let directory = OwnDirectory::acquire(&config, protocol)?;
        environment.set_warning("path", DataDir::path_warning(&config.data));

        let (opened, upkeep) = directory.open(&config, &environment, open)?;
        let barrier = Barrier::new(config.place(), opened.logs.clone());
        Ok((Self { config, environment, barrier, upkeep, opened, directory }, sockets))
    }

    /// Asks the peers whether the directory was rolled back. Returns `true` if it was, and they can
    /// rebuild this node.
    async fn must_rebuild(&self, sockets: &mut Sockets) -> bool {
        let Self { config, environment, .. } = self;
        if self.directory.is_new || !config.on_rollback.refuses() {
            return false;
        }
        let can_rebuild = config.on_rollback == OnRollback::Rebuild;
        environment.tcp.ask_peers(environment.runtime(), sockets, can_rebuild).await
    }

    /// Closes the rolled-back storage, and reopens the directory for a rebuild. Blocks on disk I/O.
    fn rebuild(self, open: &mut impl Open<S>) -> Result<Self, StartError> {
        let Self { config, environment, barrier, upkeep, opened, mut directory } = self;
        drop(barrier);
        drop(upkeep);
        drop(opened);

        let set_aside = directory.set_aside(&config, &environment)?;
        let (opened, upkeep) = directory.open(&config, &environment, open)?;
        if let Some(path) = set_aside {
            upkeep.run().note_rebuild(path);
        }

        let barrier = Barrier::new(config.place(), opened.logs.clone());
        Ok(Self { config, environment, barrier, upkeep, opened, directory })
    }

    /// Builds the core from the records in the log. Blocks on disk I/O.
    fn replay<P: Protocol, A>(
        &self,
        build: impl Build<P::Record, (P, A)>,
    ) -> Result<Built<P, A>, StartError>
    where
        S: Storage<P::Record>,
    {
        let Self { config, environment, opened, .. } = self;
        let boot = Boot {
            config: config.clone(),
            records: Vec::new(),
            has_lost_records: environment.has_warning(LOST_RECORDS),
            seed: environment.runtime().random(),
            now: environment.runtime().now(),
            environment: environment.clone(),
        };
        let unreadable = |error| opened.replay_error(config, error);
        let (core, application) =
            build(boot, &mut opened.storage.replay().map(|record| record.map_err(unreadable)))?;

        let observed = Observed { application, environment: environment.clone() };
        Ok(Host::new(core, observed, config.max_requests + POSTED_COMMANDS_MAX))
    }

    fn started<P, A>(&self, commands: Handle<P, Observed<A>>, ending: Ending) -> Started<P, A> {
        Started {
            commands,
            environment: self.environment.clone(),
            ending,
            max_requests: self.config.max_requests,
            barrier: Arc::downgrade(&self.barrier),
        }
    }

    /// Runs the core until the transport is closed.
    async fn drive<P, A>(&self, core: Host<P, A>, sockets: Sockets) -> Result<(), StopError>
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

    /// Does the periodic housekeeping. Saves the log's mark (how far it is synced) and the ids of
    /// the peers' directories, and refreshes the warnings. Blocks on disk I/O.
    async fn keep_up<R>(&self)
    where
        S: Storage<R>,
    {
        let Self { config, environment, opened, .. } = self;
        let has_failed = matches!(opened.storage.save_mark().await, Err(StorageError::Failed(_)));
        let warning = "the mark of the log cannot be saved: check the directory and the disk";
        environment.set_warning("mark", has_failed.then(|| warning.to_owned()));

        environment.save_pins(&config.place());
        environment.update_warnings();
        environment.log_peer_changes();

        // Keep some disk space reserved, so that the node can restart on a full disk.
        if let Ok(Some(directory)) = DataDir::find(config.place()) {
            directory.keep_reserve();
        }
    }

    /// Makes the last records durable, unless the driver has failed.
    async fn close<R>(&self, driven: Result<(), StopError>) -> Result<(), StopError>
    where
        S: Storage<R>,
    {
        self.environment.save_pins(&self.config.place());
        driven?;

        let storage = &self.opened.storage;
        let closed = async {
            storage.sync().await?;
            storage.save_mark().await
        };
        match closed.await {
            // A full disk loses nothing here, because unsynced records were never acknowledged.
            Ok(()) | Err(StorageError::Full) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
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
    config: &Config,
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
        driven = driver => driven.map_err(|error| match error {
            DriveError::Storage(error) => error.into(),
            other => StorageError::failed(other).into(),
        }),
        () = rebuild => Err(StopError::WentBack),
    }
}

impl<P: Protocol, A: Application<P>> Application<P> for Observed<A> {
    fn deliver(&mut self, delivery: P::Delivery) {
        self.application.deliver(delivery);
    }

    fn deliver_to(&mut self, core: &mut P, now: Instant, delivery: P::Delivery) {
        self.application.deliver_to(core, now, delivery);
    }

    fn event_to(&mut self, core: &mut P, now: Instant, event: P::Event) {
        self.application.event_to(core, now, event);
    }

    fn storage_full(&mut self, is_full: bool) {
        self.environment.set_warning(DISK_FULL, is_full.then(|| "the disk is full".to_owned()));
        self.application.storage_full(is_full);
    }

    fn undecodable(&mut self, from: NodeId) {
        self.environment.count_undecodable();
        self.application.undecodable(from);
    }
}

/// The extra queue capacity for `Running::post`, whose callers cannot wait for backpressure.
pub const POSTED_COMMANDS_MAX: usize = 1 << 20;
