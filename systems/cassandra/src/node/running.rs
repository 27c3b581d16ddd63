//! The life of a node: its ports, its stores and its tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use quorate_membership::Cluster;
use quorate_partitioning::CassandraMurmur3;
use quorate_systems::{Buffers, Failure, Site, accept, read_or_create, serve_probes, with_causes};
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Multiplexer, Tokio, rpc};
use tokio::sync::{Semaphore, broadcast, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use super::Node;
use super::peers::{REDIAL_PAUSE_MAX, rpc_config};
use crate::arguments::Options;
use crate::call::{Card, Miss};
use crate::clock::next_timestamp;
use crate::connection;
use crate::faults::{self, Links};
use crate::http::Probed;
use crate::packed::pack;
use crate::replica::{Opened, store_config};
use crate::ring::{Ring, StoreId};
use crate::uuid::{Uuid, random};

pub(crate) struct Running {
    pub(crate) node: Arc<Node>,
    tasks: JoinSet<Result<(), Failure>>,
    forwarding: rpc::Server,
}

impl Running {
    pub(crate) async fn start(mut site: Site, options: Options) -> Result<Self, Failure> {
        let id = site.config.node;
        let http_port = site.take_http_port()?;
        let identity = pin_cluster(&site, &options)?;
        let ring = Ring::new(&site.config.peers.keys().copied().collect());
        let stores = open_stores(&site, &ring, &options).await?;
        let (network, routing) = Multiplexer::new(Links::new(connect(&site, identity)?));

        let slot = Arc::default();
        let run = random();
        let forwarding = listen_for_calls(&site, &options, run, Arc::clone(&slot))?;
        let address = client_address(&site)?;
        let mut refilling: BTreeSet<StoreId> = stores.keys().copied().collect();
        refilling.retain(|store| !stores[store].replica.is_complete());
        let forward_port = forwarding.address().port();
        let card = Card { address, forward_port, run, refilling, has_full_disk: false };
        let node = Arc::new(Node {
            id,
            address,
            gossip: join_gossip(&site, &options, identity, &card)?,
            options,
            ring,
            replicas: stores.iter().map(|(id, it)| (*id, Arc::clone(&it.replica))).collect(),
            events: broadcast::Sender::new(EVENTS_MAX),
            prepared: Mutex::default(),
            buffers: Buffers::default(),
            counters: Mutex::default(),
            scans: Semaphore::new(SCANS_MAX),
            network,
            card: Mutex::new(card),
            peers: RwLock::default(),
            addresses: RwLock::new([(id, address)].into()),
            catalog: RwLock::default(),
            schema_turn: tokio::sync::Mutex::default(),
            is_serving: watch::Sender::new(false),
        });
        slot.get_or_init(|| Arc::clone(&node));

        let mut tasks = JoinSet::new();
        if node.options.faults {
            tasks.spawn(faults::follow_files(Arc::clone(&node), site.config.data));
        }
        for (store, opened) in stores {
            tasks.spawn(opened.run(node.network.open(store.channel())));
        }
        tasks.spawn(routing.map(Ok));
        tasks.spawn(maintain(Arc::clone(&node)).map(Ok));
        if let Some(port) = http_port {
            tasks.spawn(serve_probes(port, Probed(Arc::clone(&node))).map(Ok));
        }
        let shared = Arc::clone(&node);
        let serve = move |stream| connection::serve(Arc::clone(&shared), stream);
        tasks.spawn(accept(site.listener, serve).map(Ok));
        Ok(Self { node, tasks, forwarding })
    }

    /// Waits until a task ends, which none does in a healthy node.
    pub(crate) async fn failure(&mut self) -> Failure {
        let reason = match self.tasks.join_next().await {
            Some(Ok(Err(failure))) => with_causes(&*failure),
            Some(Err(panic)) => panic.to_string(),
            Some(Ok(Ok(()))) | None => "the network has closed".to_owned(),
        };
        format!("{}: {reason}", self.node.id).into()
    }

    pub(crate) async fn stop(mut self) {
        drop(self.forwarding);
        self.tasks.shutdown().await;
        self.node.links().tcp.close();
        let closing = join_all(self.node.replicas.values().map(|replica| replica.close()));
        // A disk that hangs must not keep the process from ending.
        _ = timeout(CLOSING_MAX, closing).await;
    }
}

async fn maintain(node: Arc<Node>) {
    tokio::join!(
        node.follow_gossip(),
        node.follow_schema(),
        node.store_address(),
        node.begin_serving(),
        node.report_problems(),
        node.keep_sweeping(),
    );
}

/// Returns the identity of the cluster. With other ids, keys would belong to other stores.
fn pin_cluster(site: &Site, options: &Options) -> Result<Uuid, Failure> {
    let ids: Vec<_> = site.config.peers.keys().map(|id| format!("{:x}", id.0)).collect();
    let wanted = format!("the nodes {} of {:?}", ids.join(","), options.cluster_name);
    let found = read_or_create(&site.config.data, "CLUSTER", || Ok(format!("{wanted}\n")))?;
    let found = found.trim();
    if found != wanted {
        let data = site.config.data.display();
        let given = format!("--peers and --cluster-name give {wanted}");
        return Err(format!("{data} belongs to {found}, but {given}").into());
    }
    Ok(Uuid::digest(wanted.as_bytes()))
}

async fn open_stores(
    site: &Site,
    ring: &Ring,
    options: &Options,
) -> Result<BTreeMap<StoreId, Opened>, Failure> {
    let mut stores = BTreeMap::new();
    for store in ring.stores_at(site.config.node) {
        let config = store_config(site.config.node, ring.replicas(store), options);
        let name = ring.name_of(store);
        let data = site.config.data.clone();
        let options = options.clone();
        let opening = spawn_blocking(move || Opened::new(&data, name, config, &options));
        stores.insert(store, opening.await??);
    }
    Ok(stores)
}

fn connect(site: &Site, identity: Uuid) -> Result<Tcp, Failure> {
    let epoch = (next_timestamp().unsigned_abs() / 1000) << 16;
    let listen = site.peer_address()?;
    let mut config = tcp::Config::new(site.config.node, listen, BTreeMap::new(), epoch);
    config.cluster = CassandraMurmur3::token(&identity.0).cast_unsigned();
    config.max_backoff = REDIAL_PAUSE_MAX;
    let tcp = Tcp::start(Tokio, config)?;
    for (id, address) in &site.config.peers {
        tcp.try_set_peer(*id, address)?;
    }
    Ok(tcp)
}

/// The node fills `slot` later, because its card needs the port of this server.
fn listen_for_calls(
    site: &Site,
    options: &Options,
    run: u64,
    slot: Arc<OnceLock<Arc<Node>>>,
) -> Result<rpc::Server, Failure> {
    let service = move |request: rpc::Request| {
        let node = slot.get().cloned();
        async move {
            pack(&match node {
                Some(node) => node.answer_peer(request.body).await,
                None => Err(Miss::Absent),
            })
        }
    };
    let address = SocketAddr::new(site.peer_address()?.ip(), options.forward_port.unwrap_or(0));
    Ok(rpc::Server::with_config(Tokio, address, service, rpc_config(run))?)
}

fn client_address(site: &Site) -> Result<SocketAddr, Failure> {
    let mut address = site.listener.local_addr()?;
    if address.ip().is_unspecified() {
        address.set_ip(site.peer_address()?.ip());
    }
    Ok(address)
}

fn join_gossip(
    site: &Site,
    options: &Options,
    identity: Uuid,
    card: &Card,
) -> Result<Cluster, Failure> {
    let mut config = quorate_membership::Config::new(site.config.node, site.peer_address()?);
    config.key = identity.0;
    config.metadata = pack(card);
    config.probe_interval = options.gossip_interval;
    let seeds: Vec<&str> = site.config.peers.values().map(String::as_str).collect();
    Ok(Cluster::start(config, &seeds.join(","))?)
}

/// A driver that lags by more events loses its connection, and reads everything again.
const EVENTS_MAX: usize = 4096;
const SCANS_MAX: usize = 32;
const CLOSING_MAX: Duration = Duration::from_secs(30);
