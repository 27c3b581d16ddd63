//! The messages of `Gossip`. The documentation of `Message` has their layout, and `store.rs`
//! explains the versions.

use std::fmt;
use std::ops::RangeInclusive;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

use crate::message::COUNTER_MAX;
use crate::random::mix;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Packet {
    /// Asks the receiver to compare these hashes with its own.
    Hash(Vec<RangeHash>),
    /// Asks for the writes after the versions in `rows`.
    ///
    /// With a range, the rows are all that the sender has in it. Without one, the sender asks only
    /// for the members in the rows.
    Digest { range: Option<IdRange>, rows: Vec<Row> },
    /// Answers a `Digest` with writes.
    Delta(Vec<Section>),
}

/// The wrapping sum of the hashes of all rows in a range.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct RangeHash {
    pub(super) range: IdRange,
    pub(super) hash: u64,
}

/// A range of ids that is not empty.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct IdRange {
    pub(super) first: NodeId,
    pub(super) last: NodeId,
}

/// The progress of the sender's copy of one member.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Row {
    pub(super) node: NodeId,
    pub(super) generation: u64,
    pub(super) version: u64,
    pub(super) horizon: u64,
}

/// All writes of one member that the sender holds with `after < version <= last`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Section {
    pub(super) node: NodeId,
    pub(super) generation: u64,
    pub(super) after: u64,
    pub(super) last: u64,
    /// The `version` of the sender's store. `newest` and `floor` are those of that store too.
    pub(super) head: u64,
    pub(super) newest: u64,
    pub(super) floor: u64,
    pub(super) writes: Vec<Write>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Write {
    pub(super) version: u64,
    pub(super) key: String,
    /// `None` for a removal.
    pub(super) value: Option<Bytes>,
}

impl IdRange {
    pub(super) const ALL: Self = Self { first: NodeId(0), last: NodeId(u64::MAX) };
}

impl Row {
    pub(super) fn hash(self) -> u64 {
        let mut hash = 0;
        for number in [self.node.0, self.generation, self.version] {
            hash = mix(hash ^ number);
        }
        hash
    }
}

