//! The reasons for which a host refuses a write.

use quorate_core::{Certainty, NodeId};
use thiserror::Error;

/// Why a node must not accept a write. Nothing was written, so repeating the write is safe.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[non_exhaustive]
pub enum Refusal {
    /// This node does not serve the partition. Send the write to its owner.
    #[error("this node does not serve the partition")]
    Elsewhere {
        /// The last owner that this node knows. It may be outdated. `None`: look up the owner.
        owner: Option<NodeId>,
    },
    /// The partition is moving. Try again in a moment, at `to`.
    #[error("the partition is moving to {to}: try again in a moment")]
    Moving {
        /// The next owner.
        to: NodeId,
    },
    /// The client knows another epoch than the one that is served. Look up the partition again.
    #[error("this node serves epoch {current}, not epoch {found}")]
    Epoch {
        /// The epoch that this node serves.
        current: u64,
        /// The epoch that the client sent.
        found: u64,
    },
    /// The lease of this node has expired, because it has not heard from the mover for too long.
    /// Look up the partition again: another node may serve it.
    #[error("the lease of this node has expired")]
    NoLease,
    /// This node will serve the partition soon. It waits for the order of the mover, or for its
    /// disk. Try again in a moment.
    #[error("the partition is not served here yet: try again in a moment")]
    NotReady,
}

impl Certainty for Refusal {
    fn is_definite(&self) -> bool {
        true
    }

    /// Returns `true` if the write needs another node or another epoch.
    fn is_permanent(&self) -> bool {
        matches!(self, Self::Elsewhere { .. } | Self::Epoch { .. })
    }
}
