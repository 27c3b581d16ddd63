//! Adds and removes members.
//!
//! A change has two steps. First, an entry records the desired member in the replicated state.
//! Then the leader changes the membership of Raft until it matches. A new leader therefore finishes
//! the changes of the previous one.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::raft::{Change, ChangeError, Role};
use quorate_consensus::{Index, Membership};
use quorate_core::{Instant, NodeId};

use super::{Delivery, Event, Relay};
use crate::engine::error::WriteError;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::header::Header;
use crate::engine::protocol::requests::Request;

/// The members that the cluster should have, and the addresses of all nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    /// The last applied change of each node that was ever added or removed.
    desired: BTreeMap<NodeId, Member>,
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The nodes whose address has changed, which the transport does not know yet.
    pub(super) changed_addresses: BTreeSet<NodeId>,
    /// The changes in the log, which may be newer than a snapshot.
    logged: Vec<LoggedChange>,
    /// The changes for which a caller at this node waits.
    pending: Vec<ChangeRequest>,
    /// The index of the current membership of Raft.
    pub(super) changed_at: Index,
    /// The read that a new leader waits for before it changes members. Until the read ends,
    /// `desired` may lack committed entries, and the leader could repeat a reverted change.
    pub(super) barrier_read: Option<u64>,
    /// Set while this node suspects that it was removed: the number of the last probe before the
    /// suspicion. Only replies to later probes count.
    pub(super) removal_suspected_after: Option<u64>,
}

/// A request to add or to remove a member.
#[derive(Clone, Debug)]
pub(crate) struct ChangeRequest {
    pub(crate) request: Request,
    pub(crate) member: Member,
}

#[derive(Clone, Debug)]
struct LoggedChange {
    index: Index,
    member: Member,
}

impl Members {
    pub(super) fn new(addresses: BTreeMap<NodeId, String>) -> Self {
        Self { addresses, ..Self::default() }
    }

    /// Learns the address in the entry at `index`.
    pub(super) fn learn_entry(&mut self, index: Index, member: Member) {
        self.learn_address(&member);
        self.logged.push(LoggedChange { index, member });
    }

    /// Learns the addresses in the snapshot whose last entry is at `last`.
    pub(super) fn learn_snapshot(&mut self, last: Index, header: &Header) {
        for member in header.members.values() {
            self.learn_address(member);
        }
        // Entries that were appended while the snapshot was written have newer addresses.
        let mut logged = std::mem::take(&mut self.logged);
        logged.retain(|change| change.index > last);
        for change in &logged {
            self.learn_address(&change.member);
        }
        self.logged = logged;
        for (node, address) in &header.label.addresses {
            self.suggest_address(*node, address);
        }
    }

    /// Uses `address` unless another one is known.
    pub(super) fn suggest_address(&mut self, node: NodeId, address: &str) {
        if !address.is_empty() && !self.addresses.contains_key(&node) && !self.is_leaving(node) {
            self.addresses.insert(node, address.to_owned());
            self.changed_addresses.insert(node);
        }
    }

    /// Returns whether the removal of `node` is committed.
    pub(super) fn is_leaving(&self, node: NodeId) -> bool {
        self.desired.get(&node).is_some_and(|member| !member.is_added)
    }

    /// Returns whether the removal of `node`, or its role as a read replica, is committed.
    pub(super) fn stops_voting(&self, node: NodeId) -> bool {
        self.desired.get(&node).is_some_and(|member| !member.is_voter())
    }

    /// Returns the desired members that `membership` lacks.
    fn joiners(&self, membership: &Membership) -> impl Iterator<Item = NodeId> {
        let added = self.desired.values().filter(|member| member.is_added);
        added.map(|member| member.node).filter(|node| !membership.contains(*node))
    }

    /// Uses the address of `member`, if it has one, even if another one is known.
    fn learn_address(&mut self, member: &Member) {
        let Member { node, address, .. } = member;
        if !address.is_empty() && self.addresses.get(node) != Some(address) {
            self.addresses.insert(*node, address.clone());
            self.changed_addresses.insert(*node);
        }
    }
}

