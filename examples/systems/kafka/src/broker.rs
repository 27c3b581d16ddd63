//! One broker: its node of the catalog, its replicas, and the limits that all requests share.

mod controller;
mod hosting;
mod lookup;
mod problem;
mod recovery;
mod startup;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate::quorate_consensus::Term;
use quorate::{CustomPart, Node, NodeId, WriteError};
use quorate_replication::primary::Roles;
use quorate_systems::{Buffers, run_blocking};
use quorate_transport::Multiplexer;
use quorate_transport::tcp::Tcp;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::timeout;

pub(crate) use self::lookup::Lookup;
pub(crate) use self::problem::Problem;
pub(crate) use self::recovery::recover;
pub(crate) use self::startup::{CATALOG, Starting};
use crate::api::produce::RefusedStarts;
use crate::arguments::Options;
use crate::catalog::{
    Catalog, Command, GroupChange, Log, LogId, Outcome, StoredGroup, Topology, TopologyChange,
};
use crate::coordinator::{Coordinator, check_group_name};
use crate::errors::{Error, Refusal, Result};
use crate::partition::Partition;

pub(crate) struct Broker {
    pub(crate) id: NodeId,
    pub(crate) options: Options,
    pub(crate) data: PathBuf,
    pub(crate) node: Node<Catalog>,
    pub(crate) network: Multiplexer<Tcp>,
    /// Whether administrators need a certificate, which clients of Kafka cannot show.
    pub(crate) requires_tls: bool,
    /// The open replicas.
    pub(crate) partitions: RwLock<BTreeMap<LogId, Arc<Partition>>>,
    /// The replicas that need an operator, with the reason.
    pub(crate) problems: Mutex<BTreeMap<LogId, Problem>>,
    pub(crate) coordinator: Coordinator,
    pub(crate) refused_starts: RefusedStarts,
    pub(crate) buffers: Buffers,
    /// Limits the batches that wait for their copies.
    pub(crate) appending_bytes: Arc<Semaphore>,
    /// The replicas that `--take-over` names, until they start. One that moves here is not meant.
    pub(crate) take_overs: Mutex<BTreeSet<LogId>>,
    /// Connects `network` to the other brokers.
    part: CustomPart,
    identity: u64,
    /// The voters of Raft at the start. The topology lacks those that have never registered.
    first_voters: BTreeSet<NodeId>,
    /// At least as new as a linearizable read after the start of this process.
    topology: watch::Sender<Arc<Topology>>,
    producer_ids: tokio::sync::Mutex<Range<i64>>,
    reading_threads: Arc<Semaphore>,
    file_threads: Arc<Semaphore>,
    /// One timer for all periodic work, so that an idle broker rarely wakes.
    ticks: Notify,
    is_stopping: watch::Sender<bool>,
}

