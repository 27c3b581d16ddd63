//! The `Host`, which runs several handles as named *parts* on one port and in one directory.
//!
//! The host gives each handle a `Part`, which provides a runtime and a directory. In return, the
//! handle gives the host its `Operations`, through which the host monitors, backs up and stops it.
//!
//! ```text
//! builder, config, start    configure, start and stop a host
//! private, dropped          run a host for one handle; wait for one that was dropped
//! founding, init, migration give a host the identity of its cluster
//! preamble, router, dial    route each connection to the part that it names
//! part, opening, part_file  open a part, and give its handle access to the host
//! catalog, survey           keep the list of parts and the record, and exchange it with the peers
//! bootstrap, reconcile      decide when a part with an empty directory may start
//! disks, root, stopped      find and lock the directories
//! custom                    run the application's own cores
//! claims                    detect the rollback of a part that has no peers
//! tunnel, storages          run on the application's HTTP port, or on its own storage
//! admin, status, metrics    answer operators and monitoring
//! record, changes, rejoin   agree on the hosts, and add or remove them in all parts
//! backup, restore           back up, restore or recover a cluster
//! ```

mod admin;
mod backup;
mod bootstrap;
mod budget;
mod builder;
mod catalog;
mod changes;
mod claims;
pub(crate) mod config;
#[cfg(test)]
mod conformance;
mod context;
mod custom;
mod dial;
mod disks;
mod dropped;
mod founding;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
#[cfg(feature = "http")]
mod http;
mod init;
mod introduction;
mod metrics;
mod migration;
#[cfg(feature = "http")]
mod monitoring;
mod opening;
mod operations;
mod part;
mod part_file;
mod preamble;
mod private;
mod reconcile;
mod record;
mod restore;
mod root;
mod router;
pub(crate) mod security;
pub(crate) mod settings;
mod start;
mod status;
mod stopped;
mod storages;
mod survey;
mod tunnel;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, TcpListener};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::SystemTime;

use futures::channel::mpsc::UnboundedSender;
use futures::channel::oneshot;
use futures::future::{self, try_join3};
use parking_lot::Mutex;
use quorate_core::NodeId;
use quorate_transport::directory::StartError;
use quorate_transport::rpc;

use self::backup::Sessions;
use self::context::Context;
use self::restore::{Recoveries, Staged};
use self::survey::Surveyor;

pub use self::admin::{AdminClient, AdminError, Selection};
pub use self::backup::{BackupInfo, BackupName, BackupSchedule, Capture, is_backup, verify_backup};
pub(crate) use self::backup::{CHUNK_BYTES, backup_of_handle};
pub use self::budget::places_for;
pub(crate) use self::budget::{Budget, OPEN_BYTES_MAX};
pub use self::builder::HostBuilder;
pub(crate) use self::changes::PartChange;
pub use self::config::{Config, Founding, PartConfig, Tuning};
pub use self::custom::{CustomPart, Operable};
pub use self::dial::client_runtime;
#[cfg(feature = "http")]
pub(crate) use self::http::HttpPort;
pub use self::init::Init;
pub(crate) use self::metrics::counter;
pub use self::metrics::gauge;
#[cfg(feature = "http")]
pub use self::monitoring::MonitoringService;
pub use self::opening::Opening;
pub(crate) use self::operations::Readers;
pub use self::operations::{Kind, MemberChange, Members, Operations, Risk, Roster};
pub use self::part::Part;
pub(crate) use self::part::{REFUSED, WeakPart};
pub(crate) use self::record::Removal;
pub use self::record::Role;
pub use self::restore::Recovery;
pub(crate) use self::router::NO_ADDRESS;
pub use self::security::{Access, Right, Security};
pub use self::settings::{Reader, ToValue, Value};
pub use self::status::{HostStatus, PartStatus};
pub(crate) use self::stopped::StoppedHost;
pub use self::tunnel::check_address;
#[cfg(feature = "grpc")]
pub use self::tunnel::grpc::GrpcService;
#[cfg(feature = "websocket")]
pub use self::tunnel::websocket::HttpService;

