//! The commit index, and the delivery of committed entries to the application.
//!
//! See "Commits" in `manual.md`.

use quorate_core::Instant;

use super::log::Batch;
use super::{Answer, Delivery, Raft, Requester, State};
use crate::{Entry, Index};

impl Raft {
    /// Stops the delivery of entries and snapshots until [`resume_deliveries`] is called. Committed
    /// entries stay in the log, so an application that cannot keep up needs no queue for them. Its
    /// node continues to vote, to replicate and to lead. Reads wait if they need later entries.
    ///
    /// One delivery that is already an output may follow. Undelivered entries of a leader count for
    /// [`max_uncommitted_bytes`](super::Config::max_uncommitted_bytes), so at that limit it refuses
    /// proposals.
    ///
    /// [`resume_deliveries`]: Self::resume_deliveries
    pub const fn hold_deliveries(&mut self) {
        self.are_deliveries_held = true;
    }

    /// Continues the deliveries after [`hold_deliveries`](Self::hold_deliveries). Has no effect
    /// otherwise.
    pub fn resume_deliveries(&mut self, now: Instant) {
        self.observe(now);
        self.are_deliveries_held = false;
    }

    /// Changes [`announce_commits`](super::Config::announce_commits) for later commits.
    #[doc(hidden)]
    pub const fn set_announce_commits(&mut self, is_on: bool) {
        self.config.announce_commits = is_on;
    }

    /// Sends the commit index to all followers. Has an effect only in a leader.
    #[doc(hidden)]
    pub fn announce_commit(&mut self) {
        self.start_round();
    }

    /// Commits the entries that are durable on a quorum, and in enough zones. Has an effect only in
    /// a leader.
    pub(super) fn commit(&mut self) {
        let State::Lead(lead) = &self.state else { return };
        if self.commit_index == self.log.last_index() {
            return;
        }
        let own_index = self.log.durable_index();
        let id = self.config.id;
        let reached = |node| {
            let matched = lead.peers.get(&node).map_or(Index::ZERO, |peer| peer.match_index);
            if node == id { own_index } else { matched }
        };
        let index = self.limit_to_zones(self.memberships.committed(&reached), &reached);
        let is_of_this_term = self.log.term_at(index) == Some(self.hard_state.term);
        if is_of_this_term && self.commit_index < index {
            // Reads that wait for the first commit of the term can continue.
            self.is_flush_due |= self.commit_index < lead.first_index || lead.has_backlog;
            self.commit_to(index);
            if self.config.announce_commits && index == self.log.last_index() {
                self.start_round();
            }
        }
    }

    /// Raises the commit index to `index`, which must be in the log of this node.
    pub(super) fn commit_to(&mut self, index: Index) {
        assert!(
            index <= self.log.last_index(),
            "committed {index}, which is after the end of the log"
        );
        let before = self.commit_index;
        if index <= before {
            return;
        }
        self.commit_index = index;
        self.known_committed = self.known_committed.max(index);
        let changed = self.memberships.index();
        // A new leader continues the change of members that it finds in its log.
        let due = self.lead().map_or(changed, |lead| lead.first_index.max(changed));
        if before < changed && changed <= index {
            self.outputs.event(super::Event::MembershipCommitted { index: changed });
        }
        if before < due && due <= index {
            self.handle_membership_committed();
        }
        self.end_quarantine();
    }

    /// Returns whether the application lacks committed entries that are not being fetched already.
    pub(super) const fn has_undelivered(&self) -> bool {
        self.last_queued.0 < self.commit_index.0
            && !self.are_deliveries_held
            && !self.is_fetching_deliveries
            && self.fetch_again_at.is_none()
    }

    /// Delivers the next entries from memory, or fetches them from storage.
    #[inline(never)]
    pub(super) fn deliver_next(&mut self) {
        let from = self.last_queued.next();
        let last = self.commit_index;
        let max_bytes = self.config.max_append_bytes;
        if from <= self.log.start().index {
            self.fetch_snapshot_for_application();
        } else if let Some(batch) = self.log.cached(from, last, max_bytes) {
            self.deliver(batch);
        } else {
            self.is_fetching_deliveries = true;
            let fetch = self.outputs.fetch(self.log.query(from, last, max_bytes));
            self.fetches.insert(fetch, Requester::Application { snapshot: None });
        }
    }

    pub(super) fn handle_fetched_deliveries(
        &mut self,
        snapshot: Option<(crate::LogId, u64)>,
        answer: Answer,
    ) {
        self.is_fetching_deliveries = false;
        if self.are_deliveries_held {
            return; // They are fetched again later.
        }
        match (answer, snapshot) {
            (Answer::Entries(mut entries), None)
                if self.log.holds(self.last_queued.next(), &entries) =>
            {
                entries.retain(|entry| entry.index <= self.commit_index);
                self.deliver(Batch::new(entries));
            }
            (Answer::Snapshot { data, last }, Some(requested)) => {
                self.deliver_snapshot(requested, data, last);
            }
            // The storage has dropped entries that the snapshot contains.
            (Answer::Gone, None) if self.last_queued < self.snapshots.newest.last.index => {
                self.compact_to(self.snapshots.newest.last.index);
            }
            _ => {
                self.stats.ignored_answers += 1;
                self.fetch_again_at = Some(self.now + self.config.heartbeat_interval);
            }
        }
    }

    fn deliver(&mut self, Batch { entries, bytes }: Batch) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        if let State::Lead(lead) = &mut self.state {
            let inherited = entries.iter().take_while(|entry| entry.index < lead.first_index);
            lead.uncommitted_bytes -= bytes - inherited.map(Entry::cost_bytes).sum::<usize>();
        }
        self.last_queued = last;
        self.outputs.deliver(Delivery::Committed(entries));
        self.answer_reads();
        self.count_for_snapshot(bytes);
    }
}

/// Returns the last entry that the application has after `delivery`, if that changes. The
/// application can make a snapshot with this entry once the driver has taken the delivery.
pub(super) fn last_in(delivery: &Delivery) -> Option<Index> {
    match delivery {
        Delivery::Committed(entries) => entries.last().map(|entry| entry.index),
        Delivery::Snapshot { meta, last: true, .. } => Some(meta.last.index),
        Delivery::Snapshot { .. } | Delivery::Read { .. } | Delivery::Transferred { .. } => None,
    }
}
