//! The text form of values.

use std::borrow::Cow;

use super::{Category, DataType, Decimal, Float, Value, octets, timestamp};
use crate::error::{Code, Result};

impl Value {
    /// Reads `text` as `data_type`, whose length or precision is not applied.
    pub(crate) fn parse(text: &str, data_type: DataType) -> Result<Self> {
        let word = text.trim_matches(SPACES);
        let value = match data_type.category() {
            Category::String | Category::Unknown => Some(Self::text(text)),
            Category::Bool => parse_bool(word).map(Self::Bool),
            Category::Number if data_type.is_integer() => parse_integer(word, data_type)?,
            Category::Number if data_type.is_float() => Float::parse(word, data_type)?,
            Category::Number => Decimal::parse(word)?.map(Self::numeric),
            Category::TimeOfDay => Some(Self::Timestamp(timestamp::parse_time(word)?)),
            Category::Bytea => octets::parse_bytea(text)?.map(|it| Self::Bytes(it.into())),
            Category::Uuid => octets::parse_uuid(text).map(|it| Self::Bytes(it.into())),
            Category::Time => Some(Self::Timestamp(timestamp::parse(word, data_type)?)),
        };
        value.ok_or_else(|| {
            let message = format!("invalid input syntax for type {data_type}: \"{text}\"");
            Code::InvalidText.error(message)
        })
    }

    pub(crate) fn to_text(&self, data_type: DataType) -> Cow<'_, str> {
        match self {
            Self::Bool(true) => "t".into(),
            Self::Bool(false) => "f".into(),
            Self::Integer(number) => number.to_string().into(),
            Self::Numeric(number) => number.to_string().into(),
            Self::Float(number) => number.to_text(data_type).into(),
            Self::Bytes(bytes) if data_type == DataType::Uuid => octets::format_uuid(bytes).into(),
            Self::Bytes(bytes) => format!("\\x{}", octets::hexadecimal(bytes)).into(),
            Self::Text(text) => Cow::Borrowed(text),
            Self::Timestamp(micros) => timestamp::format(*micros, data_type).into(),
            Self::Null => "null".into(),
        }
    }
}

/// Returns `bytes` as a text, which in PostgreSQL has no zero byte.
pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    match str::from_utf8(bytes) {
        Ok(text) if !bytes.contains(&0) => Ok(text),
        _ => Err(Code::InvalidEncoding.error("invalid byte sequence for encoding \"UTF8\"")),
    }
}

/// Accepts each unambiguous prefix of the words for true and false.
pub(crate) fn parse_bool(word: &str) -> Option<bool> {
    let word = word.to_ascii_lowercase();
    let begins = |words: [&str; 4]| words.iter().any(|it| it.starts_with(&word));
    match (begins(["true", "yes", "on", "1"]), begins(["false", "no", "off", "0"])) {
        (true, false) => Some(true),
        (false, true) => Some(false),
        _ => None,
    }
}

fn parse_integer(word: &str, data_type: DataType) -> Result<Option<Value>> {
    let unsigned = word.strip_prefix(['+', '-']).unwrap_or(word);
    let rest = unsigned.trim_start_matches(|it: char| it.is_ascii_digit());
    if rest.len() == unsigned.len() {
        return Ok(None);
    }
    // PostgreSQL notices an overflow before the characters that follow the digits.
    let value = data_type.checked(word[..word.len() - rest.len()].parse().ok())?;
    Ok(rest.is_empty().then_some(value))
}

const SPACES: [char; 6] = [' ', '\t', '\n', '\r', '\x0b', '\x0c'];
