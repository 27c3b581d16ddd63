//! Walks raw MessagePack without knowing its Rust type.
//!
//! `loss.rs` uses this to split two encodings into parts and compare them. The same tokenizer also
//! finds the path to a byte for error messages, and measures the depth of untrusted data.

use std::ops::{ControlFlow, Range};

use crate::digest::{Digest, Kind, float_bits, hash_bytes, pair};
use crate::output::{FALSE, FLOAT_32, FLOAT_64, NIL, TRUE};

/// The unit of comparison: a scalar, a whole array of numbers, or a marker for any other
/// collection. The elements of such a collection are parts of their own.
///
/// The hashes do not depend on the position in a collection, because sets and maps may be
/// reordered.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// The hash of the nearest enclosing string key, which is usually the field name.
    pub(crate) name: u64,
    /// A hash of all enclosing string keys.
    pub(crate) path: u64,
    /// The index of the map entry whose value this is, if that entry has a string key.
    pub(crate) entry: Option<u32>,
    /// The hash of the value. Equal numbers have one hash, whatever their type.
    pub(crate) value: u64,
    /// The position of the part in the data.
    pub(crate) range: Range<usize>,
    pub(crate) is_text: bool,
    /// Whether the part is the value of a field, and nil, false, zero or empty.
    pub(crate) is_empty_field: bool,
}

/// Calls `visit` for each part of `data`, up to the first invalid byte.
pub(crate) fn for_each_part(data: &[u8], mut visit: impl FnMut(Part)) {
    _ = Cursor::new(data).walk(Location::default(), &mut visit);
}

/// Returns the string keys on the path to the byte at `position`, outermost first.
pub(crate) fn keys_to(data: &[u8], position: usize) -> Vec<&str> {
    let mut keys = Vec::new();
    let mut cursor = Cursor::new(data);
    _ = cursor.seek(position, &mut keys);
    keys.into_iter().filter_map(|key| str::from_utf8(key).ok()).collect()
}

/// Returns how deeply the collections in `data` are nested, but at most `max`. Uses no recursion.
pub(crate) fn depth(data: &[u8], max: usize) -> usize {
    let mut cursor = Cursor::new(data);
    // For each open collection, the number of values that are still to come.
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
    /// The number of map entries that `walk` has begun.
    entries: u32,
}

/// Where a value is. The fields are those of [`Part`].
#[derive(Clone, Copy, Default)]
struct Location {
    name: u64,
    path: u64,
    entry: Option<u32>,
}

/// The data is truncated, or is not MessagePack.
struct Malformed;

/// A scalar, or the header of a collection with its length.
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
    const fn new(data: &'a [u8]) -> Self {
        Self { data, position: 0, entries: 0 }
    }

    /// Visits the parts of the next value.
    fn walk(&mut self, at: Location, visit: &mut impl FnMut(Part)) -> Result<(), Malformed> {
        let Location { name, path, entry } = at;
        let inner = Location { entry: None, ..at };
        let start = self.position;
        let token = self.token().ok_or(Malformed)?;
        let (value, is_empty) = match token {
            Token::Nil => (Digest::NONE.hash, true),
            Token::Bool(value) => (Digest::new(Kind::Bool, value.into()).hash, !value),
            Token::Number { hash, is_zero } => (hash, is_zero),
            Token::Text(text) => (Digest::new(Kind::Text, hash_bytes(text)).hash, text.is_empty()),
            Token::Extension(bytes) => (hash_bytes(bytes), false),
            // Hashed like an array of numbers, because a `Vec<u8>` can be written as either.
            Token::Bytes(bytes) => {
                let hashes = bytes.iter().map(|&byte| integer_hash(byte.into()));
                (hashes.fold(0, u64::wrapping_add), bytes.is_empty())
            }
            Token::Array(len) => (self.walk_array(len, inner, visit)?, len == 0),
            Token::Map(len) => {
                self.walk_map(len, inner, visit)?;
                (Digest::new(Kind::Map, 0).hash, len == 0)
            }
        };

        let is_text = matches!(token, Token::Text(_));
        let range = start..self.position;
        let is_empty_field = entry.is_some() && is_empty;
        visit(Part { name, path, entry, value, range, is_text, is_empty_field });
        Ok(())
    }

    /// Visits the elements of an array, and returns the hash of the array's own part. An array of
    /// numbers is a single part, so its elements are not visited.
    fn walk_array(
        &mut self,
        len: usize,
        at: Location,
        visit: &mut impl FnMut(Part),
    ) -> Result<u64, Malformed> {
        if let Some(sum) = self.sum_of_numbers(len) {
            return Ok(sum);
        }
        for _ in 0..len {
            self.walk(at, visit)?;
        }
        Ok(Digest::new(Kind::Sequence, 0).hash)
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

    /// Visits the parts of `len` map entries.
    fn walk_map(
        &mut self,
        len: usize,
        at: Location,
        visit: &mut impl FnMut(Part),
    ) -> Result<(), Malformed> {
        for _ in 0..len {
            let entry = Some(self.entries);
            self.entries = self.entries.wrapping_add(1);
            if let Some(key) = self.text() {
                let name = hash_bytes(key);
                self.walk(Location { name, path: pair(at.path, name), entry }, visit)?;
            } else {
                // The key is not a field name, so visit both the key and the value as elements.
                self.walk(at, visit)?;
                self.walk(at, visit)?;
            }
        }
        Ok(())
    }

    /// Skips the next value, and tracks the current path in `keys`. Breaks on reaching the byte at
    /// `target`, leaving its path in `keys`. Also breaks if the data is malformed.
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
                    let outer_len = keys.len();
                    match self.text() {
                        Some(key) => keys.push(key),
                        None => self.seek(target, keys)?,
                    }
                    self.seek(target, keys)?;
                    keys.truncate(outer_len);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// Consumes the next token if it is a string.
    fn text(&mut self) -> Option<&'a [u8]> {
        let mut ahead = *self;
        let Token::Text(text) = ahead.token()? else { return None };
        *self = ahead;
        Some(text)
    }

    /// Consumes the next token. Returns `None` if the data is malformed.
    ///
    /// Consecutive markers of a family have sizes that double, such as 1, 2 and 4 bytes for the
    /// length of a string. The shifts below compute those sizes.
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

    /// Consumes a big-endian integer that is `bytes` long.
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

/// Hashes a whole number like an integer, so that a field can change from an integer to a float.
#[expect(clippy::cast_possible_truncation, reason = "the number is whole and in range")]
fn float(number: f64) -> Token<'static> {
    if number.fract() == 0.0 && number.abs() < 1e30 {
        return integer(number as i128);
    }
    Token::Number { hash: Digest::new(Kind::F64, float_bits(number)).hash, is_zero: false }
}

/// Treats a 16-byte string as a 128-bit integer if its value fits in 64 bits.
///
/// A field that was widened from `u64` to `u128` then keeps its hash. The result never counts as
/// zero, because it could also be a real byte string, which must not be dropped as empty.
fn bytes_or_wide_integer(bytes: &[u8]) -> Token<'_> {
    let narrow = i128::from(i64::MIN)..=i128::from(u64::MAX);
    match bytes.try_into().map(i128::from_be_bytes) {
        Ok(number) if narrow.contains(&number) => {
            Token::Number { hash: integer_hash(number), is_zero: false }
        }
        _ => Token::Bytes(bytes),
    }
}
