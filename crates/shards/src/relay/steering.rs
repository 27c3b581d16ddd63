//! The work of the catalog's leader. It records each operation before it sends orders, so a
//! successor continues from the catalog alone.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::{Change, Members, Role};
use quorate_partitioning::MoveLimit;

use super::Relay;
use crate::catalog::{Edit, Listing, Move, Operation, Stage};
use crate::command::Command;
use crate::message::{Note, Order};

#[derive(Debug, Default)]
pub(super) struct Steering {
    /// The content of the next entry.
    edits: Vec<Edit>,
    /// The moves of the last plan that have not begun, and the nodes that it has used.
    moves: Vec<Move>,
    usable: BTreeSet<u32>,
    may_balance: bool,
    pub(super) is_plan_old: bool,
    next_plan: u64,
}

impl Relay {
    /// Sends `edit` to the leader of the catalog. The caller repeats it until it sees the effect.
    pub(crate) fn propose_edit(&mut self, edit: Edit) {
        if let Some(leader) = self.raft(self.catalog_number()).and_then(|raft| raft.status().leader)
        {
            self.send(ReplicaId::of(leader).node, Note::Propose { edit });
        }
    }

    pub(super) fn handle_proposal(&mut self, edit: Edit) {
        let edits = &mut self.steering.edits;
        // Requests for splits must leave room for the reports that they may wait for.
        let max = if matches!(edit, Edit::Split { .. }) { EDITS_MAX / 2 } else { EDITS_MAX };
        if edits.len() < max
            && !edits.contains(&edit)
            && self.catalog.rows_after(&edit, self.setup.layout).is_some()
        {
            edits.push(edit);
        }
    }

    pub(super) fn steer(&mut self) {
        let number = self.catalog_number();
        if self.raft(number).is_none_or(|raft| raft.status().role != Role::Leader) {
            self.steering = Steering::default();
            return;
        }

        if self.is_heartbeat() {
            self.send_orders();
        }
        if self.is_heartbeat()
            && self.is_current_leader(number)
            && let Some(members) = self.wanted_members()
        {
            self.propose_change(number, |raft, now| {
                raft.change_membership(now, Change::Set(members))
            });
        }

        // A plan needs the effect of all earlier edits.
        if !self.is_current_leader(number) {
            return;
        }
        if self.steering.next_plan <= self.ticks {
            self.plan();
        }

        // Of two operations for one range, the first wins. A move may be a repair.
        let mut edits = self.begin_moves();
        edits.append(&mut self.steering.edits);
        edits.retain(|edit| self.catalog.rows_after(edit, self.setup.layout).is_some());
        if !edits.is_empty() {
            self.propose_command(number, &Command::Edits { edits });
        }
    }

    fn send_orders(&mut self) {
        let catalog = self.catalog.clone();
        for start in &catalog.changing {
            let listing = &catalog.ranges[start];
            let operation = match &listing.operation {
                // The child of a split has nothing to do.
                None | Some(Operation::AwaitParent) => continue,
                Some(operation) => operation.clone(),
            };

            let order = Order { epoch: listing.descriptor.epoch, operation };
            for replica in listing.replicas() {
                if self.is_running(replica) || self.intermediary(replica.node).is_some() {
                    self.send(
                        replica.node,
                        Note::Order { start: start.clone(), order: order.clone() },
                    );
                }
            }
        }
    }

    fn plan(&mut self) {
        // A plan delays the messages of this node by a time that grows with the ranges.
        let rounds = 1 + self.catalog.ranges.len() as u64 / 10_000;
        self.steering.next_plan = self.ticks + rounds * super::ROUND_TICKS;

        let usable = self.usable_nodes();
        self.abort_failed_moves(&usable);
        self.remove_drained_nodes();
        self.begin_merges();

        let may_balance = self.may_balance(&usable);
        if self.steering.is_plan_old
            || self.steering.usable != usable
            || self.steering.may_balance != may_balance
        {
            self.steering.moves = self.wanted_moves(&usable);
            self.steering.usable = usable;
            self.steering.may_balance = may_balance;
            self.steering.is_plan_old = false;
        }
    }

    fn abort_failed_moves(&mut self, usable: &BTreeSet<u32>) {
        let catalog = self.catalog.clone();
        for start in &catalog.changing {
            let Listing { descriptor, operation } = &catalog.ranges[start];
            if let Some(Operation::Move { new, .. }) = operation
                && (!usable.contains(&new.node) || catalog.is_lost(*new))
            {
                self.handle_proposal(Edit::Abort { start: start.clone(), epoch: descriptor.epoch });
            }
        }
    }

