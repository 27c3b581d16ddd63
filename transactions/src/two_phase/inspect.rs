//! The private parts that the module `ledger` needs.

use super::log::RECORD_BYTES;
use super::wire::{Body, Message};
use crate::{TransactionId, TwoPhaseCommit};

impl TwoPhaseCommit {
    /// Counts a long redo as several records, so that the next compaction comes sooner.
    pub(crate) const fn count_redo(&mut self, bytes: usize) {
        self.journal.record_count += bytes / RECORD_BYTES;
    }

    /// Returns the number of commits that checkpoints cover, and that of all commits.
    pub(crate) const fn commit_counts(&self) -> std::ops::RangeInclusive<u64> {
        self.counters.applied..=self.counters.commit
    }

    pub(crate) fn coordinated_count(&self) -> usize {
        self.transactions.len()
    }

    /// Returns whether this node coordinates `id`, and lacks a vote or an acknowledgement.
    pub(crate) fn is_coordinating(&self, id: TransactionId) -> bool {
        self.transactions.contains_key(&id)
    }
}

impl Message {
    pub(crate) const fn transaction(&self) -> TransactionId {
        self.id
    }

    pub(crate) const fn is_consent(&self) -> bool {
        matches!(self.body, Body::Yes(_) | Body::RepeatedYes { .. } | Body::ReadOnly)
    }

    pub(crate) const fn is_refusal(&self) -> bool {
        matches!(self.body, Body::No)
    }
}
