//! Starts a host, and runs its background task until it shuts down.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::channel::mpsc::{self, UnboundedReceiver};
use futures::channel::oneshot;
use futures::future::{BoxFuture, join_all, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::{AnyListener, AnyRuntime, background_runtime};
use quorate_transport::directory::StartError;
use quorate_transport::tcp::loopback_warning;
use quorate_wal::data_dir::DataDir;

use super::backup::Sessions;
use super::builder::{AddTransport, OpenDisk};
use super::config::invalid;
use super::context::{Context, failed};
use super::disks::Disks;
use super::dropped::{register, wait_for_dropped_hosts};
use super::restore::{Recoveries, Resumed, Staged, resume_restore};
use super::root::HostDirectory;
use super::router::{Callers, NO_ADDRESS, Router};
use super::survey::Surveyor;
use super::{Config, Host, HostBuilder, Registry, Shared, admin};
use crate::server::security::Security;

/// The background work of a host, such as accepting connections. It runs until the parts have
/// stopped.
type Services = FuturesUnordered<BoxFuture<'static, ()>>;

/// The open ports of a host.
struct Network {
    security: Security,
    router: Arc<Router>,
    peer_runtime: AnyRuntime,
    address: Option<SocketAddr>,
    client_address: Option<SocketAddr>,
    /// Moves the frames of a custom transport to and from byte streams.
    pump: Option<BoxFuture<'static, ()>>,
}

/// Starts a host. The future is boxed so that it is compiled here, and not in every calling crate.
pub(super) fn start(builder: HostBuilder) -> BoxFuture<'static, Result<Host, StartError>> {
    Box::pin(async {
        let HostBuilder { config, runtime, transport, open_disk, disk_upkeep } = builder;
        config.check()?;
        let runtime = runtime.map_or_else(background_runtime, Ok).map_err(StartError::Thread)?;
        wait_for_dropped_hosts(&config, &runtime).await;

        // Open the ports first, so that a failure to bind leaves the disk untouched.
        let mut services = Services::new();
        let mut network = open_network(&config, &runtime, transport, &mut services).await?;
        #[cfg(feature = "http")]
        let http_port = open_http_port(&config, &runtime).await?;

        // Lock the directory, and read the catalog.
        let own_config = config.clone();
        let own_runtime = runtime.clone();
        let opened = runtime.blocking(move || open_root(&own_config, &own_runtime, open_disk));
        let OpenRoot { disks, root, recoveries, staged } =
            opened.await.map_err(StartError::Thread)??;
        let HostDirectory { lock, catalog, old_data, stored_parts, .. } = root;

        let pump = network.pump.take();
        let mut context = new_context(config, runtime.clone(), network, disks);
        context.has_user_transport = pump.is_some();
        #[cfg(feature = "http")]
        {
            context.http_address = http_port.as_ref().map(|port| port.address);
        }
        context.set_catalog(catalog);
        *context.old_data.lock() = old_data;
        let shared = Shared::new(context, stored_parts, recoveries, staged);

        // Answer other hosts, operators and probes, until the parts have stopped.
        let context = &shared.context;
        services.extend(disk_upkeep.map(|keep_up| keep_up(Arc::clone(context))));
        services.extend(pump.map(|pump| run_transport(pump, Arc::clone(context)).boxed()));
        services.push(admin::serve(&shared).boxed());
        services.push(Arc::clone(&shared).keep_surveying().boxed());
        services.push(Arc::clone(&shared).keep_advancing().boxed());
        services.push(Arc::clone(&shared).keep_backing_up().boxed());
        #[cfg(feature = "toml")]
        services.push(Arc::clone(&shared).keep_reading_replicas().boxed());
        #[cfg(feature = "http")]
        services.extend(http_port.map(|port| port.serve(shared.clone())));

        // Nothing is sent on these. Dropping the last `Host` closes `stop`, and dropping `end`
        // completes `Host::stopped`.
        let (alive, stop) = mpsc::unbounded();
        let (end, ended) = oneshot::channel();
        runtime.spawn(run(Arc::clone(&shared), services, stop).map(|()| {
            // Unlock the directory before `Host::stopped` returns.
            drop(lock);
            drop(end);
        }));
        let host =
            Host { shared, alive: Arc::new(alive), ended: ended.shared(), is_private: false };
        register(&host);

        // Join a cluster, or learn that the peers refuse this host, before any part is opened.
        host.shared.first_survey().await;
        host.shared.resume_recovery().await;
        Ok(host)
    })
}

