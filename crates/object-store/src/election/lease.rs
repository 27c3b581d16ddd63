//! The stored value of an election.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_clocks::Generation;
use quorate_core::{DecodeError, Wire, system, varint};

use crate::format::{Format, take_counter};

/// The last write of the last winner. It has no time of day, and is never deleted.
///
/// ```text
/// token (varint) | writer (8 bytes) | revision (varint) | is_held (1 byte)
///     | ttl in nanoseconds (varint) | length of the value (varint) | value
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Lease {
    /// The fencing token of the winner.
    pub token: Generation,
    /// The random id of its campaign.
    pub writer: u64,
    /// Counts the writes of that campaign, so that no two writes have the same content.
    pub revision: u64,
    /// `false` after a release.
    pub is_held: bool,
    /// Others wait for this ttl and not for their own, so processes may have different ones.
    pub ttl: Duration,
    /// The value of the winner, such as its address.
    pub value: Bytes,
}

impl Format for Lease {
    const MAGIC: &[u8; 4] = b"QLSE";
}

impl Wire for Lease {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.token.0, out);
        self.writer.encode(out);
        varint::put(self.revision, out);
        self.is_held.encode(out);
        varint::put(system::nanos(self.ttl), out);
        self.value.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            token: Generation(take_counter("token", input)?),
            writer: u64::decode(input)?,
            revision: take_counter("revision", input)?,
            is_held: bool::decode(input)?,
            ttl: Duration::from_nanos(take_counter("ttl", input)?),
            value: Bytes::decode(input)?,
        })
    }
}
