//! The life of a broker.
//!
//! ```text
//! start the host --> read the catalog --> open replicas, register --> serve --> hand over, close
//! ```

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate::{Config, CustomPart, Host, Node, NodeId, Reason, StartError, Status, StopError};
use quorate_systems::{Buffers, Failure, Site, accept, with_causes};
use quorate_transport::Multiplexer;
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::{Broker, controller, hosting, recovery};
use crate::api::produce::RefusedStarts;
use crate::arguments::Options;
use crate::catalog::{Addresses, Catalog, Endpoint, Phase, Topology, TopologyChange};
use crate::coordinator::Coordinator;
use crate::partitions_part::PartitionsPart;
use crate::{admin, partition, wire};

/// A broker whose node runs, and whose ports are open.
pub(crate) struct Starting {
    pub(crate) id: NodeId,
    pub(crate) endpoint: Endpoint,
    options: Options,
    data: PathBuf,
    /// The address by which peers know this broker.
    peer: Endpoint,
    config: Config,
    requires_tls: bool,
    listener: Option<TcpListener>,
    host: Host,
    part: CustomPart,
    node: Node<Catalog>,
    /// Whether the host has set the catalog aside because this broker was removed.
    was_removed: bool,
    /// Set once the broker serves clients.
    serving: Arc<OnceLock<Arc<Broker>>>,
    tasks: JoinSet<()>,
}

impl Starting {
    pub(crate) async fn new(site: Site, options: Options) -> Result<Self, Failure> {
        let id = site.config.node;
        let endpoint = match &options.advertise {
            Some(endpoint) => endpoint.clone(),
            None => site.reachable_address()?.parse()?,
        };
        let peer: Endpoint = site.config.peers[&id].parse()?;
        let data = site.data.clone();
        recovery::check_finished(&data)?;
        site.consume_flag("--take-over", !options.take_over.is_empty())?;
        let host = site.start_host().await?;

        // The partitions come first, because without them `quorate add` would change only Raft.
        let serving = Arc::default();
        let part = CustomPart::on(&host, PARTITIONS, PartitionsPart(Arc::clone(&serving))).await?;
        let node = open_catalog(&host).await?;
        let set_aside = data.join(CATALOG).join("set-aside-1");
        let is_set_aside = set_aside.exists();
        let was_removed = is_set_aside && host.status().await.is_removed;
        if is_set_aside && !was_removed {
            // Only the catalog is rebuilt. The old partitions would still count as in sync.
            host.stop().await;
            return Err(old_copy(&data, &set_aside));
        }

        Ok(Self {
            id,
            endpoint,
            options,
            data,
            peer,
            requires_tls: site.requires_tls(),
            config: site.config,
            listener: Some(site.listener),
            host,
            part,
            node,
            was_removed,
            serving,
            tasks: JoinSet::new(),
        })
    }

    /// Runs the broker until `stop` is ready, or its node fails.
    pub(crate) async fn run(
        mut self,
        stop: impl Future<Output = ()>,
        hands_over: bool,
    ) -> Result<(), Failure> {
        if self.was_removed {
            self.host.stop().await;
            return explain_stop(self.id, &self.data, Err(StopError::Removed));
        }

        let node = self.node.clone();
        let id = self.id;
        let data = self.data.clone();
        let mut end = std::pin::pin!(async {
            tokio::select! {
                () = stop => Ok(()),
                stopped = node.stopped() => explain_stop(id, &data, stopped),
            }
        });
        let running = async {
            let broker = tokio::select! {
                biased;
                ended = &mut end => return ended,
                broker = self.assemble() => broker?,
            };
            let hosting = tokio::spawn(hosting::run(Arc::clone(&broker)));
            self.spawn_tasks(&broker);
            let ended = end.await;
            if hands_over {
                hosting::transfer_all(&broker).await;
            }
            broker.is_stopping.send_replace(true);
            // A disk that hangs must not keep the process from ending.
            _ = timeout(CLOSING_MAX, hosting).await;
            ended
        };
        let outcome = running.await;
        self.tasks.shutdown().await;
        self.host.stop().await;
        outcome.map_err(|failure| format!("{}: {}", self.id, with_causes(&*failure)).into())
    }

