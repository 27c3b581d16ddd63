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
use quorate_core::DecodeError;

use crate::Layout;
use crate::form::Form;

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
        self.to_bytes().write(out);
    }
}

impl Record {
    pub(crate) fn append_to(&self, out: &mut BytesMut) {
        self.to_bytes().write(out);
    }

    pub(crate) const fn key(&self) -> &Bytes {
        match self {
            Self::Cell { key, .. } | Self::Retract { key } | Self::Row { key, .. } => key,
        }
    }
}

impl Form for Header {
    fn write(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.layout.write(out);
        self.snapshot.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            VERSION => Ok(Self { layout: Form::read(input)?, snapshot: Form::read(input)? }),
            found => Err(DecodeError::UnknownKind { field: "version of the backup", found }),
        }
    }
}

impl Form for Snapshot {
    fn write(&self, out: &mut BytesMut) {
        self.at.write(out);
        self.is_bound.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { at: Form::read(input)?, is_bound: Form::read(input)? })
    }
}

impl Form for Record {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Cell { key, name, value } => {
                out.put_u8(1);
                key.write(out);
                name.write(out);
                value.write(out);
            }
            Self::Retract { key } => {
                out.put_u8(2);
                key.write(out);
            }
            Self::Row { key, value } => {
                out.put_u8(3);
                key.write(out);
                value.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Cell {
                key: Form::read(input)?,
                name: Form::read(input)?,
                value: Form::read(input)?,
            },
            2 => Self::Retract { key: Form::read(input)? },
            3 => Self::Row { key: Form::read(input)?, value: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "Record", found }),
        })
    }
}

const VERSION: u8 = 1;
