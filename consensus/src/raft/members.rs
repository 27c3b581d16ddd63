//! Changes of members, and the memberships in the log.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_core::{Instant, NodeId};

use super::progress::Progress;
use super::{Event, Raft, State};
use crate::membership::{Change, ChangeError, Electorate};
use crate::{Index, Membership, Payload, Quorum as _, Tally};

/// The memberships of a log.
///
/// # Invariants
///
/// - `known` is sorted by index, and never empty. The first membership is that of the newest
///   snapshot, or an older one.
/// - `electorate` belongs to the last membership. It is `None` if this membership has no quorum, as
///   in a node that waits to be added.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Memberships {
    known: VecDeque<(Index, Arc<Membership>)>,
    electorate: Option<Electorate>,
}

impl Memberships {
    pub(super) fn new(index: Index, membership: Arc<Membership>) -> Self {
        let electorate = membership.electorate().ok();
        Self { known: VecDeque::from([(index, membership)]), electorate }
    }

    /// Returns the current membership.
    pub(super) fn current(&self) -> &Arc<Membership> {
        &self.known[self.known.len() - 1].1
    }

    /// Returns the index of the current membership in the log.
    pub(super) fn index(&self) -> Index {
        self.known[self.known.len() - 1].0
    }

    /// Returns the membership at `index`, if it is still known.
    pub(super) fn at(&self, index: Index) -> Option<&Arc<Membership>> {
        self.known.iter().rfind(|(since, _)| *since <= index).map(|(_, membership)| membership)
    }

    /// Returns the previous membership, if the current one is not committed yet.
    pub(super) fn replaced(&self, commit_index: Index) -> Option<&Arc<Membership>> {
        let before = self.known.len().checked_sub(2)?;
        (commit_index < self.index()).then(|| &self.known[before].1)
    }

    pub(super) fn push(&mut self, index: Index, membership: Arc<Membership>) {
        self.electorate = membership.electorate().ok();
        self.known.push_back((index, membership));
        if self.known.len() > KNOWN_MAX {
            self.known.pop_front();
        }
    }

    /// Removes the memberships at `from` and later. Returns whether the current one has changed.
    pub(super) fn truncate(&mut self, from: Index) -> bool {
        let count = self.known.len();
        while self.known.len() > 1 && from <= self.index() {
            self.known.pop_back();
        }
        let is_another = self.known.len() < count;
        if is_another {
            self.electorate = self.current().electorate().ok();
        }
        is_another
    }

    /// Sets the membership at `index`, where a snapshot ends.
    pub(super) fn rebase(&mut self, index: Index, membership: Arc<Membership>) {
        self.known.retain(|(since, _)| index < *since);
        self.known.push_front((index, membership));
        self.electorate = self.current().electorate().ok();
    }

    /// Drops the memberships that were replaced at or before `index`.
    pub(super) fn forget_before(&mut self, index: Index) {
        while self.known.get(1).is_some_and(|(next, _)| *next <= index) {
            self.known.pop_front();
        }
    }

    /// Returns the greatest index that a write quorum has reached.
    pub(super) fn committed(&self, reached: &dyn Fn(NodeId) -> Index) -> Index {
        self.electorate.as_ref().map_or(Index::ZERO, |it| it.committed(reached))
    }

    pub(super) fn tally(&self, vote: &dyn Fn(NodeId) -> Option<bool>) -> Tally {
        self.electorate.as_ref().map_or(Tally::Lost, |it| it.tally(vote))
    }

    /// Returns whether `node` is the only voter.
    pub(super) fn is_only_voter(&self, node: NodeId) -> bool {
        self.electorate.as_ref().is_some_and(|it| it.voters() == [node])
    }
}

