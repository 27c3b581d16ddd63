//! Changes of the members.
//!
//! ```text
//! add or remove --> entry --> every node: the wanted member, and its address
//!                             leader:     changes the membership of Raft, until both agree
//! ```

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::Index;
use quorate_consensus::raft::{Change, ChangeError, Role};
use quorate_core::{Instant, NodeId, Output};

use super::{Delivery, Event, Relay};
use crate::entry::Member;
use crate::error::WriteError;
use crate::header::Header;
use crate::identity::Identity;
use crate::requests::Request;

/// The members that the cluster should have, and the addresses of all nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    wanted: BTreeMap<NodeId, Member>,
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The nodes with new addresses, which the transport does not know yet.
    pub(super) moved: BTreeSet<NodeId>,
    /// The changes in the log, and where they are.
    logged: Vec<(Index, Member)>,
    /// The changes of this node that are not complete.
    open: Vec<(Request, Member)>,
    /// The index of the current membership of Raft.
    pub(super) changed_at: Index,
    /// The read that ends once `wanted` contains everything that was committed before this node
    /// became the leader. Until then, a leader could repeat changes that were taken back.
    pub(super) confirmation: Option<u64>,
    /// Set while this node may have been removed. Replies to probes after this one tell it.
    pub(super) doubted_after: Option<u64>,
}

impl Members {
    pub(super) fn new(addresses: BTreeMap<NodeId, String>) -> Self {
        Self { addresses, ..Self::default() }
    }

    /// Learns the address in the entry at `index`.
    pub(super) fn learn_entry(&mut self, index: Index, member: Member) {
        self.learn_address(&member);
        self.logged.push((index, member));
    }

    /// Learns the addresses in the snapshot whose last entry is at `last`.
    pub(super) fn learn_snapshot(&mut self, last: Index, header: &Header) {
        // The log may have newer addresses: a snapshot takes time.
        let mut logged = std::mem::take(&mut self.logged);
        logged.retain(|(index, _)| *index > last);
        for member in header.members.values().chain(logged.iter().map(|(_, member)| member)) {
            self.learn_address(member);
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
            self.moved.insert(node);
        }
    }

    /// Returns whether the removal of `node` is committed.
    pub(super) fn is_leaving(&self, node: NodeId) -> bool {
        self.wanted.get(&node).is_some_and(|member| !member.is_added)
    }

    fn learn_address(&mut self, Member { node, address, .. }: &Member) {
        if !address.is_empty() && self.addresses.get(node) != Some(address) {
            self.addresses.insert(*node, address.clone());
            self.moved.insert(*node);
        }
    }
}

impl Relay {
    /// Records the desired `members`, and the request that waits for one of them.
    pub(crate) fn want(
        &mut self,
        now: Instant,
        request: Option<(Request, Member)>,
        members: Vec<Member>,
    ) {
        self.observe(now);
        for member in members {
            self.members.learn_address(&member);
            self.members.wanted.insert(member.node, member);
        }
        let sender = self.sender;
        self.members.open.extend(request.filter(|(request, _)| request.sender == sender));
        self.check_members();
    }

    /// Notes that the state contains everything that was committed before the read `read`.
    pub(crate) fn handle_confirmed(&mut self, now: Instant, read: u64) {
        self.observe(now);
        if self.members.confirmation == Some(read) {
            self.members.confirmation = None;
            self.check_members();
        }
    }

    /// Returns the last address of a member that can be removed.
    pub(crate) fn removable_address(&self, node: NodeId) -> Result<String, ChangeError> {
        let membership = self.raft.membership();
        if !membership.contains(node) {
            return Err(ChangeError::Unknown(node));
        }
        if membership.voters.iter().all(|voter| *voter == node) {
            return Err(ChangeError::LastVoter);
        }
        Ok(self.members.addresses.get(&node).cloned().unwrap_or_default())
    }

