//! The binary format of all values of this crate. Beside each type, `record!` or `choice!` lists
//! its fields in their stored order.
//!
//! ```text
//! u32, u64        varint                   option   u8 0, or u8 1 and the value
//! u128            16 bytes, little-endian  list     varint count | value, ..
//! bool            u8 0 or 1                record   its fields
//! bytes, text     varint length | bytes    choice   u8 kind | the fields of that kind
//! ```

#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate::internal::{CopyMessage, Table, Ticket};
use quorate_consensus::groups::{self, ReplicaId};
use quorate_consensus::{Index, LogId, Term};
use quorate_core::{DecodeError, Wire, varint};
use quorate_partitioning::KeyRange;

pub(crate) trait Form: Sized {
    fn write(&self, out: &mut BytesMut);

    fn read(input: &mut Bytes) -> Result<Self, DecodeError>;

    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.write(&mut out);
        out.freeze()
    }

    fn from_bytes(mut bytes: Bytes) -> Result<Self, DecodeError> {
        let value = Self::read(&mut bytes)?;
        if bytes.is_empty() { Ok(value) } else { Err(DecodeError::Mismatch { field: "length" }) }
    }
}

macro_rules! record {
    ($name:ty { $($field:tt),* }) => {
        impl $crate::form::Form for $name {
            fn write(&self, out: &mut bytes::BytesMut) {
                $($crate::form::Form::write(&self.$field, out);)*
            }

            fn read(input: &mut bytes::Bytes) -> Result<Self, quorate_core::DecodeError> {
                Ok(Self { $($field: $crate::form::Form::read(input)?),* })
            }
        }
    };
}

macro_rules! choice {
    ($name:ty { $($kind:literal => $variant:ident { $($field:ident),* },)* }) => {
        impl $crate::form::Form for $name {
            fn write(&self, out: &mut bytes::BytesMut) {
                match self {
                    $(Self::$variant { $($field),* } => {
                        bytes::BufMut::put_u8(out, $kind);
                        $($crate::form::Form::write($field, out);)*
                    })*
                }
            }

            fn read(input: &mut bytes::Bytes) -> Result<Self, quorate_core::DecodeError> {
                let field = stringify!($name);
                match bytes::Buf::try_get_u8(input)? {
                    $($kind => Ok(Self::$variant {
                        $($field: $crate::form::Form::read(input)?),*
                    }),)*
                    found => Err(quorate_core::DecodeError::UnknownKind { field, found }),
                }
            }
        }
    };
}

macro_rules! as_wire {
    ($($name:ty),*) => {
        $(impl Form for $name {
            fn write(&self, out: &mut BytesMut) {
                self.encode(out);
            }

            fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
                Self::decode(input)
            }
        })*
    };
}

pub(crate) use {choice, record};

as_wire!(Bytes, String, CopyMessage, Table, groups::Message);
record!(Index { 0 });
record!(Term { 0 });
record!(LogId { index, term });
record!(ReplicaId { node, number });
record!(Ticket { sender, number, oldest, stamp });

impl Form for KeyRange {
    fn write(&self, out: &mut BytesMut) {
        self.start.write(out);
        self.end.write(out);
    }

    /// Bounds live long, so they must not keep a whole frame in memory.
    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        let copy = |key: Bytes| Bytes::copy_from_slice(&key);
        Ok(Self { start: copy(Bytes::read(input)?), end: Option::read(input)?.map(copy) })
    }
}

impl Form for u64 {
    fn write(&self, out: &mut BytesMut) {
        varint::put(*self, out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("number", input)
    }
}

impl Form for u32 {
    fn write(&self, out: &mut BytesMut) {
        u64::from(*self).write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = u64::read(input)?;
        Self::try_from(found).map_err(|_| DecodeError::OutOfRange { field: "number", found })
    }
}

impl Form for u128 {
    fn write(&self, out: &mut BytesMut) {
        out.put_u128_le(*self);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_u128_le()?)
    }
}

impl Form for bool {
    fn write(&self, out: &mut BytesMut) {
        out.put_u8((*self).into());
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            found @ 2.. => Err(DecodeError::UnknownKind { field: "flag", found }),
            flag => Ok(flag == 1),
        }
    }
}

impl<T: Form> Form for Option<T> {
    fn write(&self, out: &mut BytesMut) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        bool::read(input)?.then(|| T::read(input)).transpose()
    }
}

impl<T: Form> Form for Vec<T> {
    fn write(&self, out: &mut BytesMut) {
        (self.len() as u64).write(out);
        for item in self {
            item.write(out);
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u64::read(input)? {
            count @ ..=ITEMS_MAX => (0..count).map(|_| T::read(input)).collect(),
            found => Err(DecodeError::OutOfRange { field: "count", found }),
        }
    }
}

impl<A: Form, B: Form> Form for (A, B) {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok((A::read(input)?, B::read(input)?))
    }
}

/// The longest list is that of the first ranges.
const ITEMS_MAX: u64 = 1 << 16;
