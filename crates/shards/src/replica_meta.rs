//! The state of a replica, without the data of its keys and its deduplication table.

use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Index, LogId};
use quorate_partitioning::range_map::KeyRange;

use crate::descriptor::Descriptor;
use crate::halt::{Cause, Halt, Position, Skip};
use crate::merge::MergeState;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ReplicaMeta {
    pub(crate) number: u32,
    pub(crate) descriptor: Descriptor,
    pub(crate) applied: LogId,
    /// Set between `Split` and `SplitDone`.
    pub(crate) split: Option<PendingSplit>,
    /// The greatest cluster time in its entries.
    pub(crate) time: u64,
    /// The oldest snapshot that the rows of transactions serve. It only rises.
    pub(crate) horizon: u64,
    /// The prefix of its data in the store. The halves of a split share one; a copy gets a new one.
    pub(crate) space: u32,
    /// The last measured size, and everything that was written since.
    pub(crate) bytes: u64,
    /// Set if the replica began with data, at the bootstrap or by a split.
    pub(crate) birth: Option<Birth>,

    // The following fields are the *extension*, which is stored apart. Stores of 0.1.1 have none.
    pub(crate) merge: Option<MergeState>,
    pub(crate) halt: Option<Halt>,
    /// The last writes that this replica has left out, oldest first.
    pub(crate) skips: Vec<Skip>,
    /// The number of writes in the history of its data that operators have skipped. Copies and
    /// children inherit it, so a lower number at the same entry shows that one was applied.
    pub(crate) skip_count: u64,
    /// The number that its last check has compared.
    pub(crate) checked_skip_count: u64,
    /// The first write after its last copy.
    pub(crate) copied_until: Position,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PendingSplit {
    pub(crate) child: u32,
    /// The entry of the split, after which the log of the child begins.
    pub(crate) index: Index,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Birth {
    /// The entry before its log.
    pub(crate) last: LogId,
    pub(crate) voters: Vec<ReplicaId>,
}

impl ReplicaMeta {
    /// Returns whether commands and queries for `key` belong to this replica.
    pub(crate) fn serves(&self, key: &[u8]) -> bool {
        self.descriptor.contains(key) && !self.is_frozen()
    }

    pub(crate) const fn is_frozen(&self) -> bool {
        matches!(self.merge, Some(MergeState::Frozen { .. }))
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.halt.as_ref().is_some_and(|halt| halt.cause == Cause::Diverged)
    }

    /// Returns its keys, with those that it is absorbing.
    pub(crate) fn stored_keys(&self) -> KeyRange {
        let mut keys = self.descriptor.keys.clone();
        if let Some(MergeState::Absorbing { end, .. }) = &self.merge {
            keys.end.clone_from(end);
        }
        keys
    }

    /// Returns the first write that it has not applied.
    pub(crate) const fn next_write(&self) -> Position {
        match &self.halt {
            Some(halt) => halt.at,
            None => Position { index: Index(self.applied.index.0.saturating_add(1)), write: 0 },
        }
    }
}
