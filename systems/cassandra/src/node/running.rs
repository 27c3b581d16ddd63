//! The life of a node: its ports, its store and its tasks.
//!
//! | port | carries |
//! |---|---|
//! | `--listen` | drivers, tools, and the first request of a joining node |
//! | `--peers` | Raft over TCP, and gossip over UDP |
//! | `--forward-port` | the messages of the store, forwarded requests, and heartbeats |

use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::{Mutex, RwLock};
use quorate_core::NodeId;
use quorate_membership::Cluster;
use quorate_partitioning::CassandraMurmur3;
use quorate_systems::{Buffers, Failure, Site, accept, serve_probes, with_causes};
use quorate_transport::rpc;
use quorate_transport::tcp::{self, Tcp};
use tokio::sync::{Semaphore, broadcast, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout};

use super::following::View;
use super::lost_writes::LostWrites;
use super::peers::{REDIAL_PAUSE_MAX, rpc_config};
use super::{Node, administration};
use crate::arguments::Options;
use crate::call::{Card, Contact};
use crate::clock::next_timestamp;
use crate::consensus::{Consensus, raft_config};
use crate::directory::Identity;
use crate::faults::{self, Links};
use crate::forward_port::ForwardPort;
use crate::http::Probed;
use crate::origin::Origin;
use crate::packed::pack;
use crate::replica::{Opened, store_config};
use crate::uuid::random;

pub(crate) struct Running {
    pub(crate) node: Arc<Node>,
    tasks: JoinSet<Result<(), Failure>>,
    forwarding: rpc::Server,
}

impl Running {
    pub(crate) async fn start(
        mut site: Site,
        origin: Origin,
        options: Options,
    ) -> Result<Self, Failure> {
        let http_port = site.take_http_port()?;
        let store = open_store(&site, &origin.identity, &options).await?;
        let address = SocketAddr::new(site.peer_address()?.ip(), options.forward_port.unwrap_or(0));
        let (port, routing) = ForwardPort::open(address)
            .map_err(|error| format!("cannot listen at {address}: {error}"))?;

        let node = Arc::new(assemble(&site, origin, options, &store, &port).await?);
        node.update_seeds();
        let forwarding = listen_for_calls(Arc::clone(&node), port)?;

        let mut tasks = JoinSet::new();
        if node.options.faults {
            tasks.spawn(faults::follow_files(Arc::clone(&node), site.config.data));
        }
        tasks.spawn(store.run(node.links.clone()));
        tasks.spawn(routing.map(Ok));
        tasks.spawn(maintain(Arc::clone(&node)));
        if let Some(port) = http_port {
            tasks.spawn(serve_probes(port, Probed(Arc::clone(&node))).map(Ok));
        }
        let shared = Arc::clone(&node);
        let serve = move |stream| administration::serve(Arc::clone(&shared), stream);
        tasks.spawn(accept(site.listener, serve).map(Ok));
        Ok(Self { node, tasks, forwarding })
    }

    /// Waits until the node has left its cluster, or has failed.
    pub(crate) async fn ended(&mut self) -> Result<(), Failure> {
        let reason = match self.tasks.join_next().await {
            Some(Ok(Err(failure))) => with_causes(&*failure),
            Some(Err(panic)) => panic.to_string(),
            Some(Ok(Ok(()))) if self.node.is_gone() => return Ok(()),
            Some(Ok(Ok(()))) | None => "the network has closed".to_owned(),
        };
        Err(format!("{}: {reason}", self.node.id).into())
    }

    pub(crate) async fn stop(mut self) {
        drop(self.forwarding);
        self.tasks.shutdown().await;
        self.node.links.tcp.close();
        let raft = self.node.consensus.raft();
        let closing = async { tokio::join!(self.node.replica.close(), raft.stop()) };
        // A disk that hangs must not keep the process from ending.
        _ = timeout(CLOSING_MAX, closing).await;
    }
}

