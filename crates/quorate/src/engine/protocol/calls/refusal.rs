//! The errors in replies.
//!
//! ```text
//! refusal   u8 kind | body
//!
//!  0 unknown          4 too large       u64 bytes | u64 max
//!  1 no leader        5 too old         duration
//!  2 full             6 forbidden       u8 0 reader, 1 writer, 2 admin
//!  3 disk full        7 other cluster   u64 expected | u64 found
//!                     8 unknown query   name
//!                     9 not upgraded    u64 node | reason
//!                    10 no majority     varint count | u64 node, ..
//!                    11 refused         reason
//!                    12 no member       u64 node
//!                    13 echo            u64 node | the request as that node writes it, as `Bytes`
//! ```
//!
//! A client takes a reply with an unknown kind for an unknown outcome, and a call does not say
//! which kinds its client knows. A later refusal must therefore be sent as kind 11.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire as _, varint};

use super::{decode_duration, encode_duration};
use crate::ClusterId;
use crate::engine::client::{ClientError, Right};

pub(crate) fn encode(error: &ClientError, out: &mut BytesMut) {
    match error {
        ClientError::Unknown | ClientError::UnreadableAnswer { .. } => out.put_u8(0),
        ClientError::NoLeader => out.put_u8(1),
        ClientError::Full => out.put_u8(2),
        ClientError::DiskFull => out.put_u8(3),
        ClientError::TooLarge { bytes, max } => {
            out.put_u8(4);
            out.put_u64_le(*bytes as u64);
            out.put_u64_le(*max as u64);
        }
        ClientError::TooOld { age } => {
            out.put_u8(5);
            encode_duration(*age, out);
        }
        ClientError::Forbidden { needed } => {
            out.put_u8(6);
            out.put_u8(*needed as u8);
        }
        ClientError::OtherCluster { expected, found } => {
            out.put_u8(7);
            out.put_u64_le(expected.0);
            out.put_u64_le(found.0);
        }
        ClientError::UnknownQuery { name } => {
            out.put_u8(8);
            name.encode(out);
        }
        ClientError::NotUpgraded { node, reason } => {
            out.put_u8(9);
            out.put_u64_le(node.0);
            reason.encode(out);
        }
        ClientError::NoMajority { absent } => {
            out.put_u8(10);
            varint::put(absent.len() as u64, out);
            for node in absent {
                out.put_u64_le(node.0);
            }
        }
        ClientError::NoMember { node } => {
            out.put_u8(12);
            out.put_u64_le(node.0);
        }
        ClientError::Echo { node, echo } => {
            out.put_u8(13);
            out.put_u64_le(node.0);
            echo.encode(out);
        }
        // Nodes send only the first of these.
        ClientError::Refused { reason }
        | ClientError::Unreadable { reason }
        | ClientError::Unreachable { cause: reason, .. } => {
            out.put_u8(11);
            reason.encode(out);
        }
    }
}

pub(crate) fn decode(input: &mut Bytes) -> Result<ClientError, DecodeError> {
    let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    Ok(match input.try_get_u8()? {
        0 => ClientError::Unknown,
        1 => ClientError::NoLeader,
        2 => ClientError::Full,
        3 => ClientError::DiskFull,
        4 => ClientError::TooLarge {
            bytes: size(input.try_get_u64_le()?),
            max: size(input.try_get_u64_le()?),
        },
        5 => ClientError::TooOld { age: decode_duration(input)? },
        6 => ClientError::Forbidden { needed: decode_right(input)? },
        7 => ClientError::OtherCluster {
            expected: ClusterId(input.try_get_u64_le()?),
            found: ClusterId(input.try_get_u64_le()?),
        },
        8 => ClientError::UnknownQuery { name: String::decode(input)? },
        9 => ClientError::NotUpgraded {
            node: NodeId(input.try_get_u64_le()?),
            reason: String::decode(input)?,
        },
        10 => {
            let count = varint::take_count("absent voters", 8, input)?;
            let absent = (0..count).map(|_| input.try_get_u64_le().map(NodeId));
            ClientError::NoMajority { absent: absent.collect::<Result<_, _>>()? }
        }
        11 => ClientError::Refused { reason: String::decode(input)? },
        12 => ClientError::NoMember { node: NodeId(input.try_get_u64_le()?) },
        13 => {
            ClientError::Echo { node: NodeId(input.try_get_u64_le()?), echo: Bytes::decode(input)? }
        }
        found => return Err(DecodeError::UnknownKind { field: "refusal", found }),
    })
}

fn decode_right(input: &mut Bytes) -> Result<Right, DecodeError> {
    match input.try_get_u8()? {
        0 => Ok(Right::Reader),
        1 => Ok(Right::Writer),
        2 => Ok(Right::Admin),
        found => Err(DecodeError::UnknownKind { field: "right", found }),
    }
}
