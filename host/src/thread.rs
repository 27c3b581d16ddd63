//! The thread of a node: it opens the port and the directory, runs the driver, and closes both.

use std::path::Path;
use std::thread;

use futures::executor::block_on;
use futures::future;
use quorate_core::{Instant, NodeId, Protocol, Storage, StorageError, Timer as _, Wire};
use quorate_transport::{Application, DriveError, Handle, Host, Tokio, drive};
use quorate_wal::data_dir::{DataDir, OnRollback, Upkeep};
use tokio::runtime;

use crate::directory::{LOST_RECORDS, Opened, OwnDirectory};
use crate::environment::{DISK_FULL, random};
use crate::listen::listen;
use crate::storage::Borrowed;
use crate::{Boot, Config, Environment, StartError, StopError};

/// The arguments of a start.
pub(crate) struct Launch<O, B> {
    pub(crate) config: Config,
    pub(crate) protocol: String,
    /// Opens the storage. Called again if the directory is rebuilt.
    pub(crate) open: O,
    pub(crate) build: B,
}

/// The parts of a node that its handles use.
pub(crate) struct Started<P, A> {
    pub(crate) commands: Handle<P, Observed<A>>,
    pub(crate) environment: Environment,
    pub(crate) runtime: runtime::Handle,
}

/// The records of former runs, oldest first.
pub(crate) type Replay<'a, R> = dyn Iterator<Item = Result<R, StartError>> + 'a;

/// An application whose reports also reach the status.
pub(crate) struct Observed<A> {
    pub(crate) application: A,
    environment: Environment,
}

impl<O, B> Launch<O, B> {
    /// Runs the node until its transport is closed. Calls `announce` once it has started.
    pub(crate) fn run<P, A, S>(
        self,
        runtime: &runtime::Runtime,
        announce: impl FnOnce(Started<P, A>),
    ) -> Result<Result<(), StopError>, StartError>
    where
        P: Protocol<Message: Wire>,
        A: Application<P>,
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer>,
        O: FnMut(&Config, &Environment) -> Result<Opened<S>, StartError>,
        B: FnOnce(Boot<P::Record>, &mut Replay<'_, P::Record>) -> Result<(P, A), StartError>,
    {
        let Self { config, protocol, open, build } = self;
        let _context = runtime.enter();
        // The port is opened first, so that a node without one changes nothing on the disk.
        let (environment, mut sockets) = listen(&config, &protocol)?;
        let directory = OwnDirectory::claim(&config, &protocol)?;
        environment.set_warning("path", DataDir::path_warning(&config.data));
        let ask_peers = |can_rebuild| {
            runtime.block_on(environment.tcp.ask_peers(&Tokio, &mut sockets, can_rebuild))
        };
        let (opened, upkeep) = open_checked(&config, &environment, &directory, ask_peers, open)?;
        let storage = &opened.storage;

        let boot = Boot {
            config: config.clone(),
            records: Vec::new(),
            has_lost_records: environment.has_warning(LOST_RECORDS),
            seed: random(),
            now: Tokio.now(),
            environment: environment.clone(),
        };
        let path = &config.data;
        let unreadable = |error| opened.replay_error(&config, error);
        let (core, application) =
            build(boot, &mut storage.replay().map(|it| it.map_err(unreadable)))?;
        let observed = Observed { application, environment: environment.clone() };
        let (host, commands) = Host::new(core, observed, config.max_requests + POSTED_COMMANDS_MAX);

        let driven = thread::scope(|scope| {
            let each_second = || {
                let _context = runtime.enter();
                keep_up(storage, &environment, path);
            };
            let _upkeep = upkeep.start_in(scope, each_second).map_err(StartError::Thread)?;

            let driver = drive(host, environment.tcp.clone(), Borrowed(storage), Tokio);
            // A task of its own, so that neither the driver nor the sockets starve the other.
            runtime.spawn(sockets);
            let runtime_handle = runtime.handle().clone();
            announce(Started {
                commands,
                environment: environment.clone(),
                runtime: runtime_handle,
            });
            Ok(runtime.block_on(run_until_rebuild(driver, &config, &environment)))
        })?;

        environment.save_pins(path);
        Ok(driven.and_then(|()| runtime.block_on(close(storage))))
    }
}

/// Opens the storage, and asks the peers whether the directory has gone back. If it has, and they
/// allow a rebuild, opens a new storage in its place.
fn open_checked<S>(
    config: &Config,
    environment: &Environment,
    directory: &OwnDirectory,
    ask_peers: impl FnOnce(bool) -> bool,
    mut open: impl FnMut(&Config, &Environment) -> Result<Opened<S>, StartError>,
) -> Result<(Opened<S>, Upkeep), StartError> {
    let (opened, upkeep) = directory.open(config, environment, &mut open)?;
    if directory.is_new || !config.on_rollback.refuses() {
        return Ok((opened, upkeep));
    }
    let can_rebuild = config.on_rollback == OnRollback::Rebuild;
    if !ask_peers(can_rebuild) {
        return Ok((opened, upkeep));
    }

    drop(upkeep);
    drop(opened);
    directory.set_aside(config, environment)?;
    directory.open(config, environment, &mut open)
}

/// Runs `driver` until it ends, or until the next start can rebuild an old copy of the directory.
async fn run_until_rebuild(
    driver: impl Future<Output = Result<(), DriveError>>,
    config: &Config,
    environment: &Environment,
) -> Result<(), StopError> {
    let rebuild = async {
        match config.on_rollback {
            OnRollback::Rebuild => environment.tcp.until_rebuild(&Tokio).await,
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

/// Notes how far the log is synced, and which directories the peers have. Blocks.
fn keep_up<R>(storage: &impl Storage<R>, environment: &Environment, path: &Path) {
    let has_failed = matches!(block_on(storage.save_mark()), Err(StorageError::Failed(_)));
    let warning = "the mark of the log cannot be saved: check the directory and the disk";
    environment.set_warning("mark", has_failed.then(|| warning.to_owned()));

    environment.save_pins(path);
    environment.update_warnings();
    if let Ok(Some(directory)) = DataDir::find(path) {
        directory.keep_reserve();
    }
}

async fn close<R>(storage: &impl Storage<R>) -> Result<(), StopError> {
    let closed = async {
        storage.sync().await?;
        storage.save_mark().await
    };
    match closed.await {
        // Records that have found no room were never acknowledged.
        Ok(()) | Err(StorageError::Full) => Ok(()),
        Err(error) => Err(error.into()),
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

/// Room for commands whose callers cannot wait for a turn.
const POSTED_COMMANDS_MAX: usize = 1 << 20;