/// Succeeds once the node has left its cluster.
async fn maintain(node: Arc<Node>) -> Result<(), Failure> {
    let endless = async {
        tokio::join!(
            node.send_heartbeats(),
            node.announce_liveness(),
            node.consensus.follow_status(),
            node.follow_peers(),
            node.keep_installing(),
            node.keep_steering(),
            node.keep_reviewing_writes(),
            node.report_problems(),
            node.keep_sweeping(),
            node.keep_replaying(),
        );
    };
    let fallible = async {
        tokio::try_join!(node.begin_serving(), node.follow_raft(), node.consensus.supervise())?;
        pending().await
    };

    tokio::select! {
        () = Box::pin(endless) => {}
        failed = Box::pin(fallible) => return failed,
        () = node.wait_for_departure() => {}
    }
    node.report("this node was removed; to join again, it needs a new --id and an empty directory");
    node.report_stranded_writes().await;
    Ok(())
}

async fn open_store(
    site: &Site,
    identity: &Identity,
    options: &Options,
) -> Result<Opened, Failure> {
    let mut config = store_config(site.config.node, identity.founders.clone(), options);
    // An emptied founder must not take the founders for the present members.
    config.is_joining = true;
    let data = site.config.data.clone();
    let options = options.clone();
    spawn_blocking(move || Opened::new(&data, config, &options)).await?
}

async fn assemble(
    site: &Site,
    origin: Origin,
    options: Options,
    store: &Opened,
    port: &ForwardPort,
) -> Result<Node, Failure> {
    let Origin { identity, own, metadata } = origin;
    let contact = Contact { forward_port: port.address.port(), run: random() };
    let config = raft_config(&site.config, &options, metadata.as_deref());
    Ok(Node {
        id: own.id,
        address: own.addresses.clients,
        replica: Arc::clone(&store.replica),
        lost_writes: LostWrites::load(&site.config.data)?,
        consensus: Consensus::start(config).await?,
        links: Links::new(connect(own.id, &identity, port)?),
        gossip: join_gossip(site, &options, &identity, contact)?,
        options,
        events: broadcast::Sender::new(EVENTS_MAX),
        prepared: Mutex::default(),
        buffers: Buffers::default(),
        counters: Mutex::default(),
        scans: Semaphore::new(SCANS_MAX),
        data: site.config.data.clone(),
        identity,
        own,
        dialer: port.calls.clone(),
        card: Mutex::new(Card { run: contact.run, ..Card::default() }),
        peers: RwLock::default(),
        view: RwLock::new(metadata.map(View::new)),
        saved_version: tokio::sync::Mutex::default(),
        confirmed_until: Mutex::new(Instant::now()),
        amending_turn: tokio::sync::Mutex::default(),
        founder: OnceLock::new(),
        obstacle: Mutex::default(),
        is_serving: watch::Sender::new(false),
    })
}

fn connect(id: NodeId, identity: &Identity, port: &ForwardPort) -> Result<Tcp, Failure> {
    let epoch = (next_timestamp().unsigned_abs() / 1000) << 16;
    let mut config = tcp::Config::new(id, port.address, BTreeMap::new(), epoch);
    config.cluster = CassandraMurmur3::token(&identity.key().0).cast_unsigned();
    config.max_backoff = REDIAL_PAUSE_MAX;
    Ok(Tcp::start(port.store.clone(), config)?)
}

fn listen_for_calls(node: Arc<Node>, port: ForwardPort) -> Result<rpc::Server, Failure> {
    let config = rpc_config(node.own_card().run);
    let service = move |request: rpc::Request| {
        let node = Arc::clone(&node);
        async move { node.answer_peer(request.body).await }
    };
    Ok(rpc::Server::with_config(port.calls, port.address, service, config)?)
}

fn join_gossip(
    site: &Site,
    options: &Options,
    identity: &Identity,
    contact: Contact,
) -> Result<Cluster, Failure> {
    let mut config = quorate_membership::Config::new(site.config.node, site.peer_address()?);
    config.key = identity.key().0;
    config.metadata = pack(&contact);
    config.probe_interval = options.gossip_interval;
    let seeds: Vec<&str> = site.config.peers.values().map(String::as_str).collect();
    Ok(Cluster::start(config, &seeds.join(","))?)
}

/// A driver that lags by more events loses its connection, and reads everything again.
const EVENTS_MAX: usize = 4096;
const SCANS_MAX: usize = 32;
const CLOSING_MAX: Duration = Duration::from_secs(30);
