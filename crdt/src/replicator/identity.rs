//! Chooses the id under which a node writes. See "Restarts and backups" at [`Replicator`].
//!
//! A restarted node cannot trust the id in its log until its peers have confirmed that the log has
//! all changes made under that id. A *generation* is one run of a node, from start to stop.

use quorate_core::{NodeId, Wire};

use super::round::Round;
use super::{Event, Replicator};
use crate::dots::{self, Context, Dot};
use crate::encoding::hash_of;
use crate::{Crdt, Delta, ReplicaId};

pub(super) enum Identity {
    /// No other process has used the current id.
    Confirmed,
    /// The node has restarted, and waits to learn from its peers whether its log is complete.
    Unconfirmed(Check),
    /// A second process uses the current id.
    Lost,
}

/// The check whether the node can return to the id in its log.
pub(super) struct Check {
    /// The id in the log.
    logged_id: ReplicaId,
    /// Whether the log lacks changes of `logged_id`, or another node has the same id.
    is_used_elsewhere: bool,
    round: Round,
}

impl Identity {
    pub(super) fn note_answer(&mut self, from: NodeId, question: u64, extra: &Context) {
        if let Self::Unconfirmed(check) = self {
            check.round.note_answer(from, question, extra);
        }
    }

    /// Waits for another answer of a peer that was restarted, because it may have lost changes.
    pub(super) fn forget_answer(&mut self, peer: NodeId) {
        if let Self::Unconfirmed(check) = self {
            check.round.forget_answer(peer);
        }
    }

    /// Notes that the `new` dots have come from a peer.
    pub(super) fn note_merged(&mut self, new: &Context) {
        // A peer had a change under the logged id that the log lacked.
        if let Self::Unconfirmed(check) = self
            && dots::last(new, check.logged_id) > 0
        {
            check.is_used_elsewhere = true;
        }
    }

    pub(super) const fn is_lost(&self) -> bool {
        matches!(self, Self::Lost)
    }

    pub(super) const fn is_confirmed(&self) -> bool {
        matches!(self, Self::Confirmed)
    }

