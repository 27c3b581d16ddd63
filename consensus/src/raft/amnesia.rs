//! A node whose storage was emptied or rolled back, without any error that shows it.
//!
//! See "Forgotten entries" in `manual.md`.

use super::{Body, Event, HardState, Raft};
use crate::{Index, Term};

impl Raft {
    /// Marks the log as lost if `body` shows that this node may have acknowledged entries that it
    /// lacks. `body` must not be from an earlier term.
    pub(super) fn notice_amnesia(&mut self, body: &Body) {
        let may_have_forgotten = match body {
            Body::Heartbeat { match_index, .. } if self.log.last_index() < *match_index => true,
            Body::Heartbeat { .. } | Body::Append { .. } | Body::Install { .. } => self.is_blank(),
            Body::VoteRequest { last, .. } => self.is_blank() && Index::ZERO < last.index,
            _ => false,
        };
        if may_have_forgotten && self.notices_amnesia && !self.hard_state.is_log_lost {
            self.set_hard_state(HardState { is_log_lost: true, ..self.hard_state });
            self.outputs.event(Event::LogLost { from: self.log.last_index().next() });
        }
    }

    /// Returns whether a blank node must not take its first term from `body`, which does not tell
    /// whether the cluster has entries.
    pub(super) fn must_stay_blank(&self, body: &Body) -> bool {
        let is_first_election =
            matches!(body, Body::VoteRequest { .. } | Body::Vote { granted: true, .. });
        self.notices_amnesia && self.is_blank() && !is_first_election
    }

    /// Returns whether the node is either new, or has lost its whole storage and does not know it.
    fn is_blank(&self) -> bool {
        self.hard_state.term == Term(0) && !self.hard_state.is_log_lost
    }
}
