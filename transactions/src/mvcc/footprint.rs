//! The reads and writes of one transaction, and their stored form.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use super::key::Key;
use super::range::{Range, Ranges};
use crate::wire::{take_copy, take_version};

/// The reads and writes of one transaction. [`Prepared::redo`](super::Prepared::redo) has the
/// layout of its bytes.
#[derive(Default)]
pub(super) struct Footprint {
    /// `None` deletes the key.
    pub(super) writes: BTreeMap<Key, Option<Bytes>>,
    pub(super) reads: BTreeSet<Key>,
    pub(super) scans: Ranges,
    /// The number of rows that the scans have visited, which estimates the cost of another visit.
    pub(super) scanned_rows: usize,
    /// The length of the keys and values in `writes` and `reads`.
    payload_bytes: usize,
}

impl Footprint {
    pub(super) fn write(&mut self, key: Key, value: Option<Bytes>) {
        let key_bytes = key.as_slice().len();
        self.payload_bytes += key_bytes + value.as_ref().map_or(0, Bytes::len);
        if let Some(replaced) = self.writes.insert(key, value) {
            self.payload_bytes -= key_bytes + replaced.map_or(0, |value| value.len());
        }
    }

    pub(super) fn read(&mut self, key: Key) {
        let key_bytes = key.as_slice().len();
        if self.reads.insert(key) {
            self.payload_bytes += key_bytes;
        }
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Returns the number of keys and ranges.
    pub(super) fn entries(&self) -> usize {
        self.writes.len() + self.reads.len() + self.scans.len()
    }

    /// Returns the size that counts against the limit of a transaction.
    pub(super) fn bytes(&self) -> usize {
        self.payload_bytes + self.scans.bytes() + self.entries() * ENTRY_BYTES
    }
}

impl Wire for Footprint {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        varint::put(self.writes.len() as u64, out);
        for (key, value) in &self.writes {
            put_slice(key.as_slice(), out);
            put_optional(value.as_deref(), out);
        }
        varint::put(self.reads.len() as u64, out);
        for key in &self.reads {
            put_slice(key.as_slice(), out);
        }
        varint::put(self.scans.len() as u64, out);
        for range in self.scans.iter() {
            put_slice(range.first.as_slice(), out);
            put_optional(range.end.as_ref().map(Key::as_slice), out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        let mut footprint = Self::default();
        for _ in 0..varint::take_count("writes", 2, input)? {
            let key = Key::new(&Bytes::decode(input)?);
            footprint.write(key, take_optional(input)?);
        }
        for _ in 0..varint::take_count("reads", 1, input)? {
            footprint.read(Key::new(&Bytes::decode(input)?));
        }
        for index in 0..varint::take_count("scans", 2, input)? {
            let first = Bound::Included(Bytes::decode(input)?);
            let end = take_optional(input)?.map_or(Bound::Unbounded, Bound::Excluded);
            let Some(range) = Range::new(&(first, end)) else {
                return Err(DecodeError::OutOfRange { field: "empty scan", found: index as u64 });
            };
            footprint.scans.insert(range);
        }
        Ok(footprint)
    }
}

fn put_slice(bytes: &[u8], out: &mut BytesMut) {
    varint::put(bytes.len() as u64, out);
    out.put_slice(bytes);
}

fn put_optional(bytes: Option<&[u8]>, out: &mut BytesMut) {
    out.put_u8(u8::from(bytes.is_some()));
    if let Some(bytes) = bytes {
        put_slice(bytes, out);
    }
}

fn take_optional(input: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
    match input.try_get_u8()? {
        0 => Ok(None),
        1 => Ok(Some(take_copy(input)?)),
        found => Err(DecodeError::UnknownKind { field: "presence", found }),
    }
}

const VERSION: u8 = 1;

/// The approximate memory of an entry without its payload, so that empty keys count, too.
const ENTRY_BYTES: usize = 64;
