//! The entries of a replicated log, and their positions.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, take_bytes, varint};

use crate::Membership;

/// One entry of the log.
///
/// # Binary format
///
/// ```text
/// offset  bytes  field    meaning
///      0      8  term     of the leader that appended the entry
///      8      1  kind     1 = data, 2 = blank, 3 = membership
///      9      4  length   bytes of payload, 0 if blank
///     13      n  payload  the data, or a `Membership` in its own format
/// ```
///
/// Integers are little-endian. An entry does not contain its index: a list of entries is stored
/// with the index of the first one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    /// The position in the log.
    pub index: Index,
    /// The term of the leader that appended the entry.
    pub term: Term,
    /// The content.
    pub payload: Payload,
}

/// The content of an [`Entry`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Payload {
    /// The data of a proposal.
    Data(Bytes),
    /// The members of the cluster from this entry on.
    Membership(Arc<Membership>),
    /// No data. A new leader begins its term with a blank entry, because it may count replicas only
    /// for an entry of its own term (Raft, section 8). A witness stores blank entries in place of
    /// data.
    Blank,
}

/// A position in the log, from 1. 0 is the position before the first entry.
#[doc(alias = "offset")]
#[doc(alias = "lsn")]
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Index(pub u64);

/// The period of one leader, which is also the number of its election. 0 is before the first
/// election.
#[doc(alias = "epoch")]
#[doc(alias = "generation clock")]
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Term(pub u64);

/// Identifies an entry. If two logs contain an entry with the same id, they are equal up to that
/// entry.
///
/// Ids are ordered by term first, then by index (Raft, section 5.4.1): of two logs, the one whose
/// last entry has the greater id is more up to date. Printed as `index@term`.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct LogId {
    /// The term of the leader that appended the entry.
    pub term: Term,
    /// The position in the log.
    pub index: Index,
}

impl Index {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);

    /// Returns the position after this one.
    ///
    /// # Panics
    ///
    /// If this is the last position, 2^64 - 1.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("a log holds fewer than 2^64 entries"))
    }

    /// Returns the position before this one, or [`ZERO`](Self::ZERO) if there is none.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns the number of positions from this one to `end`, or 0 if `end` is earlier.
    #[must_use]
    pub const fn distance_to(self, end: Self) -> u64 {
        end.0.saturating_sub(self.0)
    }
}

impl Entry {
    /// Returns the id of the entry.
    #[must_use]
    pub const fn id(&self) -> LogId {
        LogId { term: self.term, index: self.index }
    }

    /// Returns the size that counts towards limits: the payload, and 32 bytes for the entry itself.
    #[must_use]
    #[inline]
    pub fn cost_bytes(&self) -> usize {
        ENTRY_COST_BYTES + self.payload_bytes()
    }

    /// Returns the size of the payload in bytes.
    #[must_use]
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        match &self.payload {
            Payload::Data(data) => data.len(),
            Payload::Membership(membership) => membership.wire_bytes(),
            Payload::Blank => 0,
        }
    }
}

/// Appends the number of entries, and the entries. Their indexes are not encoded.
pub(crate) fn encode_entries(entries: &[Entry], out: &mut BytesMut) {
    out.put_u32_le(u32::try_from(entries.len()).expect("a batch is below 2^32 entries"));
    for entry in entries {
        out.put_u64_le(entry.term.0);
        out.put_u8(match &entry.payload {
            Payload::Data(_) => KIND_DATA,
            Payload::Blank => KIND_BLANK,
            Payload::Membership(_) => KIND_MEMBERSHIP,
        });
        out.put_u32_le(u32::try_from(entry.payload_bytes()).expect("a payload is below 4 GiB"));
        match &entry.payload {
            Payload::Data(data) => out.put_slice(data),
            Payload::Blank => {}
            Payload::Membership(membership) => membership.encode(out),
        }
    }
}

/// Returns the number of bytes that [`encode_entries`] appends.
pub(crate) fn encoded_bytes(entries: &[Entry]) -> usize {
    4 + entries.iter().map(|entry| ENTRY_HEAD_BYTES + entry.payload_bytes()).sum::<usize>()
}

/// Reads entries from `input`. The first one gets the index `first`.
pub(crate) fn decode_entries(first: Index, input: &mut Bytes) -> Result<Vec<Entry>, DecodeError> {
    let count = input.try_get_u32_le()?;
    // Check the count before reserving memory for it: no entry is shorter than its header.
    let needed = (count as usize).saturating_mul(ENTRY_HEAD_BYTES);
    if input.len() < needed {
        return Err(DecodeError::Truncated { needed, found: input.len() });
    }
    if first.0.checked_add(u64::from(count)).is_none() {
        return Err(DecodeError::OutOfRange { field: "index", found: first.0 });
    }
    (0..u64::from(count)).map(|offset| decode_entry(Index(first.0 + offset), input)).collect()
}

fn decode_entry(index: Index, input: &mut Bytes) -> Result<Entry, DecodeError> {
    let term = Term(input.try_get_u64_le()?);
    let kind = input.try_get_u8()?;
    let length = input.try_get_u32_le()?;
    let data = take_bytes(input, length as usize)?;
    let payload = match kind {
        KIND_DATA => Payload::Data(data),
        KIND_BLANK if data.is_empty() => Payload::Blank,
        KIND_BLANK => {
            return Err(DecodeError::OutOfRange { field: "length", found: length.into() });
        }
        KIND_MEMBERSHIP => {
            let mut data = data;
            let membership = Membership::decode(&mut data)?;
            if !data.is_empty() {
                return Err(DecodeError::OutOfRange { field: "length", found: length.into() });
            }
            Payload::Membership(Arc::new(membership))
        }
        found => return Err(DecodeError::UnknownKind { field: "kind", found }),
    };
    Ok(Entry { index, term, payload })
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.id())?;
        match &self.payload {
            Payload::Data(data) if data.len() <= SHOWN_BYTES_MAX => {
                write!(f, "={}", data.escape_ascii())
            }
            Payload::Data(data) => write!(f, "=({} bytes)", data.len()),
            Payload::Membership(membership) => write!(f, " {membership}"),
            Payload::Blank => Ok(()),
        }
    }
}

/// Reads the form that `Display` writes.
impl std::str::FromStr for LogId {
    type Err = quorate_core::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = Self::Err::expected("an index and a term, such as `7@2`");
        let (index, term) = text.split_once('@').ok_or(invalid)?;
        let index = Index(quorate_core::parse_id(index, "").ok_or(invalid)?);
        let term = Term(quorate_core::parse_id(term, "").ok_or(invalid)?);
        Ok(Self { index, term })
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

quorate_core::id_from_str!(Index, "");

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

quorate_core::id_from_str!(Term, "");

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A varint.
impl Wire for Index {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("number", input).map(Self)
    }
}

/// A varint.
impl Wire for Term {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("number", input).map(Self)
    }
}

/// ```text
/// varints: index | term
/// ```
impl Wire for LogId {
    fn encode(&self, out: &mut BytesMut) {
        self.index.encode(out);
        self.term.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { index: Wire::decode(input)?, term: Wire::decode(input)? })
    }
}

const KIND_DATA: u8 = 1;
const KIND_BLANK: u8 = 2;
const KIND_MEMBERSHIP: u8 = 3;

/// The size of an entry before its payload, in bytes.
const ENTRY_HEAD_BYTES: usize = 13;

/// The approximate memory of an entry besides its payload, so that limits count blank entries too.
pub(crate) const ENTRY_COST_BYTES: usize = 32;

/// Longer payloads are not printed, because they would make traces unreadable.
const SHOWN_BYTES_MAX: usize = 24;
