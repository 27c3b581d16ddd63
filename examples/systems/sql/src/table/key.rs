//! The keys of the database.
//!
//! | key | value |
//! |---|---|
//! | `0` | the last id of a table |
//! | `0`, `0` | nothing; release 0.1.2 wrote this key, and no code reads it |
//! | `0`, `1`, database | one byte: 1 if the database exists, 2 if release 0.1.2 has dropped it |
//! | `0`, `2`, database, `0`, name | the definition of a table in that database |
//! | `0`, `3`, database, `0`, name | the name of the table that has this index |
//! | `1`, name | the definition of a table in the database `postgres` |
//! | `2`, id | nothing; the rows of this id wait for their removal |
//! | `3`, id, primary key | a row, or an entry of an [index](super::index) |
//! | `4`, id | the last number of a sequence, in 8 bytes, big-endian |
//!
//! Keys have the order of their values, and no column is a prefix of another value of that column:
//!
//! - An integer, a time or the rank of a float has 8 bytes, big-endian with the sign bit flipped.
//! - A text ends with a zero byte, which it cannot contain.
//! - In a `bytea` or a `uuid`, 255 follows each zero byte, and the bytes 0 and 1 end it.
//! - A `numeric` zero is the byte 2. A positive one is the byte 3, its exponent plus 2^15 in two
//!   bytes, and its digits as a text. A negative one is the byte 1, and the same bytes inverted.

use std::fmt::Write as _;

use bytes::Bytes;
use quorate_shards::KeyRange;

use super::{Index, Table, index};
use crate::error::{Code, Result};
use crate::value::{Category, DataType, Decimal, Float, Value, timestamp};

impl Table {
    /// Returns the key of `row`. The table must have a primary key, and the row no null in it.
    pub(crate) fn key_of(&self, row: &[Value]) -> Result<Bytes> {
        let mut key = rows(self.id);
        for position in &self.key {
            put(&mut key, &self.comparable(row, *position));
            if key.len() > BYTES_MAX {
                let message = format!("a primary key has more than {BYTES_MAX} bytes");
                return Err(Code::LimitExceeded.error(message));
            }
        }
        Ok(key.into())
    }

    /// Returns the index to which `key` belongs.
    pub(super) fn index_at(&self, key: &[u8]) -> Option<&Index> {
        self.indexes.iter().find(|index| owner(key) == Some(index.id))
    }

    /// Returns a key or a bound of this table in a form such as `/accounts/42`, and one of its
    /// indexes in a form such as `/accounts@by_owner/'ada'`.
    pub(crate) fn describe_key(&self, key: &[u8]) -> String {
        let index = self.index_at(key);
        let mut text = format!("/{}", self.name);
        if let Some(index) = index {
            _ = write!(text, "@{}", index.name);
        }

        let mut rest = key.get(PREFIX_BYTES..).unwrap_or_default();
        for position in index.map_or(&self.key, |index| &index.columns) {
            if index.is_some() && rest.split_off_first() == Some(&index::NULL) {
                text += "/null";
                continue;
            }
            let data_type = self.type_of(*position);
            match take(&mut rest, data_type) {
                Some(Value::Text(part)) => _ = write!(text, "/'{part}'"),
                Some(part) => _ = write!(text, "/{}", part.to_text(data_type)),
                None => return text + &describe_bound(rest, data_type),
            }
        }
        text + &hexadecimal(rest)
    }
}

/// Describes any key. `tables` are those that exist.
pub(crate) fn describe<'a>(key: &'a [u8], tables: impl IntoIterator<Item = &'a Table>) -> String {
    match key {
        [] | LAST_ID => "/".to_owned(),
        [DEFINITIONS, name @ ..] => format!("/(tables)/{}", String::from_utf8_lossy(name)),
        [SEQUENCES, id @ ..] => format!("/(sequences){}", hexadecimal(id)),
        [0, _, names @ ..] => {
            format!("/(databases)/{}", String::from_utf8_lossy(names).replace('\0', "/"))
        }
        _ => match tables.into_iter().find(|table| table.ids().any(|id| owner(key) == Some(id))) {
            Some(table) => table.describe_key(key),
            None => format!("/(dropped){}", hexadecimal(&key[1..])),
        },
    }
}

