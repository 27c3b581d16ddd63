//! One state of the database. redb verifies its own checksums only in a repair, so each value ends
//! with one.

use std::io;
use std::ops::Range;

use quorate::Bytes;
use quorate::store::{Order, View, Visit};
use redb::{ReadOnlyTable, ReadableTable as _};

use crate::backend::{corrupt, to_io};

pub(crate) struct Snapshot(pub(crate) ReadOnlyTable<&'static [u8], &'static [u8]>);

impl View for Snapshot {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        let Some(stored) = self.0.get(key).map_err(to_io)? else { return Ok(None) };
        Ok(Some(Bytes::copy_from_slice(verified(key, stored.value())?)))
    }

    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        let mut pairs = self.0.range(keys).map_err(to_io)?;
        let mut next = || if order == Order::Ascending { pairs.next() } else { pairs.next_back() };
        while let Some((key, stored)) = next().transpose().map_err(to_io)? {
            if visit(key.value(), verified(key.value(), stored.value())?).is_break() {
                break;
            }
        }
        Ok(())
    }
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
