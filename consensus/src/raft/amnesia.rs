//! A node whose storage was emptied or rolled back, without any error that shows it.
//!
//! These rules apply only with `notices_amnesia`. See "Forgotten entries" in `manual.md`.

use super::{Body, Event, HardState, Raft};
use crate::{Index, Membership, Quorum as _, Term};

impl Raft {
    /// Marks the log as lost if `body` shows that this node may have acknowledged entries that it
    /// lacks. `body` must not be from an earlier term.
    pub(super) fn notice_amnesia(&mut self, body: &Body, is_later_term: bool) {
        if !self.notices_amnesia || self.hard_state.is_log_lost {
            return;
        }

        // The leader has an acknowledgement for an entry, or in a term, that this node lacks.
        let remembered = if is_later_term { Index::ZERO } else { self.log.last_index() };
        let is_rolled_back =
            matches!(body, Body::Heartbeat { match_index, .. } if remembered < *match_index);
        let has_cluster_begun = match body {
            Body::Heartbeat { .. } | Body::Append { .. } | Body::Install { .. } => true,
            Body::VoteRequest { last, .. } => Index::ZERO < last.index,
            _ => false,
        };

        if is_rolled_back || (has_cluster_begun && self.is_blank()) {
            self.set_hard_state(HardState { is_log_lost: true, ..self.hard_state });
            self.outputs.event(Event::LogLost { from: self.commit_index.next() });
        }
    }

    /// Returns whether to drop `body`. Call it after `notice_amnesia`.
    pub(super) fn is_too_early(&self, body: &Body) -> bool {
        if self.is_blank() {
            // Any other message would give the node a term, without showing whether the cluster has
            // entries. A candidate with entries has just ended the blankness.
            return !matches!(body, Body::VoteRequest { .. } | Body::Vote { granted: true, .. });
        }

        // A leader that got acknowledgements before it knew of the loss could promote this node.
        let has_entries = matches!(body, Body::Append { .. } | Body::Install { .. });
        has_entries && self.distrusts_log() && self.rebuild_to.is_none()
    }

    /// Returns whether the node is either new, or has lost its whole storage and does not know it.
    pub(super) fn is_blank(&self) -> bool {
        self.notices_amnesia && self.hard_state.term == Term(0) && !self.hard_state.is_log_lost
    }

    /// Returns whether the uncommitted entries may be those of an old copy. The leader may have
    /// replaced them, and still believe that they match.
    pub(super) const fn distrusts_log(&self) -> bool {
        self.notices_amnesia && self.hard_state.is_log_lost
    }

    /// Returns whether each quorum of `members` needs a node that has acknowledged nothing to this
    /// leader. If that node is blank, it cannot vote, and no leader could be elected again.
    pub(super) fn depends_on_unknown_nodes(&self, members: &Membership) -> bool {
        let (Some(lead), Ok(electorate)) = (self.lead(), members.electorate()) else {
            return false;
        };
        let acknowledged = |node| match lead.peers.get(&node) {
            _ if node == self.config.id => self.log.last_index(),
            Some(peer) if peer.rebuild_to <= peer.match_index => peer.match_index,
            _ => Index::ZERO,
        };
        self.notices_amnesia && electorate.committed(&acknowledged) == Index::ZERO
    }
}