/// Loads the certificates, and opens the ports or the user's transport.
#[expect(clippy::needless_pass_by_ref_mut, reason = "a shared reference would not be `Send`")]
async fn open_network(
    config: &Config,
    runtime: &AnyRuntime,
    transport: Option<AddTransport>,
    services: &mut Services,
) -> Result<Network, StartError> {
    let security = load_security(config)?;
    services.push(security.clone().keep_reloading(runtime.clone()).boxed());

    // With a custom transport, `peers` has no real addresses, and only `listen` opens a port.
    let mut listen_at = config.listen.as_deref();
    if transport.is_none() {
        config.check_addresses()?;
        listen_at = config.listen_address();
    }

    let router = Arc::new(Router::new(runtime.clone()));
    let mut network = Network {
        security,
        router: Arc::clone(&router),
        peer_runtime: runtime.clone(),
        address: None,
        client_address: None,
        pump: None,
    };
    if let Some(address) = listen_at {
        let (listener, local) = listen(address, config, runtime, &network.security).await?;
        services.push(Arc::clone(&router).keep_accepting(listener, Callers::All).boxed());
        network.address = Some(local);
    }
    if let Some(address) = &config.client_address {
        let (listener, local) = listen(address, config, runtime, &network.security).await?;
        services.push(Arc::clone(&router).keep_accepting(listener, Callers::NoPeers).boxed());
        network.client_address = Some(local);
    }
    if let Some(add_transport) = transport {
        let (peer_runtime, pump) = add_transport(runtime);
        let (listener, _) =
            peer_runtime.listen(NO_ADDRESS).expect("a new transport has no listener");
        services.push(router.keep_accepting(listener, Callers::All).boxed());
        network.peer_runtime = peer_runtime;
        network.pump = Some(pump);
    }
    Ok(network)
}

#[cfg(feature = "http")]
async fn open_http_port(
    config: &Config,
    runtime: &AnyRuntime,
) -> Result<Option<super::HttpPort>, StartError> {
    let Some(address) = &config.http_address else { return Ok(None) };
    let port = super::HttpPort::open(runtime, address).await;
    port.map(Some).map_err(|source| StartError::Listen { address: address.clone(), source })
}

fn new_context(config: Config, runtime: AnyRuntime, network: Network, disks: Disks) -> Context {
    let Network { security, router, peer_runtime, address, client_address, .. } = network;
    let context = Context {
        replicas: Mutex::new(config.declared.as_ref().map(|declared| declared.replicas)),
        config,
        runtime,
        peer_runtime,
        has_user_transport: false,
        address,
        client_address,
        http_address: None,
        security,
        router,
        disks,
        catalog: Mutex::default(),
        old_data: Mutex::default(),
        is_refused: AtomicBool::new(false),
        host: OnceLock::new(),
        warnings: Mutex::default(),
    };

    let config = &context.config;
    context.set_warning("path", DataDir::path_warning(&config.data));
    if let (Some(address), None) = (address, &config.listen) {
        context.set_warning("listen", loopback_warning(config.node, &config.peers, address));
    }
    context
}

impl Shared {
    fn new(
        context: Context,
        stored: BTreeMap<String, String>,
        recoveries: Recoveries,
        staged: Staged,
    ) -> Arc<Self> {
        Arc::new_cyclic(|shared| {
            context.host.get_or_init(|| Weak::clone(shared));
            Self {
                context: Arc::new(context),
                registry: Mutex::new(Registry { stored, ..Registry::default() }),
                surveyor: Surveyor::default(),
                admin: Mutex::default(),
                sessions: Sessions::default(),
                recoveries: Mutex::new(recoveries),
                open_changes: AtomicUsize::new(0),
                write_lock: Arc::default(),
                proposing: tokio::sync::Mutex::default(),
                wake_steps: tokio::sync::Notify::new(),
                obstacles: Mutex::default(),
                staged: staged.into(),
                backed_up_at: Mutex::default(),
            }
        })
    }
}

async fn run_transport(pump: BoxFuture<'static, ()>, context: Arc<Context>) {
    pump.await;
    context.set_warning("transport", Some("the transport is closed: restart the host".to_owned()));
}

fn load_security(config: &Config) -> Result<Security, StartError> {
    #[cfg(feature = "tls")]
    if let Some(tls) = &config.tls {
        return Ok(Security::load(tls, &[&config.node.to_string(), "node"])?);
    }
    _ = config; // unused without the feature `tls`
    Ok(Security::default())
}

