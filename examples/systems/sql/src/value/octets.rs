//! The text forms of `bytea` and `uuid`.

use crate::error::{Code, Result};

/// Reads `\x00ff`, or a text in which `\\` and `\377` stand for bytes.
pub(super) fn parse_bytea(text: &str) -> Result<Option<Vec<u8>>> {
    if let Some(pairs) = text.strip_prefix("\\x") {
        let words = pairs.split([' ', '\t', '\n', '\r']).map(from_hexadecimal);
        let invalid = || Code::InvalidParameterValue.error("invalid hexadecimal data");
        return Ok(Some(words.collect::<Option<Vec<_>>>().ok_or_else(invalid)?.concat()));
    }

    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(Some(bytes)),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', ..] => {
                ((high - b'0') << 6 | (middle - b'0') << 3 | (low - b'0'), 4)
            }
            [b'\\', ..] => return Ok(None),
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

/// Accepts braces around the digits, and a hyphen after any group of four.
pub(super) fn parse_uuid(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix('{').map_or(Some(text), |rest| rest.strip_suffix('}'))?;
    if digits.split('-').any(|part| part.is_empty() || part.len() % 4 != 0) {
        return None;
    }
    from_hexadecimal(&digits.replace('-', "")).filter(|bytes| bytes.len() == 16)
}

pub(super) fn format_uuid(bytes: &[u8]) -> String {
    let mut text = hexadecimal(bytes);
    for position in [20, 16, 12, 8] {
        text.insert(position.min(text.len()), '-');
    }
    text
}

pub(crate) fn hexadecimal(bytes: &[u8]) -> String {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    halves.filter_map(|half| char::from_digit(half.into(), 16)).collect()
}

fn from_hexadecimal(digits: &str) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| u8::try_from(digit(*high)? << 4 | digit(*low)?).ok()).collect()
}
