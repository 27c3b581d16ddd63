//! The size and the health of a range, for operators.

use bytes::Bytes;
use quorate::{Index, NodeId};

use crate::RangeInfo;

/// The size and the health of a range, as its nodes have reported them in the last seconds.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RangeStatus {
    /// Its id, keys and nodes.
    pub range: RangeInfo,
    /// The node that leads it, if one is known.
    pub leader: Option<NodeId>,
    /// The size of its keys and values at the last measurement, if a leader has reported one.
    pub bytes: Option<u64>,
    /// Its recent reads and writes in a second.
    pub load: u64,
    /// The committed entries that its slowest voter lacks. A lag below a second counts as 0.
    pub lag: u64,
    /// The nodes whose replicas are lost, silent or halted, lag, or are being copied.
    pub degraded: Vec<NodeId>,
    /// The replicas that apply no further commands.
    pub halted: Vec<HaltedReplica>,
}

/// A replica that has stopped at a command, or that differs from the others. See
/// [`Shards::skip`](crate::Shards::skip).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct HaltedReplica {
    /// The node of the replica.
    pub node: NodeId,
    /// The first entry that it has not applied.
    pub index: Index,
    /// The key of the command. `None` for a replica that differs.
    pub key: Option<Bytes>,
    /// The cause, with the message of the panic or of the decoder.
    pub reason: String,
}
