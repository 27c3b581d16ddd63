//! Translates between the topology and the plans of `quorate-partitioning`.
//!
//! Commands carry finished plans, because a later release may plan differently.

use std::collections::BTreeMap;

use quorate::NodeId;
use quorate_partitioning::placement::ZoneId;
use quorate_partitioning::{Assignment, Goal, Node, ZoneRule, plan};

use super::{Log, Targets, Topology};
use crate::errors::{Error, Refusal};

impl Topology {
    /// Plans an even share for each of `brokers`.
    pub(crate) fn plan_balance(&self, brokers: &[NodeId]) -> Result<Targets, Refusal> {
        self.plan_moves(brokers, 0)
    }

    /// Plans new places for the replicas that are not at `brokers`.
    pub(crate) fn plan_drain(&self, brokers: &[NodeId]) -> Result<Targets, Refusal> {
        self.plan_moves(brokers, u32::MAX)
    }

    /// Places new partitions across the racks, where the present ones leave the most room.
    pub(crate) fn plan_in_racks(
        &self,
        brokers: &[NodeId],
        partitions: usize,
        replicas: u8,
    ) -> Result<Vec<Vec<NodeId>>, Refusal> {
        let similar = self.logs.values().filter(|log| log.replicas.len() == usize::from(replicas));
        let mut lists: Vec<_> = similar.map(|log| log.replicas.clone()).collect();
        let present = lists.len();
        lists.resize(present + partitions, Vec::new());

        let goal = Goal { replicas, zones: ZoneRule::Spread, slack: u32::MAX };
        Ok(self.plan_lists(lists, brokers, goal)?.split_off(present))
    }

    pub(crate) fn rack_of(&self, broker: NodeId) -> Option<&str> {
        self.brokers.get(&broker)?.rack.as_deref()
    }

    fn plan_moves(&self, brokers: &[NodeId], slack: u32) -> Result<Targets, Refusal> {
        // A plan for each topic would never move a topic of one partition to a new broker.
        let mut by_factor: BTreeMap<usize, Vec<&Log>> = BTreeMap::new();
        for log in self.logs.values() {
            by_factor.entry(log.replicas.len()).or_default().push(log);
        }

        let mut targets = Targets::new();
        for (factor, logs) in by_factor {
            let Some(replicas) = u8::try_from(factor).ok().filter(|_| factor <= brokers.len())
            else {
                let message = format!(
                    "the topic {} has the replication factor {factor}, and too few brokers would \
                     remain: add a broker first, or delete the topic",
                    logs[0].topic
                );
                return Err(Refusal::new(Error::InvalidReplicationFactor, message));
            };

            // If the destination of a move leaves, its source keeps the replica.
            let kept = |log: &&Log| {
                log.all_replicas().filter(|id| brokers.contains(id)).take(factor).collect()
            };
            let goal = Goal { replicas, zones: ZoneRule::Spread, slack };
            let lists = self.plan_lists(logs.iter().map(kept).collect(), brokers, goal)?;
            for (log, list) in logs.into_iter().zip(lists) {
                if list != log.replicas {
                    targets.insert(log.id, list);
                }
            }
        }
        Ok(targets)
    }

    fn plan_lists(
        &self,
        lists: Vec<Vec<NodeId>>,
        brokers: &[NodeId],
        goal: Goal,
    ) -> Result<Vec<Vec<NodeId>>, Refusal> {
        let mut zones = BTreeMap::new();
        let mut nodes = Vec::new();
        for (id, unused) in brokers.iter().zip(0..) {
            let mut node = Node::new(id.0);
            node.zone = self.rack_of(*id).map(|rack| *zones.entry(rack).or_insert(ZoneId(unused)));
            nodes.push(node);
        }

        let current = Assignment::new(0, lists.into_iter().map(FromIterator::from_iter));
        let planned = plan(&current, &nodes, &goal)
            .map_err(|error| Refusal::new(Error::InvalidReplicationFactor, error.to_string()))?;
        Ok(planned.target().iter().map(|(_, list)| list.to_vec()).collect())
    }
}
