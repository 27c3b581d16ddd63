//! The content of a backup, inside the blocks that `quorate::Backup` describes.
//!
//! ```text
//! content    field with the header | field with a record, ..
//! field      varint length | bytes
//! header     u8 1 | layout: Layout | snapshot: Option<Snapshot>
//! Snapshot   at: u64 | is_bound: bool
//! record     1 Cell      key: Bytes | name: Bytes | value: Bytes
//!            2 Retract   key: Bytes
//!            3 Row       key: Bytes | value: Bytes
//! ```
//!
//! Keys ascend. In a hashed layout, they begin with their hash. A backup has neither ranges nor
//! nodes, so it suits a cluster of any size.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::Layout;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Header {
    pub(crate) layout: Layout,
    /// Only for a cluster with transactions.
    pub(crate) snapshot: Option<Snapshot>,
}

/// The timestamp at which all rows were read.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Snapshot {
    pub(crate) at: u64,
    /// Whether the cluster uses a clock bound, and not the hybrid clock.
    pub(crate) is_bound: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Record {
    /// One pair of the `Data` of `key`.
    Cell { key: Bytes, name: Bytes, value: Bytes },
    /// Voids the preceding cells of `key`: their view was lost, and the key is read again.
    Retract { key: Bytes },
    /// The value of `key` in the snapshot.
    Row { key: Bytes, value: Bytes },
}

impl Header {
    pub(crate) fn append_to(&self, out: &mut BytesMut) {
        self.to_bytes().encode(out);
    }
}

impl Record {
    pub(crate) fn append_to(&self, out: &mut BytesMut) {
        self.to_bytes().encode(out);
    }

    pub(crate) const fn key(&self) -> &Bytes {
        match self {
            Self::Cell { key, .. } | Self::Retract { key } | Self::Row { key, .. } => key,
        }
    }
}

impl Wire for Header {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.layout.encode(out);
        self.snapshot.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            VERSION => Ok(Self { layout: Wire::decode(input)?, snapshot: Wire::decode(input)? }),
            found => Err(DecodeError::UnknownKind { field: "version of the backup", found }),
        }
    }
}

impl Wire for Snapshot {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.at, out);
        self.is_bound.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { at: varint::take("at", input)?, is_bound: Wire::decode(input)? })
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Cell { key, name, value } => {
                out.put_u8(1);
                key.encode(out);
                name.encode(out);
                value.encode(out);
            }
            Self::Retract { key } => {
                out.put_u8(2);
                key.encode(out);
            }
            Self::Row { key, value } => {
                out.put_u8(3);
                key.encode(out);
                value.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Cell {
                key: Wire::decode(input)?,
                name: Wire::decode(input)?,
                value: Wire::decode(input)?,
            },
            2 => Self::Retract { key: Wire::decode(input)? },
            3 => Self::Row { key: Wire::decode(input)?, value: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "Record", found }),
        })
    }
}

const VERSION: u8 = 1;