    async fn assemble(&mut self) -> Result<Arc<Broker>, Failure> {
        if let Some(bootstrap) = &self.options.bootstrap {
            admin::join(&self.node, &self.config, &self.peer, bootstrap).await?;
        }
        let topology = self.read_topology().await?;
        let status = self.node.status().await?;
        let identity = status.identity.ok_or("the cluster has no identity")?.0;
        let tcp = self.part.start_tcp(|config| {
            config.cluster = identity;
            config.max_backoff = REDIAL_PAUSE_MAX;
        })?;
        let (network, routing) = Multiplexer::new(tcp);
        self.tasks.spawn(routing);

        let named = topology
            .logs_at(self.id)
            .filter(|log| self.options.take_over.iter().any(|it| it.contains(log)));
        let take_overs = Mutex::new(named.map(|log| log.id).collect());
        Ok(Arc::new(Broker {
            id: self.id,
            first_voters: status.membership.voters,
            options: self.options.clone(),
            data: self.data.clone(),
            node: self.node.clone(),
            network,
            requires_tls: self.requires_tls,
            part: self.part.clone(),
            partitions: RwLock::default(),
            problems: Mutex::default(),
            coordinator: Coordinator::new(),
            refused_starts: RefusedStarts::default(),
            buffers: Buffers::default(),
            appending_bytes: Arc::new(Semaphore::new(APPENDING_BYTES_MAX)),
            identity,
            take_overs,
            topology: watch::Sender::new(topology),
            producer_ids: tokio::sync::Mutex::default(),
            reading_threads: Arc::new(Semaphore::new(THREADS)),
            file_threads: Arc::new(Semaphore::new(THREADS)),
            ticks: Notify::new(),
            is_stopping: watch::Sender::new(false),
        }))
    }

    /// Replicas must not start from older roles, so this waits for a majority.
    async fn read_topology(&self) -> Result<Arc<Topology>, Failure> {
        let mut reported = None;
        loop {
            let error = match self.node.read(|catalog| Arc::clone(&catalog.topology)).await {
                Ok(topology) => return Ok(topology),
                Err(error) => error,
            };
            sleep(REDIAL_PAUSE_MAX).await;
            let Ok(status) = self.node.status().await else { continue };

            let problems = (status.peer_problems.clone(), status.warnings.clone());
            if reported.as_ref() != Some(&problems) {
                let cause =
                    if status.is_disk_full { "the disk is full".into() } else { error.to_string() };
                warn!("{}: waiting for the catalog: {cause}", self.id);
                for problem in &status.peer_problems {
                    warn!("{}: {problem}", self.id);
                }
                for warning in &status.warnings {
                    // The tool would recover the catalog without the partitions.
                    let warning = warning.replace("`quorate recover`", "`mini-kafka --recover`");
                    warn!("{}: {warning}", self.id);
                }
                warn!("{}: {}", self.id, remedy(&status));
                reported = Some(problems);
            }
        }
    }

    fn spawn_tasks(&mut self, broker: &Arc<Broker>) {
        for selection in &self.options.take_over {
            if !broker.topology().logs_at(self.id).any(|log| selection.contains(log)) {
                let topic = &selection.topic;
                broker.report(format_args!("--take-over: no such replica of {topic} is here"));
            }
        }
        let replication = self.peer.to_string();
        let rack = self.options.rack.clone();
        let addresses = Addresses { clients: self.endpoint.clone(), replication, rack };
        self.tasks.spawn(tick(Arc::clone(broker)));
        self.tasks.spawn(partition::inspect_all(Arc::clone(broker)));
        self.tasks.spawn(partition::finish_transactions(Arc::clone(broker)));
        self.tasks.spawn(follow_topology(Arc::clone(broker)));
        self.tasks.spawn(stay_registered(Arc::clone(broker), addresses.clone()));
        self.tasks.spawn(controller::run(Arc::clone(broker)));
        self.tasks.spawn(controller::change_brokers(Arc::clone(broker)));

        let listener = self.listener.take().expect("a broker runs once");
        let serving = Arc::clone(&self.serving);
        let broker = Arc::clone(broker);
        self.tasks.spawn(async move {
            wait_for_registrations(&broker, &addresses).await;
            serving.get_or_init(|| Arc::clone(&broker));
            accept(listener, |stream| wire::serve(Arc::clone(&broker), stream)).await;
        });
    }
}

