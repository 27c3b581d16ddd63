//! The report on its health that each node sends to all others, about once a second.

use quorate_consensus::groups::ReplicaId;

use crate::halt::Halt;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Vitals {
    /// A random number for each start of the node.
    pub(crate) start: u64,
    /// The last start of the receiver that the sender knows. A transport may have queued vitals
    /// for a former one.
    pub(crate) receiver_start: u64,
    pub(crate) program: u64,
    pub(crate) condition: Condition,
    /// Whether it has met a state that its binary cannot decode, since its start.
    pub(crate) has_unreadable_states: bool,
    /// The nodes that it hears directly, and to which it can forward.
    pub(crate) hears: Vec<u32>,
    /// The requests in a second of all ranges that it leads.
    pub(crate) load: u64,
    /// Its own replicas that are behind, and the lagging followers of its leaders. Sorted.
    pub(crate) lags: Vec<Lag>,
    /// Some of its halted replicas.
    pub(crate) halts: Vec<RangeHalt>,
    /// Some of the ranges that it leads. All of them take turns.
    pub(crate) ranges: Vec<RangeUsage>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Condition {
    #[default]
    Working,
    /// A commit of its store, or a call of the user's code, does not end.
    Stalled,
    Stopping,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Lag {
    pub(crate) replica: ReplicaId,
    /// The committed entries that it lacks, or 0 if the number is unknown.
    pub(crate) entries: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RangeHalt {
    pub(crate) range: u32,
    pub(crate) halt: Halt,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct RangeUsage {
    pub(crate) range: u32,
    pub(crate) epoch: u64,
    pub(crate) bytes: u64,
    /// Requests in a second. The figure rises at once, and falls slowly.
    pub(crate) load: u64,
}
