//! Keeps a replica from discarding an entry that it knows to be committed.
//!
//! Raft never asks for that. But an old copy of a directory can help to elect a leader that lacks
//! the entry, while no node that remembers the later state of that directory is running.

use quorate::StopError;
use quorate_consensus::{LogId, raft};
use quorate_core::NodeId;

use super::{Action, Relay};

impl Relay {
    /// Stops this node if `message` shows that the log of `leader` lacks a committed entry of the
    /// replica `number`. Returns whether the node stops.
    pub(super) fn check_fork(
        &mut self,
        leader: NodeId,
        number: u32,
        message: &raft::Message,
    ) -> bool {
        let Some(entry) = self.required_commit(number, message) else { return false };
        let has_forked = message.leader_lacks(entry);
        if has_forked {
            self.actions.push_back(Action::Stop(StopError::Forked { entry, leader }));
        }
        has_forked
    }

    /// Returns a committed entry that the sender of `message` must have if it leads.
    fn required_commit(&self, number: u32, message: &raft::Message) -> Option<LogId> {
        let raft = self.raft(number)?;
        let status = raft.status();
        if message.term < status.term {
            // The sender may have been deposed before the commit.
            return None;
        }

        // After a restart, only the store knows which entries are committed.
        let stored = self.replicas.get(&number)?.meta.applied;
        if stored.index > status.commit_index {
            return Some(stored).filter(|stored| stored.term <= status.term);
        }
        Some(LogId { index: status.commit_index, term: raft.term_at(status.commit_index)? })
    }
}
