//! The ids of writers.

use std::fmt;

use quorate_core::system;

/// Identifies a writer of a value. No two copies may write under the same id, and a copy that was
/// restored from an old file needs a new one.
///
/// In JSON, an id from 2^53 on is a string, because JavaScript would round the number.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[expect(clippy::exhaustive_structs, reason = "made by callers")]
pub struct ReplicaId(
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))] pub u64,
);

impl ReplicaId {
    /// Draws a new id. Values from `default()`, `fork()` and serde do this at their first write.
    ///
    /// # Panics
    ///
    /// Inside a `StateMachine`, where each node would draw another id: see
    /// [`Merged`](crate::Merged). In WebAssembly, if the feature `js` is off.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "simulations give each value an id")]
    pub fn random() -> Self {
        assert!(
            !system::is_replicated(),
            "a write to a CRDT inside a replicated state would get another id on each node: \
             write outside, put the value or its delta into the command, and merge it in `apply`"
        );
        Self(system::random())
    }
}

quorate_core::id_from_str!(ReplicaId, "r");

impl From<u64> for ReplicaId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl From<ReplicaId> for u64 {
    fn from(id: ReplicaId) -> Self {
        id.0
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}
