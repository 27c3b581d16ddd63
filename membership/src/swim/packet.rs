//! The messages of `Swim`.
//!
//! ```text
//! packet   u8 kind | generation | incarnation | u64 digest | body | updates, to the end
//!
//! kind     0 Ping          sequence | generation of the receiver
//!          1 Ack           sequence
//!          2 PingRequest   sequence | node | generation
//!          3 Nack          sequence
//!          4 Updates
//!          5 Sync          position | 128 x u32
//!          6 Records       position
//! ```
//!
//! Numbers with a size are little-endian, and the others are varints. The first three describe the
//! sender. `sync.rs` explains positions.

use std::fmt;
use std::net::SocketAddr;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

use super::probe::Ping;
use super::table::GROUPS;
use super::update::{Update, take_varint};
use crate::config::{NODE_MAX, check_address};
use crate::message::COUNTER_MAX;
use crate::{Member, State};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Packet {
    pub(super) generation: u64,
    pub(super) incarnation: u64,
    pub(super) digest: u64,
    pub(super) body: Body,
    /// Valid updates, one after the other.
    pub(super) updates: Bytes,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    Ping { sequence: u64, generation: u64 },
    Ack { sequence: u64 },
    PingRequest(Ping),
    Nack { sequence: u64 },
    Updates,
    Sync { position: u64, sums: Box<[u32; GROUPS]> },
    Records { position: u64 },
}

impl Packet {
    /// Returns the address of the sending process, if this packet or the record `held` has it. The
    /// record may belong to another process with the same id.
    pub(crate) fn address_of(&self, sender: NodeId, held: Option<&Member>) -> Option<SocketAddr> {
        let held = held.map(|member| Update::new(member, None));
        let mut records =
            updates(&self.updates).take(2).filter(|it| it.state == State::Alive).chain(held);
        Some(records.find(|it| it.node == sender && it.generation == self.generation)?.address)
    }

    /// Returns the size of the message with this packet.
    pub(super) fn message_bytes(&self) -> usize {
        let size = |number: u64| number.max(1).ilog2() as usize / 7 + 1;
        let body = match self.body {
            Body::Ping { sequence, generation } => size(sequence) + size(generation),
            Body::Ack { sequence } | Body::Nack { sequence } => size(sequence),
            Body::PingRequest(it) => size(it.sequence) + size(it.node.0) + size(it.generation),
            Body::Updates => 0,
            Body::Sync { position, .. } => size(position) + 4 * GROUPS,
            Body::Records { position } => size(position),
        };
        2 + size(self.generation) + size(self.incarnation) + 8 + body + self.updates.len()
    }
}

/// Reads the updates of a packet, without an allocation.
pub(super) fn updates(mut bytes: &[u8]) -> impl Iterator<Item = Update<'_>> {
    std::iter::from_fn(move || Update::take(&mut bytes).ok())
}

impl Wire for Packet {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, numbers): (u8, &[u64]) = match self.body {
            Body::Ping { sequence, generation } => (0, &[sequence, generation]),
            Body::Ack { sequence } => (1, &[sequence]),
            Body::PingRequest(it) => (2, &[it.sequence, it.node.0, it.generation]),
            Body::Nack { sequence } => (3, &[sequence]),
            Body::Updates => (4, &[]),
            Body::Sync { position, .. } => (5, &[position]),
            Body::Records { position } => (6, &[position]),
        };
        out.reserve(self.message_bytes());
        out.put_u8(kind);
        varint::put(self.generation, out);
        varint::put(self.incarnation, out);
        out.put_u64_le(self.digest);
        numbers.iter().for_each(|number| varint::put(*number, out));
        if let Body::Sync { sums, .. } = &self.body {
            out.put_slice(sums.map(u32::to_le_bytes).as_flattened());
        }
        out.put_slice(&self.updates);
    }

    fn decode(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let input = &mut &bytes[..];
        let kind = input.try_get_u8()?;
        let generation = take_varint("generation", COUNTER_MAX, input)?;
        let incarnation = take_varint("incarnation", COUNTER_MAX, input)?;
        let digest = input.try_get_u64_le()?;
        let body = match kind {
            0 => Body::Ping {
                sequence: take_varint("sequence", u64::MAX, input)?,
                generation: take_varint("generation", COUNTER_MAX, input)?,
            },
            1 => Body::Ack { sequence: take_varint("sequence", u64::MAX, input)? },
            2 => Body::PingRequest(Ping {
                sequence: take_varint("sequence", u64::MAX, input)?,
                node: NodeId(take_varint("node", NODE_MAX, input)?),
                generation: take_varint("generation", COUNTER_MAX, input)?,
            }),
            3 => Body::Nack { sequence: take_varint("sequence", u64::MAX, input)? },
            4 => Body::Updates,
            5 => {
                let position = take_varint("position", u64::MAX, input)?;
                let mut sums = [[0; 4]; GROUPS];
                input.try_copy_to_slice(sums.as_flattened_mut())?;
                Body::Sync { position, sums: Box::new(sums.map(u32::from_le_bytes)) }
            }
            6 => Body::Records { position: take_varint("position", u64::MAX, input)? },
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        let updates_at = bytes.len() - input.len();
        while !input.is_empty() {
            let Update { address, .. } = Update::take(input)?;
            check_address(address).map_err(|_| DecodeError::Mismatch { field: "address" })?;
        }
        bytes.advance(updates_at);
        Ok(Self { generation, incarnation, digest, body, updates: std::mem::take(bytes) })
    }
}

impl fmt::Display for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.body {
            Body::Ping { sequence, .. } => write!(f, "Ping #{sequence}"),
            Body::Ack { sequence } => write!(f, "Ack #{sequence}"),
            Body::PingRequest(it) => write!(f, "PingRequest #{} {}", it.sequence, it.node),
            Body::Nack { sequence } => write!(f, "Nack #{sequence}"),
            Body::Updates => f.write_str("Updates"),
            Body::Sync { .. } => f.write_str("Sync"),
            Body::Records { .. } => f.write_str("Records"),
        }?;
        updates(&self.updates).try_for_each(|update| write!(f, " [{update}]"))
    }
}
