//! The records of a host, and their binary format.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire};

use crate::mover::{Task, put};

/// A record of a [`PartitionHost`](super::PartitionHost). Only the last record of each partition
/// and the last [`Controller`](Self::Controller) count.
///
/// # Binary format
///
/// ```text
/// 1  term u64, node u64     Controller     all numbers are little-endian
/// 2  task                   Done           the format of `Task` in messages
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "bytes of another kind are refused")]
pub enum Record {
    /// The mover whose orders the host carries out.
    Controller {
        /// The greatest known term.
        term: u64,
        /// The node of the mover with that term.
        node: NodeId,
    },
    /// The last task for a partition.
    Done(Task),
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Controller { term, node } => put(out, 1, &[*term, node.0]),
            Self::Done(task) => {
                out.put_u8(2);
                task.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Controller {
                term: input.try_get_u64_le()?,
                node: NodeId(input.try_get_u64_le()?),
            },
            2 => Self::Done(Task::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Controller { term, node } => write!(f, "controller {node}, term {term}"),
            Self::Done(task) => task.fmt(f),
        }
    }
}
