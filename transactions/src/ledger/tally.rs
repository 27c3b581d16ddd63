//! The votes for one transaction, by which its caller learns the reason of an abort.

use quorate_core::NodeId;

use super::TransactError;

pub(super) struct Tally {
    /// The participants whose consent has not arrived in a message.
    silent: Vec<NodeId>,
    refuser: Option<NodeId>,
}

impl Tally {
    pub(super) fn new(participants: impl Iterator<Item = NodeId>) -> Self {
        Self { silent: participants.collect(), refuser: None }
    }

    pub(super) fn note_consent(&mut self, node: NodeId) {
        self.silent.retain(|silent| *silent != node);
    }

    pub(super) const fn note_refusal(&mut self, node: NodeId) {
        self.refuser = Some(node);
    }

    /// Returns why `coordinator` has aborted the transaction.
    pub(super) fn failure(&self, coordinator: NodeId) -> TransactError {
        if let Some(node) = self.refuser {
            return TransactError::VotedNo { node };
        }
        // The vote of the coordinator is no message. It is late only if its disk is slow.
        let peer = self.silent.iter().copied().find(|node| *node != coordinator);
        TransactError::VoteMissing { node: peer.unwrap_or(coordinator) }
    }
}
