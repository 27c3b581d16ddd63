//! The stored form of a row.
//!
//! The key has the columns of the primary key, and the value has the others, in their order. Each
//! begins with a varint that is 0 for null. For a text, it is the length plus one, and the bytes
//! follow without padding. `bytea`, `uuid` and the text of a `numeric` are stored likewise. For
//! other types, it is the number in zigzag form plus one, and a float counts as its 64 bits.
//!
//! A key loses the scale of a `numeric` and the sign of a zero, so the value has these columns too.

use super::varint::{put_bytes, put_text, put_varint, take_bytes, take_text, take_varint};
use super::{Table, key};
use crate::error::{Error, Result};
use crate::value::{Cast, Category, Coercion, DataType, Float, Value, check_size};

impl Table {
    pub(crate) fn encode_row(&self, row: &[Value]) -> Result<Vec<u8>> {
        let mut output = Vec::new();
        // The padding counts, because a reader restores it.
        let mut padding = 0;
        for (position, value) in row.iter().enumerate() {
            let is_stored = self.is_in_value(position);
            match value {
                Value::Text(padded) if self.columns[position].data_type.is_char() => {
                    let text = padded.trim_end_matches(' ');
                    padding += padded.len() - text.len();
                    if is_stored {
                        put_text(&mut output, Some(text));
                    }
                }
                _ if !is_stored => {}
                Value::Text(text) => put_text(&mut output, Some(text)),
                Value::Bytes(bytes) => put_bytes(&mut output, Some(bytes)),
                Value::Numeric(number) => put_text(&mut output, Some(&number.to_string())),
                Value::Float(it) => put_number(&mut output, it.0.to_bits().cast_signed().into()),
                Value::Null => output.push(0),
                Value::Bool(value) => put_number(&mut output, (*value).into()),
                Value::Integer(number) => put_number(&mut output, *number),
                Value::Timestamp(micros) => put_number(&mut output, (*micros).into()),
            }
            check_size("row", output.len() + padding)?;
        }
        Ok(output)
    }

    pub(crate) fn decode_row(&self, key: &[u8], mut value: &[u8]) -> Result<Vec<Value>> {
        let corrupted = || Error::corrupted("row");
        let mut row = vec![Value::Null; self.columns.len()];
        let mut key = key.get(key::PREFIX_BYTES..).ok_or_else(corrupted)?;
        for position in &self.key {
            let data_type = self.columns[*position].data_type;
            row[*position] = key::take(&mut key, data_type).ok_or_else(corrupted)?;
        }
        for (position, column) in self.columns.iter().enumerate() {
            let to = column.data_type;
            if self.is_in_value(position) {
                let is_valid = |it: &Value| row[position].is_null() || row[position] == *it;
                row[position] = take(&mut value, to).filter(is_valid).ok_or_else(corrupted)?;
            }
            if to.is_char() {
                let pad = Cast { from: DataType::Text, to, coercion: Coercion::Assignment };
                row[position] = pad.apply(row[position].clone())?;
            }
        }
        if value.is_empty() { Ok(row) } else { Err(corrupted()) }
    }

    fn is_in_value(&self, column: usize) -> bool {
        let data_type = self.type_of(column);
        !self.key.contains(&column) || data_type.is_numeric() || data_type.is_float()
    }
}

fn put_number(output: &mut Vec<u8>, number: i128) {
    let zigzag = (number << 1) ^ (number >> 127);
    put_varint(output, zigzag.cast_unsigned() + 1);
}

fn take(input: &mut &[u8], data_type: DataType) -> Option<Value> {
    if data_type.category() == Category::String {
        return Some(take_text(input)?.map_or(Value::Null, Value::text));
    }
    if matches!(data_type, DataType::Bytea | DataType::Uuid) {
        return Some(take_bytes(input)?.map_or(Value::Null, |bytes| Value::Bytes(bytes.into())));
    }
    if data_type.is_numeric() {
        return take_text(input)?.map_or(Some(Value::Null), |it| Value::parse(it, data_type).ok());
    }

    let Some(zigzag) = take_varint::<u128>(input)?.checked_sub(1) else {
        return Some(Value::Null);
    };
    let number = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
    let number = i64::try_from(number).ok()?;
    if data_type.is_float() {
        return Some(Value::Float(Float(f64::from_bits(number.cast_unsigned()))));
    }
    Some(key::from_number(number, data_type))
}
