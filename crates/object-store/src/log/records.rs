//! Consecutive records, in their stored form.

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use super::Entry;
use crate::format::take_counter;

/// The records from the index `first` on. They stay encoded, so that a commit copies them at once.
///
/// ```text
/// first (varint) | until the end of the value: length (varint), record
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Records {
    pub(super) first: u64,
    /// The index after the last record.
    pub(super) end: u64,
    encoded: Bytes,
}

impl Records {
    pub(super) const fn empty_at(first: u64) -> Self {
        Self { first, end: first, encoded: Bytes::new() }
    }

    pub(super) fn append(&mut self, records: &[Bytes]) {
        let mut encoded = BytesMut::from(&self.encoded[..]);
        for record in records {
            record.encode(&mut encoded);
            self.end += 1;
        }
        self.encoded = encoded.freeze();
    }

    pub(super) fn skip_to(&mut self, index: u64) {
        while self.first < index.min(self.end) {
            self.next();
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.encoded.len()
    }
}

impl Iterator for Records {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        if self.first == self.end {
            return None;
        }
        let data = Bytes::decode(&mut self.encoded).expect("`decode` has checked each length");
        let entry = Entry { index: self.first, data };
        self.first += 1;
        Some(entry)
    }
}

impl Wire for Records {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.first, out);
        out.extend_from_slice(&self.encoded);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let first = take_counter("first index", input)?;
        let mut records = Self { first, end: first, encoded: input.clone() };
        while !input.is_empty() {
            Bytes::decode(input)?;
            records.end += 1;
        }
        Ok(records)
    }
}