impl Raft {
    /// Changes the members of the cluster. Returns the index of the change in the log.
    ///
    /// The change takes effect at once, as [`Event::MembershipChanged`] reports, and is complete
    /// once [`Event::MembershipCommitted`] reports it. A joint state ends by itself, or by
    /// [`leave_joint`](Self::leave_joint) if the change is [`explicit`](Change::explicit).
    ///
    /// A membership takes effect as soon as it is in a node's log, even before it is committed. If
    /// its entry is truncated, the previous membership takes effect again (Raft, section 6). Only
    /// one change is in progress at a time, and none before the leader has committed an entry of
    /// its term (thesis, section 4.1, and its erratum).
    ///
    /// # Errors
    ///
    /// [`ChangeError`] if the change is not possible. Nothing is then changed.
    pub fn change_membership(
        &mut self,
        now: Instant,
        change: Change,
    ) -> Result<Index, ChangeError> {
        self.observe(now);
        self.check_change()?;
        let before = self.memberships.current();
        if before.is_joint() {
            return Err(ChangeError::InFlight { since: self.memberships.index() });
        }
        let after = change.apply(before)?;
        self.config.check_zones(&after)?;
        let new = after.voters.difference(&before.voters);
        let lagging = new.filter(|node| !self.is_caught_up(**node));
        if let Some(lag) = lagging.map(|node| self.lag_of(*node)).max() {
            return Err(ChangeError::NotCaughtUp { lag });
        }
        if self.depends_on_unproven_voters(&after) {
            return Err(ChangeError::NotCaughtUp { lag: u64::MAX });
        }
        Ok(self.append_membership(after))
    }

    /// Leaves the joint state of an [`explicit`](Change::explicit) change.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], in particular [`Unchanged`](ChangeError::Unchanged) if there is no joint
    /// state.
    pub fn leave_joint(&mut self, now: Instant) -> Result<Index, ChangeError> {
        self.observe(now);
        self.check_change()?;
        let current = self.memberships.current();
        if !current.is_joint() {
            return Err(ChangeError::Unchanged);
        }
        let settled = current.settled();
        self.config.check_zones(&settled)?;
        Ok(self.append_membership(settled))
    }