pub(super) async fn open_catalog(host: &Host) -> Result<Node<Catalog>, StartError> {
    Node::on_with(host, CATALOG, |tuning| tuning.max_command_bytes = COMMAND_BYTES_MAX).await
}

fn explain_stop(id: NodeId, data: &Path, stopped: Result<(), StopError>) -> Result<(), Failure> {
    let remedy = format!("to add it again, move {} away, and {JOIN}", data.display());
    match stopped {
        Err(StopError::Removed) => {
            warn!("{id}: this broker was removed from its cluster; {remedy}");
            Ok(())
        }
        Err(StopError::Replaced) => {
            Err(format!("the cluster was recovered without this broker; {remedy}").into())
        }
        other => Ok(other?),
    }
}

/// Returns the advice for a broker that finds no majority.
fn remedy(status: &Status) -> String {
    let is_ignored =
        status.peer_problems.iter().any(|it| matches!(it.reason, Reason::NotAdded { .. }));
    let is_unlisted = status.identity.is_some() && status.membership.is_empty();
    if is_ignored || is_unlisted || status.identity.is_none() {
        format!("to add this broker to a running cluster, {JOIN}")
    } else {
        recovery::REMEDY.to_owned()
    }
}

fn old_copy(data: &Path, set_aside: &Path) -> Failure {
    let text = format!(
        "{} is an old copy: move it away, and start this broker while all others run. To keep its \
         partitions, although they may have lost messages, delete {}",
        data.display(),
        set_aside.display()
    );
    text.into()
}

async fn tick(broker: Arc<Broker>) {
    loop {
        sleep(TICK_MAX.min(broker.options.failure_timeout() / 2)).await;
        broker.ticks.notify_waiters();
    }
}

async fn follow_topology(broker: Arc<Broker>) {
    loop {
        let known = broker.topology().version;
        let newer =
            move |it: &Catalog| Some(Arc::clone(&it.topology)).filter(|it| it.version > known);
        match broker.node.wait_for(newer).await {
            Ok(topology) => broker.publish(topology),
            Err(_) => broker.next_tick().await,
        }
    }
}

/// Never ends, because a late registration of a former run may replace the present one.
async fn stay_registered(broker: Arc<Broker>, addresses: Addresses) {
    let is_due = |topology: &Topology| {
        topology.brokers.get(&broker.id) != Some(&addresses)
            && topology.phase(broker.id) != Some(Phase::Removed)
    };
    // Each start registers, even with the same addresses, because that marks the broker as up.
    let mut has_registered = false;
    loop {
        if has_registered {
            broker.wait_until(is_due).await;
        }
        let change = TopologyChange::Register { broker: broker.id, addresses: addresses.clone() };
        if broker.change_topology(change).await.is_ok() {
            has_registered = true;
        }
        broker.next_tick().await;
    }
}

/// Clients keep their first metadata for minutes, so it should name all brokers.
async fn wait_for_registrations(broker: &Broker, own: &Addresses) {
    let members = broker.members();
    let waiting = broker.wait_until(|topology| {
        let is_known = |id| topology.brokers.contains_key(id) || topology.down.contains(id);
        let is_registered = topology.brokers.get(&broker.id) == Some(own);
        is_registered && topology.is_up(broker.id) && members.iter().all(is_known)
    });
    _ = timeout(broker.options.settling_time(), waiting).await;
}

/// The name of the main part, and of its directory.
pub(crate) const CATALOG: &str = "catalog";

const PARTITIONS: &str = "partitions";

const JOIN: &str = "start it with --join --bootstrap HOST:PORT";

/// Room for the roster of the largest group.
const COMMAND_BYTES_MAX: usize = 4 << 20;

const APPENDING_BYTES_MAX: usize = 64 << 20;
const THREADS: usize = 8;
const TICK_MAX: Duration = Duration::from_secs(1);
const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(200);
const CLOSING_MAX: Duration = Duration::from_secs(30);