    /// Removes the leaving nodes without a vote in the catalog. The edit checks their replicas.
    fn remove_drained_nodes(&mut self) {
        let number = self.catalog_number();
        if self.raft(number).is_some_and(|raft| raft.membership().is_joint()) {
            return;
        }

        let voters = self.replicas[&number].meta.descriptor.voters.clone();
        for (node, member) in self.catalog.members.clone() {
            if member.stage == Stage::Leaving && voters.iter().all(|voter| voter.node != node) {
                self.handle_proposal(Edit::Remove { node });
            }
        }
    }

    fn begin_merges(&mut self) {
        let operations =
            self.catalog.changing.iter().map(|start| &self.catalog.ranges[start].operation);
        let running = operations.filter(|operation| **operation == Some(Operation::Absorb)).count();

        for merge in self.wanted_merges().into_iter().take(MERGES_MAX.saturating_sub(running)) {
            self.handle_proposal(merge);
        }
    }

    fn begin_moves(&mut self) -> Vec<Edit> {
        let mut counts = BTreeMap::<u32, u32>::new();
        for listing in self.catalog.changing.iter().map(|start| &self.catalog.ranges[start]) {
            // A move that cannot continue must not delay the repair of other ranges.
            if let Some(Operation::Move { new, .. }) = listing.operation
                && self.is_running(new)
                && self.reported_halts().all(|(_, halt)| halt.range != listing.descriptor.id)
                && self.has_quorum(listing)
            {
                *counts.entry(new.node).or_default() += 1;
            }
        }

        let mut total: u32 = counts.values().sum();
        let mut edits = Vec::new();
        for step in std::mem::take(&mut self.steering.moves) {
            let count = counts.entry(step.to).or_default();
            if total < PACE.total && *count < PACE.per_node && self.may_begin(&step) {
                *count += 1;
                total += 1;
                edits.push(Edit::Move { step });
                self.steering.is_plan_old = true;
            } else {
                self.steering.moves.push(step);
            }
        }
        edits
    }

    fn may_begin(&self, step: &Move) -> bool {
        let Some(listing) = self.catalog.ranges.get(&step.start) else { return false };
        self.is_fit(step.to) && listing.operation.is_none() && self.has_quorum(listing)
    }

    pub(super) fn has_quorum(&self, listing: &Listing) -> bool {
        let voters = &listing.descriptor.voters;
        2 * voters.iter().filter(|voter| self.is_running(**voter)).count() > voters.len()
    }

    /// Returns the members that the group of the catalog should have, if it has others. Every
    /// directory is one. Three of them vote, or five in a larger cluster.
    fn wanted_members(&self) -> Option<Members> {
        let raft = self.raft(self.catalog_number())?;
        let present = raft.membership();
        let usable = self.usable_nodes();
        let replica_of = |node| ReplicaId { node, number: self.catalog.members[&node].number };
        let joined = Vec::from_iter(self.catalog.joined().map(replica_of));

        // A learner becomes a voter only after it has caught up.
        let is_ready = |id: &ReplicaId| {
            self.is_working(id.node)
                && raft.peers().any(|it| {
                    it.node == id.member() && it.match_index >= raft.status().commit_index
                })
        };
        let mut candidates = joined.clone();
        candidates.retain(|id| {
            usable.contains(&id.node) && (present.is_voter(id.member()) || is_ready(id))
        });
        // `false` comes first, so the present voters that work are preferred.
        candidates.sort_by_key(|id| (!present.is_voter(id.member()), !self.is_working(id.node)));

        // A change must neither shrink the group nor leave it without a working majority.
        let count = if usable.len() >= 5 { 5 } else { self.catalog.staying().count().min(3) };
        let chosen = self.catalog.spread(candidates, count);
        let is_safe = chosen.len() == count
            && 2 * chosen.iter().filter(|id| self.is_working(id.node)).count() > count;
        let voters = if is_safe {
            chosen.iter().map(|id| id.member()).collect()
        } else {
            present.voters.clone()
        };

        let learners =
            joined.iter().map(|id| id.member()).filter(|id| !voters.contains(id)).collect();
        (voters != present.voters || learners != present.learners).then(|| Members {
            voters,
            learners,
            witnesses: BTreeSet::new(),
        })
    }
}

/// `per_node` counts the receivers.
const PACE: MoveLimit = MoveLimit { per_node: 4, total: 64 };
/// Further edits are dropped, and their senders repeat them.
const EDITS_MAX: usize = 256;
/// The keys of each source wait while its chunks share the links with those of the others.
const MERGES_MAX: usize = 16;
