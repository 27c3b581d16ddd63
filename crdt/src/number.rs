//! The encoding of sums: two varints, the lower 64 bits first.
//!
//! Signed sums use zigzag encoding: 0, -1, 1, -2, .. are written as 0, 1, 2, 3, ..

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, varint};

pub(crate) fn put(number: u128, out: &mut BytesMut) {
    for part in [number, number >> 64] {
        let part = u64::try_from(part & u128::from(u64::MAX)).expect("it has 64 bits");
        varint::put(part, out);
    }
}

pub(crate) fn take(field: &'static str, input: &mut Bytes) -> Result<u128, DecodeError> {
    let low = varint::take(field, input)?;
    let high = varint::take(field, input)?;
    if high > HIGH_MAX {
        return Err(DecodeError::OutOfRange { field, found: high });
    }
    Ok(u128::from(high) << 64 | u128::from(low))
}

pub(crate) fn put_signed(number: i128, out: &mut BytesMut) {
    let twice = number.unsigned_abs() << 1;
    put(if number < 0 { twice - 1 } else { twice }, out);
}

pub(crate) fn take_signed(field: &'static str, input: &mut Bytes) -> Result<i128, DecodeError> {
    let number = take(field, input)?;
    let half = (number >> 1).cast_signed();
    Ok(if number & 1 == 0 { half } else { -half - 1 })
}

/// The limit of the upper 64 bits. Sums of greater numbers could overflow.
pub(crate) const HIGH_MAX: u64 = 1 << 32;
