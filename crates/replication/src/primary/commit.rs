//! The last known commit of a replica, and the fork that is reported if a primary lacks it.

use std::fmt;

use quorate_clocks::Generation;
use quorate_core::NodeId;

use super::{Index, Position};

/// The two histories that a [forked](super::Role::Forked) replica has found.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Fork {
    /// The last entry that this replica knows to be committed.
    pub committed: Position,
    /// The primary lacks the entries of this replica from this index on, and perhaps earlier ones.
    pub first_missing: Index,
    /// The primary of the other history.
    pub primary: NodeId,
    /// The generation of that primary.
    pub generation: Generation,
    /// The last index of the primary's log when this replica opened its session.
    pub primary_last: Index,
}

/// The last entry of a log that is known to be committed.
#[cfg(feature = "wal")]
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Commit {
    pub(super) position: Position,
    /// The last generation whose primary had the entry. The entry may be discarded only because of
    /// a take-over in a later generation.
    pub(super) confirmed_generation: Generation,
}

impl fmt::Display for Fork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { committed, first_missing, primary, generation, primary_last } = self;
        write!(
            f,
            "the log has two histories: this replica has committed entries up to {committed}, and \
             {primary} lacks them from entry {first_missing} on, but leads generation {generation} \
             with a log up to entry {primary_last}"
        )
    }
}
