//! The ids, votes and decisions of atomic commit protocols.

use std::fmt;
use std::str::FromStr;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

use crate::wire::take_version;

/// Identifies a transaction in a cluster.
///
/// It is printed as `n1.3.17`: the coordinator n1, in its generation 3, has begun its transaction
/// 17. The [`Wire`] format is the version 1 as one byte, and the three fields as varints.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct TransactionId {
    /// The node that began the transaction, and decides it.
    pub coordinator: NodeId,
    /// The generation of the coordinator, which rises by one each time that node starts. The first
    /// value depends on the log: see [`Config::seed`](crate::two_phase::Config::seed).
    #[cfg_attr(feature = "serde", serde(rename = "start"))]
    pub generation: u64,
    /// The position among the transactions of that generation, from 1.
    pub number: u64,
}

/// The answer of a participant to its work.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Vote {
    /// The participant promises that it can apply the work, and keeps its locks until the decision.
    /// The bytes are the redo: they come back with `Commit`, also after a restart.
    Yes(Bytes),
    /// The participant refuses, and gets no decision. The transaction aborts, unless this vote is
    /// lost and the participant answers a repeated `Prepare` otherwise.
    No,
    /// The participant has changed nothing, and gets no decision. If it releases read locks
    /// now, the transaction as a whole is no longer serializable.
    ReadOnly,
}

/// The end of a transaction.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "the protocol has no other decisions")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Decision {
    /// No participant applies its work.
    Abort,
    /// All participants apply their work.
    Commit,
}

impl TransactionId {
    /// Appends the value without a version, as a field of a larger format.
    pub(crate) fn put_bare(&self, out: &mut BytesMut) {
        self.coordinator.encode(out);
        varint::put(self.generation, out);
        varint::put(self.number, out);
    }

    pub(crate) fn take_bare(input: &mut Bytes) -> Result<Self, DecodeError> {
        let coordinator = NodeId::decode(input)?;
        let generation = varint::take("start", input)?;
        let number = varint::take("number", input)?;
        Ok(Self { coordinator, generation, number })
    }
}

impl Wire for TransactionId {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        self.put_bare(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        Self::take_bare(input)
    }
}

impl Wire for Decision {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Abort => 0,
            Self::Commit => 1,
        });
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Abort),
            1 => Ok(Self::Commit),
            found => Err(DecodeError::UnknownKind { field: "Decision", found }),
        }
    }
}

impl fmt::Debug for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Reads the printed form, as an operator types it.
impl FromStr for TransactionId {
    type Err = DecodeError;

    fn from_str(text: &str) -> Result<Self, DecodeError> {
        let numbers = text.trim().strip_prefix('n').and_then(|numbers| {
            numbers.splitn(3, '.').map(|it| it.parse().ok()).collect::<Option<Vec<u64>>>()
        });
        match numbers.as_deref() {
            Some(&[node, generation, number]) => {
                Ok(Self { coordinator: NodeId(node), generation, number })
            }
            _ => Err(DecodeError::Mismatch { field: "transaction id, such as n1.3.17" }),
        }
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.coordinator, self.generation, self.number)
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Abort => "Abort",
            Self::Commit => "Commit",
        })
    }
}
