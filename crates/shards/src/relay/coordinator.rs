//! Surveys the nodes, and leads a recovery that the operator has confirmed.
//!
//! The coordinator stores nothing. If it fails, the survivors stay frozen, and the operator repeats
//! the recovery at any of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use quorate::ClientError;
use quorate_consensus::groups::ReplicaId;
use quorate_core::Instant;

use super::Relay;
use crate::catalog::NODES_MAX;
use crate::recovery::{
    Choice, Condition, Inventory, NUMBER_GAP, RecoveryMessage, RecoveryPlan, Survey,
};

#[derive(Debug, Default)]
pub(super) struct Coordinator {
    /// The surveys of this start. They begin at random, so that no earlier answer fits.
    rounds: Range<u64>,
    /// The last answer of each node.
    answers: BTreeMap<u32, Answer>,
    attempt: Option<Attempt>,
}

#[derive(Debug)]
struct Answer {
    round: u64,
    inventory: Inventory,
}

#[derive(Clone, Debug)]
struct Attempt {
    generation: u32,
    survivors: Vec<u32>,
    confirmed: RecoveryPlan,
    /// The halted replicas in the plan that the operator has confirmed.
    may_skip: BTreeSet<ReplicaId>,
    /// The survey that is awaited.
    round: u64,
    deadline: Instant,
}

impl Coordinator {
    pub(super) fn note_inventory(&mut self, node: u32, round: u64, inventory: Inventory) {
        let is_wanted = match self.answers.get(&node) {
            Some(known) => round > known.round,
            None => self.answers.len() < 2 * NODES_MAX,
        };
        if is_wanted && self.rounds.contains(&round) {
            self.answers.insert(node, Answer { round, inventory });
        }
    }

    pub(super) const fn is_active(&self) -> bool {
        self.attempt.is_some()
    }

    /// Returns the inventories of `nodes` from `round` on, or a node that has not answered.
    fn survey(&self, nodes: &[u32], round: u64) -> Result<Survey, u32> {
        let mut survey = Survey::new();
        for &node in nodes {
            let answer = self.answers.get(&node).filter(|it| it.round >= round).ok_or(node)?;
            survey.insert(node, answer.inventory.clone());
        }
        Ok(survey)
    }
}

impl Relay {
    /// Asks all running nodes for their inventories, and returns the round.
    pub(crate) fn begin_survey(&mut self) -> u64 {
        let rounds = &mut self.recovery.coordinator.rounds;
        if rounds.is_empty() {
            let first = self.random.next_u64() >> 1;
            *rounds = first..first;
        }
        let round = rounds.end;
        rounds.end += 1;

        for node in self.running_nodes() {
            self.send_recovery(node, RecoveryMessage::Survey { round });
        }
        round
    }

    /// Returns the answers of all running nodes from `round` on, or a node that is not ready.
    pub(crate) fn finished_survey(&self, round: u64) -> Result<Survey, u32> {
        // Right after its start, this node would take its peers for lost.
        if self.now < self.started_at + self.setup.config.election_timeout.end {
            return Err(self.setup.node);
        }
        self.recovery.coordinator.survey(&self.running_nodes(), round)
    }

    /// Returns the survey of a cluster in which only this node has survived.
    pub(crate) fn survey_alone(&self) -> Survey {
        Survey::from([(self.setup.node, self.inventory())])
    }

