//! The thread of a node: it opens the port and the directory, runs the driver, and closes both.

use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::net::ToSocketAddrs as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{io, thread};

use futures::executor::block_on;
use futures::future::{BoxFuture, FutureExt as _};
use quorate_core::{Instant, NodeId, Protocol, Storage, StorageError, Timer as _, Wire};
use quorate_transport::{Application, DriveError, Handle, Host, Tokio, drive, tcp};
#[cfg(feature = "tls")]
use quorate_transport::{Certificates, CertificatesError};
use tokio::runtime;

use crate::gate::PeerGate;
use crate::storage::Borrowed;
use crate::{Boot, Config, Environment, StartError, StopError, directory};

/// The arguments of a start.
pub(crate) struct Launch<O, B> {
    pub(crate) config: Config,
    pub(crate) protocol: String,
    /// Returns the storage, and a value that must live as long as the storage.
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
    pub(crate) fn run<P, A, S, G>(
        self,
        runtime: &runtime::Runtime,
        announce: impl FnOnce(Started<P, A>),
    ) -> Result<Result<(), StopError>, StartError>
    where
        P: Protocol<Message: Wire>,
        A: Application<P>,
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer>,
        O: FnOnce(&Config, &Environment) -> Result<(S, G), StartError>,
        B: FnOnce(Boot<P::Record>, &mut Replay<'_, P::Record>) -> Result<(P, A), StartError>,
    {
        let Self { config, protocol, open, build } = self;
        let _context = runtime.enter();
        // The port is opened first, so that a node without one changes nothing on the disk.
        let (environment, sockets) = listen(&config, &protocol)?;
        let _lock = directory::claim(&config, &protocol)?;
        directory::check_segments(&config, &environment)?;
        let (storage, _guard) = open(&config, &environment)?;

        let path = config.data.clone();
        let max_commands = config.max_requests + POSTED_COMMANDS_MAX;
        // The keys of the hash are random numbers of the system.
        let seed = RandomState::new().hash_one(config.node);
        let now = Tokio.now();
        let has_lost_records = environment.has_warning(directory::LOST_RECORDS);
        let boot = Boot {
            config,
            records: Vec::new(),
            has_lost_records,
            seed,
            now,
            environment: environment.clone(),
        };
        let unreadable =
            |error: StorageError| StartError::Open { path: path.clone(), source: error.into() };
        let (core, application) =
            build(boot, &mut storage.replay().map(|it| it.map_err(unreadable)))?;
        let observed = Observed { application, environment: environment.clone() };
        let (host, commands) = Host::new(core, observed, max_commands);

        let driven = thread::scope(|scope| {
            let (_is_driving, ended) = mpsc::channel();
            let marks = || {
                let _context = runtime.enter();
                keep_marking(&storage, &environment, &path, ended);
            };
            let builder = thread::Builder::new().name("quorate-mark".to_owned());
            builder.spawn_scoped(scope, marks).map_err(StartError::Thread)?;
            let driver = drive(host, environment.tcp.clone(), Borrowed(&storage), Tokio);
            let environment = environment.clone();
            // A task of its own, so that neither the driver nor the sockets starve the other.
            runtime.spawn(sockets);
            announce(Started { commands, environment, runtime: runtime.handle().clone() });
            Ok(runtime.block_on(driver))
        })?;
        Ok(match driven {
            Ok(()) => runtime.block_on(close(&storage)),
            Err(DriveError::Storage(error)) => Err(error.into()),
            Err(other) => Err(StorageError::failed(other).into()),
        })
    }
}

/// Opens the port. Returns the future that runs all sockets.
fn listen(
    config: &Config,
    protocol: &str,
) -> Result<(Environment, BoxFuture<'static, ()>), StartError> {
    let address = config.check(protocol)?;
    let failed = |source| StartError::Listen { address: address.to_owned(), source };
    let found = address.to_socket_addrs().map_err(failed)?.next();
    let found = found.ok_or_else(|| failed(io::Error::other("the name has no address")))?;
    let generation = wall_millis() << 16;
    let mut settings = tcp::Config::new(config.node, found, [].into(), generation);
    settings.cluster = HELLO_NUMBER;
    #[cfg(feature = "tls")]
    let certificates = load_certificates(config)?;
    #[cfg(feature = "tls")]
    if let Some(certificates) = &certificates {
        settings.tls = Some(certificates.tls.clone());
    }

    let gate = Arc::new(PeerGate::new(config.node, protocol, &config.cluster));
    let (tcp, sockets) =
        tcp::gated(Tokio, settings, gate.clone()).map_err(|error| failed(error.source))?;
    let environment = Environment::new(config.node, tcp, gate);
    environment.set_peers(&config.peers);
    if config.listen.is_none() {
        environment.set_warning("listen", tcp::loopback_warning(config.node, &config.peers, found));
    }
    #[cfg(feature = "tls")]
    if let Some(certificates) = certificates {
        tokio::spawn(keep_reloading(Arc::new(certificates), environment.clone()));
    }
    Ok((environment, sockets.boxed()))
}

/// Returns the milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "the number must rise with every start")]
pub(crate) fn wall_millis() -> u64 {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(feature = "tls")]
fn load_certificates(config: &Config) -> Result<Option<Certificates>, StartError> {
    let Some(tls) = &config.tls else { return Ok(None) };
    match Certificates::load(tls.clone(), vec![tls.name_of(config.node)]) {
        Ok(certificates) => Ok(Some(certificates)),
        Err(CertificatesError::Invalid { key, reason }) => Err(StartError::Invalid { key, reason }),
        Err(CertificatesError::File { path, source }) => {
            Err(StartError::Open { path, source: source.into() })
        }
    }
}

#[cfg(feature = "tls")]
async fn keep_reloading(certificates: Arc<Certificates>, environment: Environment) {
    loop {
        tokio::time::sleep(certificates.interval()).await;
        let files = Arc::clone(&certificates);
        _ = tokio::task::spawn_blocking(move || files.reload()).await;
        environment.set_warning("certificates", certificates.warning());
    }
}

/// Notes how far the log is synced, which directories the peers have, and whether its own is still
/// there, until the sender of `ended` is dropped. All of these may block.
fn keep_marking<R>(
    storage: &impl Storage<R>,
    environment: &Environment,
    path: &Path,
    ended: mpsc::Receiver<Infallible>,
) {
    while ended.recv_timeout(MARK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let has_failed = matches!(block_on(storage.save_mark()), Err(StorageError::Failed(_)));
        let warning = "the mark of the log cannot be saved: check the directory and the disk";
        environment.set_warning("mark", has_failed.then(|| warning.to_owned()));
        environment.save_pins(path);
        directory::check_presence(path, environment);
    }
    environment.save_pins(path);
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
        self.environment.set_warning("disk", is_full.then(|| "the disk is full".to_owned()));
        self.application.storage_full(is_full);
    }

    fn undecodable(&mut self, from: NodeId) {
        self.environment.count_undecodable();
        self.application.undecodable(from);
    }
}

/// Every hello has this number, so that other users of the transport are refused. Its digit is
/// the version of the credentials.
const HELLO_NUMBER: u64 = u64::from_le_bytes(*b"quorhst1");

/// Room for commands whose callers cannot wait for a turn.
const POSTED_COMMANDS_MAX: usize = 1 << 20;

/// The loss of records that were synced within this time may look like an interrupted write.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
