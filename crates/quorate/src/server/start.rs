//! Starts a host, and runs its background task until it shuts down.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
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
use super::config::invalid;
use super::context::{Context, Disks, failed};
use super::restore::Recoveries;
use super::root::HostDirectory;
use super::router::{NO_ADDRESS, Router};
use super::survey::Surveyor;
use super::{Ended, Host, HostBuilder, HostConfig, Registry, Shared, admin};
use crate::server::security::Security;

/// The background work of a host, such as accepting connections. It runs until the parts have
/// stopped.
type Services = FuturesUnordered<BoxFuture<'static, ()>>;

/// Starts a host. The future is boxed so that it is compiled here, and not in every calling crate.
pub(super) fn start(builder: HostBuilder) -> BoxFuture<'static, Result<Host, StartError>> {
    Box::pin(async {
        // Open the ports first, so that a failure to bind leaves the disk untouched.
        let (context, services) = open_network(builder).await?;
        let runtime = context.runtime.clone();
        #[cfg(feature = "http")]
        let http_port = super::monitoring::listen(&context).await?;

        let task_context = Arc::clone(&context);
        let root = runtime.blocking(move || open_root(&task_context)).await;
        let (root, recoveries) = root.map_err(StartError::Thread)??;
        let HostDirectory { lock, mut catalog, stored_parts, .. } = root;
        let has_main_part = context.config.main_part.is_some();
        if has_main_part {
            // A restore or a recovery may have given the part another identity since the last run.
            catalog.identity = None;
        }

        // A cluster that moves onto hosts keeps `bootstrap` until it drops its former addresses.
        // A main part may keep it for good, as a standalone node keeps its `founders`.
        let is_moving = context.config.parts.values().any(|part| !part.former_peers.is_empty());
        if context.config.bootstrap && catalog.identity.is_some() && !is_moving {
            context.set_warning("bootstrap", Some(BOOTSTRAP_LEFT_ON.to_owned()));
        }
        *context.catalog.lock() = catalog;

        let surveyor = Surveyor::default();
        let shared = Arc::new(Shared {
            context,
            registry: Mutex::new(Registry { stored: stored_parts, ..Registry::default() }),
            surveyor,
            admin: Mutex::default(),
            sessions: Sessions::default(),
            recoveries: Mutex::new(recoveries),
            open_changes: AtomicUsize::new(0),
            write_lock: Arc::default(),
        });

        services.push(admin::serve(&shared).boxed());
        services.push(Arc::clone(&shared).keep_surveying().boxed());
        services.push(Arc::clone(&shared).keep_following_main_part().boxed());
        #[cfg(feature = "http")]
        if let Some(port) = http_port {
            services.push(port.serve(shared.clone()));
        }

        let (alive, stop) = mpsc::unbounded();
        let (end, ended) = oneshot::channel();
        runtime.spawn(run(Arc::clone(&shared), services, stop).map(|()| {
            // Unlock the directory before `Host::stopped` returns.
            drop(lock);
            drop(end);
        }));

        let host = Host { shared, alive: Arc::new(alive), ended: ended.shared() };
        if !runtime.is_simulated() {
            let alive = Arc::downgrade(&host.alive);
            STARTED.lock().push(StartedHost { alive, ended: host.ended.clone() });
        }

        // A host with an empty directory first tries to copy the catalog from its peers.
        if !has_main_part && host.shared.context.catalog.lock().identity.is_none() {
            host.shared.first_survey().await;
        }
        Ok(host)
    })
}

/// Checks the settings, loads the certificates, and opens the port or the user's transport.
async fn open_network(builder: HostBuilder) -> Result<(Arc<Context>, Services), StartError> {
    let HostBuilder { config, runtime, transport, open_disk, disk_upkeep } = builder;
    config.check()?;
    let has_user_transport = transport.is_some();
    let runtime = runtime.map_or_else(background_runtime, Ok).map_err(StartError::Thread)?;
    if !runtime.is_simulated() {
        wait_for_dropped_hosts(&runtime).await;
    }

    let mut services = Services::new();
    let security = load_security(&config)?;
    services.push(security.clone().keep_reloading(runtime.clone()).boxed());

    // With a custom transport, `peers` has no real addresses, and only `listen` opens a port.
    let mut listen_at = config.listen.as_deref();
    if transport.is_none() {
        config.check_addresses()?;
        listen_at = config.listen_address();
    }
    let router = Arc::new(Router::new(runtime.clone(), config.main_part.clone()));
    let mut address = None;
    if let Some(listen_at) = listen_at {
        let (listener, local) = listen(listen_at, &config, &runtime, &security).await?;
        services.push(Arc::clone(&router).keep_accepting(listener).boxed());
        address = Some(local);
    }

    // A custom transport needs a task, the pump, that moves its frames to and from byte streams.
    let mut peer_runtime = runtime.clone();
    let mut pump = None;
    if let Some(add_transport) = transport {
        let (with_transport, frames) = add_transport(&runtime);
        peer_runtime = with_transport;
        pump = Some(frames);
        let (listener, _) =
            peer_runtime.listen(NO_ADDRESS).expect("a new transport has no listener");
        services.push(Arc::clone(&router).keep_accepting(listener).boxed());
    }

    let context = Arc::new(Context {
        disks: Disks::new(&config, &runtime, open_disk),
        config,
        runtime,
        peer_runtime,
        has_user_transport,
        address,
        security,
        router,
        catalog: Mutex::default(),
        main_part_hosts: Mutex::default(),
        warnings: Mutex::default(),
    });
    services.extend(disk_upkeep.map(|keep_up| keep_up(Arc::clone(&context))));
    services.extend(pump.map(|pump| run_transport(pump, Arc::clone(&context)).boxed()));

    let config = &context.config;
    context.set_warning("path", DataDir::path_warning(&config.data));
    if let (Some(address), None) = (address, &config.listen) {
        context.set_warning("listen", loopback_warning(config.node, &config.peers, address));
    }
    Ok((context, services))
}