impl Broker {
    pub(crate) fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.topology.borrow())
    }

    pub(crate) async fn wait_until(&self, is_reached: impl Fn(&Topology) -> bool) {
        // This broker holds the sender, so the channel stays open.
        _ = self.topology.subscribe().wait_for(|topology| is_reached(topology)).await;
    }

    /// Makes the topology include every change that was acknowledged before, at any broker.
    pub(crate) async fn refresh(&self) -> Result<(), Refusal> {
        let read = self.node.read(|catalog| Arc::clone(&catalog.topology)).await;
        self.publish(read.map_err(unavailable)?);
        Ok(())
    }

    /// Returns whether a short attempt to refresh has succeeded. Partitions work without a
    /// majority of the brokers, so their clients must not wait for one.
    pub(crate) async fn try_refresh(&self) -> bool {
        self.node.summary().leader.is_some()
            && matches!(timeout(self.patience(), Box::pin(self.refresh())).await, Ok(Ok(())))
    }

    pub(crate) async fn change_topology(&self, change: TopologyChange) -> Result<(), Refusal> {
        self.node.write(Command::Topology(change)).await.map_err(unavailable)??;

        let local = self.node.read_stale(Duration::MAX, |catalog| Arc::clone(&catalog.topology));
        self.publish(local.await.map_err(unavailable)?);
        Ok(())
    }

    pub(crate) async fn change_group(&self, change: GroupChange) -> Result<()> {
        match self.node.write(Command::Group(change)).await {
            Ok(answer) => answer.map(drop).map_err(Error::from),
            Err(WriteError::TooLarge { .. }) => Err(Error::InvalidCommitOffsetSize),
            Err(_) => Err(Error::NotCoordinator),
        }
    }

    /// Reads a group linearizably, and refreshes the topology.
    pub(crate) async fn stored_group(&self, name: &str) -> Result<Option<Arc<StoredGroup>>> {
        check_group_name(name)?;
        let name = name.to_owned();
        let read = self.node.read(move |it| (it.groups.get(&name), Arc::clone(&it.topology)));
        let (group, topology) = read.await.map_err(|_| Error::NotCoordinator)?;
        self.publish(topology);
        Ok(group)
    }

    /// Returns an id that no broker has returned before. A restart abandons the rest of a block.
    pub(crate) async fn take_producer_id(&self) -> Result<i64> {
        let mut block = self.producer_ids.lock().await;
        if block.is_empty()
            && self.node.summary().leader.is_some()
            && let Ok(Ok(Outcome::ProducerIds(next))) =
                self.node.write(Command::TakeProducerIds).await
        {
            // A producer may outlive its cluster. If a new one got its id, the batches of one would
            // be dropped as repeats of the other. So the high bits come from the identity.
            let identity = self.node.summary().identity.map_or(0, |identity| identity.0);
            let base = (identity & PRODUCER_ID_CLUSTER_BITS).cast_signed();
            *block = base + next.start..base + next.end;
        }
        block.next().ok_or(Error::CoordinatorLoadInProgress)
    }

    /// Replicas pass roles to each other, so they are ahead if the catalog has a full disk here.
    pub(crate) fn newest_roles(&self, log: &Log) -> Roles {
        let own = self.partition(log.id).map(|partition| partition.roles());
        own.filter(|own| own.version > log.roles.version).unwrap_or_else(|| log.roles.clone())
    }

    /// Returns the replicas of `log` that are in sync for clients.
    pub(crate) fn in_sync_replicas(&self, log: &Log) -> BTreeSet<NodeId> {
        let Roles { primary, mut in_sync, .. } = self.newest_roles(log);
        // A new leader has yet to report, and may itself have been held.
        in_sync.retain(|id| *id == primary || !log.held.contains(id));
        in_sync
    }

    /// Returns the term in which this broker leads the catalog, if it does.
    pub(crate) fn controller_term(&self) -> Option<Term> {
        let summary = self.node.summary();
        (summary.leader == Some(self.id)).then_some(summary.term)
    }

    /// Runs a read of a log on another thread, because this one also sends heartbeats.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        run_blocking(&self.reading_threads, work).await.map_err(|_| Error::KafkaStorageError)
    }

    /// The same for opening and deleting logs, which must not delay fetches.
    pub(crate) async fn offload_files<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        run_blocking(&self.file_threads, work).await.map_err(|_| Error::KafkaStorageError)
    }

    pub(crate) async fn next_tick(&self) {
        self.ticks.notified().await;
    }

    pub(crate) async fn stopping(&self) {
        _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Returns the brokers that may get replicas, running or not.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let topology = self.topology();
        let all: BTreeSet<_> = topology.brokers.keys().chain(&self.first_voters).copied().collect();
        all.into_iter().filter(|id| topology.is_staying(*id)).collect()
    }

    pub(crate) fn default_replicas(&self) -> usize {
        self.members().len().min(3)
    }

    pub(crate) fn cluster_id(&self) -> String {
        format!("{:016x}", self.identity)
    }

    pub(crate) fn directory_of(&self, log: LogId) -> PathBuf {
        self.logs_directory().join(log.0.to_string())
    }

    pub(crate) fn note_problem(&self, log: LogId, problem: Option<Problem>) {
        let mut problems = self.problems.lock();
        match problem {
            Some(problem) => problems.insert(log, problem),
            None => problems.remove(&log),
        };
    }

    pub(crate) fn report(&self, line: impl Display) {
        tracing::warn!("{}: {line}", self.id);
    }

    fn logs_directory(&self) -> PathBuf {
        logs_directory(&self.data, self.identity)
    }

    pub(crate) fn partition(&self, log: LogId) -> Option<Arc<Partition>> {
        self.partitions.read().get(&log).cloned()
    }

    /// Returns how long a request waits for a state that should be a round trip away.
    fn patience(&self) -> Duration {
        (self.options.failure_timeout() / 4).min(PATIENCE_MAX)
    }

    fn publish(&self, topology: Arc<Topology>) {
        self.topology.send_if_modified(|known| {
            let is_newer = topology.version > known.version;
            if is_newer {
                *known = topology;
            }
            is_newer
        });
    }
}

/// Returns a number that differs in each call and each process.
#[expect(clippy::disallowed_methods, reason = "ids must differ between processes")]
pub(crate) fn random() -> u64 {
    quorate::quorate_core::system::random()
}

/// The name has the cluster, so that the logs of another one are never used or deleted.
fn logs_directory(data: &Path, identity: u64) -> PathBuf {
    data.join(format!("logs-{identity:016x}"))
}

pub(crate) fn unavailable(cause: impl Display) -> Refusal {
    Refusal::new(Error::RequestTimedOut, format!("the catalog is unavailable: {cause}"))
}

const PATIENCE_MAX: Duration = Duration::from_secs(2);

/// Leaves 32 bits for the counter, and keeps ids exact in the numbers of JavaScript.
const PRODUCER_ID_CLUSTER_BITS: u64 = (1 << 52) - (1 << 32);