async fn listen(
    address: &str,
    config: &Config,
    runtime: &AnyRuntime,
    security: &Security,
) -> Result<(Box<dyn AnyListener>, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { address: address.to_owned(), source };
    let socket = runtime.resolve(address).await.map_err(failed)?;

    if !socket.ip().to_canonical().is_loopback() && !runtime.is_simulated() {
        check_protected(config, security, address)?;
    }
    runtime.listen(socket).map_err(failed)
}

/// Fails if anyone who reaches `entrance` could act as a peer.
pub(super) fn check_protected(
    config: &Config,
    security: &Security,
    entrance: &str,
) -> Result<(), StartError> {
    if config.trusts_network || security.access().requires_tls() {
        return Ok(());
    }
    let reason = format!(
        "anyone who reaches {entrance} could read and change all data: require TLS, or set \
         `trusts_network` in a private network"
    );
    Err(invalid("tls", reason))
}

/// The locked directory of a host, and the requests that wait in it.
struct OpenRoot {
    disks: Disks,
    root: HostDirectory,
    recoveries: Recoveries,
    staged: Staged,
}

/// Locks the host's directory, and finishes a restore that waits there. Blocks on disk I/O.
fn open_root(
    config: &Config,
    runtime: &AnyRuntime,
    open_disk: Option<OpenDisk>,
) -> Result<OpenRoot, StartError> {
    let disks = Disks::locate(config, runtime, open_disk)?;
    let mut root = HostDirectory::open(config, &disks)?;
    let place = root.files.place();

    let resumed = resume_restore(config, &disks, &mut root).map_err(std::io::Error::other);
    let staged = match resumed.map_err(failed(&place))? {
        Resumed::Pending(staged) => staged,
        Resumed::Restored => {
            drop(root);
            root = HostDirectory::open(config, &disks)?;
            Staged::Nothing
        }
    };
    let recoveries = Recoveries::read(&root.files).map_err(failed(&place))?;
    Ok(OpenRoot { disks, root, recoveries, staged })
}

/// Runs the services until `stop` is closed and the parts have stopped.
async fn run(shared: Arc<Shared>, services: Services, mut stop: UnboundedReceiver<()>) {
    // This is a guard so that the parts also stop if the runtime shuts down and drops this task.
    let _stop_on_drop = scopeguard::guard((), |()| {
        let mut registry = shared.registry.lock();
        registry.is_stopping = true;
        let parts = std::mem::take(&mut registry.attached);
        // The drop of a part may take this lock.
        drop(registry);
        drop(parts);
        shared.sessions.close_all();
    });

    let stop_parts = async {
        stop.next().await;
        let was_removed = finish_own_removal(&shared).await;
        shared.registry.lock().is_stopping = true;
        shared.sessions.close_all();
        let parts = shared.attached();
        let stops = join_all(parts.iter().map(|entry| entry.operations.stop()));
        shared.context.runtime.within(STOP_WITHIN, stops).await;
        if was_removed || shared.open_changes.load(Ordering::Relaxed) > 0 {
            answer_open_changes(&shared).await;
        }
        shared.finish_writes().await;
        shared.surveyor.clear();
    };
    select(pin!(stop_parts), services.collect::<()>()).await;
}

/// Returns whether a part has lost its membership, and then waits until the record says so. A
/// program stops its host as soon as the part has ended, and the record may need this host's vote.
async fn finish_own_removal(shared: &Shared) -> bool {
    if !shared.attached().iter().any(|it| it.operations.was_removed()) {
        return false;
    }

    let runtime = &shared.context.runtime;
    let finishing = async {
        while shared.agreement().record.changing().contains(&shared.context.config.node) {
            runtime.sleep(POLL_INTERVAL).await;
        }
    };
    runtime.within(ANSWER_WITHIN, finishing).await;
    true
}

/// Lets the operator get an answer from a host that stops because it has just been removed.
async fn answer_open_changes(shared: &Shared) {
    let admin = shared.admin.lock().take();
    if let Some(admin) = admin {
        admin.close(ANSWER_WITHIN).await;
    }
}

/// How long the parts get to stop. It matches the default grace period of Kubernetes.
const STOP_WITHIN: Duration = Duration::from_secs(30);

/// Enough for the last steps of a removal, which may include an election.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(20);
