//! The keys of a store. Numbers are big-endian.
//!
//! ```text
//! key                                               value
//! 0                                                 version, 1 or 2 | identity
//! 1 | u32 replica                                   metadata
//! 2 | u32 replica                                   deduplication table
//! 3 | u32 space | escaped key | 0 1 | key of Data   a value of the user
//! 3 | u32 space | key of a row                      a row of the catalog
//! 4 | first key of some garbage                     the key after it
//! 5                                                 the last space
//! 6 | u32 replica                                   extension of the metadata
//! 30                                                the progress of the last recovery
//! ```
//!
//! Escaping writes 0 as 0 255, which keeps the order of keys.

use std::ops::Range;

use bytes::Bytes;
use quorate_partitioning::range_map::KeyRange;

pub(super) fn meta(number: u32) -> Vec<u8> {
    [METAS, &number.to_be_bytes()].concat()
}

pub(super) fn table(number: u32) -> Vec<u8> {
    [&[2][..], &number.to_be_bytes()].concat()
}

pub(super) fn extension(number: u32) -> Vec<u8> {
    [&[6][..], &number.to_be_bytes()].concat()
}

pub(super) fn garbage(first: &[u8]) -> Vec<u8> {
    [GARBAGE, first].concat()
}

pub(super) fn in_space(space: u32, rest: &[u8]) -> Vec<u8> {
    [&[3][..], &space.to_be_bytes(), rest].concat()
}

/// Returns the prefix of all data of `key`.
pub(super) fn scope(space: u32, key: &[u8]) -> Vec<u8> {
    escape(space, key, &[0, 1])
}

/// Returns a bound after all data of `key`, and before that of any greater key.
pub(super) fn after(space: u32, key: &[u8]) -> Bytes {
    escape(space, key, &[0, 2]).into()
}

/// Returns the least key of the store after `stored`.
pub(super) fn successor(stored: &[u8]) -> Bytes {
    [stored, &[0]].concat().into()
}

pub(super) fn span(space: u32, keys: &KeyRange) -> Range<Bytes> {
    let end = match &keys.end {
        Some(end) => escape(space, end, &[]),
        None => in_space(space + 1, &[]),
    };
    escape(space, &keys.start, &[]).into()..end.into()
}

/// Returns the key whose scope begins `stored`.
pub(super) fn owner(stored: &[u8]) -> Bytes {
    let mut key = Vec::new();
    let mut bytes = stored.iter().copied().skip(SPACE_BYTES);
    while let Some(byte) = bytes.next() {
        if byte == 0 && bytes.next() != Some(255) {
            break;
        }
        key.push(byte);
    }
    key.into()
}

/// Returns the scope that begins `stored`.
#[cfg(feature = "transactions")]
pub(super) fn scope_of(stored: &[u8]) -> &[u8] {
    let end = stored.windows(2).skip(SPACE_BYTES).position(|pair| pair == [0, 1]);
    end.map_or(stored, |end| &stored[..SPACE_BYTES + end + 2])
}

fn escape(space: u32, key: &[u8], suffix: &[u8]) -> Vec<u8> {
    let mut out = in_space(space, &[]);
    out.reserve(2 * key.len() + suffix.len());
    for byte in key {
        out.push(*byte);
        if *byte == 0 {
            out.push(255);
        }
    }
    out.extend_from_slice(suffix);
    out
}

pub(super) const IDENTITY: &[u8] = &[0];
pub(super) const METAS: &[u8] = &[1];
pub(super) const GARBAGE: &[u8] = &[4];
pub(super) const LAST_SPACE: &[u8] = &[5];
pub(super) const RECOVERY: &[u8] = &[30];
pub(super) const SPACE_BYTES: usize = 5;
