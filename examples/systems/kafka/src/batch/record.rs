//! One record of a batch.
//!
//! ```text
//! length, attributes i8, time delta, offset delta, key, value, headers
//! ```
//!
//! The numbers and lengths are zigzag varints.

pub(super) struct Record<'a> {
    /// The whole record, with its length.
    pub(super) bytes: &'a [u8],
    pub(super) time: i64,
    pub(super) offset_delta: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) is_tombstone: bool,
}

impl<'a> Record<'a> {
    /// Takes the next record of a batch with this `first_time`. Returns `None` if it is malformed.
    #[inline]
    pub(super) fn take(records: &mut &'a [u8], first_time: i64) -> Option<Self> {
        let all = *records;
        let (_attributes, mut rest) = take_field(records)?.bytes.split_first()?;
        let time = first_time.checked_add(take_varint(&mut rest)?)?;
        let offset_delta = take_varint(&mut rest)?;
        let key = take_field(&mut rest)?;
        let value = take_field(&mut rest)?;
        for _ in 0..u64::try_from(take_varint(&mut rest)?).ok()? {
            let _name = take_field(&mut rest)?;
            let _value = take_field(&mut rest)?;
        }
        if !rest.is_empty() {
            return None;
        }

        Some(Self {
            bytes: &all[..all.len() - records.len()],
            time,
            offset_delta,
            key: if key.is_null { None } else { Some(key.bytes) },
            is_tombstone: value.is_null,
        })
    }
}

struct Field<'a> {
    bytes: &'a [u8],
    is_null: bool,
}

/// Takes a length and so many bytes.
#[inline]
fn take_field<'a>(input: &mut &'a [u8]) -> Option<Field<'a>> {
    let length = take_varint(input)?;
    if length == -1 {
        return Some(Field { bytes: &[], is_null: true });
    }
    let (bytes, rest) = input.split_at_checked(usize::try_from(length).ok()?)?;
    *input = rest;
    Some(Field { bytes, is_null: false })
}

/// Each produced record has at least six varints, and nearly all of them have one or two bytes.
#[inline]
fn take_varint(input: &mut &[u8]) -> Option<i64> {
    let (zigzag, rest) = match *input {
        [only, rest @ ..] if *only < 0x80 => (u64::from(*only), rest),
        [low, high, rest @ ..] if *high < 0x80 => {
            (u64::from(*low & 0x7f) | (u64::from(*high) << 7), rest)
        }
        longer => split_long_varint(longer)?,
    };
    *input = rest;
    Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

#[cold]
fn split_long_varint(mut input: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0_u64;
    for position in 0..10 {
        let byte = *input.split_off_first()?;
        value |= u64::from(byte & 0x7f) << (7 * position);
        if byte < 0x80 {
            return Some((value, input));
        }
    }
    None
}
