//! Shows operators all partitions of a broker as one part of its host.

use std::sync::{Arc, OnceLock};

use futures::future::{BoxFuture, FutureExt as _, ready};
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Metric, Registry};
use quorate::host::{MemberChange, Operable, PartStatus};

use crate::api::brokers;
use crate::broker::{Broker, Problem};
use crate::partition::{Partition, View};

/// Empty until the broker serves clients.
pub(crate) struct PartitionsPart(pub(crate) Arc<OnceLock<Arc<Broker>>>);

impl Operable for PartitionsPart {
    fn status(&self, mut status: PartStatus) -> BoxFuture<'_, PartStatus> {
        let Some(broker) = self.0.get() else {
            status.set_unready(STARTING);
            return ready(status).boxed();
        };

        let replicas = broker.topology().logs_at(broker.id).count();
        status.summary = format!("has {replicas} replicas, and leads {}", leaders(broker).len());
        for problem in broker.problems.lock().values() {
            if let Problem::Outage(reason) = problem {
                status.set_unready(reason);
            }
            if status.warnings.len() < WARNINGS_MAX {
                status.warnings.push(problem.text().to_owned());
            }
        }
        ready(status).boxed()
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        match self.0.get() {
            Some(broker) => metrics_of(broker).boxed(),
            None => ready(String::new()).boxed(),
        }
    }

    /// A change of the catalog alone would leave the partitions on a removed broker.
    fn change(&self, change: &MemberChange) -> Option<BoxFuture<'_, Result<(), String>>> {
        let change = change.clone();
        Some(Box::pin(async move { brokers::change(self.0.get().ok_or(STARTING)?, change).await }))
    }
}

async fn metrics_of(broker: &Broker) -> String {
    let topology = broker.topology();
    let mut lagging = 0;
    for log in topology.logs_at(broker.id) {
        match broker.partition(log.id) {
            Some(partition) if partition.is_fully_replicated().await => {}
            _ => lagging += 1,
        }
    }

    let leaders = leaders(broker);
    let problems = broker.problems.lock().len();
    let moving = topology.logs.values().filter(|log| log.is_moving()).count();
    let gauges = [
        ("replicas", "Partitions with a replica here", topology.logs_at(broker.id).count()),
        ("leaders", "Partitions that this broker leads", leaders.len()),
        ("under_replicated", "Partitions here that lack a leader or a copy", lagging),
        ("moving", "Partitions of the cluster that have yet to move", moving),
        ("problems", "Replicas without a leader, or with a bad disk", problems),
        ("buffered_bytes", "Requests and responses in memory", broker.buffers.bytes()),
    ];
    let mut registry = Registry::with_prefix("kafka");
    for (name, help, value) in gauges {
        registry.register(name, help, ConstGauge::new(value as u64));
    }
    let starts = offsets(&leaders, View::start_offset);
    registry.register("start_offset", "The first retained offset", starts);
    let ends = offsets(&leaders, View::high_water_mark);
    registry.register("high_water_mark", "The end for consumers", ends);

    let mut text = String::new();
    // Writing to a `String` cannot fail.
    _ = encode(&mut text, &registry);
    text
}

fn leaders(broker: &Broker) -> Vec<Arc<Partition>> {
    let mut leaders: Vec<Arc<Partition>> = broker.partitions.read().values().cloned().collect();
    leaders.retain(|partition| partition.leader_view().is_ok());
    leaders
}

fn offsets(leaders: &[Arc<Partition>], read: fn(&View) -> i64) -> impl Metric + use<> {
    let family: Family<_, Gauge> = Family::default();
    for leader in leaders {
        let labels =
            [("topic", leader.log.topic.clone()), ("partition", leader.log.partition.to_string())];
        family.get_or_create(&labels).set(read(&leader.view()));
    }
    family
}

const STARTING: &str = "the broker is starting";

/// A failed disk gives each of thousands of partitions the same problem.
const WARNINGS_MAX: usize = 3;