/// Describes the last column of a bound that [`after`] has made.
fn describe_bound(bytes: &[u8], data_type: DataType) -> String {
    match (bytes, data_type.category()) {
        ([], _) => String::new(),
        ([text @ .., 1], Category::String) => format!("/'{}'+", String::from_utf8_lossy(text)),
        // The carry has removed the last bytes of a number, which are zeros.
        _ => match take(&mut &[bytes, &[0; 8]].concat()[..], data_type) {
            Some(number @ (Value::Integer(_) | Value::Float(_) | Value::Timestamp(_))) => {
                format!("/{}", number.to_text(data_type))
            }
            _ => hexadecimal(bytes),
        },
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    let digits = crate::value::hexadecimal(bytes);
    if digits.is_empty() { digits } else { format!("/0x{digits}") }
}

pub(crate) fn database(name: &str) -> Bytes {
    [DATABASES, name.as_bytes()].concat().into()
}

/// For an empty `name`, returns the prefix of all definitions in `database`.
pub(crate) fn definition(database: &str, name: &str) -> Bytes {
    if database == FIRST_DATABASE {
        return [&[DEFINITIONS], name.as_bytes()].concat().into();
    }
    [LATER_DEFINITIONS, database.as_bytes(), &[0], name.as_bytes()].concat().into()
}

pub(crate) fn index_name(database: &str, name: &str) -> Bytes {
    [INDEX_NAMES, database.as_bytes(), &[0], name.as_bytes()].concat().into()
}

pub(crate) fn sequence(id: u32) -> Vec<u8> {
    [&[SEQUENCES][..], &id.to_be_bytes()].concat()
}

pub(crate) fn dropped(id: u32) -> Vec<u8> {
    [&[DROPPED][..], &id.to_be_bytes()].concat()
}

pub(crate) fn dropped_id(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(key.strip_prefix(&[DROPPED])?.try_into().ok()?))
}

/// Returns the id of the table or the index to which `key` belongs.
pub(crate) fn owner(key: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(*key.strip_prefix(&[ROWS])?.first_chunk()?))
}

/// Returns the prefix of all rows of a table, or of all entries of an index.
pub(crate) fn rows(id: u32) -> Vec<u8> {
    [&[ROWS][..], &id.to_be_bytes()].concat()
}

/// Returns the keys that begin with `prefix`.
pub(crate) fn span(prefix: &[u8]) -> KeyRange {
    KeyRange::new(prefix.to_vec(), after(prefix.to_vec()))
}

/// Returns the first key after all that begin with `prefix`.
pub(crate) fn after(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|byte| *byte == u8::MAX).is_some() {}
    *prefix.last_mut().expect("the first byte of a key is at most 3") += 1;
    prefix
}

/// Appends a column.
pub(crate) fn put(key: &mut Vec<u8>, value: &Value) {
    let number = match value {
        Value::Bool(value) => i64::from(*value),
        Value::Integer(number) => i64::try_from(*number).expect("a column has at most 64 bits"),
        Value::Timestamp(micros) => *micros,
        Value::Float(number) => number.rank(),
        Value::Numeric(number) => return put_decimal(key, number),
        Value::Bytes(bytes) => return put_octets(key, bytes),
        Value::Text(text) => return key.extend(text.bytes().chain([0])),
        Value::Null => unreachable!("the columns of a key are required"),
    };
    key.extend((number ^ i64::MIN).to_be_bytes());
}

fn put_decimal(key: &mut Vec<u8>, number: &Decimal) {
    if number.is_zero() {
        return key.push(2);
    }
    let (digits, exponent) = number.normalized();
    let exponent = i16::try_from(exponent).expect("the digits have a limit") ^ i16::MIN;
    let (sign, mask) = if number.is_negative() { (1, u8::MAX) } else { (3, 0) };
    key.push(sign);
    let bytes = exponent.to_be_bytes().into_iter().chain(digits.bytes()).chain([0]);
    key.extend(bytes.map(|byte| byte ^ mask));
}

