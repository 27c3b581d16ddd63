//! The chunks and the states of a merge.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::form::take_list;
use crate::merge::{Cursor, MergePiece, MergeState, MergeTarget, Rest};

/// ```text
/// 1 Frozen      target: MergeTarget
/// 2 Absorbing   end: Option<Bytes> | next: Cursor
/// ```
impl Wire for MergeState {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Frozen { target } => {
                out.put_u8(1);
                target.encode(out);
            }
            Self::Absorbing { end, next } => {
                out.put_u8(2);
                end.encode(out);
                next.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Frozen { target: Wire::decode(input)? },
            2 => Self::Absorbing { end: Wire::decode(input)?, next: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "MergeState", found }),
        })
    }
}

/// ```text
/// start: Bytes | epoch: u64
/// ```
impl Wire for MergeTarget {
    fn encode(&self, out: &mut BytesMut) {
        self.start.encode(out);
        varint::put(self.epoch, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { start: Wire::decode(input)?, epoch: varint::take("epoch", input)? })
    }
}

/// ```text
/// key: Bytes | offset: u64
/// ```
impl Wire for Cursor {
    fn encode(&self, out: &mut BytesMut) {
        self.key.encode(out);
        varint::put(self.offset, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { key: Wire::decode(input)?, offset: varint::take("offset", input)? })
    }
}

/// ```text
/// target: MergeTarget | source: Descriptor | first: Cursor | pairs: Vec<(Bytes, Bytes)>
/// | rest: Rest
/// ```
impl Wire for MergePiece {
    fn encode(&self, out: &mut BytesMut) {
        self.target.encode(out);
        self.source.encode(out);
        self.first.encode(out);
        list::put(&self.pairs, out);
        self.rest.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            target: Wire::decode(input)?,
            source: Wire::decode(input)?,
            first: Wire::decode(input)?,
            pairs: take_list(input)?,
            rest: Wire::decode(input)?,
        })
    }
}

/// ```text
/// 1 More   next: Cursor
/// 2 End    time: u64 | horizon: u64 | table: Table
/// ```
impl Wire for Rest {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::More { next } => {
                out.put_u8(1);
                next.encode(out);
            }
            Self::End { time, horizon, table } => {
                out.put_u8(2);
                varint::put(*time, out);
                varint::put(*horizon, out);
                table.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::More { next: Wire::decode(input)? },
            2 => Self::End {
                time: varint::take("time", input)?,
                horizon: varint::take("horizon", input)?,
                table: Wire::decode(input)?,
            },
            found => return Err(DecodeError::UnknownKind { field: "Rest", found }),
        })
    }
}
