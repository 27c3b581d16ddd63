//! Clustering keys in a form whose bytes sort as Cassandra sorts the values.
//!
//! Replicas can therefore merge and slice partitions without the schema. Each column adds the byte
//! 1, and then the following bytes, which a descending column inverts.
//!
//! | type | bytes |
//! |---|---|
//! | integers, `time`, `timestamp` | big-endian, with the sign bit inverted |
//! | `float`, `double` | likewise, and a negative number has all bits inverted |
//! | `uuid` | the version, and then the value. In version 1, the time is big-endian |
//! | `timeuuid` | likewise, and the last eight bytes count as signed |
//! | `text`, `ascii`, `blob`, `inet` | the value with `00 FF` for each zero, and then `00 00` |
//! | `date`, `boolean` | the value |
//! | `varint` | the length as an `int`, negated for a negative number; then the shortest value |
//! | `decimal` | `80` for 0. Else `81`, the exponent as an `int`, the digits, `00`; or inverted |
//! | collections | `01` before each item, and then `00` |

use bytes::Bytes;

use super::number::{Scientific, shortest_varint};
use super::{Type, collection, uuid_version};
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
        values.push(restore(&column.kind, &mut input.by_ref().map(|byte| byte ^ mask))?.into());
    }
    Some(values)
}

/// Returns bytes that compare as the valid `value` does. They are never empty.
pub(crate) fn encode(kind: &Type, value: &[u8]) -> Bytes {
    ascending(kind, value).into()
}

/// Reads a result of [`encode`].
pub(crate) fn decode(kind: &Type, bytes: &[u8]) -> Option<Bytes> {
    restore(kind, &mut bytes.iter().copied()).map(Bytes::from)
}

type Input<'a> = &'a mut dyn Iterator<Item = u8>;

fn ascending(kind: &Type, value: &[u8]) -> Vec<u8> {
    match kind {
        Type::Varint => ascending_varint(value),
        Type::Decimal => ascending_decimal(value),
        _ if kind.is_collection() => ascending_collection(kind, value),
        // Only a corrupt cell has another length than its type.
        _ if kind.width() == Some(value.len()) => ascending_fixed(kind, value),
        _ => escape(value),
    }
}

fn restore(kind: &Type, input: Input<'_>) -> Option<Vec<u8>> {
    match kind {
        Type::Varint => restore_varint(input),
        Type::Decimal => restore_decimal(input),
        _ if kind.is_collection() => restore_collection(kind, input),
        _ if kind.width().is_some() => restore_fixed(kind, input),
        _ => unescape(input),
    }
}

fn ascending_fixed(kind: &Type, value: &[u8]) -> Vec<u8> {
    let mut bytes = value.to_vec();
    match kind {
        Type::Boolean => bytes[0] = bytes[0].min(1),
        // Days are unsigned.
        Type::Date => {}
        // All NaNs are equal, and above infinity.
        Type::Double if value.try_into().is_ok_and(|it| f64::from_be_bytes(it).is_nan()) => {
            return vec![0xFF, 0xF8, 0, 0, 0, 0, 0, 0];
        }
        Type::Float if value.try_into().is_ok_and(|it| f32::from_be_bytes(it).is_nan()) => {
            return vec![0xFF, 0xC0, 0, 0];
        }
        Type::Double | Type::Float if value[0] >= SIGN => flip(&mut bytes, 0xFF),
        Type::Uuid | Type::Timeuuid => {
            if uuid_version(value) == 1 {
                bytes = [&value[6..8], &value[4..6], &value[..4], &value[8..]].concat();
            }
            if *kind == Type::Timeuuid {
                flip(&mut bytes[8..], SIGN);
            }
            bytes.insert(0, uuid_version(value));
        }
        _ => flip(&mut bytes[..1], SIGN),
    }
    bytes
}

fn restore_fixed(kind: &Type, input: Input<'_>) -> Option<Vec<u8>> {
    let version = if matches!(kind, Type::Uuid | Type::Timeuuid) { input.next() } else { None };
    let mut bytes = take(kind.width()?, input)?;
    match kind {
        Type::Boolean | Type::Date | Type::Uuid => {}
        Type::Double | Type::Float if bytes[0] < SIGN => flip(&mut bytes, 0xFF),
        Type::Timeuuid => flip(&mut bytes[8..], SIGN),
        _ => flip(&mut bytes[..1], SIGN),
    }
    if version == Some(1) {
        bytes = [&bytes[4..8], &bytes[2..4], &bytes[..2], &bytes[8..]].concat();
    }
    Some(bytes)
}

fn ascending_varint(value: &[u8]) -> Vec<u8> {
    let value = shortest_varint(value);
    let length = i32::try_from(value.len()).unwrap_or(i32::MAX);
    // The longer one of two negative numbers is less.
    let rank = if value[0] >= SIGN { -length } else { length };
    [ascending_int(rank), value].concat()
}

fn restore_varint(input: Input<'_>) -> Option<Vec<u8>> {
    take(restore_int(input)?.unsigned_abs() as usize, input)
}

fn ascending_decimal(value: &[u8]) -> Vec<u8> {
    let Scientific { is_negative, digits, exponent } = Scientific::new(value).unwrap_or_default();
    if digits.is_empty() {
        return vec![ZERO];
    }
    let mut bytes = [vec![ZERO + 1], ascending_int(exponent), digits.into(), vec![0]].concat();
    if is_negative {
        flip(&mut bytes, 0xFF);
    }
    bytes
}

fn restore_decimal(input: Input<'_>) -> Option<Vec<u8>> {
    let sign = input.next()?;
    if sign == ZERO {
        return Scientific::default().to_decimal();
    }
    let is_negative = sign < ZERO;
    let mut input = input.map(|byte| if is_negative { !byte } else { byte });
    let exponent = restore_int(&mut input)?;
    let digits = input.take_while(|byte| *byte != 0).map(char::from).collect();
    Scientific { is_negative, digits, exponent }.to_decimal()
}

fn ascending_collection(kind: &Type, value: &[u8]) -> Vec<u8> {
    let items = collection::items(&Bytes::copy_from_slice(value));
    let mut bytes = Vec::new();
    for (item, item_type) in items.zip(kind.item_types().iter().cycle()) {
        bytes.push(ITEM);
        bytes.extend(ascending(item_type, &item));
    }
    bytes.push(0);
    bytes
}

fn restore_collection(kind: &Type, input: Input<'_>) -> Option<Vec<u8>> {
    let types = kind.item_types();
    let mut items = Vec::new();
    while input.next()? == ITEM {
        items.push(restore(types[items.len() % types.len()], input)?.into());
    }
    Some(collection::join(kind, &items).into())
}

fn ascending_int(number: i32) -> Vec<u8> {
    ascending_fixed(&Type::Int, &number.to_be_bytes())
}

fn restore_int(input: Input<'_>) -> Option<i32> {
    restore_fixed(&Type::Int, input)?.try_into().ok().map(i32::from_be_bytes)
}

fn take(length: usize, input: Input<'_>) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = input.take(length).collect();
    (bytes.len() == length).then_some(bytes)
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

fn unescape(input: Input<'_>) -> Option<Vec<u8>> {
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
const ITEM: u8 = 1;
const ZERO: u8 = 0x80;
