//! The ids, votes and decisions of atomic commit protocols.

use std::fmt;

use bytes::Bytes;
use quorate_core::NodeId;

use crate::wire::{display_as_debug, layout, versioned};

/// Identifies a transaction in a cluster. It is printed as `n1.3.17`, and can be stored by `Wire`.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct TransactionId {
    /// The node that began the transaction, and decides it.
    pub coordinator: NodeId,
    /// How often that node had started, from 1.
    pub start: u64,
    /// The position among the transactions of that start, from 1.
    pub number: u64,
}

/// The answer of a participant to its work.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Vote {
    /// The participant promises that it can apply the work, and keeps its locks until the decision.
    /// The bytes are the redo: they come back with `Commit`, also after a restart.
    Yes(Bytes),
    /// The participant refuses, so the transaction aborts. It gets no further delivery.
    No,
    /// The participant has changed nothing, and gets no further delivery. If it releases read locks
    /// now, the transaction as a whole is no longer serializable.
    ReadOnly,
}

/// The end of a transaction.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "the protocol has no other decisions")]
pub enum Decision {
    /// No participant applies its work.
    Abort,
    /// All participants apply their work.
    Commit,
}

layout!(struct TransactionId { coordinator, start, number });
layout!(enum Decision { 0 => Abort, 1 => Commit });
versioned!(TransactionId);
display_as_debug!(TransactionId, Decision);

impl fmt::Debug for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.coordinator, self.start, self.number)
    }
}
