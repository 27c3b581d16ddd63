//! The life of a node: its ports, its store and its tasks.
//!
//! | port | carries |
//! |---|---|
//! | `--listen` | drivers, tools, and the first request of a joining node |
//! | `--peers` | the parts `catalog` (Raft) and `rows` (the store, calls and heartbeats) |

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::{Mutex, RwLock};
use quorate::{CustomPart, Host};
use quorate_partitioning::hash::CassandraMurmur3;
use quorate_systems::{Buffers, Failure, Site, accept, with_causes};
use quorate_transport::rpc;
use quorate_transport::tcp::Tcp;
use tokio::sync::{Semaphore, broadcast, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout};

use super::following::View;
use super::lost_writes::LostWrites;
use super::{Node, administration};
use crate::arguments::Options;
use crate::call::Card;
use crate::consensus::{Consensus, accept_lost_log};
use crate::directory::{Identity, ROWS};
use crate::faults::{self, Links};
use crate::message::{REDIAL_PAUSE_MAX, tune_calls};
use crate::origin::Origin;
use crate::replica::{Opened, store_config};
use crate::rows_part::RowsPart;
use crate::uuid::random;

pub(crate) struct Running {
    pub(crate) node: Arc<Node>,
    tasks: JoinSet<Result<(), Failure>>,
    forwarding: rpc::Server,
    host: Host,
}

/// The parts of a node, with their logs open.
struct Parts {
    rows: CustomPart,
    store: Opened,
    consensus: Consensus,
}

impl Running {
    pub(crate) async fn start(
        site: Site,
        origin: Origin,
        options: Options,
    ) -> Result<Self, Failure> {
        site.consume_flag("--accept-lost-records", options.accept_lost_records)?;
        accept_lost_log(&site)?;
        let host = site.start_host().await?;
        let started = Self::start_on(&host, site, origin, options).await;
        if started.is_err() {
            host.stop().await;
        }
        started
    }

    async fn start_on(
        host: &Host,
        site: Site,
        origin: Origin,
        options: Options,
    ) -> Result<Self, Failure> {
        // `rows` comes first, because without it the host would let `quorate add` change Raft.
        let node_slot = Arc::default();
        let parts = Parts {
            rows: CustomPart::on(host, ROWS, RowsPart(Arc::clone(&node_slot))).await?,
            store: open_store(&site, &origin.identity, &options).await?,
            consensus: Consensus::start(host, &site).await?,
        };
        let (node, store) = assemble(&site, origin, options, parts)?;
        let node = Arc::new(node);
        // Nothing else fills the slot.
        _ = node_slot.set(Arc::clone(&node));
        let forwarding = listen_for_calls(&node);

        let mut tasks = JoinSet::new();
        if node.options.faults {
            tasks.spawn(faults::follow_files(Arc::clone(&node), site.data));
        }
        tasks.spawn(store.run(node.links.clone()));
        tasks.spawn(maintain(Arc::clone(&node)));
        let shared = Arc::clone(&node);
        let serve = move |stream| administration::serve(Arc::clone(&shared), stream);
        tasks.spawn(accept(site.listener, serve).map(Ok));
        Ok(Self { node, tasks, forwarding, host: host.clone() })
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
        let closing = async { tokio::join!(self.node.replica.close(), self.host.stop()) };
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
    let data = site.data.clone();
    let options = options.clone();
    spawn_blocking(move || Opened::new(&data, config, &options)).await?
}

/// Also returns the store, which has yet to run.
fn assemble(
    site: &Site,
    origin: Origin,
    options: Options,
    parts: Parts,
) -> Result<(Node, Opened), Failure> {
    let Origin { identity, own, metadata } = origin;
    let Parts { rows, store, consensus } = parts;
    let run = random();
    let node = Node {
        id: own.id,
        address: own.addresses.clients,
        replica: Arc::clone(&store.replica),
        lost_writes: LostWrites::load(&site.data)?,
        consensus,
        links: Links::new(connect(&rows, &identity)?),
        options,
        events: broadcast::Sender::new(EVENTS_MAX),
        prepared: Mutex::default(),
        buffers: Buffers::default(),
        counters: Mutex::default(),
        scans: Semaphore::new(SCANS_MAX),
        data: site.data.clone(),
        identity,
        own,
        part: rows,
        requires_tls: site.requires_tls(),
        run,
        card: Mutex::new(Card { run, ..Card::default() }),
        peers: RwLock::default(),
        view: RwLock::new(metadata.map(View::new)),
        saved_version: tokio::sync::Mutex::default(),
        confirmed_until: Mutex::new(Instant::now()),
        amending_turn: tokio::sync::Mutex::default(),
        founder: OnceLock::new(),
        obstacle: Mutex::default(),
        is_serving: watch::Sender::new(false),
    };
    Ok((node, store))
}

fn connect(rows: &CustomPart, identity: &Identity) -> Result<Tcp, Failure> {
    Ok(rows.start_tcp(|config| {
        config.cluster = CassandraMurmur3::token(&identity.key().0).cast_unsigned();
        config.max_backoff = REDIAL_PAUSE_MAX;
    })?)
}

fn listen_for_calls(node: &Arc<Node>) -> rpc::Server {
    let shared = Arc::clone(node);
    let service = move |request: rpc::Request| {
        let node = Arc::clone(&shared);
        async move { node.answer(request.body).await }
    };
    node.part.serve(service, tune_calls)
}

/// A driver that lags by more events loses its connection, and reads everything again.
const EVENTS_MAX: usize = 4096;
const SCANS_MAX: usize = 32;
const CLOSING_MAX: Duration = Duration::from_secs(30);
