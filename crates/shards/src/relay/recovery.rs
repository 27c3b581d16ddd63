//! The part of each node in a recovery, and the fence against earlier generations.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate::StopError;
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{LogId, Term, raft};
use quorate_core::{Instant, NodeId, OutputOf, Protocol as _};

use super::coordinator::Coordinator;
use super::{Action, Relay};
use crate::catalog::{Member, NODES_MAX, Stage};
use crate::halt::Skip;
use crate::merge::MergeState;
use crate::message::{Body, Message};
use crate::recovery::{Assignment, Inventory, NO_DATA, Progress, RecoveryMessage, Survivor};
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Recovery {
    phase: Phase,
    /// The generation of the last recovery in which this node has taken part.
    promised: u32,
    installed: Option<Arc<Assignment>>,
    /// A node that has installed the promised generation.
    node_with_assignment: Option<u32>,
    /// The nodes of earlier generations that were heard lately, with their numbers.
    fenced: BTreeSet<u32>,
    outbox: VecDeque<(u32, RecoveryMessage)>,
    pub(super) coordinator: Coordinator,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Phase {
    #[default]
    Serving,
    /// Raft runs without new requests, so that followers catch up, and need no copy afterwards.
    Draining {
        until: Instant,
    },
    /// The store commits the promise.
    Freezing,
    Frozen,
    Installing,
}

impl Recovery {
    pub(super) fn is_serving(&self) -> bool {
        self.phase == Phase::Serving
    }

    /// A frozen node accepts no entry, proposes none, and acknowledges no write.
    pub(super) const fn is_frozen(&self) -> bool {
        matches!(self.phase, Phase::Freezing | Phase::Frozen | Phase::Installing)
    }
}

impl Relay {
    /// Returns whether a frame must not reach the groups and the routes.
    pub(super) fn is_fenced_off(&mut self, from: u32, message: &Message) -> bool {
        if matches!(message.body, Body::Recovery { .. }) {
            return false;
        }

        // Lost nodes that return may have a quorum of a former range, and offer to serve its keys.
        let is_former = message.number < self.generation();
        if is_former && self.recovery.fenced.len() < NODES_MAX {
            self.recovery.fenced.insert(from);
        }

        if self.recovery.is_frozen() {
            if message.number == self.recovery.promised {
                self.recovery.node_with_assignment = Some(from);
            }
            return true;
        }
        is_former
    }

    pub(super) fn handle_recovery(&mut self, from: u32, message: RecoveryMessage) {
        match message {
            RecoveryMessage::Survey { round } => {
                let inventory = Box::new(self.inventory());
                self.send_recovery(from, RecoveryMessage::Inventory { round, inventory });
            }
            RecoveryMessage::Freeze { generation, replay, skip } => {
                self.handle_freeze(generation, replay, skip);
            }
            RecoveryMessage::Inventory { round, inventory } => {
                self.recovery.coordinator.note_inventory(from, round, *inventory);
            }
            RecoveryMessage::Fetch => {
                if let Some(assignment) = self.recovery.installed.clone() {
                    self.send_recovery(from, RecoveryMessage::Install { assignment });
                }
            }
            RecoveryMessage::Install { assignment } => self.handle_install(assignment),
            // A survivor gets this message too, until it has installed its generation.
            RecoveryMessage::Fenced { generation } => {
                if generation > self.recovery.promised.max(self.catalog_number()) {
                    self.actions.push_back(Action::Stop(StopError::Replaced));
                }
            }
        }
    }

    /// Handles a step that the store has committed, also before this start.
    pub(super) fn handle_recovery_progress(&mut self, progress: Progress) {
        match progress {
            Progress::Frozen { generation } if generation >= self.recovery.promised => {
                self.recovery.promised = generation;
                self.recovery.phase = Phase::Frozen;
            }
            // The store is already working on a later step.
            Progress::Frozen { .. } | Progress::Installing { .. } => {}
            Progress::Installed { assignment } => {
                self.recovery.promised = assignment.generation;
                self.recovery.phase = Phase::Serving;
                self.recovery.installed = Some(assignment);

                self.routes = Default::default();
                self.copies = Default::default();
                self.health.usage.clear();
                self.steering = Default::default();
            }
        }
    }

    pub(super) fn tick_recovery(&mut self) {
        if matches!(self.recovery.phase, Phase::Draining { until } if self.now >= until) {
            self.freeze();
        }
        if !self.is_heartbeat() {
            return;
        }

        for node in std::mem::take(&mut self.recovery.fenced) {
            self.send_recovery(node, RecoveryMessage::Fenced { generation: self.generation() });
        }

        if self.recovery.phase == Phase::Frozen {
            self.queue_work(Work::Commit);
            if let Some(node) = self.recovery.node_with_assignment.take() {
                self.send_recovery(node, RecoveryMessage::Fetch);
            }
        }
        self.coordinate_recovery();
    }

    pub(super) fn send_recovery(&mut self, to: u32, message: RecoveryMessage) {
        if to == self.setup.node {
            self.handle_recovery(to, message);
        } else {
            self.recovery.outbox.push_back((to, message));
        }
    }

    pub(super) fn next_recovery_frame(&mut self) -> Option<OutputOf<Self>> {
        let (to, message) = self.recovery.outbox.pop_front()?;
        Some(self.frame(NodeId(to.into()), Body::Recovery { message }))
    }

    pub(super) fn inventory(&self) -> Inventory {
        let config = &self.setup.config;
        let catalog_number = self.catalog_number();
        let own = Member {
            address: config.peers.get(&config.node).cloned().unwrap_or_default(),
            zone: config.zone.clone(),
            directory_id: self.directory_id,
            number: catalog_number,
            stage: Stage::Added,
        };

        let Recovery { phase, promised, .. } = self.recovery;
        let is_between_steps = match phase {
            Phase::Serving | Phase::Frozen => false,
            // The operator must not wait for a store that hangs.
            Phase::Freezing => self.stall().is_none(),
            Phase::Draining { .. } | Phase::Installing => true,
        };
        let ranges = self.replicas.keys().filter(|number| **number != catalog_number);
        Inventory {
            own,
            frozen_for: (phase == Phase::Frozen).then_some(promised),
            is_active: is_between_steps || self.recovery.coordinator.is_active(),
            last_number: self.last_number(),
            members: self.catalog.members.clone().into_iter().collect(),
            catalog: self.survivor(catalog_number).unwrap_or_default(),
            replicas: ranges.filter_map(|number| self.survivor(*number)).collect(),
        }
    }

    fn handle_freeze(&mut self, generation: u32, replay: Vec<u32>, skip: Vec<u32>) {
        let is_new = generation > self.last_number();
        match self.recovery.phase {
            Phase::Frozen if generation == self.recovery.promised => {
                for number in replay {
                    self.replay(number);
                }
                for number in skip {
                    if let Some(halt) = self.halt_of(number) {
                        let skip = Skip { at: halt.at, is_refusal: false };
                        self.queue_work(Work::Skip { number, skip });
                    }
                }
            }
            Phase::Serving if is_new => {
                self.recovery.promised = generation;
                let until = self.now + self.election_timeout() / 2;
                self.recovery.phase = Phase::Draining { until };
            }
            // The operator repeats an interrupted recovery.
            Phase::Frozen if is_new => {
                self.recovery.promised = generation;
                self.freeze();
            }
            // The request is stale, or comes again after the present step.
            _ => {}
        }
    }

    fn freeze(&mut self) {
        self.recovery.phase = Phase::Freezing;
        self.queue_work(Work::Recover(Progress::Frozen { generation: self.recovery.promised }));
    }

    /// Commits the whole log of a replica, as a new leader with the same log would.
    fn replay(&mut self, number: u32) {
        let now = self.now;
        let own_node = self.setup.node;
        let Some(raft) = self.raft_mut(number) else { return };
        let status = raft.status();
        if status.commit_index == status.last_index {
            return;
        }

        // A replica without peers elects itself.
        let peer = raft.membership().nodes().find(|it| ReplicaId::of(*it).node != own_node);
        let Some(peer) = peer else { return };

        // This forges a heartbeat of `peer`. It has never led this term, so it cannot take the
        // reply for an acknowledgment.
        let term = Term(status.term.0.saturating_add(TERM_GAP));
        let previous = last_of(raft);
        let body = raft::Body::Append {
            round: 0,
            previous,
            commit_index: previous.index,
            entries: Vec::new(),
        };
        raft.handle_message(now, peer, raft::Message { term, body });
    }

    fn handle_install(&mut self, assignment: Arc<Assignment>) {
        // A later recovery may rely on the replicas as they are.
        if self.recovery.phase != Phase::Frozen || assignment.generation != self.recovery.promised {
            return;
        }

        let sources = assignment.ranges.iter().flat_map(|range| &range.sources);
        let mut own = sources.filter(|it| it.node == self.setup.node && it.number != NO_DATA);
        if !assignment.is_valid() || !own.all(|it| self.replicas.contains_key(&it.number)) {
            self.bad_frames += 1;
            return;
        }

        self.recovery.phase = Phase::Installing;
        self.queue_work(Work::Recover(Progress::Installing { assignment }));
    }

    fn survivor(&self, number: u32) -> Option<Survivor> {
        let replica = self.replicas.get(&number)?;
        let raft = self.raft(number)?;
        let members = raft.membership();
        let sets = [&members.voters, &members.outgoing].into_iter().filter(|set| !set.is_empty());

        // A copy may be ahead of the log, whose entries are then obsolete.
        let applied = replica.meta.applied;
        let is_in_log = raft.term_at(applied.index) == Some(applied.term);
        let is_compacted = applied.index < raft.status().snapshot_index;
        let has_diverged = replica.meta.has_diverged();
        let last = if has_diverged {
            // Its data are the last resort, and it applies nothing more.
            LogId::default()
        } else if is_in_log || is_compacted {
            last_of(raft)
        } else {
            applied
        };

        Some(Survivor {
            number,
            descriptor: replica.meta.descriptor.clone(),
            last,
            voter_sets: sets.map(|set| set.iter().copied().map(ReplicaId::of).collect()).collect(),
            is_replayed: replica.stored >= last.index,
            is_in_doubt: raft.status().is_in_doubt || has_diverged,
            is_halted: replica.meta.halt.is_some(),
            skip_count: replica.meta.skip_count,
            merge_epoch: match &replica.meta.merge {
                Some(MergeState::Frozen { target }) => Some(target.epoch),
                _ => None,
            },
        })
    }

    /// Returns 0 until this node has a copy of the catalog.
    fn generation(&self) -> u32 {
        self.replicas.get(&self.catalog_number()).map_or(0, |catalog| catalog.meta.descriptor.id)
    }

    fn last_number(&self) -> u32 {
        let of_replicas = self.replicas.keys().next_back().copied().unwrap_or(0);
        of_replicas.max(self.catalog.next_number).max(self.recovery.promised)
    }
}

fn last_of(raft: &raft::Raft) -> LogId {
    let index = raft.status().last_index;
    LogId { index, term: raft.term_at(index).unwrap_or_default() }
}

const TERM_GAP: u64 = 1 << 16;

pub(super) const FROZEN: &str = "a recovery has stopped all ranges of this node: if it was \
                                 interrupted, rerun `quorate recover --online`";
