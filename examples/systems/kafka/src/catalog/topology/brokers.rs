//! Brokers that join and leave, and the moves of replicas that follow.
//!
//! A plan only changes `Log::replicas`. The leader of each partition then changes its roles step by
//! step until they match, so a move has no state that a restart could lose.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate::NodeId;
use quorate_replication::primary::Roles;
use serde::{Deserialize, Serialize};

use super::{Log, LogId, Topology};
use crate::errors::{Error, Refusal};

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
pub(crate) enum Phase {
    /// The broker gets its share of the replicas once it runs.
    Joining,
    /// Its replicas move away.
    Leaving,
    /// It has no replicas, and the controller removes it from Raft.
    Removed,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum BrokerChange {
    Admit,
    /// Gives a joining broker its share.
    Fill(Targets),
    Drain(Targets),
    Remove,
}

/// The new replicas of the logs that a plan changes.
pub(crate) type Targets = BTreeMap<LogId, Vec<NodeId>>;

impl Topology {
    pub(super) fn change_broker(
        &mut self,
        broker: NodeId,
        change: BrokerChange,
    ) -> Result<(), Refusal> {
        // A plan is checked by its result, and a refusal must change nothing.
        let mut next = self.clone();
        match (change, self.phase(broker)) {
            // The broker returns after a recovery, and still has its share.
            (BrokerChange::Admit, None) if self.brokers.contains_key(&broker) => {}
            (BrokerChange::Admit, None | Some(Phase::Joining | Phase::Removed)) => {
                next.phases.insert(broker, Phase::Joining);
            }
            // The broker was leaving before a recovery. It may bring the only copy of a log.
            (BrokerChange::Admit, Some(Phase::Leaving)) => return Ok(()),
            (BrokerChange::Fill(targets), Some(Phase::Joining)) => {
                next.phases.remove(&broker);
                next.set_targets(targets)?;
            }
            (BrokerChange::Drain(targets), None | Some(Phase::Joining)) => {
                next.phases.insert(broker, Phase::Leaving);
                next.set_targets(targets)?;
            }
            (BrokerChange::Remove, Some(Phase::Leaving)) if self.is_drained(broker) => {
                next.phases.insert(broker, Phase::Removed);
                next.brokers.remove(&broker);
                next.down.remove(&broker);
            }
            _ => return Err(outdated()),
        }
        *self = next;
        Ok(())
    }

    pub(crate) fn phase(&self, broker: NodeId) -> Option<Phase> {
        self.phases.get(&broker).copied()
    }

    pub(crate) fn is_staying(&self, broker: NodeId) -> bool {
        matches!(self.phase(broker), None | Some(Phase::Joining))
    }

    pub(crate) fn is_drained(&self, broker: NodeId) -> bool {
        self.logs_at(broker).next().is_none()
    }

    /// Returns the logs whose turn it is to move. A move that lacks a broker delays no other one.
    pub(crate) fn due_moves(&self) -> impl Iterator<Item = &Arc<Log>> {
        let can_move = |log: &&Arc<Log>| log.is_moving() && self.missing_broker(log).is_none();
        let mut moves: Vec<_> = self.logs.values().filter(can_move).collect();
        // Moves that have begun come first.
        moves.sort_by_key(|log| log.replicas.iter().any(|id| !log.roles.replicas.contains(id)));
        moves.into_iter().take(MOVES_MAX)
    }

    /// Returns a stopped broker that the move of `log` needs.
    pub(crate) fn missing_broker(&self, log: &Log) -> Option<NodeId> {
        log.replicas.iter().copied().chain([log.roles.primary]).find(|id| !self.is_up(*id))
    }

    /// Refuses replicas that were chosen before one of their brokers began to leave.
    pub(super) fn check_staying(&self, replicas: &[NodeId]) -> Result<(), Refusal> {
        if replicas.iter().all(|id| self.is_staying(*id)) { Ok(()) } else { Err(outdated()) }
    }

    fn set_targets(&mut self, targets: Targets) -> Result<(), Refusal> {
        if !self.brokers.keys().any(|id| self.is_staying(*id)) {
            let message = "the last broker cannot leave: add a broker first";
            return Err(Refusal::new(Error::InvalidReplicationFactor, message));
        }

        for (id, replicas) in targets {
            // The topic may have been deleted since the plan.
            let Some(log) = self.logs.get_mut(&id).map(Arc::make_mut) else { continue };
            log.replicas = replicas;
            if !log.has_had_leader() {
                log.reset_roles(&self.down);
            }
        }

        for log in self.logs.values() {
            self.check_staying(&log.replicas)?;
        }
        self.check_room(&[]).map_err(|_| {
            let message = "the other brokers lack room: add a broker first, or delete topics";
            Refusal::new(Error::InvalidPartitions, message)
        })
    }
}

impl Log {
    pub(crate) fn is_moving(&self) -> bool {
        let present = &self.roles.replicas;
        present.len() != self.replicas.len() || self.replicas.iter().any(|id| !present.contains(id))
    }

    /// Returns the planned replicas, followed by those that a move has not dropped yet.
    pub(crate) fn all_replicas(&self) -> impl Iterator<Item = NodeId> {
        let former = self.roles.replicas.iter().filter(|id| !self.replicas.contains(id));
        self.replicas.iter().chain(former).copied()
    }

    /// Returns whether `proposed` is no step of a former plan, which could name a removed broker.
    pub(super) fn follows_plan(&self, proposed: &Roles) -> bool {
        let present = &self.roles.replicas;
        let target: BTreeSet<NodeId> = self.replicas.iter().copied().collect();
        [present, &(present | &target), &target].contains(&&proposed.replicas)
    }
}

fn outdated() -> Refusal {
    Refusal::new(Error::RequestTimedOut, "the cluster has changed meanwhile: try again")
}

/// Copies compete with producers for disks and links.
const MOVES_MAX: usize = 4;
