//! Moves the replicas of a partition to the planned brokers. The leader takes each step.

use std::convert::Infallible;
use std::time::Duration;

use quorate_replication::primary::Step;
use tokio::time::sleep;

use super::Partition;
use crate::broker::Broker;
use crate::catalog::{Topology, TopologyChange};

pub(super) async fn run(broker: &Broker, partition: &Partition) -> Infallible {
    let id = partition.log.id;
    let is_due = |topology: &Topology| {
        topology.logs.get(&id).is_some_and(|log| log.roles.primary == broker.id && log.is_moving())
            && topology.due_moves().any(|log| log.id == id)
    };
    loop {
        broker.wait_until(is_due).await;
        match next_step(broker, partition) {
            Some(Step::Propose(roles)) => {
                // The next round repeats a step that has failed.
                _ = broker.change_topology(TopologyChange::Propose { log: id, roles }).await;
            }
            Some(Step::Transfer(to)) => {
                let asking = partition.call(move |replica, _, now| replica.transfer(now, to));
                if matches!(asking.await, Some(Ok(()))) {
                    // Each attempt interrupts producers.
                    sleep(broker.options.settling_time()).await;
                }
            }
            // A replica still copies the log, or this one does not lead yet.
            None => {}
        }
        sleep(STEP_PAUSE).await;
    }
}

fn next_step(broker: &Broker, partition: &Partition) -> Option<Step> {
    // The roles alone may name a leader that has lost its disk.
    let generation = partition.leader_view().ok()?.generation;
    let log = broker.topology().logs.get(&partition.log.id).cloned()?;
    if log.roles.generation != generation {
        return None;
    }
    log.roles.step_toward(&log.replicas)
}

const STEP_PAUSE: Duration = Duration::from_millis(100);
