//! The messages of both protocols, which can therefore share a transport.
//!
//! ```text
//! message   u8 version = 1 | u8 kind | rest      kinds below 16: `swim/packet.rs`
//!                                                other kinds:    `gossip/packet.rs`
//! ```

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use crate::{gossip, swim};

/// A message of [`Swim`](crate::Swim) or of [`Gossip`](crate::Gossip). Each of them ignores the
/// messages of the other. Decoding reads to the end of the input.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message(pub(crate) Content);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Content {
    Swim(swim::Packet),
    Gossip(gossip::Packet),
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        match &self.0 {
            Content::Swim(packet) => packet.encode(out),
            Content::Gossip(packet) => packet.encode(out),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found });
        }
        Ok(Self(match input.first() {
            Some(0..FIRST_GOSSIP_KIND) => Content::Swim(swim::Packet::decode(input)?),
            _ => Content::Gossip(gossip::Packet::decode(input)?),
        }))
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Content::Swim(packet) => packet.fmt(f),
            Content::Gossip(packet) => packet.fmt(f),
        }
    }
}

/// The greatest generation and incarnation.
pub(crate) const COUNTER_MAX: u64 = (1 << 63) - 1;

const VERSION: u8 = 1;
const FIRST_GOSSIP_KIND: u8 = 16;
