//! Splits MessagePack into parts that can be compared without knowing its type.

use std::ops::{ControlFlow, Range};

use crate::digest::{Digest, Kind, float_bits, hash_bytes, pair};
use crate::output::{FALSE, FLOAT_32, FLOAT_64, NIL, TRUE};

/// A scalar, a list of numbers, or the mere presence of another collection.
///
/// A part does not say where in a collection it is, because sets and maps change their order.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// The hash of the nearest key that is a text.
    pub(crate) name: u64,
    /// The hash of the value. Equal numbers have one hash, whatever their type.
    pub(crate) value: u64,
    pub(crate) range: Range<usize>,
    pub(crate) is_text: bool,
    /// Whether the part is the value of a field, and nil, false, zero or empty.
    pub(crate) is_empty_field: bool,
}

/// Calls `visit` for each part of `data`, up to the first invalid byte.
pub(crate) fn for_each_part(data: &[u8], mut visit: impl FnMut(Part)) {
    Cursor { data, position: 0 }.walk(0, false, &mut visit);
}

/// Returns the keys that lead to the byte at `position`, as far as they are texts.
pub(crate) fn keys_to(data: &[u8], position: usize) -> Vec<&str> {
    let mut keys = Vec::new();
    let mut cursor = Cursor { data, position: 0 };
    _ = cursor.seek(position, &mut keys);
    keys.into_iter().filter_map(|key| str::from_utf8(key).ok()).collect()
}

/// Returns how deeply the collections in `data` are nested, but at most `max`. Uses no recursion.
pub(crate) fn depth(data: &[u8], max: usize) -> usize {
    let mut cursor = Cursor { data, position: 0 };
    // The number of values that each open collection still has.
    let mut remaining: Vec<usize> = Vec::new();
    let mut deepest = 0;
    while deepest < max
        && let Some(token) = cursor.token()
    {
        if let Some(count) = remaining.last_mut() {
            *count -= 1;
        }
        match token {
            Token::Array(len) => remaining.push(len),
            Token::Map(len) => remaining.push(len.saturating_mul(2)),
            _ => {}
        }
        deepest = deepest.max(remaining.len());
        while remaining.last() == Some(&0) {
            remaining.pop();
        }
    }
    deepest
}

#[derive(Clone, Copy)]
struct Cursor<'a> {
    data: &'a [u8],
    position: usize,
}

