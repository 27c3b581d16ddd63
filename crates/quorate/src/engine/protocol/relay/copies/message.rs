//! The messages that copy a state on disk.
//!
//! ```text
//! u8 0  request   u64 copy | u64 offset | varint most bytes, above 0
//! u8 1  piece     u64 copy | u64 offset | u64 last entry | u8 is last | data as `Bytes`
//! u8 2  gone      u64 copy | u64 offset
//! u8 3  done      u64 copy
//! u8 4  in memory u64 copy
//! ```

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, Wire, varint};

use crate::engine::protocol::wire::decode_flag;

#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "no part of the API")]
pub enum CopyMessage {
    Request(PieceRequest),
    Piece(Piece),
    /// The source cannot send this chunk.
    Gone {
        copy: u64,
        offset: u64,
    },
    /// The source has no store, so its snapshot is no marker.
    InMemory {
        copy: u64,
    },
    /// The receiver needs no further chunk.
    Done {
        copy: u64,
    },
}

/// A request for a chunk of a state. The offset 0 begins a copy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PieceRequest {
    pub copy: u64,
    pub offset: u64,
    pub max_bytes: usize,
}

/// A chunk of a state.
#[derive(Clone, Debug, PartialEq)]
pub struct Piece {
    pub copy: u64,
    pub offset: u64,
    /// The last entry of the state.
    pub last: Index,
    pub is_last: bool,
    pub data: Bytes,
}

impl Wire for CopyMessage {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Request(PieceRequest { copy, offset, max_bytes }) => {
                out.put_u8(0);
                out.put_u64_le(*copy);
                out.put_u64_le(*offset);
                varint::put(*max_bytes as u64, out);
            }
            Self::Piece(Piece { copy, offset, last, is_last, data }) => {
                out.put_u8(1);
                out.put_u64_le(*copy);
                out.put_u64_le(*offset);
                out.put_u64_le(last.0);
                out.put_u8((*is_last).into());
                data.encode(out);
            }
            Self::Gone { copy, offset } => {
                out.put_u8(2);
                out.put_u64_le(*copy);
                out.put_u64_le(*offset);
            }
            Self::InMemory { copy } => {
                out.put_u8(4);
                out.put_u64_le(*copy);
            }
            Self::Done { copy } => {
                out.put_u8(3);
                out.put_u64_le(*copy);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let kind = input.try_get_u8()?;
        let copy = input.try_get_u64_le()?;
        Ok(match kind {
            0 => Self::Request(PieceRequest {
                copy,
                offset: input.try_get_u64_le()?,
                max_bytes: usize::try_from(varint::take_positive("bytes", input)?)
                    .unwrap_or(usize::MAX),
            }),
            1 => Self::Piece(Piece {
                copy,
                offset: input.try_get_u64_le()?,
                last: Index(input.try_get_u64_le()?),
                is_last: decode_flag("is last", input)?,
                data: Bytes::decode(input)?,
            }),
            2 => Self::Gone { copy, offset: input.try_get_u64_le()? },
            3 => Self::Done { copy },
            4 => Self::InMemory { copy },
            found => return Err(DecodeError::UnknownKind { field: "part of a copy", found }),
        })
    }
}

impl fmt::Display for CopyMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request(PieceRequest { copy, offset, .. }) => {
                write!(f, "CopyRequest {copy:x} offset={offset}")
            }
            Self::Piece(piece) => write!(f, "CopyPiece {piece}"),
            Self::Gone { copy, offset } => write!(f, "CopyGone {copy:x} offset={offset}"),
            Self::InMemory { copy } => write!(f, "CopyInMemory {copy:x}"),
            Self::Done { copy } => write!(f, "CopyDone {copy:x}"),
        }
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { copy, offset, last, is_last, .. } = self;
        write!(f, "{copy:x} at {last} offset={offset}{}", if *is_last { " end" } else { "" })
    }
}