impl Relay {
    /// Records the `desired` members, and the `change` that waits for one of them.
    pub(crate) fn handle_desired_members(
        &mut self,
        now: Instant,
        desired: Vec<Member>,
        change: Option<ChangeRequest>,
    ) {
        self.observe(now);
        for member in desired {
            self.members.learn_address(&member);
            self.members.desired.insert(member.node, member);
        }
        // Requests of other nodes, and of earlier generations of this one, have no caller here.
        if let Some(change) = change
            && change.request.sender == self.generation
        {
            self.members.pending.push(change);
        }
        self.check_members();
    }

    /// Notes that the state contains everything that was committed before the read `read`.
    pub(crate) fn handle_confirmed(&mut self, now: Instant, read: u64) {
        self.observe(now);
        self.reads.is_replayed = true;
        if self.members.barrier_read == Some(read) {
            self.members.barrier_read = None;
            self.check_members();
        }
    }

    /// Checks that `node` can be removed, and returns its last known address.
    pub(crate) fn removable_address(&self, node: NodeId) -> Result<String, ChangeError> {
        let membership = self.raft.membership();
        let is_joining = self.members.joiners(membership).any(|joiner| joiner == node);
        if !membership.contains(node) && !is_joining {
            return Err(ChangeError::Unknown(node));
        }
        if !has_other_voter(membership, node) {
            return Err(ChangeError::LastVoter);
        }
        Ok(self.members.addresses.get(&node).cloned().unwrap_or_default())
    }

    /// Returns whether a later request has asked for another role, so that the applied change
    /// `member` will never be complete.
    pub(crate) fn is_reverted(&self, member: &Member) -> bool {
        let differs =
            |it: &Member| it.is_added != member.is_added || it.is_reader != member.is_reader;
        self.members.desired.get(&member.node).is_none_or(differs)
    }

    /// Returns whether no voter would remain without the vote of `node`.
    pub(crate) fn is_last_voter(&self, node: NodeId) -> bool {
        let membership = self.raft.membership();
        membership.is_voter(node) && !has_other_voter(membership, node)
    }

    /// Returns the running member, other than `node`, that has `address`.
    pub(crate) fn member_at(&self, address: &str, node: NodeId) -> Option<NodeId> {
        for other in self.raft.membership().nodes() {
            let has_address = self.members.addresses.get(&other).is_some_and(|it| it == address);
            let is_running = other == self.config.node || self.is_responsive(other);
            if other != node && has_address && is_running {
                return Some(other);
            }
        }
        None
    }

    /// Answers the callers of finished changes. A leader also begins the next change.
    pub(super) fn check_members(&mut self) {
        let Some(raft) = self.raft() else { return };
        let status = raft.status();
        // An uncommitted membership may be replaced, and a joint one is only half of a change.
        let is_final =
            self.members.changed_at <= status.commit_index && !raft.membership().is_joint();
        if is_final {
            self.end_changes();
            self.forget_removed();
        }
        if status.role == Role::Leader && self.members.barrier_read.is_none() {
            self.begin_next_change();
        }
    }

    /// Reports [`Event::Removed`] if more than half of the other members no longer list this node.
    ///
    /// Leaders send nothing to a removed node, so the node may never receive its own removal.
    pub(super) fn check_removal(&mut self) {
        let own = self.config.node;
        let membership = self.raft.membership();
        let silent_for = self.now.saturating_duration_since(self.leader_seen_at);
        let max_silence = SILENT_TIMEOUTS * self.config.election_timeout.end;
        let has_leader = self.is_leader() || silent_for < max_silence;
        let waits_to_be_added = membership.is_empty();
        if waits_to_be_added || (has_leader && membership.contains(own)) {
            self.members.removal_suspected_after = None;
            return;
        }

        // Older replies may be from before this node was added.
        let after_probe = *self.members.removal_suspected_after.get_or_insert(self.probes.number);
        let confirmations = self
            .other_members()
            .filter_map(|node| self.peer_after(node, after_probe))
            .filter(|peer| peer.has_entries() && !peer.lists(own))
            .count();
        if 2 * confirmations > self.other_members().count() {
            self.members.removal_suspected_after = None;
            self.notify(Event::Removed);
        }
    }

