//! Clustering keys in a form whose bytes sort as Cassandra sorts the values.
//!
//! Replicas can therefore merge and slice partitions without the schema. Each column adds the byte
//! 1, and then the following bytes, which a descending column inverts.
//!
//! | type | bytes |
//! |---|---|
//! | integers | big-endian, with the sign bit inverted |
//! | `double` | likewise, and a negative number has all bits inverted |
//! | `uuid` | the version, and then the value. In version 1, the time is big-endian |
//! | `timeuuid` | likewise, and the last eight bytes count as signed |
//! | `text`, `blob` | the value with `00 FF` for each zero, and then `00 00` |

use bytes::Bytes;

use super::{Type, uuid_version};
use crate::schema::Column;

/// Returns `prefix` followed by `value`, which the type of `column` must accept.
pub(crate) fn extend(prefix: &[u8], column: &Column, value: &[u8]) -> Bytes {
    let mut bytes = ascending(&column.kind, value);
    if column.is_descending {
        flip(&mut bytes, 0xFF);
    }
    [prefix, &[COLUMN], &bytes].concat().into()
}

/// Returns a bound above all keys that begin with `prefix`, and below all later ones.
pub(crate) fn end_of(prefix: &[u8]) -> Bytes {
    [prefix, &[COLUMN + 1]].concat().into()
}

/// Returns the values in `key`, or `None` if it was not made for `columns`.
pub(crate) fn split(key: &[u8], columns: &[Column]) -> Option<Vec<Bytes>> {
    let mut input = key.iter();
    let mut values = Vec::new();
    for column in columns {
        input.next()?;
        let mask = if column.is_descending { 0xFF } else { 0 };
        values.push(restore(&column.kind, input.by_ref().map(|byte| byte ^ mask))?.into());
    }
    Some(values)
}

fn ascending(kind: &Type, value: &[u8]) -> Vec<u8> {
    let mut bytes = value.to_vec();
    match kind {
        Type::Boolean => bytes[0] = bytes[0].min(1),
        // All NaNs are equal, and above infinity.
        Type::Double if value.try_into().is_ok_and(|it| f64::from_be_bytes(it).is_nan()) => {
            return vec![0xFF, 0xF8, 0, 0, 0, 0, 0, 0];
        }
        Type::Double if value[0] >= SIGN => flip(&mut bytes, 0xFF),
        Type::Int | Type::Bigint | Type::Timestamp | Type::Double => flip(&mut bytes[..1], SIGN),
        Type::Uuid | Type::Timeuuid => {
            if uuid_version(value) == 1 {
                bytes = [&value[6..8], &value[4..6], &value[..4], &value[8..]].concat();
            }
            if *kind == Type::Timeuuid {
                flip(&mut bytes[8..], SIGN);
            }
            bytes.insert(0, uuid_version(value));
        }
        _ => return escape(value),
    }
    bytes
}

fn restore(kind: &Type, mut input: impl Iterator<Item = u8>) -> Option<Vec<u8>> {
    let Some(width) = kind.width() else { return unescape(input) };
    let version = if matches!(kind, Type::Uuid | Type::Timeuuid) { input.next() } else { None };
    let mut bytes: Vec<u8> = input.take(width).collect();
    if bytes.len() < width {
        return None;
    }
    match kind {
        Type::Double if bytes[0] < SIGN => flip(&mut bytes, 0xFF),
        Type::Int | Type::Bigint | Type::Timestamp | Type::Double => flip(&mut bytes[..1], SIGN),
        Type::Timeuuid => flip(&mut bytes[8..], SIGN),
        _ => {}
    }
    if version == Some(1) {
        bytes = [&bytes[4..8], &bytes[2..4], &bytes[..2], &bytes[8..]].concat();
    }
    Some(bytes)
}

fn escape(value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(value.len() + 2);
    for &byte in value {
        bytes.push(byte);
        if byte == 0 {
            bytes.push(0xFF);
        }
    }
    bytes.extend([0, 0]);
    bytes
}

fn unescape(mut input: impl Iterator<Item = u8>) -> Option<Vec<u8>> {
    let mut value = Vec::new();
    loop {
        let byte = input.next()?;
        let escaped = if byte == 0 { Some(input.next()?) } else { None };
        if escaped == Some(0) {
            return Some(value);
        }
        value.push(byte);
    }
}

fn flip(bytes: &mut [u8], mask: u8) {
    for byte in bytes {
        *byte ^= mask;
    }
}

const COLUMN: u8 = 1;
const SIGN: u8 = 0x80;
