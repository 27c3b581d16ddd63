//! The formats of numbers and other plain values.

use std::convert::Infallible;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::{DecodeError, Wire};
use crate::{Instant, NodeId, varint};

impl Wire for () {
    fn encode(&self, _: &mut BytesMut) {}

    fn decode(_: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(())
    }
}

/// One byte, 0 or 1.
impl Wire for bool {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(*self));
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(false),
            1 => Ok(true),
            found => Err(DecodeError::UnknownKind { field: "bool", found }),
        }
    }
}

impl Wire for u64 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(*self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_u64_le()?)
    }
}

/// Encodes an integer as a wider one. Without a suffix, a literal is an `i32`, which must have the
/// same bytes as the `u64` that an earlier version of the program may have stored.
macro_rules! widened {
    ($wide:ty: $($narrow:ty),*) => {$(
        impl Wire for $narrow {
            fn encode(&self, out: &mut BytesMut) {
                <$wide>::try_from(*self).expect("no integer here has over 64 bits").encode(out);
            }

            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                let wide = <$wide>::decode(input)?;
                let found = u64::from_le_bytes(wide.to_le_bytes());
                let field = stringify!($narrow);
                Self::try_from(wide).map_err(|_| DecodeError::OutOfRange { field, found })
            }
        }
    )*};
}

widened!(u64: u16, u32, usize);
widened!(i64: i8, i16, i32, isize);

impl Wire for i64 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_i64_le(*self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_i64_le()?)
    }
}

impl Wire for u128 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(*self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_u128_le()?)
    }
}

impl Wire for i128 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_i128_le(*self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_i128_le()?)
    }
}

impl Wire for f64 {
    fn encode(&self, out: &mut BytesMut) {
        self.to_bits().encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::decode(input).map(Self::from_bits)
    }
}

impl Wire for char {
    fn encode(&self, out: &mut BytesMut) {
        u32::from(*self).encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let code = u32::decode(input)?;
        Self::from_u32(code)
            .ok_or_else(|| DecodeError::OutOfRange { field: "char", found: code.into() })
    }
}

impl Wire for NodeId {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("node", input).map(Self)
    }
}

impl Wire for Instant {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.as_nanos(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("time", input).map(Self::from_nanos)
    }
}

/// For protocols without messages or without records. Decoding always fails.
impl Wire for Infallible {
    fn encode(&self, _: &mut BytesMut) {
        match *self {}
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Err(DecodeError::UnknownKind { field: "value", found: input.try_get_u8()? })
    }
}
