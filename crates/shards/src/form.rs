//! The binary format of all values of this crate. The submodules have the layout of each type.
//!
//! ```text
//! u32, u64        varint                   Option   u8 0, or u8 1 and the value
//! u128            16 bytes, little-endian  Vec      varint count | value, ..
//! bool            u8 0 or 1                struct   its fields
//! Bytes, String   varint length | bytes    enum     u8 kind | the fields of that kind
//! ```

mod entries;
mod health;
mod merges;
mod messages;
mod recovery;
mod requests;
mod stored;
#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate::internal::{CopyMessage, Table, Ticket, TrialResult};
use quorate_consensus::groups::{self, ReplicaId};
use quorate_consensus::{Index, LogId, Term};
use quorate_core::{DecodeError, Wire, varint};
use quorate_partitioning::KeyRange;

pub(crate) trait Form: Sized {
    fn write(&self, out: &mut BytesMut);

    fn read(input: &mut Bytes) -> Result<Self, DecodeError>;

    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.write(&mut out);
        out.freeze()
    }

    fn from_bytes(mut bytes: Bytes) -> Result<Self, DecodeError> {
        let value = Self::read(&mut bytes)?;
        if bytes.is_empty() { Ok(value) } else { Err(DecodeError::Mismatch { field: "length" }) }
    }
}

/// The types of other crates keep their `Wire` format.
pub(crate) trait Foreign: Wire {}

impl Foreign for Bytes {}
impl Foreign for String {}
impl Foreign for CopyMessage {}
impl Foreign for Table {}
impl Foreign for TrialResult {}
impl Foreign for groups::Message {}

impl<T: Foreign> Form for T {
    fn write(&self, out: &mut BytesMut) {
        self.encode(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::decode(input)
    }
}

impl Form for Index {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::read(input).map(Self)
    }
}

impl Form for Term {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::read(input).map(Self)
    }
}

/// ```text
/// index: u64 | term: u64
/// ```
impl Form for LogId {
    fn write(&self, out: &mut BytesMut) {
        self.index.write(out);
        self.term.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { index: Form::read(input)?, term: Form::read(input)? })
    }
}

/// ```text
/// node: u32 | number: u32
/// ```
impl Form for ReplicaId {
    fn write(&self, out: &mut BytesMut) {
        self.node.write(out);
        self.number.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { node: Form::read(input)?, number: Form::read(input)? })
    }
}

/// ```text
/// sender: u128 | number: u64 | oldest: u64 | stamp: u64
/// ```
impl Form for Ticket {
    fn write(&self, out: &mut BytesMut) {
        self.sender.write(out);
        self.number.write(out);
        self.oldest.write(out);
        self.stamp.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            sender: Form::read(input)?,
            number: Form::read(input)?,
            oldest: Form::read(input)?,
            stamp: Form::read(input)?,
        })
    }
}

impl Form for KeyRange {
    fn write(&self, out: &mut BytesMut) {
        self.start.write(out);
        self.end.write(out);
    }

    /// Bounds live long, so they must not keep a whole frame in memory.
    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        let copy = |key: Bytes| Bytes::copy_from_slice(&key);
        Ok(Self { start: copy(Bytes::read(input)?), end: Option::read(input)?.map(copy) })
    }
}

impl Form for u64 {
    fn write(&self, out: &mut BytesMut) {
        varint::put(*self, out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("number", input)
    }
}

impl Form for u32 {
    fn write(&self, out: &mut BytesMut) {
        u64::from(*self).write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = u64::read(input)?;
        Self::try_from(found).map_err(|_| DecodeError::OutOfRange { field: "number", found })
    }
}

impl Form for u128 {
    fn write(&self, out: &mut BytesMut) {
        out.put_u128_le(*self);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_u128_le()?)
    }
}

impl Form for bool {
    fn write(&self, out: &mut BytesMut) {
        out.put_u8((*self).into());
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            found @ 2.. => Err(DecodeError::UnknownKind { field: "flag", found }),
            flag => Ok(flag == 1),
        }
    }
}

impl<T: Form> Form for Option<T> {
    fn write(&self, out: &mut BytesMut) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        bool::read(input)?.then(|| T::read(input)).transpose()
    }
}

impl<T: Form> Form for Vec<T> {
    fn write(&self, out: &mut BytesMut) {
        (self.len() as u64).write(out);
        for item in self {
            item.write(out);
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u64::read(input)? {
            count @ ..=ITEMS_MAX => (0..count).map(|_| T::read(input)).collect(),
            found => Err(DecodeError::OutOfRange { field: "count", found }),
        }
    }
}

impl<A: Form, B: Form> Form for (A, B) {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok((A::read(input)?, B::read(input)?))
    }
}

/// The longest list is that of the first ranges.
pub(crate) const ITEMS_MAX: u64 = 1 << 16;
