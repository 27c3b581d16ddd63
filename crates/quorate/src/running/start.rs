//! The constructors of `Running`. They differ in how they open the storage and replay its records.

use std::convert::Infallible;
use std::path::Path;

use quorate_core::{Protocol, Storage, Wire};
use quorate_transport::Application;
use quorate_transport::directory::{self, BoxError, Opened, StartError};
use quorate_wal::data_dir::{OnRollback, Place};
use quorate_wal::{RecordStore, Wal};

use crate::running::launch::{Build, Launch};
use crate::running::{Boot, CoreConfig, Environment, Running};
use crate::server::{Config, Host, Kind, Members, Opening};

/// A core whose types are all `Send`, so that it can run as a task in a simulation.
pub trait SendProtocol:
    Protocol<Message: Wire + Send, Record: Send, Query: Send, Answer: Send>
    + Protocol<Delivery: Send, Event: Send>
    + Send
    + 'static
{
}

impl<P> SendProtocol for P where
    P: Protocol<Message: Wire + Send, Record: Send, Query: Send, Answer: Send>
        + Protocol<Delivery: Send, Event: Send>
        + Send
        + 'static
{
}

impl<P, A> Running<P, A>
where
    P: Protocol<Message: Wire> + 'static,
    A: Application<P> + 'static,
{
    /// Starts a node as the part `main` of a host of its own. Does not wait for its peers.
    ///
    /// `build` creates the core from the replayed records. `protocol` names the format of its
    /// records and messages, and has the same syntax as [`Config::cluster`]. Messages can be up to
    /// 8 MiB, and records up to 16 MiB.
    ///
    /// The members are fixed when the part is created, and appear as the peers in [`Boot::config`].
    /// They reject a node whose directory was rolled back to an old copy, until it is
    /// [recovered](crate::host::HostBuilder::recover).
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
        Host::start_private(config, None, |host, name| async move {
            let (opening, config) = open_part(&host, name, protocol).await?;
            let launch = Launch::of_log(config, protocol, Build::FromAll(Box::new(build)));
            Self::new(launch.on_thread().await?).attach(opening, ()).await
        })
        .await
    }

    /// Like [`start`](Self::start), with the storage that `open` makes in the directory. A core
    /// that reads its records again needs this, such as Raft with a `RaftStore`. The host can
    /// neither back such a storage up, nor detect an old copy of it.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_on<S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static>(
        config: Config,
        protocol: &str,
        open: impl FnOnce(&Path) -> Result<S, BoxError> + Send + 'static,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError> {
        // Without rollback detection there is no rebuild, so `open` is called only once.
        let mut open_once = Some(open);
        let open = Box::new(move |config: &CoreConfig, environment: &Environment| {
            let open =
                open_once.take().ok_or_else(|| "only a rebuild opens a storage twice".into());
            let storage =
                open.and_then(|open| open(&config.data)).map_err(environment.directory.failed())?;
            Opened::new(storage, Vec::new(), &environment.directory)
        });

        Host::start_private(config, None, |host, name| async move {
            let (opening, mut config) = open_part(&host, name, protocol).await?;
            config.on_rollback = OnRollback::Ignore;
            let build = Build::FromAll(Box::new(build));
            let launch = Launch { config, protocol: protocol.to_owned(), open, build };
            Self::new(launch.on_thread().await?).attach(opening, ()).await
        })
        .await
    }
}

impl<P: SendProtocol, A: Application<P> + 'static> Running<P, A> {
    /// Like [`start`](Self::start), as the part `name` of `host`. The core and its messages must be
    /// `Send`, because the host may run in a simulation.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(
        host: &Host,
        name: &str,
        protocol: &str,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
    {
        let (opening, config) = open_part(host, name, protocol).await?;
        Self::start_anywhere(config, protocol, build).await?.attach(opening, ()).await
    }
}

/// Opens the part of a user's own core.
async fn open_part(
    host: &Host,
    name: &str,
    protocol: &str,
) -> Result<(Opening, CoreConfig), StartError> {
    let kind = Kind { name: protocol.to_owned().into(), ..Kind::new("", Members::Fixed) };
    let opening = host.open_part(name, kind).await?;

    let mut table = opening.part().settings();
    let mut config = CoreConfig::of_part(opening.part(), &mut table)?;
    table.check_rest()?;
    config.on_rollback = OnRollback::Refuse;
    Ok((opening, config))
}

/// A storage with the logs that back it, or why it cannot be opened.
type WithLogs<S> = Result<(S, Vec<Wal>), BoxError>;

/// The constructors for typed handles.
#[doc(hidden)]
impl<P: SendProtocol, A: Application<P> + 'static> Running<P, A> {
    /// Like [`start`](Self::start).
    pub async fn start_anywhere(
        config: CoreConfig,
        protocol: &str,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
    {
        Self::launch(Launch::of_log(config, protocol, Build::FromAll(Box::new(build)))).await
    }

    /// Like [`start`](Self::start), for a log that may be much larger than its core. `build` reads
    /// the records one by one, and [`Boot::records`] is empty.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. An unreadable record ends the iterator, and fails the start.
    pub async fn start_streaming<B>(
        config: CoreConfig,
        protocol: &str,
        build: B,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
        B: FnOnce(Boot<P::Record>, &mut dyn Iterator<Item = P::Record>) -> Result<(P, A), BoxError>
            + Send
            + 'static,
    {
        Self::launch(Launch::of_log(config, protocol, Build::Streaming(Box::new(build)))).await
    }

    /// Like [`start_on`](Self::start_on), but with rollback detection and backups. For these,
    /// `open` also returns the one or two logs behind the storage. It is called again for a
    /// rebuild.
    pub async fn start_on_logs<S>(
        config: CoreConfig,
        protocol: &str,
        mut open: impl FnMut(&Place, &Environment) -> WithLogs<S> + Send + 'static,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError>
    where
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
    {
        let open = Box::new(move |config: &CoreConfig, environment: &Environment| {
            let opened = open(&config.place(), environment);
            let (storage, logs) = opened.map_err(environment.directory.failed())?;
            Opened::new(storage, logs, &environment.directory)
        });
        let build = Build::FromAll(Box::new(build));
        Self::launch(Launch { config, protocol: protocol.to_owned(), open, build }).await
    }

    async fn launch<S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static>(
        launch: Launch<P, A, S>,
    ) -> Result<Self, StartError> {
        let runtime = launch.config.part.peer_runtime();
        let started = if runtime.is_simulated() {
            launch.in_task(runtime).await
        } else {
            launch.on_thread().await
        };
        started.map(Self::new)
    }
}

impl<P: Protocol<Record: Wire>, A> Launch<P, A, RecordStore<P::Record>> {
    /// Prepares the start of a core whose records are in one log.
    fn of_log(config: CoreConfig, protocol: &str, build: Build<P::Record, (P, A)>) -> Self {
        let open = Box::new(|_: &CoreConfig, environment: &Environment| {
            directory::open_log(&environment.directory, environment.runtime())
        });
        Self { config, protocol: protocol.to_owned(), open, build }
    }
}
