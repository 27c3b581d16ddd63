//! One state of the database. redb verifies its own checksums only in a repair, so each value ends
//! with one. That checksum also covers the key.
//!
//! A corrupt key, in a leaf or in an inner page, ends a search at the wrong place. A pair then
//! seems to be missing. So each search also checks the pairs on both sides of where it ends.

use std::io;
use std::ops::{Bound, Range};

use quorate::Bytes;
use quorate::store::{Order, View, Visit};
use redb::{AccessGuard, Cursor, ReadOnlyTable, ReadableTable as _};

use crate::backend::{corrupt, to_io};

pub(crate) struct Snapshot(pub(crate) ReadOnlyTable<&'static [u8], &'static [u8]>);

impl View for Snapshot {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        let Some(stored) = self.0.get(key).map_err(to_io)? else {
            let next = self.seek(key)?.peek_next().map_err(to_io)?;
            return match next {
                Some((found, _)) if found.value() == key => Err(corrupt(OUT_OF_ORDER)),
                _ => Ok(None),
            };
        };
        Ok(Some(Bytes::copy_from_slice(verified(key, stored.value())?)))
    }

    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        let is_ascending = order == Order::Ascending;
        let mut cursor = self.seek(if is_ascending { keys.start } else { keys.end })?;
        let mut next = || if is_ascending { cursor.next() } else { cursor.prev() };
        while let Some((key, stored)) = next().map_err(to_io)? {
            // A pair that seems to be past the end may have a corrupt key.
            let value = verified(key.value(), stored.value())?;
            if !keys.contains(&key.value()) || visit(key.value(), value).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl Snapshot {
    /// Returns a cursor after all keys below `key`, and before all others.
    fn seek(&self, key: &[u8]) -> io::Result<Cursor<'_, &'static [u8], &'static [u8]>> {
        let mut cursor = self.0.lower_bound(Bound::Included(key)).map_err(to_io)?;
        check_neighbor(cursor.peek_prev().map_err(to_io)?, |found| found < key)?;
        check_neighbor(cursor.peek_next().map_err(to_io)?, |found| found >= key)?;
        Ok(cursor)
    }
}

type Guard<'a> = AccessGuard<'a, &'static [u8]>;

fn check_neighbor(
    pair: Option<(Guard<'_>, Guard<'_>)>,
    is_in_order: impl Fn(&[u8]) -> bool,
) -> io::Result<()> {
    let Some((key, stored)) = pair else { return Ok(()) };
    verified(key.value(), stored.value())?;
    if is_in_order(key.value()) { Ok(()) } else { Err(corrupt(OUT_OF_ORDER)) }
}

pub(crate) fn checksum(key: &[u8], value: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(key.len() as u64).to_le_bytes());
    hasher.update(key);
    hasher.update(value);
    hasher.finalize().to_le_bytes()
}

fn verified<'a>(key: &[u8], stored: &'a [u8]) -> io::Result<&'a [u8]> {
    match stored.split_last_chunk() {
        Some((value, found)) if *found == checksum(key, value) => Ok(value),
        _ => Err(corrupt("a pair has a wrong checksum")),
    }
}

const OUT_OF_ORDER: &str = "the keys are out of order";
