//! The log of a shard.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_clocks::Timestamp;
use quorate_core::{DecodeError, Wire, list};

use crate::percolator::wire::put_kind;
use crate::percolator::{Change, KeyRange};
use crate::wire::{Quoted, UNLIMITED, take_copy, take_version};

/// A record of a [`Shard`](super::Shard). Its fields are as in a
/// [`Message`](crate::percolator::Message).
///
/// ```text
/// u8 1 | u8 1 | first | option end                    the keys of the shard
/// u8 1 | u8 2 | key | list of (name | option value)   cells of one row
/// u8 1 | u8 3 | horizon
/// u8 1 | u8 4 | ceiling of the oracle
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record(pub(super) Kind);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Keys(KeyRange),
    Changes { key: Bytes, changes: Vec<Change> },
    Horizon(Timestamp),
    Ceiling(Timestamp),
}

impl Record {
    pub(super) fn bytes(&self) -> usize {
        let Kind::Changes { key, changes } = &self.0 else { return CELL_BYTES };
        let bytes =
            |it: &Change| cell_bytes(key, &it.name, it.value.as_deref().unwrap_or_default());
        changes.iter().map(bytes).sum()
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        match &self.0 {
            Kind::Keys(keys) => put_kind(1, keys, out),
            Kind::Changes { key, changes } => {
                put_kind(2, key, out);
                list::put(changes, out);
            }
            Kind::Horizon(horizon) => put_kind(3, horizon, out),
            Kind::Ceiling(ceiling) => put_kind(4, ceiling, out),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        Ok(Self(match input.try_get_u8()? {
            1 => Kind::Keys(Wire::decode(input)?),
            2 => Kind::Changes {
                key: take_copy(input)?,
                changes: list::take(UNLIMITED, input, Wire::decode)?,
            },
            3 => Kind::Horizon(Wire::decode(input)?),
            4 => Kind::Ceiling(Wire::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "record", found }),
        }))
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Keys(keys) => write!(f, "keys {keys}"),
            Kind::Changes { key, changes } => {
                write!(f, "row {} cells={}", Quoted(key), changes.len())
            }
            Kind::Horizon(horizon) => write!(f, "horizon {horizon}"),
            Kind::Ceiling(ceiling) => write!(f, "ceiling {ceiling}"),
        }
    }
}

/// Returns the room that a cell takes, in memory and in the log.
pub(super) const fn cell_bytes(key: &[u8], name: &[u8], value: &[u8]) -> usize {
    CELL_BYTES + key.len() + name.len() + value.len()
}

const CELL_BYTES: usize = 64;
