//! Shows operators the store of a node as one part of its host.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use quorate::host::{MemberChange, Operable, PartStatus};
use quorate_replication::leaderless::{Condition, Stats, Status};

use crate::directory::ROWS;
use crate::error::Error;
use crate::node::Node;

/// Empty until the node has opened its logs.
pub(crate) struct RowsPart(pub(crate) Arc<OnceLock<Arc<Node>>>);

/// The requests of clients.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    requests: u64,
    unavailable: u64,
    timeouts: u64,
    overloaded: u64,
}

impl Counters {
    pub(crate) const fn count(&mut self, error: Option<&Error>) {
        self.requests += 1;
        match error {
            Some(Error::Unavailable(_)) => self.unavailable += 1,
            Some(Error::ReadTimeout(_) | Error::WriteTimeout { .. }) => self.timeouts += 1,
            Some(Error::Overloaded(_)) => self.overloaded += 1,
            _ => {}
        }
    }
}

impl Operable for RowsPart {
    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        Box::pin(async {
            match self.0.get() {
                Some(node) => describe(node, &mut status).await,
                None => status.set_unready(OPENING),
            }
            status
        })
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            let mut text = String::new();
            let Some(node) = self.0.get() else { return text };
            let mut registry = Registry::with_prefix("cassandra");
            register_node(&mut registry, node);
            // An overloaded store gives no answer.
            if let Ok((status, stats)) = node.replica.measure().await {
                register_store(&mut registry, &status, &stats);
            }

            // Writing to a `String` cannot fail.
            _ = encode(&mut text, &registry);
            text
        })
    }

    /// Reads and writes continue without a leader of the catalog.
    fn decides_readiness(&self) -> bool {
        true
    }

    /// The voters of Raft follow the ring, so the host must never change them itself.
    fn change(&self, change: &MemberChange) -> Option<BoxFuture<'_, Result<(), String>>> {
        let change = change.clone();
        Some(Box::pin(async move {
            let MemberChange::Remove { node: id, .. } = change else {
                return Err(JOINS_ITSELF.to_owned());
            };
            self.0.get().ok_or(OPENING)?.remove(id).await.map_err(|error| error.to_string())
        }))
    }
}

async fn describe(node: &Node, status: &mut PartStatus) {
    if let Err(problem) = node.check_readiness().await {
        status.set_unready(problem);
    }
    let Ok(metadata) = node.metadata() else { return };

    status.members = metadata.members.keys().copied().collect();
    status.summary = format!("has {} keys", node.replica.status().keys);
    status.warnings.extend(node.down_members(&metadata).iter().map(|id| format!("{id} is down")));
    status.warnings.extend(node.warnings());
    status.warnings.extend(node.describe_move(&metadata));
}

fn register_node(registry: &mut Registry, node: &Node) {
    let mut gauge =
        |name, help, value: usize| registry.register(name, help, ConstGauge::new(value as u64));
    gauge("nodes_up", "Nodes that are up, with this one", node.live_peers().len() + 1);
    gauge("disk_full", "Whether a log has no room", node.has_full_disk(node.id).into());
    let is_damaged = !node.replica.log.checks.warnings().is_empty();
    gauge("log_damaged", "Whether a log is corrupt or deleted", is_damaged.into());
    gauge("moving", "Whether rows move to other replicas", node.layout().target().is_some().into());
    gauge("schema_confirmed", "Whether a majority confirms the schema", node.is_confirmed().into());
    let has_lost_writes = node.lost_writes.warning().is_some();
    gauge("lost_writes", "Whether lost-writes.txt exists", has_lost_writes.into());
    gauge("buffered_bytes", "Requests and responses in memory", node.buffers.bytes());

    let counters = *node.counters.lock();
    let mut counter = |name, help, value| registry.register(name, help, ConstCounter::new(value));
    counter("requests", "Requests of clients", counters.requests);
    counter("unavailable", "Requests with too few replicas", counters.unavailable);
    counter("timeouts", "Requests that have timed out", counters.timeouts);
    counter("overloaded", "Requests that found no room", counters.overloaded);
}

fn register_store(registry: &mut Registry, status: &Status, stats: &Stats) {
    let label = [("store", ROWS)];
    let mut gauge = |name, help, value| {
        let family: Family<_, Gauge<u64, AtomicU64>> = Family::default();
        family.get_or_create(&label).set(value);
        registry.register(name, help, family);
    };
    let is_refilling = status.condition != Condition::Complete;
    gauge("refilling", "Whether the store still copies from its peers", is_refilling.into());
    gauge("partitions", "Keys with a value", status.keys as u64);
    gauge("deleted_partitions", "Keys that await removal", status.tombstones as u64);
    gauge("store_bytes", "Estimated memory", status.bytes);
    gauge("hints", "Writes that peers have yet to confirm", status.hints as u64);

    let mut counter = |name, help, value| {
        let family: Family<_, Counter> = Family::default();
        family.get_or_create(&label).inc_by(value);
        registry.register(name, help, family);
    };
    counter("hints_sent", "Hinted handoffs", stats.hints_sent);
    counter("read_repairs", "Answers that differed", stats.read_repairs);
    counter("exchanged", "Keys from anti-entropy and moves", stats.exchanged_keys);
    counter("streamed_bytes", "Bytes from anti-entropy and moves", stats.exchanged_bytes);
}

const OPENING: &str = "the node is opening its logs";
const JOINS_ITSELF: &str = "a node of mini-cassandra joins by itself: start it with --seed, and \
    the --listen address of a member";
