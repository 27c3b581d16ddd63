//! The names of replicas.

use std::fmt;

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

/// Identifies one member of one group. An id must never be used for another replica.
///
/// The id contains its node, so a message needs no table to find it. If groups never move, give
/// all replicas of a group the same `number`. A node that gets a group again needs a new one.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_structs, reason = "both fields fill one `NodeId`")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct ReplicaId {
    /// The id of the node that has the replica.
    pub node: u32,
    /// Distinguishes the replicas of that node.
    pub number: u32,
}

impl ReplicaId {
    /// Returns the replica that a [`Raft`](crate::raft::Raft) calls `member`.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "each field is one half")]
    pub const fn of(member: NodeId) -> Self {
        Self { node: member.0 as u32, number: (member.0 >> 32) as u32 }
    }

    /// Returns the id for the configuration and the membership of a [`Raft`](crate::raft::Raft).
    #[must_use]
    pub const fn member(self) -> NodeId {
        NodeId((self.number as u64) << 32 | self.node as u64)
    }

    /// Returns the node, as a transport names it.
    #[must_use]
    pub const fn home(self) -> NodeId {
        NodeId(self.node as u64)
    }
}

/// Reads the form that `Display` writes.
impl std::str::FromStr for ReplicaId {
    type Err = quorate_core::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = Self::Err::expected("a node and a number, such as `n1/7`");
        let (node, number) = text.split_once('/').ok_or(invalid)?;
        let node = quorate_core::parse_id(node, "n").ok_or(invalid)?;
        let number = quorate_core::parse_id(number, "").ok_or(invalid)?;
        Ok(Self { node, number })
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}/{}", self.node, self.number)
    }
}

/// ```text
/// varints: node | number
/// ```
impl Wire for ReplicaId {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.node), out);
        varint::put(u64::from(self.number), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: varint::take_as("node", input)?,
            number: varint::take_as("number", input)?,
        })
    }
}
