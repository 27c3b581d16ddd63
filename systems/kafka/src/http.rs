//! The port of `--http`: the probes and metrics of the node, with those of the partitions.

use std::sync::{Arc, OnceLock};

use quorate::Node;
use quorate_systems::Probes;

use crate::broker::Broker;
use crate::catalog::Catalog;
use crate::partition::{Partition, View};

#[derive(Clone)]
pub(crate) struct Probed {
    pub(crate) node: Node<Catalog>,
    /// Empty until the broker serves clients.
    pub(crate) broker: Arc<OnceLock<Arc<Broker>>>,
}

impl Probes for Probed {
    async fn liveness(&self) -> Result<(), String> {
        self.node.status().await.map(drop).map_err(|error| error.to_string())
    }

    async fn readiness(&self) -> Result<String, String> {
        let health = self.node.health().await;
        if !health.is_ready {
            return Err(health.reason.unwrap_or_default());
        }
        let broker = self.broker.get().ok_or("the broker is starting")?;
        // The other partitions still need their clients.
        let remark = health.reason.or_else(|| broker.problems.lock().values().next().cloned());
        Ok(remark.map_or_else(|| "ok".to_owned(), |remark| format!("ok, but {remark}")))
    }

    async fn metrics(&self) -> Result<String, String> {
        let of_node = self.node.metrics().await.map_err(|error| error.to_string())?;
        match self.broker.get() {
            Some(broker) => Ok(metrics_of(broker).await + &of_node),
            None => Ok(of_node),
        }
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
    let mut leaders: Vec<Arc<Partition>> = broker.partitions.read().values().cloned().collect();
    leaders.retain(|partition| partition.leader_view().is_ok());
    let problems = broker.problems.lock().len();
    let gauges = [
        ("replicas", "Partitions with a replica here", topology.logs_at(broker.id).count()),
        ("leaders", "Partitions that this broker leads", leaders.len()),
        ("under_replicated", "Partitions here that lack a leader or a copy", lagging),
        ("problems", "Replicas without a leader, or with a bad disk", problems),
        ("buffered_bytes", "Requests and responses in memory", broker.buffers.bytes()),
    ];
    let mut text = String::new();
    for (name, help, value) in gauges {
        text += &format!("{}kafka_{name} {value}\n", heading(name, help));
    }
    text += &offsets(&leaders, "start_offset", "The first retained offset", View::start_offset);
    text + &offsets(&leaders, "high_water_mark", "The end for consumers", View::high_water_mark)
}

fn offsets(leaders: &[Arc<Partition>], name: &str, help: &str, read: fn(&View) -> i64) -> String {
    let mut text = heading(name, help);
    for leader in leaders {
        let labels =
            format!(r#"topic="{}",partition="{}""#, leader.log.topic, leader.log.partition);
        text += &format!("kafka_{name}{{{labels}}} {}\n", read(&leader.view()));
    }
    text
}

fn heading(name: &str, help: &str) -> String {
    format!("# HELP kafka_{name} {help}.\n# TYPE kafka_{name} gauge\n")
}
