//! Chooses or checks the brokers of new partitions.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::BrokerId;
use quorate::NodeId;
use quorate_partitioning::{Assignment, Goal, Node, ZoneRule, plan};

use super::broker_id;
use crate::broker::Broker;
use crate::catalog::{REPLICAS_PER_BROKER_MAX, Topology};
use crate::errors::{Error, Refusal};

/// Spreads the replicas and leaders of `partitions` new partitions evenly.
pub(super) fn choose(
    broker: &Broker,
    partitions: i32,
    replicas: usize,
) -> Result<Vec<Vec<NodeId>>, Refusal> {
    let members = broker.members();
    let brokers = members.len();
    let Some(replicas) = u8::try_from(replicas).ok().filter(|_| (1..=brokers).contains(&replicas))
    else {
        let message = format!("the replication factor is a number from 1 to {brokers}");
        return Err(Refusal::new(Error::InvalidReplicationFactor, message));
    };
    let limit = REPLICAS_PER_BROKER_MAX;
    let partitions = u32::try_from(partitions).unwrap_or(0);
    if partitions == 0 || partitions.div_ceil(limit) as usize > brokers {
        let message = format!("a topic has at least 1 partition, and a broker at most {limit}");
        return Err(Refusal::new(Error::InvalidPartitions, message));
    }
    let topology = broker.topology();
    let candidates = candidates(&topology, members, replicas.into());
    if candidates.iter().any(|id| topology.rack_of(*id).is_some()) {
        return topology.plan_in_racks(&candidates, partitions as usize, replicas);
    }

    let nodes: Vec<Node> = candidates.iter().map(|id| Node::new(id.0)).collect();
    let goal = Goal { replicas, zones: ZoneRule::Ignore, slack: 0 };
    let planned = plan(&Assignment::empty(partitions), &nodes, &goal)
        .map_err(|error| Refusal::new(Error::InvalidReplicationFactor, error.to_string()))?;
    let lists: Vec<&[NodeId]> = planned.target().iter().map(|(_, list)| &list[..]).collect();

    // The plan knows no other topic, so its greatest shares go to the least loaded brokers.
    let mut shares = candidates.clone();
    shares.sort_by_cached_key(|id| load_of(*id, &lists));
    let owners: BTreeMap<NodeId, NodeId> = shares.into_iter().rev().zip(candidates).collect();
    Ok(lists.iter().map(|list| list.iter().map(|share| owners[share]).collect()).collect())
}

/// Checks the brokers that a client has chosen for one partition.
pub(super) fn check(
    broker: &Broker,
    chosen: &[BrokerId],
    replicas: usize,
) -> Result<Vec<NodeId>, Refusal> {
    let members = broker.members();
    let find = |id: &BrokerId| members.iter().copied().find(|it| broker_id(*it) == *id);
    let known: Vec<NodeId> = chosen.iter().filter_map(find).collect();
    if replicas == 0 || chosen.len() != replicas || BTreeSet::from_iter(&known).len() != replicas {
        let rule = "all partitions need the same number of distinct brokers of this cluster";
        return Err(Refusal::new(Error::InvalidReplicaAssignment, rule));
    }
    Ok(known)
}

/// Returns the running brokers, least loaded first. Others follow only if these are too few.
fn candidates(topology: &Topology, mut all: Vec<NodeId>, replicas: usize) -> Vec<NodeId> {
    let lists: Vec<_> = topology.logs.values().map(|log| &log.replicas[..]).collect();
    let running = all.iter().filter(|id| !topology.down.contains(id)).count();
    all.sort_by_cached_key(|id| (topology.down.contains(id), load_of(*id, &lists)));
    all.truncate(running.max(replicas));
    all
}

/// The order of the fields is their rank.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Load {
    leaders: usize,
    replicas: usize,
}

fn load_of(broker: NodeId, lists: &[&[NodeId]]) -> Load {
    Load {
        leaders: lists.iter().filter(|list| list.first() == Some(&broker)).count(),
        replicas: lists.iter().filter(|list| list.contains(&broker)).count(),
    }
}
