//! The binary form of values in the protocol.

use bytes::{Buf as _, BufMut as _};

use super::{Category, DataType, Decimal, Float, Value, decimal, timestamp, utf8};
use crate::error::{Code, Error, Result};

impl Value {
    pub(crate) fn from_binary(mut bytes: &[u8], data_type: DataType) -> Result<Self> {
        let width = data_type.width().map_or(bytes.len(), usize::from);
        if bytes.len() < width {
            return Err(Code::ProtocolViolation.error("insufficient data left in message"));
        }
        if bytes.len() > width {
            return Err(malformed());
        }
        Ok(match (data_type.category(), data_type) {
            (Category::String | Category::Unknown, _) => Self::text(utf8(bytes)?),
            (Category::Bytea | Category::Uuid, _) => Self::Bytes(bytes.into()),
            (Category::Bool, _) => Self::Bool(bytes[0] != 0),
            (_, DataType::Numeric(_)) => Self::numeric(read_numeric(bytes)?),
            (_, DataType::Real) => Self::Float(Float(bytes.get_f32().into())),
            (_, DataType::Double) => Self::Float(Float(bytes.get_f64())),
            (Category::Number, _) => Self::Integer(signed(bytes).into()),
            (_, DataType::Date) => Self::Timestamp(match bytes.get_i32() {
                i32::MIN => i64::MIN,
                i32::MAX => i64::MAX,
                days => timestamp::from_days(days.into())?,
            }),
            (Category::Time, _) => Self::Timestamp(timestamp::checked(signed(bytes))?),
            (Category::TimeOfDay, _) => match signed(bytes) {
                micros @ 0..=timestamp::DAY => Self::Timestamp(micros),
                _ => return Err(Code::DatetimeOverflow.error("time out of range")),
            },
        })
    }

    #[expect(clippy::cast_possible_truncation, reason = "each value is in the range of its type")]
    pub(crate) fn write_binary(&self, data_type: DataType, output: &mut Vec<u8>) {
        match self {
            Self::Bool(value) => output.push((*value).into()),
            Self::Integer(number) => {
                output.put_int(*number as i64, data_type.width().map_or(8, usize::from));
            }
            Self::Numeric(number) => write_numeric(number, output),
            Self::Float(number) if data_type == DataType::Real => output.put_f32(number.0 as f32),
            Self::Float(number) => output.put_f64(number.0),
            Self::Text(text) => output.extend(text.as_bytes()),
            Self::Bytes(bytes) => output.extend_from_slice(bytes),
            Self::Timestamp(micros) if data_type == DataType::Date => {
                let infinite = if *micros < 0 { i32::MIN } else { i32::MAX };
                output.put_i32(timestamp::to_days(*micros).map_or(infinite, |days| days as i32));
            }
            Self::Timestamp(micros) => output.put_i64(*micros),
            Self::Null => {}
        }
    }
}

/// Reads a big-endian number of 1 to 8 bytes.
fn signed(bytes: &[u8]) -> i64 {
    let first = i64::from(bytes[0].cast_signed());
    bytes[1..].iter().fold(first, |number, byte| number << 8 | i64::from(*byte))
}

/// A `numeric` has words of 16 bits: the count of its digits, the power of the first digit, the
/// sign, the number of decimal places, and the digits to the base of 10,000.
fn read_numeric(bytes: &[u8]) -> Result<Decimal> {
    let (words, []) = bytes.as_chunks::<2>() else { return Err(malformed()) };
    let words: Vec<u16> = words.iter().map(|word| u16::from_be_bytes(*word)).collect();
    let [count, power, sign, places, groups @ ..] = &words[..] else { return Err(malformed()) };
    if usize::from(*count) != groups.len() || groups.iter().any(|group| *group >= BASE) {
        return Err(malformed());
    }
    match *sign {
        0 | NEGATIVE => {}
        0xc000 | 0xd000 | 0xf000 => return Err(decimal::not_finite()),
        _ => return Err(malformed()),
    }

    // Digits after the last place are cut, and missing ones are zeros. More zeros than a number may
    // have digits change nothing: it is too long, or it is zero.
    let zeros = std::iter::repeat_n(b'0', 2 * decimal::DIGITS_MAX as usize);
    let length = 4 * (i32::from(power.cast_signed()) + 1) + i32::from(*places);
    let digits = groups.iter().flat_map(|group| format!("{group:04}").into_bytes());
    let digits = digits.chain(zeros).take(length.try_into().unwrap_or(0));
    let digits: String = digits.map(char::from).collect();
    Decimal::from_digits(*sign == NEGATIVE, &digits, (*places).into())
}

#[expect(clippy::cast_possible_truncation, reason = "a number has at most 2,000 digits")]
fn write_numeric(number: &Decimal, output: &mut Vec<u8>) {
    let (groups, power) = number.groups();
    output.put_u16(groups.len() as u16);
    output.put_i16(power as i16);
    output.put_u16(if number.is_negative() { NEGATIVE } else { 0 });
    output.put_u16(number.scale() as u16);
    for group in groups {
        output.put_u16(group);
    }
}

fn malformed() -> Error {
    Code::InvalidBinary.error("incorrect binary data format in a bind parameter")
}

const BASE: u16 = 10_000;
const NEGATIVE: u16 = 0x4000;
