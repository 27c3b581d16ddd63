//! Keeps a node from discarding an entry that it knows to be committed.
//!
//! With intact disks, Raft never asks for that. But a node whose directory was rolled back can help
//! to elect a leader that lacks the entry, if no running peer remembers the later state of that
//! directory. The history has then *forked*, and this node stops in order to preserve its data.

use quorate_consensus::{Entry, LogId, raft};
use quorate_core::NodeId;

use super::{Event, Relay};

impl Relay {
    /// Returns the newest entry that every later leader must have, or the default.
    pub(crate) const fn known_commit(&self) -> LogId {
        self.known_commit
    }

    /// Notes the last one of some committed entries.
    pub(super) fn note_commit(&mut self, entry: &Entry) {
        // An entry of an earlier term binds only the leaders after the one that has committed it.
        if entry.term == self.raft.status().term && entry.index > self.known_commit.index {
            self.known_commit = entry.id();
        }
    }

    /// Stops this node if `message` shows that the log of its `leader` lacks the known commit.
    /// Returns whether it does.
    pub(super) fn check_fork(&mut self, leader: NodeId, message: &raft::Message) -> bool {
        let commit = self.known_commit;
        if message.term < commit.term {
            // The sender was deposed before the commit.
            return false;
        }

        let has_forked = message.leader_lacks(commit);
        if has_forked {
            self.notify(Event::Forked { entry: commit, leader });
        }
        has_forked
    }
}