    /// Returns the current members according to the log of this node. They may not be committed
    /// yet.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        self.memberships.current()
    }

    /// Checks whether this node can change the members now.
    fn check_change(&self) -> Result<(), ChangeError> {
        let Some(lead) = self.lead() else {
            return Err(ChangeError::NotLeader { leader: self.leader });
        };
        if self.commit_index < lead.first_index {
            return Err(ChangeError::NotReady);
        }
        let since = self.memberships.index();
        if self.commit_index < since {
            return Err(ChangeError::InFlight { since });
        }
        Ok(())
    }

    /// Returns whether `node` has enough entries to become a voter.
    fn is_caught_up(&self, node: NodeId) -> bool {
        // A node that has lost its log does not vote until a leader has rebuilt it. If the
        // majority needed it before that, no leader could be elected again.
        let peer = self.lead().and_then(|lead| lead.peers.get(&node));
        let is_refilled = peer.is_none_or(|peer| peer.rebuild_to <= peer.match_index);
        is_refilled && self.lag_of(node) <= self.config.promote_max_lag
    }

    /// Returns the number of entries that `node` lacks, or [`u64::MAX`] if this node does not know
    /// it.
    fn lag_of(&self, node: NodeId) -> u64 {
        let Some(lead) = self.lead() else { return u64::MAX };
        if node == self.config.id {
            return 0;
        }
        let heard = |peer: &Progress| {
            self.now.saturating_duration_since(peer.heard_at) < self.config.election_timeout.start
        };
        let peer = lead.peers.get(&node).filter(|peer| heard(peer));
        // Before the first acknowledgement, the log of the node is unknown.
        let peer = peer.filter(|peer| Index::ZERO < peer.match_index);
        peer.map_or(u64::MAX, |peer| peer.match_index.distance_to(self.log.last_index()))
    }

    fn append_membership(&mut self, membership: Membership) -> Index {
        let membership = Arc::new(membership);
        self.append(Payload::Membership(Arc::clone(&membership)));
        let index = self.log.last_index();
        self.take_membership(index, membership);
        // Leases, and the replies of added nodes, count from this round on.
        self.start_round();
        // If this node is now the only voter, the round is confirmed already.
        self.confirm_rounds();
        index
    }

    /// Handles a membership that was appended to the log at `index`.
    pub(super) fn take_membership(&mut self, index: Index, membership: Arc<Membership>) {
        self.memberships.push(index, membership);
        self.handle_membership();
    }

    /// Handles a change of the current membership.
    pub(super) fn handle_membership(&mut self) {
        let index = self.memberships.index();
        let id = self.config.id;
        let now = self.now;
        self.outputs.event(Event::MembershipChanged { index });
        let next_index = self.log.last_index();
        let current = Arc::clone(self.memberships.current());
        if let Some(lead) = self.lead_mut() {
            for node in current.nodes().filter(|node| *node != id) {
                let is_witness = current.witnesses.contains(&node);
                // A node that was removed may return with an empty disk, so its progress is not
                // reused.
                if let Some(peer) = lead.peers.get_mut(&node).filter(|it| it.leaves_at.is_none()) {
                    (peer.is_witness, peer.leaves_at) = (is_witness, None);
                    continue;
                }
                let mut peer = Progress::new(next_index, now, is_witness);
                peer.first_round = lead.rounds.newest() + 1;
                lead.peers.insert(node, peer);
            }
            // Voters that confirmed this leader under the old membership may vote for others under
            // the new one, so earlier rounds give no lease.
            lead.lease_round = lead.rounds.newest() + 1;
        }
    }

    /// Continues after a committed change: leaves a joint state, or steps down if this leader was
    /// removed.
    pub(super) fn handle_membership_committed(&mut self) {
        let id = self.config.id;
        let now = self.now;
        let leaves_at = now + self.config.election_timeout.end;
        let current = Arc::clone(self.memberships.current());
        let Some(lead) = self.lead_mut() else { return };
        for (_, peer) in lead.peers.iter_mut().filter(|(node, _)| !current.contains(**node)) {
            peer.leaves_at.get_or_insert(leaves_at);
        }
        if current.is_joint() {
            if !current.is_explicit {
                self.append_membership(current.settled());
            }
        } else if !current.may_lead(id) {
            self.retire();
        }
    }

    /// Makes one learner a voter if it is to be promoted and has caught up. The current leader does
    /// this, whichever node began the change.
    pub(super) fn promote(&mut self) {
        let current = self.memberships.current();
        if current.promote.is_empty() || current.is_joint() || self.check_change().is_err() {
            return;
        }
        let is_ready = |node: &&NodeId| self.is_caught_up(**node);
        let Some(&node) = current.promote.iter().find(is_ready) else { return };
        if let Ok(after) = Change::Promote(node).apply(current) {
            self.append_membership(after);
        }
    }

    /// Returns whether this node may lead, according to its log and the state of its disk.
    ///
    /// A node whose removal is not committed may still lead. It may be the only one that has the
    /// change, and without it, no node can win that lacks entries which this node has (thesis,
    /// section 4.2.2).
    pub(super) fn may_lead(&self) -> bool {
        let replaced = self.memberships.replaced(self.commit_index);
        let mut memberships = replaced.into_iter().chain([self.memberships.current()]);
        let id = self.config.id;
        let is_able = !self.may_lack_entries() && self.can_write();
        is_able && memberships.any(|it| it.may_lead(id))
    }

    /// Returns all voters except this node.
    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        let current = self.memberships.current();
        current.nodes().filter(|it| *it != self.config.id && current.is_voter(*it)).collect()
    }

    /// Steps down after this leader was removed from the cluster or became a learner.
    fn retire(&mut self) {
        if let State::Lead(_) = self.state {
            self.persist_new_entries();
            self.send_appends();
            if let Some(successor) = self.best_successor(&|_| true) {
                self.send(successor, super::Body::TimeoutNow);
            }
            self.follow(None);
        }
    }
}

/// The number of memberships that are kept. A snapshot at an earlier entry is rejected.
const KNOWN_MAX: usize = 64;
