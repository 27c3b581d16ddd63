//! The constructors of `Running`. They differ in how they open the storage and replay its records.

use std::convert::Infallible;
use std::path::Path;

use quorate_core::{Protocol, Storage, Wire};
use quorate_transport::Application;
use quorate_transport::directory::{self, BoxError, Opened, StartError};
use quorate_wal::data_dir::{OnRollback, Place};
use quorate_wal::{RecordStore, Wal};

use crate::running::launch::{Build, Launch};
use crate::running::{Boot, Config, Environment, Running};
use crate::server::Part;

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
    /// Starts a node. Does not wait for its peers.
    ///
    /// `build` creates the core from the replayed records. `protocol` names the format of its
    /// records and messages, and has the same syntax as [`Config::cluster`]. Messages can be up to
    /// 8 MiB, and records up to 16 MiB.
    ///
    /// If the future is dropped, the port and the directory stay in use until the replay has ended.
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
        let open = Box::new(open_log);
        let build = Build::FromAll(Box::new(build));
        Launch { config, protocol: protocol.to_owned(), open, build }
            .on_thread()
            .await
            .map(Self::new)
    }

    /// Like [`start`](Self::start), with the storage that `open` makes in the directory. A core
    /// that reads its records again needs this, such as Raft with a `RaftStore`.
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
        // Rollback detection needs access to the logs, which a custom storage does not expose.
        // Without it there is no rebuild, so `open` is called only once.
        let config = Config { on_rollback: OnRollback::Ignore, ..config };
        let mut open_once = Some(open);
        let open = Box::new(move |config: &Config, environment: &Environment| {
            let open =
                open_once.take().ok_or_else(|| "only a rebuild opens a storage twice".into());
            let storage =
                open.and_then(|open| open(&config.data)).map_err(environment.directory.failed())?;
            Opened::new(storage, Vec::new(), &environment.directory)
        });
        let build = Build::FromAll(Box::new(build));
        Launch { config, protocol: protocol.to_owned(), open, build }
            .on_thread()
            .await
            .map(Self::new)
    }
}

/// A storage with the logs that back it, or why it cannot be opened.
type WithLogs<S> = Result<(S, Vec<Wal>), BoxError>;

/// The constructors for typed handles. They work both standalone and on a host.
#[doc(hidden)]
impl<P: SendProtocol, A: Application<P> + 'static> Running<P, A> {
    /// Like [`start`](Self::start).
    pub async fn start_anywhere(
        config: Config,
        protocol: &str,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
    {
        let open = Box::new(open_log);
        let build = Build::FromAll(Box::new(build));
        Self::launch(Launch { config, protocol: protocol.to_owned(), open, build }).await
    }

    /// Like [`start`](Self::start), for a log that may be much larger than its core. `build` reads
    /// the records one by one, and [`Boot::records`] is empty.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. An unreadable record ends the iterator, and fails the start.
    pub async fn start_streaming<B>(
        config: Config,
        protocol: &str,
        build: B,
    ) -> Result<Self, StartError>
    where
        P: Protocol<Record: Wire, Query = Infallible, Answer = Infallible>,
        B: FnOnce(Boot<P::Record>, &mut dyn Iterator<Item = P::Record>) -> Result<(P, A), BoxError>
            + Send
            + 'static,
    {
        let open = Box::new(open_log);
        let build = Build::Streaming(Box::new(build));
        Self::launch(Launch { config, protocol: protocol.to_owned(), open, build }).await
    }

    /// Like [`start_on`](Self::start_on), but with rollback detection and backups. For these,
    /// `open` also returns the one or two logs behind the storage. It is called again for a
    /// rebuild.
    pub async fn start_on_logs<S>(
        config: Config,
        protocol: &str,
        mut open: impl FnMut(&Place, &Environment) -> WithLogs<S> + Send + 'static,
        build: impl FnOnce(Boot<P::Record>) -> Result<(P, A), BoxError> + Send + 'static,
    ) -> Result<Self, StartError>
    where
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
    {
        let open = Box::new(move |config: &Config, environment: &Environment| {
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
        let started = match launch.config.part.as_ref().map(Part::peer_runtime) {
            Some(runtime) if runtime.is_simulated() => launch.in_task(runtime).await,
            _ => launch.on_thread().await,
        };
        started.map(Self::new)
    }
}

fn open_log<R: Wire>(
    _: &Config,
    environment: &Environment,
) -> Result<Opened<RecordStore<R>>, StartError> {
    directory::open_log(&environment.directory, environment.runtime())
}
