//! Integers that take one to ten bytes, in the LEB128 format.
//!
//! The counts and lengths in [`Wire`](crate::Wire) formats use them, because most are small. Only
//! the shortest encoding of a number is valid, so equal values have equal bytes.
//!
//! ```text
//!    0 .. 127        0xxxxxxx
//!  128 .. 16,383     1xxxxxxx 0xxxxxxx          the lowest bits first
//! ```

use crate::DecodeError;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// Appends `number` to `out`.
pub fn put(mut number: u64, out: &mut BytesMut) {
    while 0x80 <= number {
        out.put_u8(0x80 | number.to_le_bytes()[0]);
        number >>= 7;
    }
    out.put_u8(number.to_le_bytes()[0]);
}

/// Reads a number from the front of `input`. Errors call it `field`, which is its name in the
/// documented format.
///
/// # Errors
///
/// [`DecodeError`] if the number is truncated, is not in the shortest encoding, or is above
/// 2^64 - 1.
pub fn take(field: &'static str, input: &mut Bytes) -> Result<u64, DecodeError> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = input.try_get_u8()?;
        let part = u64::from(byte & 0x7f);
        let is_cut = part << shift >> shift != part;
        let is_long = byte == 0 && shift != 0;
        if is_cut || is_long {
            return Err(DecodeError::OutOfRange { field, found: number });
        }
        number |= part << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DecodeError::OutOfRange { field, found: number })
}

/// Reads a number that is never 0, as [`take`] does.
///
/// # Errors
///
/// The errors of [`take`], and [`DecodeError::OutOfRange`] if the number is 0.
pub fn take_positive(field: &'static str, input: &mut Bytes) -> Result<u64, DecodeError> {
    match take(field, input)? {
        0 => Err(DecodeError::OutOfRange { field, found: 0 }),
        number => Ok(number),
    }
}

/// Reads a number that must fit into the narrower type `T`.
///
/// # Errors
///
/// The errors of [`take`], and [`DecodeError::OutOfRange`] if the number is too large for `T`.
pub fn take_as<T: TryFrom<u64>>(field: &'static str, input: &mut Bytes) -> Result<T, DecodeError> {
    let found = take(field, input)?;
    T::try_from(found).map_err(|_| DecodeError::OutOfRange { field, found })
}

/// Reads the number of items that follow, each of which takes at least `bytes` bytes.
///
/// Callers may reserve memory for that many items: a count that `input` is too short for is an
/// error.
///
/// # Errors
///
/// The errors of [`take`], and [`DecodeError::OutOfRange`] if `input` is too short for the items.
///
/// # Panics
///
/// If `bytes` is 0.
pub fn take_count(
    field: &'static str,
    bytes: usize,
    input: &mut Bytes,
) -> Result<usize, DecodeError> {
    let count = take(field, input)?;
    let most = input.len() / bytes;
    usize::try_from(count)
        .ok()
        .filter(|count| *count <= most)
        .ok_or(DecodeError::OutOfRange { field, found: count })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shortest_encoding_is_valid() {
        let numbers = [0, 1, 127, 128, 16_383, 16_384, u64::from(u32::MAX), u64::MAX - 1, u64::MAX];
        for number in numbers {
            let mut bytes = BytesMut::new();
            put(number, &mut bytes);
            let mut bytes = bytes.freeze();
            assert_eq!(take("n", &mut bytes), Ok(number));
            assert!(bytes.is_empty());
        }
        let long: [&'static [u8]; 4] = [
            &[0x80, 0],
            &[0xff, 0x80, 0],
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2],
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x81, 0],
        ];
        for bytes in long {
            let found = take("n", &mut Bytes::from_static(bytes));
            assert!(matches!(found, Err(DecodeError::OutOfRange { .. })), "{bytes:?}: {found:?}");
        }
        let cut = take("n", &mut Bytes::from_static(&[0x80]));
        assert!(matches!(cut, Err(DecodeError::Truncated { .. })));
    }
}
