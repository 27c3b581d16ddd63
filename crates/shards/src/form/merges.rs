//! The chunks and the states of a merge.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::merge::{Cursor, MergePiece, MergeState, MergeTarget, Rest};

/// ```text
/// 1 Frozen      target: MergeTarget
/// 2 Absorbing   end: Option<Bytes> | next: Cursor
/// ```
impl Form for MergeState {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Frozen { target } => {
                out.put_u8(1);
                target.write(out);
            }
            Self::Absorbing { end, next } => {
                out.put_u8(2);
                end.write(out);
                next.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Frozen { target: Form::read(input)? },
            2 => Self::Absorbing { end: Form::read(input)?, next: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "MergeState", found }),
        })
    }
}

/// ```text
/// start: Bytes | epoch: u64
/// ```
impl Form for MergeTarget {
    fn write(&self, out: &mut BytesMut) {
        self.start.write(out);
        self.epoch.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { start: Form::read(input)?, epoch: Form::read(input)? })
    }
}

/// ```text
/// key: Bytes | offset: u64
/// ```
impl Form for Cursor {
    fn write(&self, out: &mut BytesMut) {
        self.key.write(out);
        self.offset.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { key: Form::read(input)?, offset: Form::read(input)? })
    }
}

/// ```text
/// target: MergeTarget | source: Descriptor | first: Cursor | pairs: Vec<(Bytes, Bytes)>
/// | rest: Rest
/// ```
impl Form for MergePiece {
    fn write(&self, out: &mut BytesMut) {
        self.target.write(out);
        self.source.write(out);
        self.first.write(out);
        self.pairs.write(out);
        self.rest.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            target: Form::read(input)?,
            source: Form::read(input)?,
            first: Form::read(input)?,
            pairs: Form::read(input)?,
            rest: Form::read(input)?,
        })
    }
}

/// ```text
/// 1 More   next: Cursor
/// 2 End    time: u64 | horizon: u64 | table: Table
/// ```
impl Form for Rest {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::More { next } => {
                out.put_u8(1);
                next.write(out);
            }
            Self::End { time, horizon, table } => {
                out.put_u8(2);
                time.write(out);
                horizon.write(out);
                table.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::More { next: Form::read(input)? },
            2 => Self::End {
                time: Form::read(input)?,
                horizon: Form::read(input)?,
                table: Form::read(input)?,
            },
            found => return Err(DecodeError::UnknownKind { field: "Rest", found }),
        })
    }
}