/// Runs any number of named handles, its *parts*, on one port and one directory. Cheap to clone.
/// The module `quorate::host` has an example.
///
/// Each handle has a function `on(&host, name)`. The host runs until [`stop`](Self::stop), or until
/// it and the handles of all its parts are dropped.
///
/// # Founding
///
/// A cluster gets a random identity when [`init`](Self::init) founds it, and peers check that
/// before any message of a part. An empty host never founds a cluster. It joins the cluster of one
/// of its peers as soon as that lists it, and otherwise waits, live but not ready. The exception is
/// a cluster on one machine: see [`Config::new`].
///
/// # New and lost parts
///
/// An empty directory may be new, but it may also be a disk that failed to mount. A part with an
/// empty directory is therefore *held*: it has no connections, and its requests wait. Meanwhile the
/// host asks its peers about the part.
///
/// - If a peer runs the part, this host joins it, and the protocol rebuilds the data.
/// - If no member has ever had the part, it bootstraps. All its members and a majority of the hosts
///   must confirm this.
/// - If the part has existed but no reachable host runs it, it stays held, and the status says what
///   to do.
///
/// The answers come from the list of all parts that have ever run, which every host stores. A host
/// with an empty directory must copy this list from a peer before its answer counts.
///
/// # Invariants
///
/// - A part gets only connections that its peer has opened for the same name, in the same
///   cluster.
/// - The host never lets a part that a reachable host has known bootstrap again, unless an operator
///   says so.
/// - A held part has acknowledged nothing, apart from the local writes of a new CRDT.
#[derive(Clone)]
pub struct Host {
    shared: Arc<Shared>,
    /// The host stops when this channel is closed or dropped.
    alive: Arc<UnboundedSender<()>>,
    ended: Ended,
    /// Whether the host was started for a single handle, and ends with it.
    is_private: bool,
}

/// Ready once the port and the directory of a host are free.
type Ended = future::Shared<oneshot::Receiver<()>>;

/// The state of a host. Parts refer only to `context`, which avoids a reference cycle.
struct Shared {
    context: Arc<Context>,
    registry: Mutex<Registry>,
    surveyor: Surveyor,
    /// The backups in progress.
    sessions: Sessions,
    recoveries: Mutex<Recoveries>,
    /// The server for other hosts and operators. `None` once the host has stopped.
    admin: Mutex<Option<rpc::Server>>,
    /// The number of membership changes that this host coordinates at the moment.
    open_changes: AtomicUsize,
    /// Serializes writes to the catalog and to the `PART` files.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    /// Held during a ballot of this host.
    proposing: tokio::sync::Mutex<()>,
    /// Wakes the task that finishes the changes in the record.
    wake_steps: tokio::sync::Notify,
    /// The last known obstacle to each unfinished addition or removal of a host.
    obstacles: Mutex<BTreeMap<NodeId, String>>,
    /// Held during each step of a restore.
    staged: tokio::sync::Mutex<Staged>,
    /// The time of the last complete backup, or of the start. `None` without a schedule.
    backed_up_at: Mutex<Option<SystemTime>>,
}

/// The parts of a host, by how far they have started.
#[derive(Default)]
struct Registry {
    /// The parts that had a directory when the host started, and still have it, with their kinds.
    stored: BTreeMap<String, String>,
    /// The parts whose start has not returned yet.
    opening: BTreeSet<String>,
    /// The started parts. A part stays here after it has stopped, so that the status can report it.
    attached: BTreeMap<String, Attached>,
    is_stopping: bool,
}

/// A part whose handle has started.
#[derive(Clone)]
struct Attached {
    part: Part,
    operations: Arc<dyn Operations>,
}