    /// Returns the running member, other than `node`, that has `address`.
    pub(crate) fn member_at(&self, address: &str, node: NodeId) -> Option<NodeId> {
        let is_running = |other: NodeId| {
            other == self.config.node || (self.peer(other).is_some() && !self.is_silent(other))
        };
        let has_address =
            |other| self.members.addresses.get(&other).is_some_and(|it| it == address);
        let mut members = self.raft.membership().nodes();
        members.find(|other| *other != node && has_address(*other) && is_running(*other))
    }

    /// Brings the membership of Raft closer to the wanted one, and ends the complete changes.
    pub(super) fn check_members(&mut self) {
        let Some(status) = self.raft().map(|raft| raft.status()) else { return };
        if self.members.changed_at <= status.commit_index && !self.raft.membership().is_joint() {
            self.end_changes();
            self.forget_removed();
        }
        if status.role != Role::Leader || self.members.confirmation.is_some() {
            return;
        }
        for Member { node, is_added, .. } in self.members.wanted.values() {
            let membership = self.raft.membership();
            let change = match is_added {
                true if membership.voters.contains(node) || membership.promote.contains(node) => {
                    continue;
                }
                true => Change::Add(*node),
                false if membership.contains(*node) => Change::Remove(*node),
                false => continue,
            };
            // An error means that another change is in progress, or that the change is impossible
            // at present. The next check tries again.
            if self.raft.change_membership(self.now, change).is_ok() {
                break;
            }
        }
    }

    /// Reports [`Event::Removed`] if more than half of the other members no longer list this node.
    pub(super) fn check_removal(&mut self) {
        let own = self.config.node;
        let membership = self.raft.membership();
        let silent_for = self.now.saturating_duration_since(self.led_at);
        let is_led =
            self.is_leader() || silent_for < SILENT_TIMEOUTS * self.config.election_timeout.end;
        // A node that waits to be added has no members.
        if membership.is_empty() || (is_led && membership.contains(own)) {
            self.members.doubted_after = None;
            return;
        }
        let after = *self.members.doubted_after.get_or_insert(self.probes.number);
        let replies = self.other_members().filter_map(|node| self.peer_after(node, after));
        let without_own = replies.filter(|peer| peer.has_entries() && !peer.lists(own)).count();
        if 2 * without_own > self.other_members().count() {
            self.members.doubted_after = None;
            self.notify(Event::Removed);
        }
    }

    /// Answers the callers whose changes are complete, replaced or impossible.
    fn end_changes(&mut self) {
        let membership = self.raft.membership();
        let Members { wanted, open, .. } = &mut self.members;
        open.retain(|(request, member)| {
            let request = *request;
            let is_complete = match member.is_added {
                true => membership.voters.contains(&member.node),
                false => !membership.contains(member.node),
            };
            let is_replaced =
                wanted.get(&member.node).is_none_or(|it| it.is_added != member.is_added);
            let is_impossible =
                !member.is_added && membership.voters.iter().all(|it| *it == member.node);
            let delivery = if is_complete || is_replaced {
                Delivery::Changed { request }
            } else if is_impossible {
                // It is removed as soon as there is another voter.
                Delivery::Ended { request, error: WriteError::Unknown }
            } else {
                return true;
            };
            self.outputs.push_back(Output::Deliver(delivery));
            false
        });
    }

    /// Stops dialing removed nodes, whose machines may serve another cluster by now. A removed node
    /// dials the members itself, unless it runs an older version.
    fn forget_removed(&mut self) {
        if !self.identity.as_ref().is_some_and(Identity::is_random) {
            return;
        }
        let Members { wanted, addresses, moved, .. } = &mut self.members;
        for Member { node, is_added, .. } in wanted.values() {
            let is_gone = !is_added && !self.raft.membership().contains(*node);
            if is_gone && addresses.remove(node).is_some() {
                moved.insert(*node);
            }
        }
    }
}

/// After so many election timeouts without a leader, a node asks whether it was removed.
const SILENT_TIMEOUTS: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::header::Label;

    #[test]
    fn the_newest_address_counts_after_a_restart() {
        let member =
            |address: &str| Member { node: NodeId(2), is_added: true, address: address.to_owned() };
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
