//! Starts a node with the TCP transport and the log of this workspace, on tokio.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::panic::resume_unwind;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::{StreamExt as _, future};
use quorate_consensus::Index;
use quorate_core::{NodeId, Storage as _, Timer as _};
use quorate_raft_store::RaftStore;
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Tokio, TokioTimer};
use quorate_wal::{Directory, Wal};
use tokio::net::lookup_host;
use tokio::task::spawn_blocking;

use crate::config::Config;
use crate::dispatcher::Environment;
use crate::error::{StartError, StopError};
use crate::gate::IdentityGate;
use crate::identity::Identity;
use crate::machine::StateMachine;
use crate::node::{Node, Parts};
use crate::program::program;
use crate::relay::{Limits, Notes, PROBES_IN_TIMEOUT, Relay, Setup};
use crate::security::Security;
use crate::service::ClientPort;
use crate::status::Status;
use crate::{addresses, closing, directory};

impl<S: StateMachine> Node<S> {
    /// Starts a node on the present tokio runtime, which needs `net` and `time`. Does not wait for
    /// a leader: requests do. [`status`](Self::status) names the peers that the node waits for.
    ///
    /// At the first start, all [founders](Config::founders) must run once. After the data of a node
    /// were lost, start it in the same way with an empty directory: the others fill it, before it
    /// votes. Never restore the directory from a copy, because the node would forget its votes.
    ///
    /// # Bootstrap
    ///
    /// A node that has lost its log has forgotten its votes. It could help to elect a leader that
    /// lacks acknowledged entries, or found a second cluster. An empty node therefore asks all its
    /// peers for their state before it takes part:
    ///
    /// ```text
    /// replies                                            consequence
    /// all founders and other peers are empty             the lowest founder draws the identity
    /// all are empty, or have one identity and no term    the other founders adopt it
    /// more than half of the members do not know it       it waits to be added
    /// all members answer, more than half with entries    it has lost its log, and catches up
    /// any other replies                                  it asks again
    /// ```
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    ///
    /// # Examples
    ///
    /// Each of three machines calls this function with its own number:
    ///
    /// ```
    /// use quorate::{Config, Node, NodeId, StartError, StateMachine};
    ///
    /// async fn start<S: StateMachine>(own: u64) -> Result<Node<S>, StartError> {
    ///     let peers = [1, 2, 3].map(|n| (NodeId(n), format!("db-{n}.internal:7100")));
    ///     Node::start(Config::new(NodeId(own), "data", peers)).await
    /// }
    /// ```
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let node = config.node;
        let address = config.listen.as_ref().or_else(|| config.peers.get(&node));
        let address = address.ok_or(StartError::NotAPeer { node })?.clone();
        let security = Security::of_node(&config)?;
        closing::wait_for_dropped_nodes().await;
        let (gate, contacts) = IdentityGate::new(&config);
        let gate = Arc::new(gate);
        // The sockets are opened first, so that a node without them changes nothing on the disk.
        let (tcp, sockets) = listen(&config, &address, Arc::clone(&gate), &security)
            .await
            .map_err(|source| StartError::Listen { address, source })?;
        let served = Arc::new(OnceLock::new());
        let port = ClientPort::open(&config, security.rpc_config(), Arc::clone(&served)).await?;
        let timer = TokioTimer::new();
        let own_config = config.clone();
        let opened = spawn_blocking(move || open::<S>(&own_config, timer)).await;
        let Opened { relay, storage, torn_bytes } = match opened {
            Ok(opened) => opened?,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(error) => return Err(StartError::Thread(error.into())),
        };

        let log = storage.records().wal().clone();
        let environment = TcpAndLog {
            peers: config.peers.clone(),
            warnings: addresses::warnings(&config, tcp.local_address()),
            network: tcp.clone(),
            gate,
            port: port.clone(),
            security: security.clone(),
            log: log.clone(),
            torn_bytes,
        };
        let Parts { node, runner, ended } =
            Self::assemble(&config, relay, Some(Box::new(environment)))?;
        closing::register(node.presence(), node.ending());
        served.get_or_init(|| node.detached());
        let handle = node.handle().clone();
        let pass_contacts = contacts.for_each(move |contact| {
            _ = handle.with(|relay, _, now| relay.handle_contact(now, contact));
            future::ready(())
        });
        let upkeep = future::join(pass_contacts, security.keep_reloading());
        let progress = Arc::clone(&runner.progress);
        tokio::spawn(async move {
            // The first poll of the node gives the gate its identity, before any connection.
            let result = tokio::select! {
                biased;
                result = runner.run(storage, tcp, timer) => result,
                _ = future::join(sockets, upkeep) => Err(StopError::Aborted),
            };
            let reason = result.clone().err();
            let applied = Index(progress.applied.load(Ordering::Relaxed));
            _ = spawn_blocking(move || close(&config, log, applied, reason.as_ref())).await;
            if let Some(port) = port {
                port.close().await;
            }
            _ = ended.send(result);
        });
        Ok(node)
    }
}

