//! The messages between a mover and its hosts, and their binary format.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire};

use crate::PartitionId;

/// A message between a [`Mover`](crate::Mover) and a [`PartitionHost`](crate::PartitionHost).
///
/// # Binary format
///
/// ```text
/// 1  term u64, task                Order       all numbers are little-endian
/// 2  progress, task                Report
/// 3  term u64                      Greeting
/// 4  number u64                    Ask
/// 5  term u64, number u64          Renewed
/// 6  term u64                      Deposed
///
/// task      partition u32, epoch u64, order u8, number u64: a node, a position, or 0
/// progress  is known u8: 0 or 1, number u64: 0 if it is not known
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "bytes of another kind are refused")]
pub enum Message {
    /// The mover gives a task to a host.
    Order {
        /// The term of the mover.
        term: u64,
        /// The task.
        task: Task,
    },
    /// A host reports its last task for a partition.
    Report {
        /// The task.
        task: Task,
        /// The lag of the copy after [`Order::Copy`], and the position at which writes end after
        /// [`Order::Fence`]. `None`: not known yet.
        progress: Option<u64>,
    },
    /// The mover invites a host to request a lease.
    Greeting {
        /// The term of the mover.
        term: u64,
    },
    /// A host requests a lease.
    Ask {
        /// Identifies the request.
        number: u64,
    },
    /// The mover grants a lease. It begins at the time when the host sent the request.
    Renewed {
        /// The term of the mover.
        term: u64,
        /// The request that is answered.
        number: u64,
    },
    /// A host tells a mover that a newer one has taken over.
    Deposed {
        /// The newer term.
        term: u64,
    },
}

/// A task of a host and its application.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "a driver must handle all of it")]
pub struct Task {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of the partition in which the order is valid.
    pub epoch: u64,
    /// The action.
    pub order: Order,
}

/// An action for a partition. Within an epoch, orders are carried out only in the order of these
/// variants.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an application must handle every order")]
pub enum Order {
    /// Copy the partition from `source`, and keep copying its new writes. Call
    /// [`copied`](crate::PartitionHost::copied) regularly.
    ///
    /// Data from an earlier epoch may be used or deleted.
    Copy {
        /// The present owner.
        source: NodeId,
    },
    /// The source accepts no more writes. Copy the rest, make all of it durable, and call
    /// [`reached`](crate::PartitionHost::reached).
    Finish {
        /// The position at which the writes end. `None`: the source is unreachable, and nothing
        /// more can be copied.
        position: Option<u64>,
    },
    /// Accept writes.
    Serve,
    /// Accept no new writes. Complete those that were accepted, and call
    /// [`drained`](crate::PartitionHost::drained). Continue to serve the copy of `to`.
    Fence {
        /// The next owner.
        to: NodeId,
    },
    /// Delete the data of the partition.
    Drop {
        /// The present owner.
        owner: NodeId,
    },
}

impl Order {
    pub(crate) const COPY: u8 = 1;
    pub(crate) const FENCE: u8 = 4;

    /// Returns the position of the order within an epoch.
    pub(crate) const fn rank(self) -> u8 {
        match self {
            Self::Copy { .. } => Self::COPY,
            Self::Finish { .. } => 2,
            Self::Serve => 3,
            Self::Fence { .. } => Self::FENCE,
            Self::Drop { .. } => 5,
        }
    }
}

impl Wire for Task {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.partition.0);
        out.put_u64_le(self.epoch);
        match self.order {
            Order::Copy { source: node } => put(out, 1, &[node.0]),
            Order::Finish { position: None } => put(out, 2, &[0]),
            Order::Finish { position: Some(position) } => put(out, 3, &[position]),
            Order::Serve => put(out, 4, &[0]),
            Order::Fence { to: node } => put(out, 5, &[node.0]),
            Order::Drop { owner: node } => put(out, 6, &[node.0]),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let partition = PartitionId(input.try_get_u32_le()?);
        let epoch = input.try_get_u64_le()?;
        let order = match (input.try_get_u8()?, input.try_get_u64_le()?) {
            (1, node) => Order::Copy { source: NodeId(node) },
            (2, 0) => Order::Finish { position: None },
            (3, position) => Order::Finish { position: Some(position) },
            (4, 0) => Order::Serve,
            (5, node) => Order::Fence { to: NodeId(node) },
            (6, node) => Order::Drop { owner: NodeId(node) },
            (found, _) => return Err(DecodeError::UnknownKind { field: "order", found }),
        };
        Ok(Self { partition, epoch, order })
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Order { term, task } => {
                put(out, 1, &[*term]);
                task.encode(out);
            }
            Self::Report { task, progress } => {
                out.put_u8(2);
                put(out, progress.is_some().into(), &[progress.unwrap_or_default()]);
                task.encode(out);
            }
            Self::Greeting { term: number } => put(out, 3, &[*number]),
            Self::Ask { number } => put(out, 4, &[*number]),
            Self::Renewed { term, number } => put(out, 5, &[*term, *number]),
            Self::Deposed { term: number } => put(out, 6, &[*number]),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Order { term: input.try_get_u64_le()?, task: Task::decode(input)? },
            2 => {
                let progress = match (input.try_get_u8()?, input.try_get_u64_le()?) {
                    (0, 0) => None,
                    (1, number) => Some(number),
                    _ => return Err(DecodeError::Mismatch { field: "progress" }),
                };
                Self::Report { task: Task::decode(input)?, progress }
            }
            3 => Self::Greeting { term: input.try_get_u64_le()? },
            4 => Self::Ask { number: input.try_get_u64_le()? },
            5 => Self::Renewed { term: input.try_get_u64_le()?, number: input.try_get_u64_le()? },
            6 => Self::Deposed { term: input.try_get_u64_le()? },
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        })
    }
}

pub(crate) fn put(out: &mut BytesMut, kind: u8, numbers: &[u64]) {
    out.put_u8(kind);
    numbers.iter().for_each(|number| out.put_u64_le(*number));
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order { term, task } => write!(f, "Order {task}, term {term}"),
            Self::Report { task, progress } => {
                write!(f, "Report {task}")?;
                match (task.order, progress) {
                    (_, None) => Ok(()),
                    (Order::Copy { .. }, Some(lag)) => write!(f, ", {lag} behind"),
                    (_, Some(position)) => write!(f, ", drained at {position}"),
                }
            }
            Self::Greeting { term } => write!(f, "Greeting, term {term}"),
            Self::Ask { .. } => f.write_str("Ask for a lease"),
            Self::Renewed { term, .. } => write!(f, "Renewed lease, term {term}"),
            Self::Deposed { term } => write!(f, "Deposed by term {term}"),
        }
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} {}", self.partition, self.epoch, self.order)
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy { source } => write!(f, "copy from {source}"),
            Self::Finish { position: Some(position) } => write!(f, "finish at {position}"),
            Self::Finish { position: None } => f.write_str("finish with what there is"),
            Self::Serve => f.write_str("serve"),
            Self::Fence { to } => write!(f, "fence for {to}"),
            Self::Drop { owner } => write!(f, "drop, {owner} has it"),
        }
    }
}
