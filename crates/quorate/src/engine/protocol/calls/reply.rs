//! The reply of a node to a call. Its status in `rpc` is 128.
//!
//! ```text
//! reply    u64 node | u64 cluster, or 0 | option of the leader | u8 kind | body
//!
//! kind        body
//! 0 refusal   as in `refusal.rs`
//! 1 done
//! 2 stamp     u64 index | u64 size of the longest command
//! 3 written   u64 index | varint count | u8 0 unknown, or u8 1 and `Bytes`, or u8 2 ask again, ..
//!             a node that has taken only the first writes of the batch has only their outcomes
//! 4 stale     u64 index
//! 5 value     u64 index | `Bytes`
//! 6 backup    u64 backup
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, NodeId, Wire, varint};

use super::refusal;
use crate::engine::client::ClientError;
use crate::engine::protocol::wire::{decode_option, encode_option};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Reply {
    pub(crate) node: NodeId,
    /// The identity of its cluster, or 0 while the node is empty.
    pub(crate) cluster: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) result: Result<Answer, ClientError>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Answer {
    Done,
    Stamp {
        index: Index,
        max_command_bytes: u64,
    },
    Written {
        index: Index,
        outcomes: Vec<WriteOutcome>,
    },
    /// The new writes would not be applied with their stamp. None of the batch was passed on.
    Stale {
        index: Index,
    },
    /// An encoded value, from the state after the entry `index`.
    Value {
        index: Index,
        value: Bytes,
    },
    Backup {
        backup: u64,
    },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum WriteOutcome {
    Unknown,
    Answer(Bytes),
    /// The write is applied, and the reply has no room for its answer. A repeat fetches it.
    AskAgain,
}

impl Wire for Reply {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.node.0);
        out.put_u64_le(self.cluster);
        encode_option(self.leader.map(|node| node.0), out);
        match &self.result {
            Err(error) => {
                out.put_u8(REFUSAL);
                refusal::encode(error, out);
            }
            Ok(Answer::Done) => out.put_u8(DONE),
            Ok(Answer::Stamp { index, max_command_bytes }) => {
                out.put_u8(STAMP);
                out.put_u64_le(index.0);
                out.put_u64_le(*max_command_bytes);
            }
            Ok(Answer::Written { index, outcomes }) => {
                out.put_u8(WRITTEN);
                out.put_u64_le(index.0);
                varint::put(outcomes.len() as u64, out);
                for outcome in outcomes {
                    outcome.encode(out);
                }
            }
            Ok(Answer::Stale { index }) => {
                out.put_u8(STALE);
                out.put_u64_le(index.0);
            }
            Ok(Answer::Value { index, value }) => {
                out.put_u8(VALUE);
                out.put_u64_le(index.0);
                value.encode(out);
            }
            Ok(Answer::Backup { backup }) => {
                out.put_u8(BACKUP);
                out.put_u64_le(*backup);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let node = NodeId(input.try_get_u64_le()?);
        let cluster = input.try_get_u64_le()?;
        let leader = decode_option("leader", input)?.map(NodeId);
        let result = match input.try_get_u8()? {
            REFUSAL => Err(refusal::decode(input)?),
            DONE => Ok(Answer::Done),
            STAMP => Ok(Answer::Stamp {
                index: Index(input.try_get_u64_le()?),
                max_command_bytes: input.try_get_u64_le()?,
            }),
            WRITTEN => {
                let index = Index(input.try_get_u64_le()?);
                let count = varint::take_count("outcomes", 1, input)?;
                if count > crate::engine::protocol::batch::WRITES_MAX {
                    return Err(DecodeError::OutOfRange { field: "outcomes", found: count as u64 });
                }
                let outcomes = (0..count).map(|_| WriteOutcome::decode(input));
                Ok(Answer::Written { index, outcomes: outcomes.collect::<Result<_, _>>()? })
            }
            STALE => Ok(Answer::Stale { index: Index(input.try_get_u64_le()?) }),
            VALUE => Ok(Answer::Value {
                index: Index(input.try_get_u64_le()?),
                value: Bytes::decode(input)?,
            }),
            BACKUP => Ok(Answer::Backup { backup: input.try_get_u64_le()? }),
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        Ok(Self { node, cluster, leader, result })
    }
}

impl Wire for WriteOutcome {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Unknown => out.put_u8(0),
            Self::Answer(answer) => {
                out.put_u8(1);
                answer.encode(out);
            }
            Self::AskAgain => out.put_u8(2),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Unknown),
            1 => Bytes::decode(input).map(Self::Answer),
            2 => Ok(Self::AskAgain),
            found => Err(DecodeError::UnknownKind { field: "outcome", found }),
        }
    }
}

/// The status of each reply. Another status shows that the server is no node.
pub(crate) const REPLY_STATUS: u16 = 128;

const REFUSAL: u8 = 0;
const DONE: u8 = 1;
const STAMP: u8 = 2;
const WRITTEN: u8 = 3;
const STALE: u8 = 4;
const VALUE: u8 = 5;
const BACKUP: u8 = 6;