/// A node whose log has been read.
struct Opened {
    relay: Relay,
    storage: RaftStore<Directory>,
    torn_bytes: u64,
}

/// Opens and reads the log. Blocks for a time that grows with its size.
fn open<S>(config: &Config, timer: TokioTimer) -> Result<Opened, StartError> {
    directory::check_owner(config)?;
    let is_new = !directory::has_log(config)?;
    if is_new {
        addresses::check_founders(config)?;
    }
    let (storage, recovered) = RaftStore::open_marked(&config.data, log_config())
        .map_err(|source| StartError::Open { path: config.data.clone(), source })?;
    if is_new {
        directory::remove_notes(config)?;
    }
    let setup = Setup {
        config: config.clone(),
        program: program::<S>(config),
        generation: u128::from(random()) << 64 | u128::from(random()),
        seed: random(),
        limits: Limits::default(),
        notes: Notes {
            is_in_doubt: storage.is_in_doubt(),
            is_replaced: directory::is_replaced(config)?,
            skips: directory::read_skips(config)?,
        },
    };
    let relay = Relay::start(setup, storage.replay(), || timer.now())?;
    directory::write_owner(config)?;
    Ok(Opened { relay, storage, torn_bytes: recovered.cut.map_or(0, |cut| cut.bytes) })
}

/// Notes how far the node has come and why it has ended, and closes the log. Errors are ignored:
/// no start depends on these notes for safety.
fn close(config: &Config, log: Wal, applied: Index, reason: Option<&StopError>) {
    _ = directory::raise_applied(config, applied);
    match reason {
        Some(StopError::Replaced) => _ = directory::write_replaced(config),
        Some(StopError::NotSkipped { index, .. }) => {
            if let Ok(mut skips) = directory::read_skips(config) {
                skips.retain(|skip| skip.index != *index);
                _ = directory::write_skips(config, &skips);
            }
        }
        _ => {}
    }
    _ = log.close();
}

async fn listen(
    config: &Config,
    address: &str,
    gate: Arc<IdentityGate>,
    security: &Security,
) -> io::Result<(Tcp, impl Future<Output = ()> + Send + use<>)> {
    let found = lookup_host(address.trim()).await?.next();
    let listen = found.ok_or_else(|| io::Error::other("the name has no address"))?;
    // The generation must rise with every start.
    let generation = u64::try_from(time_since_1970().as_millis()).unwrap_or(u64::MAX) << 16;
    let mut settings = tcp::Config::new(config.node, listen, BTreeMap::new(), generation);
    settings.cluster = PROTOCOL;
    // A founder that has lost its data listens for an election timeout before it founds a cluster.
    let redial = config.election_timeout.start / PROBES_IN_TIMEOUT;
    settings.max_backoff = settings.max_backoff.min(redial);
    settings.min_backoff = settings.min_backoff.min(redial / 4);
    let settings = security.secure(settings);
    let (tcp, sockets) = tcp::gated(Tokio, settings, gate).map_err(|error| error.source)?;
    for (node, address) in &config.peers {
        tcp.set_peer(*node, address);
    }
    Ok((tcp, sockets))
}

/// The network and the disk of a node.
struct TcpAndLog {
    /// The addresses in the configuration.
    peers: BTreeMap<NodeId, String>,
    warnings: Vec<String>,
    network: Tcp,
    gate: Arc<IdentityGate>,
    port: Option<ClientPort>,
    security: Security,
    log: Wal,
    torn_bytes: u64,
}

impl Environment for TcpAndLog {
    fn set_address(&self, node: NodeId, address: &str) {
        match self.peers.get(&node) {
            // The cluster may have moved while this node was down.
            Some(other) if other != address && !address.is_empty() => {
                self.network.set_peer(node, format!("{address},{other}"));
            }
            _ => self.network.set_peer(node, address),
        }
    }

    fn set_identity(&self, identity: Identity) {
        self.gate.set_identity(identity);
        self.network.reconnect();
    }

    fn measure(&self, status: &mut Status) {
        status.syncs = self.log.stats().syncs;
        status.torn_bytes = self.torn_bytes;
        status.warnings.extend_from_slice(&self.warnings);
        let network = self.network.stats();
        status.bad_frames += network.bad_frames;
        status.dropped_frames = network.dropped;
        status.refused_connections = network.refused;
        status.accept_errors = network.accept_errors;
        self.security.measure(status);
        if let Some(port) = &self.port {
            port.measure(status);
        }
    }
}

pub(crate) fn log_config() -> quorate_wal::Config {
    let mut config = quorate_wal::Config::default();
    config.seed = None;
    // Raft keeps the newest entries in memory itself.
    config.tail_cache_bytes = 0;
    config
}

#[expect(clippy::disallowed_methods, reason = "starts and recoveries need the wall time")]
pub(crate) fn time_since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns a random number. The keys of the hash are random numbers of the system.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0_u64)
}

/// Every hello has this number, so that connections of other protocols are refused.
const PROTOCOL: u64 = u64::from_le_bytes(*b"quorate1");
