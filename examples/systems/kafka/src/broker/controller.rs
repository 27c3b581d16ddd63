//! The duties of the leader of Raft: brokers that are silent, join or leave, new logs without a
//! leader, and idle groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate::NodeId;
use tokio::time::Instant;

use super::Broker;
use crate::catalog::{BrokerChange, GroupChange, LogId, Phase, TopologyChange};
use crate::clock::wall_millis;
use crate::coordinator;

pub(super) async fn run(broker: Arc<Broker>) {
    let mut suspects = BTreeSet::new();
    let mut next_sweep = Instant::now();
    let mut last_swept = LogId::default();
    loop {
        broker.next_tick().await;
        if broker.controller_term().is_none() {
            broker.coordinator.resign();
            suspects.clear();
            continue;
        }
        suspects = list_silent_brokers(&broker, &suspects).await;
        if Instant::now() >= next_sweep {
            sweep_groups(&broker).await;
            last_swept = sweep_logs(&broker, last_swept).await;
            next_sweep = Instant::now() + broker.options.settling_time();
        }
    }
}

/// Runs apart from the other duties, because a change of Raft's members may take long.
pub(super) async fn change_brokers(broker: Arc<Broker>) {
    loop {
        broker.next_tick().await;
        if broker.controller_term().is_some() {
            for id in broker.topology().phases.keys() {
                advance_phase(&broker, *id).await;
            }
        }
    }
}

/// The next tick repeats a step that has failed.
async fn advance_phase(broker: &Broker, id: NodeId) {
    let topology = broker.topology();
    let change = match topology.phase(id) {
        Some(Phase::Joining) if topology.is_up(id) => {
            let Ok(targets) = topology.plan_balance(&broker.members()) else { return };
            BrokerChange::Fill(targets)
        }
        Some(Phase::Leaving) if topology.is_drained(id) => BrokerChange::Remove,
        Some(Phase::Removed) => return remove_from_raft(broker, id).await,
        _ => return,
    };
    _ = broker.change_topology(TopologyChange::Broker { id, change }).await;
}

async fn remove_from_raft(broker: &Broker, id: NodeId) {
    if !broker.node.status().await.is_ok_and(|status| status.membership.contains(id)) {
        return;
    }
    // The member may be a new broker with the same id, whose admission this topology lacks.
    if broker.refresh().await.is_err() || broker.topology().phase(id) != Some(Phase::Removed) {
        return;
    }

    if id == broker.id {
        // The next controller continues, without the pause of an election.
        _ = broker.node.transfer(None).await;
    } else {
        _ = broker.node.remove(id).await;
    }
}

/// Returns the silent brokers. Those that were `suspects` already are listed as down.
async fn list_silent_brokers(broker: &Broker, suspects: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let status = broker.node.status().await.ok().filter(|it| it.raft.leader == Some(broker.id));
    let Some(status) = status else { return BTreeSet::new() };
    let topology = broker.topology();
    let mut silent: BTreeSet<NodeId> =
        status.followers.iter().filter(|it| !it.is_heard).map(|it| it.node).collect();
    // After a recovery, the other brokers are outside Raft until they join again.
    silent.extend(topology.brokers.keys().filter(|id| !status.membership.contains(**id)));
    let down = &(suspects | &topology.down) & &silent;
    if down != topology.down {
        // The next tick repeats a change that has failed.
        _ = broker.change_topology(TopologyChange::SetDown(down)).await;
    }
    silent
}

/// Handles the logs up to `last`, which have had their time. Returns `last` for the next sweep.
async fn sweep_logs(broker: &Broker, last: LogId) -> LogId {
    let topology = broker.topology();
    if topology.logs.range(..=last).any(|(_, log)| !log.has_had_leader()) {
        _ = broker.change_topology(TopologyChange::RetryUnborn { last }).await;
    }
    topology.last_log
}

async fn sweep_groups(broker: &Arc<Broker>) {
    let Ok(groups) = broker.node.read(|catalog| catalog.groups.clone()).await else { return };
    // Members that died with the former coordinator must expire, although they send nothing.
    for (name, _) in groups.iter().filter(|(_, group)| group.has_members()) {
        _ = coordinator::activate(broker, name);
    }
    let before = wall_millis() - GROUP_RETENTION_MILLIS;
    if groups.iter().any(|(_, group)| group.is_unused_since(before)) {
        _ = broker.change_group(GroupChange::Expire { before }).await;
    }
}

/// Kafka's default for the offsets of an empty group.
const GROUP_RETENTION_MILLIS: i64 = 7 * 24 * 3_600_000;
