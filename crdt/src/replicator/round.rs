//! A question to several peers, which ends when this node has all changes that they had.

use std::collections::BTreeMap;

use quorate_core::NodeId;

use crate::dots::{self, Context};

#[derive(Default)]
pub(super) struct Round {
    /// The number of the question to each peer. Answers to earlier questions do not count. For a
    /// peer without a number, every answer counts.
    first_questions: BTreeMap<NodeId, u64>,
    /// The dots that this node lacked at the first answer of each peer.
    answers: BTreeMap<NodeId, Context>,
}

impl Round {
    pub(super) fn note_question(&mut self, peer: NodeId, question: u64) {
        self.first_questions.insert(peer, question);
    }

    pub(super) fn note_answer(&mut self, peer: NodeId, question: u64, extra: &Context) {
        if self.first_questions.get(&peer).is_none_or(|first| question >= *first) {
            self.answers.entry(peer).or_insert_with(|| extra.clone());
        }
    }

    pub(super) fn forget_answer(&mut self, peer: NodeId) {
        self.answers.remove(&peer);
    }

    /// Returns whether all `peers` have answered, and `seen` has all that they had.
    pub(super) fn is_over(&self, mut peers: impl Iterator<Item = NodeId>, seen: &Context) -> bool {
        peers.all(|peer| self.answers.get(&peer).is_some_and(|extra| dots::is_subset(extra, seen)))
    }
}
