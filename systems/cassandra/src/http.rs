//! The probes and metrics of `--http`.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use quorate_replication::leaderless::{Condition, Stats, Status};
use quorate_systems::Probes;

use crate::error::Error;
use crate::node::Node;

#[derive(Clone)]
pub(crate) struct Probed(pub(crate) Arc<Node>);

/// The requests of clients.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    requests: u64,
    unavailable: u64,
    timeouts: u64,
    overloaded: u64,
}

struct Measured {
    name: String,
    status: Status,
    stats: Stats,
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

impl Probes for Probed {
    /// The process ends if one of its tasks does.
    async fn liveness(&self) -> Result<(), String> {
        Ok(())
    }

    async fn readiness(&self) -> Result<String, String> {
        let Self(node) = self;
        node.check_readiness().await?;
        if let Some(warning) = node.warning() {
            return Ok(format!("ok, but {warning}"));
        }
        let down = node.ring.nodes().find(|id| !node.is_up(*id));
        Ok(down.map_or_else(|| "ok".to_owned(), |id| format!("ok, but {id} is down")))
    }

    async fn metrics(&self) -> Result<String, String> {
        let Self(node) = self;
        let mut stores = Vec::new();
        for replica in node.replicas.values() {
            let (status, stats) = replica.measure().await.map_err(|_| "a store is overloaded")?;
            stores.push(Measured { name: replica.name.clone(), status, stats });
        }
        let mut registry = Registry::with_prefix("cassandra");
        register_node(&mut registry, node);
        register_stores(&mut registry, &stores);
        let mut text = String::new();
        encode(&mut text, &registry).map_err(|error| error.to_string())?;
        Ok(text)
    }
}

fn register_node(registry: &mut Registry, node: &Node) {
    let mut gauge =
        |name, help, value: usize| registry.register(name, help, ConstGauge::new(value as u64));
    gauge("nodes_up", "Nodes that are up, with this one", node.live_peers().len() + 1);
    gauge("disk_full", "Whether a log has no room", node.has_full_disk(node.id).into());
    gauge("log_damaged", "Whether a log is corrupt or deleted", node.warning().is_some().into());
    gauge("buffered_bytes", "Requests and responses in memory", node.buffers.bytes());

    let counters = *node.counters.lock();
    let mut counter = |name, help, value| registry.register(name, help, ConstCounter::new(value));
    counter("requests", "Requests of clients", counters.requests);
    counter("unavailable", "Requests with too few replicas", counters.unavailable);
    counter("timeouts", "Requests that have timed out", counters.timeouts);
    counter("overloaded", "Requests that found no room", counters.overloaded);
}

fn register_stores(registry: &mut Registry, stores: &[Measured]) {
    let label = |store: &Measured| [("store", store.name.clone())];
    let mut gauge = |name, help, read: fn(&Status) -> u64| {
        let family: Family<_, Gauge<u64, AtomicU64>> = Family::default();
        for store in stores {
            family.get_or_create(&label(store)).set(read(&store.status));
        }
        registry.register(name, help, family);
    };
    gauge("refilling", "Whether the store still copies from its peers", |it| {
        u64::from(it.condition != Condition::Complete)
    });
    gauge("partitions", "Keys with a value", |it| it.keys as u64);
    gauge("deleted_partitions", "Keys that await removal", |it| it.tombstones as u64);
    gauge("store_bytes", "Estimated memory", |it| it.bytes);
    gauge("hints", "Writes that peers have yet to confirm", |it| it.hints as u64);

    let mut counter = |name, help, read: fn(&Stats) -> u64| {
        let family: Family<_, Counter> = Family::default();
        for store in stores {
            family.get_or_create(&label(store)).inc_by(read(&store.stats));
        }
        registry.register(name, help, family);
    };
    counter("hints_sent", "Hinted handoffs", |it| it.hints_sent);
    counter("read_repairs", "Answers that differed", |it| it.read_repairs);
    counter("exchanged", "Keys from anti-entropy", |it| it.exchanged_keys);
}