    /// Begins to recover the cluster from the nodes in `survey`, whose plan must have `code`.
    pub(crate) fn begin_recovery(&mut self, survey: &Survey, code: u64) -> Result<(), ClientError> {
        let refused = |reason: &str| Err(ClientError::Refused { reason: reason.to_owned() });
        let choice = Choice::new(survey, self.setup.layout);
        let plan = choice.plan();
        match plan.condition {
            Condition::Working => return refused("all groups have a quorum: nothing to recover"),
            // The client has repeated its request.
            Condition::Recovering => return Ok(()),
            _ if plan.code != code => {
                return refused("the cluster has changed since this plan: make a new one");
            }
            Condition::NoQuorum | Condition::Interrupted => {}
        }

        // The random part tells apart two recoveries that know nothing of each other.
        let known = survey.values().map(|inventory| inventory.last_number).max().unwrap_or(0);
        if known > u32::MAX - 4 * NUMBER_GAP {
            return refused("the cluster has used up its replica numbers: restore a backup");
        }
        let random = u32::try_from(self.random.below(NUMBER_GAP.into())).expect("the gap fits");

        self.recovery.coordinator.attempt = Some(Attempt {
            generation: known + NUMBER_GAP + random,
            survivors: survey.keys().copied().collect(),
            may_skip: choice.halted(),
            confirmed: plan,
            round: self.begin_survey(),
            deadline: self.recovery_deadline(),
        });
        Ok(())
    }

    /// Returns a range that has a replica on `node`, and no running majority.
    pub(crate) fn stuck_range_of(&self, node: u32) -> Option<u32> {
        let mut ranges = self.catalog.ranges.values().filter(|range| !self.has_quorum(range));
        let stuck = ranges.find(|range| range.replicas().any(|replica| replica.node == node))?;
        Some(stuck.descriptor.id)
    }

    pub(super) fn coordinate_recovery(&mut self) {
        let Some(mut attempt) = self.recovery.coordinator.attempt.clone() else { return };
        if self.now >= attempt.deadline {
            // Only the operator can decide to continue without a survivor.
            self.recovery.coordinator.attempt = None;
            return;
        }

        let generation = attempt.generation;
        let survey = self.recovery.coordinator.survey(&attempt.survivors, attempt.round);
        let mut unreplayed = BTreeSet::new();
        // Until all survivors are frozen, some of them may still commit writes.
        if let Ok(survey) = &survey
            && survey.values().all(|it| it.frozen_for == Some(generation))
        {
            let choice = Choice::new(survey, self.setup.layout);
            if !choice.halted().is_subset(&attempt.may_skip) {
                // A command has failed in the replay. The next plan shows that loss.
                self.recovery.coordinator.attempt = None;
                return;
            }

            unreplayed = choice.unreplayed();
            if unreplayed.is_empty() {
                return self.end_attempt(&attempt, &choice);
            }
            attempt.deadline = self.recovery_deadline();
        }

        for &node in &attempt.survivors {
            let own = || unreplayed.iter().filter(|id| id.node == node);
            let replay = own().map(|id| id.number).collect();
            let skip =
                own().filter(|id| attempt.may_skip.contains(id)).map(|id| id.number).collect();
            self.send_recovery(node, RecoveryMessage::Freeze { generation, replay, skip });
        }

        if survey.is_ok() {
            attempt.round = self.begin_survey();
        } else if self.is_round() {
            // Inventories are large, so a request that may be lost is repeated rarely.
            self.begin_survey();
        }
        self.recovery.coordinator.attempt = Some(attempt);
    }

    fn end_attempt(&mut self, attempt: &Attempt, choice: &Choice<'_>) {
        self.recovery.coordinator.attempt = None;
        if !attempt.confirmed.covers(&choice.plan()) {
            // The logs have revealed a loss that the operator has not accepted.
            return;
        }

        // The others fetch the assignment once it is durable here.
        let assignment = Arc::new(choice.assignment(
            attempt.generation,
            self.time(),
            &attempt.confirmed.keys_at_risk,
        ));
        self.send_recovery(self.setup.node, RecoveryMessage::Install { assignment });
    }

    fn running_nodes(&self) -> Vec<u32> {
        let peers = self.peers.keys().copied().filter(|node| self.is_reachable(*node));
        peers.chain([self.setup.node]).collect()
    }

    fn recovery_deadline(&self) -> Instant {
        self.now + self.election_timeout().saturating_mul(PATIENCE_TIMEOUTS)
    }
}

/// A survivor may restart within so many election timeouts.
const PATIENCE_TIMEOUTS: u32 = 30;