impl Wire for Packet {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Hash(hashes) => {
                out.put_u8(HASH);
                put_list(hashes, out);
            }
            Self::Digest { range, rows } => {
                out.put_u8(DIGEST);
                put_option(range.as_ref(), out);
                put_list(rows, out);
            }
            Self::Delta(sections) => {
                out.put_u8(DELTA);
                put_list(sections, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let packet = match input.try_get_u8()? {
            HASH => {
                let hashes = take_list(input)?;
                require("count of ranges", hashes.len() <= MAX_RANGES)?;
                Self::Hash(hashes)
            }
            DIGEST => {
                let range = take_option(input)?;
                let rows: Vec<Row> = take_list(input)?;
                require("order of rows", rows.is_sorted_by(|a, b| a.node < b.node))?;
                Self::Digest { range, rows }
            }
            DELTA => Self::Delta(take_list(input)?),
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        require("end of the message", input.is_empty())?;
        Ok(packet)
    }
}

impl Wire for RangeHash {
    fn encode(&self, out: &mut BytesMut) {
        self.range.encode(out);
        self.hash.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { range: IdRange::decode(input)?, hash: u64::decode(input)? })
    }
}

impl Wire for IdRange {
    fn encode(&self, out: &mut BytesMut) {
        put_numbers(&[self.first.0, self.last.0.wrapping_add(1)], out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let first = NodeId(varint::take("first id", input)?);
        let last = NodeId(varint::take("last id", input)?.wrapping_sub(1));
        require("range", first <= last)?;
        Ok(Self { first, last })
    }
}

impl Wire for Row {
    fn encode(&self, out: &mut BytesMut) {
        let Self { node, generation, version, horizon } = *self;
        put_numbers(&[node.0, generation, version, horizon - version], out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let node = NodeId(varint::take("node", input)?);
        let generation = take_number("generation", 0..=COUNTER_MAX, input)?;
        let version = take_number("version", 0..=COUNTER_MAX, input)?;
        let horizon = version + take_number("horizon", 0..=COUNTER_MAX - version, input)?;
        Ok(Self { node, generation, version, horizon })
    }
}

impl Wire for Section {
    fn encode(&self, out: &mut BytesMut) {
        let Self { node, generation, after, last, head, newest, floor, .. } = *self;
        put_numbers(&[node.0, generation, after, last, head, newest, floor], out);
        put_list(&self.writes, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let node = NodeId(varint::take("node", input)?);
        let generation = take_number("generation", 0..=COUNTER_MAX, input)?;
        let after = take_number("after", 0..=COUNTER_MAX, input)?;
        let last = take_number("last", after + 1..=COUNTER_MAX, input)?;
        let head = take_number("head", last..=COUNTER_MAX, input)?;
        let newest = take_number("newest", head..=COUNTER_MAX, input)?;
        let floor = take_number("floor", 0..=head, input)?;
        let writes: Vec<Write> = take_list(input)?;
        require("order of writes", writes.is_sorted_by(|a, b| a.version < b.version))?;
        let versions = after + 1..=last;
        require("version", writes.iter().all(|write| versions.contains(&write.version)))?;
        Ok(Self { node, generation, after, last, head, newest, floor, writes })
    }
}

impl Wire for Write {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.version, out);
        self.key.encode(out);
        put_option(self.value.as_ref(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = varint::take("version", input)?;
        let key = String::decode(input)?;
        let value = take_option(input)?;
        require("length", key.len() + value.as_ref().map_or(0, Bytes::len) <= MAX_WRITE_BYTES)?;
        Ok(Self { version, key, value })
    }
}

impl fmt::Display for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hash(hashes) => {
                f.write_str("Hash")?;
                for RangeHash { range, hash } in hashes {
                    write!(f, " {range}={hash:016x}")?;
                }
            }
            Self::Digest { range, rows } => {
                match range {
                    Some(range) => write!(f, "Digest {range}")?,
                    None => f.write_str("Digest only")?,
                }
                for row in rows {
                    write!(f, " [{row}]")?;
                }
            }
            Self::Delta(sections) => {
                f.write_str("Delta")?;
                for section in sections {
                    write!(f, " [{section}]")?;
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for IdRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::ALL {
            return f.write_str("all");
        }
        write!(f, "{}-{}", self.first, self.last)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, generation, version, horizon } = *self;
        write!(f, "{node} generation={generation} version={version}")?;
        // The two differ only during a reset.
        if horizon > version {
            write!(f, " horizon={horizon}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Section {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, after, last, floor, writes, .. } = self;
        write!(f, "{node} version={after}->{last} floor={floor} writes={}", writes.len())
    }
}

pub(super) fn encoded_bytes(value: &impl Wire) -> usize {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.len()
}

fn put_list(items: &[impl Wire], out: &mut BytesMut) {
    varint::put(items.len() as u64, out);
    for item in items {
        item.encode(out);
    }
}

/// Reserves no memory for the count: the list grows with the items that were decoded.
fn take_list<T: Wire>(input: &mut Bytes) -> Result<Vec<T>, DecodeError> {
    (0..varint::take("count", input)?).map(|_| T::decode(input)).collect()
}

fn put_option(value: Option<&impl Wire>, out: &mut BytesMut) {
    match value {
        Some(value) => {
            out.put_u8(1);
            value.encode(out);
        }
        None => out.put_u8(0),
    }
}

fn take_option<T: Wire>(input: &mut Bytes) -> Result<Option<T>, DecodeError> {
    let is_present = take_number("flag", 0..=1, input)? == 1;
    if is_present { Ok(Some(T::decode(input)?)) } else { Ok(None) }
}

fn put_numbers(numbers: &[u64], out: &mut BytesMut) {
    for number in numbers {
        varint::put(*number, out);
    }
}

fn take_number(
    field: &'static str,
    valid: RangeInclusive<u64>,
    input: &mut Bytes,
) -> Result<u64, DecodeError> {
    let found = varint::take(field, input)?;
    if !valid.contains(&found) {
        return Err(DecodeError::OutOfRange { field, found });
    }
    Ok(found)
}

fn require(field: &'static str, is_valid: bool) -> Result<(), DecodeError> {
    if is_valid { Ok(()) } else { Err(DecodeError::Mismatch { field }) }
}

/// The limit for a key with its value. A write is never split over packets.
pub(super) const MAX_WRITE_BYTES: usize = 1024;
/// Two splits into this many ranges lead from 16,384 members to a digest that fits a packet.
pub(super) const MAX_RANGES: usize = 16;
/// The room for a count, which is below 2^21 in any datagram.
pub(super) const COUNT_BYTES: usize = 3;
/// The room for the version, kind and count of a `Delta`.
pub(super) const DELTA_HEADER_BYTES: usize = 2 + COUNT_BYTES;
/// The room for the version, kind, range and count of a `Digest`.
pub(super) const DIGEST_HEADER_BYTES: usize = 2 + 21 + COUNT_BYTES;
/// The room that a `Delta` of one write needs besides key and value, with the longest numbers.
pub(super) const MAX_FRAMING_BYTES: usize = 90;

const HASH: u8 = 16;
const DIGEST: u8 = 17;
const DELTA: u8 = 18;
