//! The record of a finished request, and its binary format.

use std::fmt;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Instant, Wire, varint};

use crate::wire::{Quoted, take_copy, take_version};

/// The key, the fingerprint, the answer and the age of a finished request. It is stored by `Wire`.
///
/// Two records are equal if they differ only in their age.
///
/// # Format
///
/// ```text
/// version 1    1, key, fingerprint, answer
/// version 2    2, key, fingerprint, answer, clock_id, written_at, written_at - finished_at
/// ```
///
/// The version is one byte, and other numbers are varints. Bytes begin with their length.
#[derive(Clone, Debug, Eq)]
pub struct Record {
    pub(super) key: Bytes,
    pub(super) fingerprint: u64,
    pub(super) answer: Bytes,
    /// `None` in format version 1.
    pub(super) stamp: Option<Stamp>,
}

/// Times by the clock of a receiver. `finished_at` is not after `written_at`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Stamp {
    pub(super) clock_id: u64,
    pub(super) finished_at: Instant,
    pub(super) written_at: Instant,
}

impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
            && self.fingerprint == other.fingerprint
            && self.answer == other.answer
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(if self.stamp.is_some() { 2 } else { 1 });
        self.key.encode(out);
        varint::put(self.fingerprint, out);
        self.answer.encode(out);
        if let Some(Stamp { clock_id, finished_at, written_at }) = self.stamp {
            varint::put(clock_id, out);
            written_at.encode(out);
            varint::put(written_at.as_nanos() - finished_at.as_nanos(), out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = take_version(input, 2)?;
        let key = take_copy(input)?;
        let fingerprint = varint::take("fingerprint", input)?;
        let answer = take_copy(input)?;
        if version == 1 {
            return Ok(Self { key, fingerprint, answer, stamp: None });
        }
        let clock_id = varint::take("clock_id", input)?;
        let written_at = Instant::decode(input)?;
        let age = varint::take("age", input)?;
        let finished_at = written_at.as_nanos().checked_sub(age).map(Instant::from_nanos);
        let finished_at =
            finished_at.ok_or(DecodeError::OutOfRange { field: "age", found: age })?;
        let stamp = Stamp { clock_id, finished_at, written_at };
        Ok(Self { key, fingerprint, answer, stamp: Some(stamp) })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "finished key={} fingerprint={}", Quoted(&self.key), self.fingerprint)?;
        write!(f, " answer={}", Quoted(&self.answer))
    }
}
