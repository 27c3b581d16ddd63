//! The messages of both protocols, which can therefore share a transport.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use crate::{gossip, swim};

/// A message of [`Swim`](crate::Swim) or of [`Gossip`](crate::Gossip). Each of them ignores the
/// messages of the other. Decoding reads to the end of the input.
///
/// # Format
///
/// Numbers with a size are little-endian, and the others are varints. IP addresses are in network
/// order. Generations, incarnations and versions are below 2^63. `mix(x)` is the first number of
/// `SplitMix64` with the seed `x`.
///
/// ```text
/// message   u8 version = 1 | u8 kind | rest      kinds below 16 belong to Swim, others to Gossip
/// ```
///
/// ## Messages of `Swim`
///
/// The first three numbers describe the sender.
///
/// ```text
/// rest     generation | incarnation | u64 digest | body | updates, to the end
///
/// kind     0 Ping          sequence | generation of the receiver
///          1 Ack           sequence
///          2 PingRequest   sequence | node | generation
///          3 Nack          sequence
///          4 Updates
///          5 Sync          position | 128 x u32 sum
///          6 Records       position
///
/// update   node | generation | incarnation | u8 flags | [accuser] | IP, 4 or 16 bytes | u16 port
///          | [u16 length, 1 to 512 bytes of metadata]
/// flags    bits 0-1: 0 alive, 1 suspect, 2 dead, 3 left; bit 2: IPv6; 3: accuser; 4: metadata
/// ```
///
/// A member with a name appends it to its metadata. These bytes count as a name only if
/// `NodeId::from_name` of it is the node.
///
/// ```text
/// metadata   that of the user | name in UTF-8 | u8 length of the name | 0xff | u8 version = 1
/// ```
///
/// An update is displayed as `[n7 suspect 5.3 by n9]`, for generation 5 and incarnation 3.
///
/// The digest is the wrapping sum of the hashes of all members that are up. Each record belongs to
/// one of 128 groups. The sum of a group is the lower 32 bits of the digest of that group alone. A
/// position is `2^24 * group + index in the group`, and `END` is `2^24 * 128`.
///
/// ```text
/// group   mix(node) mod 128
/// hash    h = 0, then h = mix(h xor word) for: node, generation, incarnation, both halves of the
///         IP address as IPv6, port + 2^16 * length of the metadata, each 8 bytes of the metadata
/// ```
///
/// ## Messages of `Gossip`
///
/// ```text
/// 16 Hash     count, at most 16 | each: range | u64 hash
/// 17 Digest   u8 1 and a range, or u8 0 | count | rows, ordered by node
/// 18 Delta    count | sections
///
/// range       first id | last id + 1, modulo 2^64
/// row         node | generation | version | horizon - version
/// section     node | generation | after | last | head | newest | floor | count | writes, in order
/// write       version | length, key in UTF-8 | u8 0 for a removal, or u8 1 | length, value
/// hash        the wrapping sum, over the rows in the range, of
///             h = 0, then h = mix(h xor word) for: node, generation, version
/// ```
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
