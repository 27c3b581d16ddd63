//! Detects a storage that was emptied or rolled back, although it reports no error.
//!
//! These rules apply only with `detects_amnesia`. See "Forgotten entries" in `manual.md`.

use quorate_core::NodeId;

use super::{Body, Event, HardState, Message, Raft};
use crate::{Index, LogId, Membership, Quorum as _, Term};

impl Raft {
    /// Marks the log as lost if `body` shows that this node may have acknowledged entries that it
    /// lacks. `body` must not be from an earlier term.
    pub(super) fn check_for_amnesia(&mut self, body: &Body, is_later_term: bool) {
        if !self.detects_amnesia || self.hard_state.is_log_lost {
            return;
        }

        let is_rolled_back = match body {
            Body::Heartbeat { matched, .. } => self.has_forgotten(*matched, is_later_term),
            _ => false,
        };
        let has_cluster_begun = match body {
            Body::Heartbeat { .. } | Body::Append { .. } | Body::Install { .. } => true,
            Body::VoteRequest { last, .. } => last.index > Index::ZERO,
            _ => false,
        };

        if is_rolled_back || (has_cluster_begun && self.is_blank()) {
            self.set_hard_state(HardState { is_log_lost: true, ..self.hard_state });
            self.outputs.event(Event::LogLost { from: self.commit_index.next() });
        }
    }

    /// Reports a fork if `message` shows that its sender, a leader, lacks an entry that is
    /// committed here. Returns whether it does.
    pub(super) fn check_for_fork(&mut self, leader: NodeId, message: &Message) -> bool {
        if !self.detects_amnesia {
            return false;
        }
        let Some(term) = self.log.term_at(self.commit_index) else { return false };

        let entry = LogId { term, index: self.commit_index };
        let has_forked = message.leader_lacks(entry);
        if has_forked {
            self.outputs.event(Event::Forked { entry, leader });
        }
        has_forked
    }

    /// Returns whether to drop `body`. Call it after `check_for_amnesia`.
    pub(super) fn ignores_for_amnesia(&self, body: &Body) -> bool {
        if self.is_blank() {
            // A blank node takes its first term only in an election among empty logs. If the
            // candidate has entries, `check_for_amnesia` has already marked the log as lost.
            return !matches!(body, Body::VoteRequest { .. } | Body::Vote { granted: true, .. });
        }

        // Drop entries until `Refill` arrives. Otherwise, the leader gets acknowledgements before
        // it learns of the loss, and may promote this node although it cannot vote.
        let has_entries = matches!(body, Body::Append { .. } | Body::Install { .. });
        has_entries && self.distrusts_log() && self.rebuild_to.is_none()
    }

    /// Returns whether the node is either new, or has lost its whole storage and does not know it.
    pub(super) fn is_blank(&self) -> bool {
        self.detects_amnesia && self.hard_state.term == Term(0) && !self.hard_state.is_log_lost
    }

    /// Returns whether the storage may be a restored backup. The leader may have replaced its
    /// uncommitted entries since the backup, and still count them as matching.
    pub(super) const fn distrusts_log(&self) -> bool {
        self.detects_amnesia && self.hard_state.is_log_lost
    }

    /// Returns whether each quorum of `members` needs a node that is being rebuilt, or that has
    /// acknowledged nothing to this leader and may be blank. Such nodes cannot vote, so no leader
    /// could be elected again.
    pub(super) fn depends_on_unproven_voters(&self, members: &Membership) -> bool {
        if !self.detects_amnesia {
            return false;
        }
        let (Some(lead), Ok(electorate)) = (self.lead(), members.electorate()) else {
            return false;
        };

        let acknowledged = |node| match lead.peers.get(&node) {
            _ if node == self.config.id => self.log.last_index(),
            Some(peer) if peer.match_index >= peer.rebuild_to => peer.match_index,
            _ => Index::ZERO,
        };
        let acknowledged_by_quorum = electorate.committed(&acknowledged);
        acknowledged_by_quorum == Index::ZERO
    }

    /// Returns whether this node lacks the entry or the term of its acknowledgement of `matched`.
    fn has_forgotten(&self, matched: LogId, is_later_term: bool) -> bool {
        // A node stores the term of a leader before it acknowledges an entry to that leader.
        let lacks_term = is_later_term && matched.index > Index::ZERO;
        let lacks_entry = matched.index > self.log.last_index();

        // The entries can be compared only if neither node has compacted that index.
        let own_term = self.log.term_at(matched.index);
        let has_other_entry =
            matched.term != Term(0) && own_term.is_some_and(|term| term != matched.term);

        lacks_term || lacks_entry || has_other_entry
    }
}
