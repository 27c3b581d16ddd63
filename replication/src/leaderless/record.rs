//! The records of the log, and their format.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::Condition;
use super::item::{Item, ItemId, take_flag};

/// A record of a [`Store`](super::Store), of at most 2 MiB and a few bytes.
///
/// ```text
/// format (1), kind, and its fields:
/// 1 identity   id, condition (0 refilling, 1 complete, 2 outdated), writer (8), floor,
///              count, then the id and the epoch of each replica, ascending
/// 2 item       length, item
/// 3 part       offset in the item, whether it is the last part (1), length, bytes
/// 4 forgotten  position (8), digest (8)
///
/// item         length of the key, key, a DvvSet whose values are 0, or 1, length, bytes
/// position     XXH3 of the key        digest  XXH3 of the item, with the position as the seed
/// ```
///
/// Numbers are varints, or little-endian where a size is given.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record(pub(super) Change);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Identity(Identity),
    Item(Item),
    /// The parts of a large item are consecutive. A replay ignores an incomplete series.
    Part {
        offset: u64,
        is_last: bool,
        bytes: Bytes,
    },
    Forgotten(ItemId),
}

/// The durable state of a replica, apart from its items.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Identity {
    pub(super) id: NodeId,
    pub(super) condition: Condition,
    /// The name of this replica in versions, drawn at the end of each refill.
    pub(super) writer: u64,
    /// The greatest counter of `writer` in a key that was dropped.
    pub(super) floor: u64,
    /// The greatest known epoch of each replica, including this one.
    pub(super) epochs: BTreeMap<NodeId, u64>,
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        match &self.0 {
            Change::Identity(identity) => {
                out.put_u8(1);
                identity.encode(out);
            }
            Change::Item(item) => {
                out.put_u8(2);
                item.encode(out);
            }
            Change::Part { offset, is_last, bytes } => {
                out.put_u8(3);
                varint::put(*offset, out);
                out.put_u8(u8::from(*is_last));
                bytes.encode(out);
            }
            Change::Forgotten(id) => {
                out.put_u8(4);
                id.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format", found });
        }
        Ok(Self(match input.try_get_u8()? {
            1 => Change::Identity(Identity::decode(input)?),
            2 => Change::Item(Item::decode(input)?),
            3 => Change::Part {
                offset: varint::take("offset", input)?,
                is_last: take_flag(input)?,
                bytes: Bytes::decode(input)?,
            },
            4 => Change::Forgotten(ItemId::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "record", found }),
        }))
    }
}

impl Wire for Identity {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.id.0, out);
        out.put_u8(match self.condition {
            Condition::Refilling => 0,
            Condition::Complete => 1,
            Condition::Outdated => 2,
        });
        self.writer.encode(out);
        varint::put(self.floor, out);
        varint::put(self.epochs.len() as u64, out);
        for (id, epoch) in &self.epochs {
            varint::put(id.0, out);
            varint::put(*epoch, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let id = NodeId(varint::take("id", input)?);
        let condition = match input.try_get_u8()? {
            0 => Condition::Refilling,
            1 => Condition::Complete,
            2 => Condition::Outdated,
            found => return Err(DecodeError::UnknownKind { field: "condition", found }),
        };
        let writer = u64::decode(input)?;
        let floor = varint::take("floor", input)?;
        let mut epochs = BTreeMap::new();
        for _ in 0..varint::take_count("replicas", 2, input)? {
            let replica = NodeId(varint::take("replica", input)?);
            if epochs.last_key_value().is_some_and(|(last, _)| *last >= replica) {
                return Err(DecodeError::OutOfRange { field: "replica", found: replica.0 });
            }
            epochs.insert(replica, varint::take("epoch", input)?);
        }
        Ok(Self { id, condition, writer, floor, epochs })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Change::Identity(Identity { condition, floor, epochs, .. }) => {
                let epochs: Vec<_> = epochs.values().map(u64::to_string).collect();
                write!(f, "{condition} floor={floor} epochs={}", epochs.join(","))
            }
            Change::Item(item) => item.fmt(f),
            Change::Part { offset, bytes, .. } => write!(f, "{} bytes at {offset}", bytes.len()),
            Change::Forgotten(_) => f.write_str("forgotten"),
        }
    }
}

const FORMAT: u8 = 1;
