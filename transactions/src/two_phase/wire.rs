//! The messages and records of two-phase commit, and their binary formats.

use bytes::Bytes;
use quorate_core::NodeId;

use crate::wire::{layout, versioned};
use crate::{Decision, TransactionId};

/// A message between two [`TwoPhaseCommit`](super::TwoPhaseCommit) cores.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message(pub(super) TransactionId, pub(super) Body);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    Prepare(Bytes),
    /// The vote of this branch, which also asks for the decision.
    Yes(u64),
    No,
    ReadOnly,
    /// The decision for this branch, or the abort of [`ANY_BRANCH`].
    Decide(u64, Decision),
    Acknowledge,
    /// An acknowledgement from a participant at which an operator has decided otherwise.
    Mixed,
}

/// A record of a [`TwoPhaseCommit`](super::TwoPhaseCommit).
///
/// It begins with the start of the node that wrote it, so that recovery can skip the late records
/// of a core that was replaced.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record(pub(super) u64, pub(super) Entry);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// The first record of each start and of each checkpoint.
    Started(NodeId, Counters),
    /// The participants that have voted yes, and their branches.
    Committed(TransactionId, Vec<NodeId>, Vec<u64>),
    Ended(Vec<TransactionId>),
    /// The new state of a branch, and the number of the commit that it causes, or 0.
    Branch(TransactionId, Branch, u64),
}

/// Branches and commits of a participant are numbered from 1, across all its starts.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Counters {
    pub(super) branch: u64,
    pub(super) commit: u64,
    /// The last commit that the application has made durable.
    pub(super) applied: u64,
}

/// The part of a participant in a transaction.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Branch {
    /// The number of the yes vote at this node, or 0 before the vote.
    pub(super) number: u64,
    pub(super) phase: Phase,
    /// The work until the vote, and then the redo until the decision.
    pub(super) redo: Bytes,
}

/// The phases of a branch. It never returns to a lesser one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Phase {
    Working,
    Prepared,
    /// An operator has decided. The participant still asks, to compare the two decisions.
    Resolved(Decision),
    /// The operator has decided this, and the coordinator the opposite.
    Mixed(Decision),
    Decided(Decision),
    /// The decision of the operator is confirmed or forgotten.
    Forgotten(Decision),
}

layout!(struct Message { 0, 1 });
layout!(enum Body {
    1 => Prepare(work), 2 => Yes(branch), 3 => No, 4 => ReadOnly,
    5 => Decide(branch, decision), 6 => Acknowledge, 7 => Mixed
});
layout!(struct Record { 0, 1 });
layout!(enum Entry {
    1 => Started(node, counters), 2 => Committed(id, nodes, branches),
    3 => Ended(ids), 4 => Branch(id, branch, commit)
});
layout!(struct Counters { branch, commit, applied });
layout!(struct Branch { number, phase, redo });
layout!(enum Phase {
    0 => Working, 1 => Prepared, 2 => Resolved(decision), 3 => Mixed(decision),
    4 => Decided(decision), 5 => Forgotten(decision)
});
versioned!(Message);
versioned!(Record);

/// The branch in the abort of a whole transaction.
pub(super) const ANY_BRANCH: u64 = 0;