enum Token<'a> {
    Nil,
    Bool(bool),
    Number { hash: u64, is_zero: bool },
    Text(&'a [u8]),
    Bytes(&'a [u8]),
    Extension(&'a [u8]),
    Array(usize),
    Map(usize),
}

impl<'a> Cursor<'a> {
    /// Visits the parts of the next value. Returns `None` at an invalid byte.
    fn walk(&mut self, name: u64, is_field: bool, visit: &mut impl FnMut(Part)) -> Option<()> {
        let start = self.position;
        let token = self.token()?;
        let (value, is_empty) = match token {
            Token::Nil => (Digest::NONE.hash, true),
            Token::Bool(value) => (Digest::new(Kind::Bool, value.into()).hash, !value),
            Token::Number { hash, is_zero } => (hash, is_zero),
            Token::Text(text) => (Digest::new(Kind::Text, hash_bytes(text)).hash, text.is_empty()),
            Token::Extension(bytes) => (hash_bytes(bytes), false),
            Token::Bytes(bytes) => {
                let hashes = bytes.iter().map(|&byte| integer_hash(byte.into()));
                (hashes.fold(0, u64::wrapping_add), bytes.is_empty())
            }
            Token::Array(len) => (self.walk_array(len, name, visit)?, len == 0),
            Token::Map(len) => {
                self.walk_map(len, name, visit)?;
                (Digest::new(Kind::Map, 0).hash, len == 0)
            }
        };
        let is_text = matches!(token, Token::Text(_));
        let range = start..self.position;
        visit(Part { name, value, range, is_text, is_empty_field: is_field && is_empty });
        Some(())
    }

    /// Returns the hash of the array. Arrays of numbers are one part, like byte strings.
    fn walk_array(&mut self, len: usize, name: u64, visit: &mut impl FnMut(Part)) -> Option<u64> {
        if let Some(sum) = self.sum_of_numbers(len) {
            return Some(sum);
        }
        for _ in 0..len {
            self.walk(name, false, visit)?;
        }
        Some(Digest::new(Kind::Sequence, 0).hash)
    }

    /// Takes the next `len` tokens if all are numbers, and returns the sum of their hashes.
    fn sum_of_numbers(&mut self, len: usize) -> Option<u64> {
        let mut ahead = *self;
        let mut sum = 0_u64;
        for _ in 0..len {
            let Token::Number { hash, .. } = ahead.token()? else { return None };
            sum = sum.wrapping_add(hash);
        }
        *self = ahead;
        Some(sum)
    }

    /// Visits the parts of `len` entries. Returns `None` at an invalid byte.
    fn walk_map(&mut self, len: usize, name: u64, visit: &mut impl FnMut(Part)) -> Option<()> {
        for _ in 0..len {
            if let Some(key) = self.text() {
                self.walk(hash_bytes(key), true, visit)?;
            } else {
                self.walk(name, false, visit)?;
                self.walk(name, false, visit)?;
            }
        }
        Some(())
    }

    /// Moves past the next value. Breaks at the byte at `target`, to which `keys` then leads, and
    /// at an invalid byte.
    fn seek(&mut self, target: usize, keys: &mut Vec<&'a [u8]>) -> ControlFlow<()> {
        let Some(token) = self.token() else { return ControlFlow::Break(()) };
        if self.position > target {
            return ControlFlow::Break(());
        }
        match token {
            Token::Array(len) => {
                for _ in 0..len {
                    self.seek(target, keys)?;
                }
            }
            Token::Map(len) => {
                for _ in 0..len {
                    let outer = keys.len();
                    match self.text() {
                        Some(key) => keys.push(key),
                        None => self.seek(target, keys)?,
                    }
                    self.seek(target, keys)?;
                    keys.truncate(outer);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// Takes the next token if it is a text.
    fn text(&mut self) -> Option<&'a [u8]> {
        let mut ahead = *self;
        let Token::Text(text) = ahead.token()? else { return None };
        *self = ahead;
        Some(text)
    }

    /// Takes the next token. Within a range of markers, each one doubles the width of its number.
    fn token(&mut self) -> Option<Token<'a>> {
        let [marker] = self.array()?;
        Some(match marker {
            // The markers of short values contain the number or the length.
            0x00..=0x7f | 0xe0..=0xff => integer(marker.cast_signed().into()),
            0x80..=0x8f => Token::Map((marker & 0x0f).into()),
            0x90..=0x9f => Token::Array((marker & 0x0f).into()),
            0xa0..=0xbf => Token::Text(self.take((marker & 0x1f).into())?),
            NIL => Token::Nil,
            FALSE | TRUE => Token::Bool(marker == TRUE),
            // bin 8, 16 and 32
            0xc4..=0xc6 => {
                let len = self.length(1 << (marker - 0xc4))?;
                bytes_or_wide_integer(self.take(len)?)
            }
            // ext 8, 16 and 32; a byte with the type precedes the data
            0xc7..=0xc9 => {
                let len = self.length(1 << (marker - 0xc7))?;
                Token::Extension(self.take(len.checked_add(1)?)?)
            }
            FLOAT_32 => float(f32::from_be_bytes(self.array()?).into()),
            FLOAT_64 => float(f64::from_be_bytes(self.array()?)),
            // uint 8 to 64, then int 8 to 64
            0xcc..=0xcf => integer(self.unsigned(1 << (marker - 0xcc))?.into()),
            0xd0 => integer(i8::from_be_bytes(self.array()?).into()),
            0xd1 => integer(i16::from_be_bytes(self.array()?).into()),
            0xd2 => integer(i32::from_be_bytes(self.array()?).into()),
            0xd3 => integer(i64::from_be_bytes(self.array()?).into()),
            // fixext 1 to 16
            0xd4..=0xd8 => Token::Extension(self.take(1 + (1 << (marker - 0xd4)))?),
            // str 8, 16 and 32
            0xd9..=0xdb => {
                let len = self.length(1 << (marker - 0xd9))?;
                Token::Text(self.take(len)?)
            }
            // array 16 and 32, then map 16 and 32
            0xdc | 0xdd => Token::Array(self.length(2 << (marker - 0xdc))?),
            0xde | 0xdf => Token::Map(self.length(2 << (marker - 0xde))?),
            0xc1 => return None,
        })
    }

    fn length(&mut self, bytes: usize) -> Option<usize> {
        self.unsigned(bytes)?.try_into().ok()
    }

    fn unsigned(&mut self, bytes: usize) -> Option<u64> {
        Some(self.take(bytes)?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let bytes = self.data.get(self.position..)?.get(..len)?;
        self.position += len;
        Some(bytes)
    }
}

const fn integer(number: i128) -> Token<'static> {
    Token::Number { hash: integer_hash(number), is_zero: number == 0 }
}

#[expect(clippy::cast_possible_truncation, reason = "both halves are hashed")]
const fn integer_hash(number: i128) -> u64 {
    let bits = number.cast_unsigned();
    pair((bits >> 64) as u64, bits as u64)
}

#[expect(clippy::cast_possible_truncation, reason = "the number is whole and in range")]
fn float(number: f64) -> Token<'static> {
    if number.fract() == 0.0 && number.abs() < 1e30 {
        return integer(number as i128);
    }
    Token::Number { hash: Digest::new(Kind::F64, float_bits(number)).hash, is_zero: false }
}

/// A 128-bit integer is written as 16 bytes, and must equal the narrower integer that it was read
/// from. It never counts as zero, because it may be a byte string as well.
fn bytes_or_wide_integer(bytes: &[u8]) -> Token<'_> {
    let narrow = i128::from(i64::MIN)..=i128::from(u64::MAX);
    match bytes.try_into().map(i128::from_be_bytes) {
        Ok(number) if narrow.contains(&number) => {
            Token::Number { hash: integer_hash(number), is_zero: false }
        }
        _ => Token::Bytes(bytes),
    }
}
