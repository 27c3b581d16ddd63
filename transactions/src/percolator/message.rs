//! The messages between clients and a `Shard`.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use super::{Reply, Request, RequestId};
use crate::wire::{take_copy, take_version};

/// A message between the driver of a [`Client`](super::Client) and a [`Shard`](super::Shard).
///
/// ```text
/// message   u8 1 | u8 1 | id | key | call,  or  u8 1 | u8 2 | id | reply
/// id        client | sequence               owner   start | client
/// lock      owner | option primary | expires
/// call      1 may_repeat, 2 read, 3 write, 4 option end | max_rows | read, 5 horizon
/// reply     1 timestamp, 2 response, 3 list of (key | response) | option next | horizon, 4 reason
/// ```
///
/// A timestamp has 8 bytes, big-endian. Other numbers are varints, and bytes and lists begin with
/// their length. An option is `u8 0`, or `u8 1` and its value. [`Read`](super::Read),
/// [`Write`](super::Write) and [`Response`](super::Response) are the number of their variant, from
/// 1, and its fields. Alone, each of the three begins with the version `u8 1`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a message has one of two directions")]
pub enum Message {
    /// From a client.
    Request(Request),
    /// To a client.
    Reply {
        /// The request.
        id: RequestId,
        /// Its result.
        reply: Reply,
    },
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        match self {
            Self::Request(Request { id, key, call }) => {
                out.put_u8(1);
                id.encode(out);
                key.encode(out);
                call.encode(out);
            }
            Self::Reply { id, reply } => {
                out.put_u8(2);
                id.encode(out);
                reply.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        let kind = input.try_get_u8()?;
        let id = Wire::decode(input)?;
        match kind {
            1 => {
                let key = take_copy(input)?;
                Ok(Self::Request(Request { id, key, call: Wire::decode(input)? }))
            }
            2 => Ok(Self::Reply { id, reply: Wire::decode(input)? }),
            found => Err(DecodeError::UnknownKind { field: "message", found }),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request(request) => write!(f, "Request {request}"),
            Self::Reply { id, reply } => write!(f, "Reply {id} {reply}"),
        }
    }
}
