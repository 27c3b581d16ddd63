//! The fields that several formats of this crate share.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

/// Writes `u8 0`, or `u8 1` and the value.
pub(crate) fn encode_option(value: Option<impl Wire>, out: &mut BytesMut) {
    out.put_u8(value.is_some().into());
    if let Some(value) = value {
        value.encode(out);
    }
}

pub(crate) fn decode_option<T: Wire>(
    field: &'static str,
    input: &mut Bytes,
) -> Result<Option<T>, DecodeError> {
    let is_some = decode_flag(field, input)?;
    if is_some { Ok(Some(T::decode(input)?)) } else { Ok(None) }
}

/// Reads a byte that is 0 or 1.
pub(crate) fn decode_flag(field: &'static str, input: &mut Bytes) -> Result<bool, DecodeError> {
    match input.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        found => Err(DecodeError::UnknownKind { field, found }),
    }
}