    /// Begins at most one change that brings the membership of Raft closer to the desired one.
    fn begin_next_change(&mut self) {
        for member in self.members.desired.values() {
            let Some(change) = needed_change(self.raft.membership(), member) else { continue };
            // An error means that another change is in progress, or that the change is impossible
            // at present. The next tick tries again.
            if self.raft.change_membership(self.now, change).is_ok() {
                return;
            }
        }
    }

    /// Answers the callers whose changes are complete, reverted or impossible.
    fn end_changes(&mut self) {
        for change in std::mem::take(&mut self.members.pending) {
            match self.outcome_of(&change) {
                Some(outcome) => self.deliver(outcome),
                None => self.members.pending.push(change),
            }
        }
    }

    /// Returns the answer to `change`, or `None` if its caller must still wait.
    fn outcome_of(&self, change: &ChangeRequest) -> Option<Delivery> {
        let request = change.request;
        let Member { node, is_added, is_reader, .. } = change.member;
        let membership = self.raft.membership();
        let is_complete = if is_reader {
            needed_change(membership, &change.member).is_none()
        } else if is_added {
            membership.voters.contains(&node)
        } else {
            !membership.contains(node)
        };
        if is_complete || self.is_reverted(&change.member) {
            return Some(Delivery::Changed { request });
        }
        // The last voter cannot be removed now, but will be as soon as there is another voter.
        if !change.member.is_voter() && !has_other_voter(membership, node) {
            return Some(Delivery::Ended { request, error: WriteError::Unknown });
        }
        None
    }

    /// Stops dialing removed nodes, whose machines may serve another cluster by now. A removed node
    /// dials the members itself.
    fn forget_removed(&mut self) {
        let Members { desired, addresses, changed_addresses, .. } = &mut self.members;
        for Member { node, is_added, .. } in desired.values() {
            if *is_added || self.raft.membership().contains(*node) {
                continue;
            }
            if addresses.remove(node).is_some() {
                changed_addresses.insert(*node);
            }
        }
    }
}

/// Returns the change that `membership` needs for the `desired` member, if it needs one.
fn needed_change(membership: &Membership, desired: &Member) -> Option<Change> {
    let node = desired.node;
    if desired.is_reader {
        if membership.voters.contains(&node) {
            return Some(Change::Demote(node));
        }
        let is_reader = membership.contains(node) && !membership.promote.contains(&node);
        if is_reader { None } else { Some(Change::AddLearner(node)) }
    } else if desired.is_added {
        // Raft makes the learners in `promote` voters once they have caught up.
        let is_added = membership.voters.contains(&node) || membership.promote.contains(&node);
        if is_added { None } else { Some(Change::Add(node)) }
    } else if membership.contains(node) {
        Some(Change::Remove(node))
    } else {
        None
    }
}

fn has_other_voter(membership: &Membership, node: NodeId) -> bool {
    membership.voters.iter().any(|voter| *voter != node)
}

/// After so many election timeouts without a leader, a node asks whether it was removed.
const SILENT_TIMEOUTS: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::protocol::header::Label;
    use crate::engine::protocol::identity::Identity;

    #[test]
    fn the_newest_address_counts_after_a_restart() {
        let member = |address: &str| Member::new(NodeId(2), true, address.to_owned());
        // The address has changed after the snapshot was begun, and before it was written.
        let mut label = Label::of(Identity::draw(7, None));
        label.addresses.insert(NodeId(2), "first".to_owned());
        let header =
            Header { label, members: [(NodeId(2), member("first"))].into(), max_clients: 1 };

        let mut members = Members::default();
        members.learn_entry(Index(1), member("first"));
        members.learn_entry(Index(2), member("second"));
        members.learn_snapshot(Index(1), &header);
        assert_eq!(members.addresses[&NodeId(2)], "second");
    }
}