impl Host {
    /// Opens the port and the directory. Works under any executor, because all hosts of a process
    /// share up to four threads of their own.
    ///
    /// The host first asks its peers about the cluster, for at most a second. It starts without
    /// their answers too.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::builder(config).start().await
    }

    /// Prepares a host with another runtime, transport or storage.
    pub fn builder(config: Config) -> HostBuilder {
        HostBuilder::new(config)
    }

    /// Starts hosts 1, 2 and 3 in this process, for experiments and tests. They listen on free
    /// loopback ports, and keep their data under `directory`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start_local(directory: impl AsRef<Path>) -> Result<[Self; 3], StartError> {
        // Let the system choose three free ports, and then release them for the hosts.
        let mut peers = BTreeMap::new();
        let mut listeners = Vec::new();
        for node in [1, 2, 3].map(NodeId) {
            let failed = |source| StartError::Listen { address: "127.0.0.1:0".to_owned(), source };
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
            peers.insert(node, listener.local_addr().map_err(failed)?);
            listeners.push(listener);
        }
        drop(listeners);

        let [first, second, third] = [1, 2, 3].map(|node: u64| {
            let data = directory.as_ref().join(node.to_string());
            Self::start(Config::new(NodeId(node), data, peers.clone()))
        });
        Ok(try_join3(first, second, third).await?.into())
    }

    /// Returns the id of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.shared.context.config.node
    }

    #[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "it has no other user"))]
    pub(crate) fn hosts(&self) -> BTreeSet<NodeId> {
        self.shared.context.hosts()
    }

    /// Returns the path of the part `name`, unless it is on a disk of the user.
    #[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "it has no other user"))]
    pub(crate) fn path_of(&self, name: &str) -> Option<std::path::PathBuf> {
        self.shared.context.disks.path_of(name)
    }

    /// Checks all parts, and returns their state. Takes about a second if one is not ready, and
    /// 5 s if one hangs.
    pub async fn status(&self) -> HostStatus {
        self.shared.status().await
    }

    /// Returns the metrics of all parts in the text format of Prometheus, which
    /// `docs/monitoring.md` lists. They have the label `part`, except in custom parts.
    #[doc(alias = "prometheus")]
    pub async fn metrics(&self) -> String {
        self.shared.metrics().await
    }

    /// Stops all parts, and waits until the port and the directory are free. Leaders transfer their
    /// leadership first. A part that takes more than 30 s is abandoned, and its directory stays
    /// locked.
    pub async fn stop(&self) {
        self.alive.close_channel();
        self.stopped().await;
    }

    /// Waits until the host has ended. The failure of a part does not end it.
    pub async fn stopped(&self) {
        // Nothing is ever sent: the host drops the sender when it has stopped.
        _ = self.ended.clone().await;
    }
}

impl Registry {
    /// Returns the stored parts that the program has not begun to open, with their kinds.
    fn unused(&self) -> BTreeMap<String, String> {
        let mut unused = self.stored.clone();
        unused.retain(|name, _| !self.opening.contains(name) && !self.attached.contains_key(name));
        unused
    }
}

impl Shared {
    /// Returns the part `name`. Fails if it is not open, has stopped, or is held.
    fn running_part(&self, name: &str) -> Result<Attached, String> {
        let attached = self.registry.lock().attached.get(name).cloned();
        let attached = match attached {
            Some(attached) if attached.exit_result().is_none() => attached,
            _ => return Err("the part does not run".to_owned()),
        };
        match attached.part.hold_reason() {
            Some(reason) => Err(format!("the part is held: {reason}")),
            None => Ok(attached),
        }
    }

    /// Returns the parts that have a directory, but do not run yet.
    fn unopened_parts(&self) -> BTreeSet<String> {
        let retired = self.context.catalog.lock().record().retired.clone();
        let Registry { stored, opening, attached, .. } = &*self.registry.lock();
        let is_unopened =
            |name: &&String| !attached.contains_key(*name) && !retired.contains(*name);
        stored.keys().filter(is_unopened).chain(opening).cloned().collect()
    }

    /// Lets the unfinished changes continue, because a peer has changed.
    fn wake_changes(&self) {
        self.wake_steps.notify_one();
        for attached in self.attached() {
            attached.part.0.wake.notify_one();
        }
    }

    /// Tells all parts that the record has changed.
    fn report_new_hosts(&self) {
        for attached in self.attached() {
            attached.part.refresh_addresses();
            attached.operations.handle_new_hosts();
            attached.part.0.wake.notify_one();
        }
    }

    fn attached(&self) -> Vec<Attached> {
        self.registry.lock().attached.values().cloned().collect()
    }
}

// Without these, a handle that contains a `Host` would not be unwind safe. User code never runs
// under a host's locks, so its panics cannot leave the host inconsistent.
impl UnwindSafe for Host {}
impl RefUnwindSafe for Host {}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("node", &self.node()).finish_non_exhaustive()
    }
}