    /// Returns whether `id` is that of the log, under which the node must not write yet.
    pub(super) fn is_unconfirmed(&self, id: ReplicaId) -> bool {
        matches!(self, Self::Unconfirmed(check) if check.logged_id == id)
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Begins with the id in the log, or with a new one.
    pub(super) fn begin_identity(&mut self, logged_id: Option<ReplicaId>) {
        if let Some(logged_id) = logged_id {
            let check = Check { logged_id, is_used_elsewhere: false, round: Round::default() };
            self.identity = Identity::Unconfirmed(check);
        } else {
            // The log is empty, or a copy of that of another node.
            let id = self.draw_id();
            self.value.store_mut().set_ids(vec![id]);
            self.write_as(id);
        }
    }

    /// Writes as `id` from now on.
    pub(super) fn write_as(&mut self, id: ReplicaId) {
        self.value.store_mut().set_id(id);
        self.persist_ids();
        self.outputs.event(Event::Renewed { id });
        // The other peers learn of it with the first question.
        for peer in self.peers.values_mut().filter(|peer| peer.view.is_some()) {
            peer.schedule_report(self.now + self.config.sync_interval);
        }
    }

    /// Gives up the current id, because another writer has used it.
    pub(super) fn switch_to_new_id(&mut self) {
        if let Identity::Unconfirmed(check) = &mut self.identity
            && check.logged_id == self.value.store().id()
        {
            check.is_used_elsewhere = true;
        }
        let id = self.draw_id();
        self.write_as(id);
    }

    /// Returns an id that no known change uses. The time is mixed in, because an application that
    /// reuses its seed would otherwise draw the same ids at each start.
    pub(super) fn draw_id(&mut self) -> ReplicaId {
        loop {
            let id = ReplicaId(hash_of(&[self.random.next_u64(), self.now.as_nanos()]));
            let store = self.value.store();
            let mut views = self.peers.values().filter_map(|peer| peer.view.as_ref());
            let is_used = store.is_own(id)
                || store.last_counter(id) > 0
                || views.any(|view| dots::last(&view.extra, id) > 0);
            if !is_used {
                return id;
            }
        }
    }

    /// Checks that a peer knows of no other writer with the id of this node. Returns `false` if a
    /// second process writes under it. `is_first` is set for the first report of the peer.
    pub(super) fn check_report(&mut self, from: NodeId, is_first: bool) -> bool {
        let id = self.value.store().id();
        let Some(peer) = self.peers.get(&from) else { return true };
        if let Identity::Unconfirmed(check) = &mut self.identity
            && peer.replica == Some(check.logged_id)
        {
            check.is_used_elsewhere = true;
        }

        // This generation has not written under the logged id, so there is no conflict yet.
        if self.identity.is_unconfirmed(id) {
            return true;
        }

        let has_more = peer.view.as_ref().is_some_and(|view| self.is_beyond_own(&view.extra));
        if peer.replica == Some(id) || (has_more && is_first) {
            // The peer or a former generation has drawn the same id from the same seed.
            self.switch_to_new_id();
        } else if has_more {
            // Changes under this id have appeared since the first report: another process runs.
            self.lose_identity();
        }
        !self.identity.is_lost()
    }

    /// Checks the dots of a delta. Returns `false` if a second process writes under the current id.
    pub(super) fn check_changes(&mut self, dots: &Context) -> bool {
        let id = self.value.store().id();
        if !self.identity.is_unconfirmed(id) && self.is_beyond_own(dots) {
            self.lose_identity();
        }
        !self.identity.is_lost()
    }

    pub(super) fn lose_identity(&mut self) {
        self.identity = Identity::Lost;
        self.outputs.event(Event::IdentityLost);
    }

    /// Ends the check of the log, once this node has everything that its peers had.
    pub(super) fn check_identity(&mut self) {
        let Identity::Unconfirmed(check) = &self.identity else { return };
        // Without peers, nobody can say whether the log is complete.
        let store = self.value.store();
        if self.peers.is_empty() || !check.round.is_over(self.peers.keys().copied(), store.seen()) {
            return;
        }

        let Check { logged_id, is_used_elsewhere, .. } = *check;
        let has_logged_id = store.id() == logged_id;
        self.identity = Identity::Confirmed;
        self.is_log_confirmed = true;
        if !is_used_elsewhere {
            // The log is complete. The node continues under the logged id, after a gap.
            if !has_logged_id {
                self.write_as(logged_id);
            }
            self.close_old_gaps();
            let gap = 1 + hash_of(&[self.random.next_u64(), self.now.as_nanos()]) % GAP_MAX;
            self.value.store_mut().skip_counters(gap);
        } else if has_logged_id {
            // The logged id is unsafe, and no early write has replaced it yet.
            self.switch_to_new_id();
        }
        self.plan_collection();
    }

    /// Allows spending once this node has caught up with a peer.
    pub(super) fn confirm_log(&mut self) {
        if matches!(&self.identity, Identity::Unconfirmed(check) if check.is_used_elsewhere) {
            // The log is an old copy, and any other peer may have further spendings that it lacks.
            self.is_log_confirmed = false;
        } else if self.peers.is_empty() || self.peers.values().any(|peer| !peer.may_be_ahead()) {
            self.is_log_confirmed = true;
        }
    }

    /// Marks the oldest gaps of the current id as seen, so that digests stop growing.
    fn close_old_gaps(&mut self) {
        let store = self.value.store();
        let own = dots::written_by(store.id(), store.seen());
        let range_starts: Vec<u64> = own.ranges().map(|(_, range)| *range.start()).collect();
        if range_starts.len() > 2 * GAPS_KEPT {
            // The last `GAPS_KEPT` gaps come after this counter.
            let last_closed = range_starts[range_starts.len() - 1 - GAPS_KEPT];
            let closed = dots::up_to(store.id(), last_closed);
            // Only a change that adds entries can be refused, and this one adds none.
            _ = self.write_atomically(|value| value.store_mut().see(&closed));
        }
    }

    /// Returns whether `dots` has a change under the current id that this node has yet to make.
    fn is_beyond_own(&self, dots: &Context) -> bool {
        let Dot { by, counter: next } = self.value.store().next_dot();
        dots::last(dots, by) >= next
    }
}

/// The longest gap. Two directories that write n changes each share a dot with a chance of n in
/// two billion.
const GAP_MAX: u64 = 1 << 32;

/// The number of gaps that stay open, one for each generation. If an older directory returns, its
/// dots count as seen, and only the comparison of the content repairs the copies.
const GAPS_KEPT: usize = 8;
