//! The records of a ledger.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::two_phase;

/// A record of the protocol, or a part of a snapshot of the resource.
///
/// ```text
/// record   u8 0x41 | record of two-phase commit
///          u8 0x42 | varints: version of the resource, commits, part, parts, length | data
/// ```
///
/// The data of all parts are the resource after its first `commits` commits, in the format of
/// `quorate-codec`. No record of the bare protocol begins with these bytes.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Record {
    /// A record of two-phase commit.
    Protocol(two_phase::Record),
    /// A part of a snapshot.
    Snapshot {
        /// The [`VERSION`](super::Resource::VERSION) of the resource.
        version: u64,
        /// The number of commits that the snapshot includes.
        commits: u64,
        /// The number of this part.
        part: u64,
        /// The number of parts.
        parts: u64,
        /// The bytes of this part.
        data: Bytes,
    },
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Protocol(record) => {
                out.put_u8(PROTOCOL);
                record.encode(out);
            }
            Self::Snapshot { version, commits, part, parts, data } => {
                out.put_u8(SNAPSHOT);
                varint::put(*version, out);
                varint::put(*commits, out);
                varint::put(*part, out);
                varint::put(*parts, out);
                data.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            PROTOCOL => Ok(Self::Protocol(two_phase::Record::decode(input)?)),
            SNAPSHOT => Ok(Self::Snapshot {
                version: varint::take("version", input)?,
                commits: varint::take("commits", input)?,
                part: varint::take("part", input)?,
                parts: varint::take("parts", input)?,
                data: Bytes::decode(input)?,
            }),
            found => Err(DecodeError::UnknownKind { field: "record", found }),
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protocol(record) => record.fmt(f),
            Self::Snapshot { commits, part, parts, .. } => {
                write!(f, "Snapshot commits={commits} part={part}/{parts}")
            }
        }
    }
}

const PROTOCOL: u8 = 0x41;
const SNAPSHOT: u8 = 0x42;
