//! Recovery of a node whose disk lost acknowledged entries.
//!
//! See "Lost entries" in `manual.md`.

use quorate_core::NodeId;

use super::{Body, Event, HardState, Raft};
use crate::Index;

impl Raft {
    /// Reports the loss to the leader if it does not know of it yet. `believed` is the last entry
    /// that the leader believes to be durable here.
    pub(super) fn report_loss(&mut self, leader: NodeId, believed: Index) {
        let is_wrong = self.log.last_index() < believed;
        if self.may_lack_entries() && (self.rebuild_to.is_none() || is_wrong) {
            let mut intact = self.log.durable_index();
            if self.distrusts_log() {
                intact = intact.min(self.commit_index.max(self.received));
            }
            self.send(leader, Body::LogLost { from: intact.next() });
        }
    }

    pub(super) fn handle_log_lost(&mut self, from: NodeId, lost: Index) {
        let to = self.log.last_index();
        let Some(peer) = self.accept_reply(from, 0) else { return };
        peer.handle_lost(lost);
        peer.rebuild_to = to;
        self.is_flush_due = true;
        self.send(from, Body::Refill { to });
    }

    pub(super) fn handle_refill(&mut self, from: NodeId, to: Index) {
        if self.leader == Some(from) && self.may_lack_entries() {
            self.rebuild_to.get_or_insert(to);
            self.finish_rebuild();
        } else {
            self.stats.ignored_stale += 1;
        }
    }

    /// Allows this node to vote again if all entries that it had acknowledged are restored.
    pub(super) fn finish_rebuild(&mut self) {
        let Some(to) = self.rebuild_to.filter(|_| self.may_lack_entries()) else { return };
        let is_back = to <= self.log.durable_index() && to <= self.received;
        let term = self.hard_state.term;
        if is_back && self.log.term_at(self.commit_index) == Some(term) {
            self.rebuild_to = None;
            self.doubt = None;
            self.set_hard_state(HardState { is_log_lost: false, ..self.hard_state });
            self.outputs.event(Event::LogRefilled);
        }
    }
}