async fn run_transport(pump: BoxFuture<'static, ()>, context: Arc<Context>) {
    pump.await;
    context.set_warning("transport", Some("the transport is closed: restart the host".to_owned()));
}

fn load_security(config: &HostConfig) -> Result<Security, StartError> {
    #[cfg(feature = "tls")]
    if let Some(tls) = &config.tls {
        return Ok(Security::load(tls, &[&config.node.to_string(), "node"])?);
    }
    _ = config; // unused without the feature `tls`
    Ok(Security::default())
}

async fn listen(
    address: &str,
    config: &HostConfig,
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
    config: &HostConfig,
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

/// Locks the host's directory, and takes any pending recovery requests. Blocks on disk I/O.
fn open_root(context: &Context) -> Result<(HostDirectory, Recoveries), StartError> {
    let root = HostDirectory::open(&context.config, &context.disks)?;
    let recoveries = Recoveries::take_from(&root.files).map_err(failed(&root.files.place()))?;
    Ok((root, recoveries))
}

/// Runs the services until `stop` is closed and the parts have stopped.
async fn run(shared: Arc<Shared>, services: Services, mut stop: UnboundedReceiver<()>) {
    // This is a guard so that the parts also stop if the runtime shuts down and drops this task.
    let _parts = scopeguard::guard((), |()| {
        let mut registry = shared.registry.lock();
        registry.is_stopping = true;
        let parts = std::mem::take(&mut registry.attached);
        drop(registry);
        drop(parts);
        shared.sessions.close_all();
    });

    let stop_parts = async {
        stop.next().await;
        shared.registry.lock().is_stopping = true;
        shared.sessions.close_all();
        let parts = shared.attached();
        let stops = join_all(parts.iter().map(|entry| entry.operations.stop()));
        shared.context.runtime.within(STOP_WITHIN, stops).await;
        answer_open_changes(&shared).await;
        shared.finish_writes().await;
        shared.surveyor.clear();
    };
    select(pin!(stop_parts), services.collect::<()>()).await;
}

/// Lets the operator get an answer from a host that stops because it has just been removed.
async fn answer_open_changes(shared: &Shared) {
    if shared.open_changes.load(Ordering::Relaxed) == 0 {
        return;
    }
    let admin = shared.admin.lock().take();
    if let Some(admin) = admin {
        admin.close(ANSWER_WITHIN).await;
    }
}

/// Waits for the hosts of this process that were dropped, but are still shutting down. `Drop`
/// cannot wait for that, and the new host may need the same port or directory.
async fn wait_for_dropped_hosts(runtime: &AnyRuntime) {
    let dropped: Vec<Ended> = {
        let mut started = STARTED.lock();
        started.retain(|host| host.ended.clone().now_or_never().is_none());
        let dropped = started.iter().filter(|host| host.alive.strong_count() == 0);
        dropped.map(|host| host.ended.clone()).collect()
    };
    runtime.within(DROP_WITHIN, join_all(dropped)).await;
}

struct StartedHost {
    /// Has no strong references once every clone of the `Host` is dropped.
    alive: Weak<UnboundedSender<()>>,
    ended: Ended,
}

/// The hosts of this process that may still be running.
static STARTED: Mutex<Vec<StartedHost>> = Mutex::new(Vec::new());

/// How long the parts get to stop. It matches the default grace period of Kubernetes.
const STOP_WITHIN: Duration = Duration::from_secs(30);

/// Enough for the last steps of a removal, which may include an election.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// How long to wait for dropped hosts: enough for a leadership transfer and a few syncs.
const DROP_WITHIN: Duration = Duration::from_secs(10);

const BOOTSTRAP_LEFT_ON: &str = "`bootstrap` is for the first start: unset it, or a wrong `data` \
                                 at all hosts would begin an empty cluster";