fn put_octets(key: &mut Vec<u8>, bytes: &[u8]) {
    for byte in bytes {
        key.push(*byte);
        if *byte == 0 {
            key.push(u8::MAX);
        }
    }
    key.extend([0, 1]);
}

/// Removes a column from `input`, which stays as it is if the column is invalid.
pub(super) fn take(input: &mut &[u8], data_type: DataType) -> Option<Value> {
    if data_type.category() == Category::String {
        let length = input.iter().position(|byte| *byte == 0)?;
        let text = str::from_utf8(&input[..length]).ok()?;
        *input = &input[length + 1..];
        return Some(Value::text(text));
    }
    if data_type.is_numeric() {
        return take_decimal(input);
    }
    if matches!(data_type, DataType::Bytea | DataType::Uuid) {
        return take_octets(input);
    }

    let (bytes, rest) = input.split_first_chunk()?;
    let number = i64::from_be_bytes(*bytes) ^ i64::MIN;
    if data_type.category() == Category::Time {
        timestamp::checked(number).ok()?;
    }
    *input = rest;
    Some(from_number(number, data_type))
}

fn take_decimal(input: &mut &[u8]) -> Option<Value> {
    let (mask, high, low, rest) = match **input {
        [2, ..] => return input.split_off_first().map(|_| Value::numeric(0)),
        [1, high, low, ref rest @ ..] => (u8::MAX, high, low, rest),
        [3, high, low, ref rest @ ..] => (0, high, low, rest),
        _ => return None,
    };
    let exponent = i16::from_be_bytes([high ^ mask, low ^ mask]) ^ i16::MIN;
    let digits = rest.iter().map(|byte| char::from(byte ^ mask)).take_while(char::is_ascii_digit);
    let digits: String = digits.collect();
    let rest = rest[digits.len()..].strip_prefix(&[mask])?;

    let scale = i32::try_from(digits.len()).ok()? - i32::from(exponent);
    let number = Decimal::from_digits(mask != 0, &digits, scale).ok()?;
    *input = rest;
    Some(Value::numeric(number))
}

fn take_octets(input: &mut &[u8]) -> Option<Value> {
    let mut bytes = Vec::new();
    let mut rest = *input;
    loop {
        let byte = *rest.split_off_first()?;
        match if byte == 0 { *rest.split_off_first()? } else { u8::MAX } {
            u8::MAX => bytes.push(byte),
            1 => break,
            _ => return None,
        }
    }
    *input = rest;
    Some(Value::Bytes(bytes.into()))
}

pub(super) fn from_number(number: i64, data_type: DataType) -> Value {
    match data_type.category() {
        Category::Bool => Value::Bool(number != 0),
        Category::Time | Category::TimeOfDay => Value::Timestamp(number),
        _ if data_type.is_float() => Value::Float(Float::from_rank(number)),
        _ => Value::Integer(number.into()),
    }
}

/// Always exists, and has the tables of release 0.1.1.
pub(crate) const FIRST_DATABASE: &str = "postgres";

// The catalog sorts before all rows, so that the range of the clock can read it with a snapshot.
pub(crate) const LAST_ID: &[u8] = &[0];
pub(crate) const DATABASES: &[u8] = &[0, 1];
pub(crate) const LATER_DEFINITIONS: &[u8] = &[0, 2];
const INDEX_NAMES: &[u8] = &[0, 3];
pub(crate) const DEFINITIONS: u8 = 1;
pub(crate) const DROPPED: u8 = 2;
const ROWS: u8 = 3;
/// After all rows, because the locks of a repeated statement may cover keys between its own, and
/// must not block its next draw.
const SEQUENCES: u8 = 4;

pub(super) const PREFIX_BYTES: usize = 5;

/// Below the 4,096 bytes that `Shards` allows.
pub(crate) const BYTES_MAX: usize = 4000;
