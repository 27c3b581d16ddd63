//! The messages of `Swim`. The documentation of `Message` has their layout.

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

/// A message of `Swim`. `generation`, `incarnation` and `digest` are those of its sender.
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
    /// Asks for an `Ack`. Only the process with this `generation` answers.
    Ping { sequence: u64, generation: u64 },
    /// Answers a `Ping`, or a `PingRequest` whose target has answered.
    Ack { sequence: u64 },
    /// Asks a relay to ping a member that has not answered the sender.
    PingRequest(Ping),
    /// Answers a `PingRequest` whose target is silent. It shows that the relay is reachable.
    Nack { sequence: u64 },
    /// Carries only the updates of the packet.
    Updates,
    /// Asks for the records from `position` on that the sender lacks, judging by its `sums`.
    Sync { position: u64, sums: Box<[u32; GROUPS]> },
    /// Answers a `Sync`. The next request begins at `position`.
    Records { position: u64 },
}

impl Packet {
    /// Returns whether this is the first request for a list, as a joining node sends it.
    pub(crate) const fn begins_sweep(&self) -> bool {
        matches!(self.body, Body::Sync { position: 0, .. })
    }

    /// Returns the address of the sending process, if this packet or the record `held` has it. The
    /// record may belong to another process with the same id.
    pub(crate) fn address_of(&self, sender: NodeId, held: Option<&Member>) -> Option<SocketAddr> {
        let is_sender =
            |node: NodeId, generation: u64| node == sender && generation == self.generation;
        // A sender that includes its own record puts it first or second.
        for update in updates(&self.updates).take(2) {
            if update.state == State::Alive && is_sender(update.node, update.generation) {
                return Some(update.address);
            }
        }
        let held = held?;
        if is_sender(held.node, held.generation) { Some(held.address) } else { None }
    }

    /// Returns the size of the message with this packet.
    pub(super) fn message_bytes(&self) -> usize {
        // The size of a varint: seven bits in each byte.
        let size = |number: u64| number.max(1).ilog2() as usize / 7 + 1;
        let body = match self.body {
            Body::Ping { sequence, generation } => size(sequence) + size(generation),
            Body::Ack { sequence } | Body::Nack { sequence } => size(sequence),
            Body::PingRequest(Ping { sequence, node, generation }) => {
                size(sequence) + size(node.0) + size(generation)
            }
            Body::Updates => 0,
            Body::Sync { position, .. } => size(position) + 4 * GROUPS,
            Body::Records { position } => size(position),
        };
        // Version, kind, generation, incarnation and digest.
        let header = 1 + 1 + size(self.generation) + size(self.incarnation) + 8;
        header + body + self.updates.len()
    }
}

/// Reads the updates of a packet, without an allocation.
pub(super) fn updates(mut bytes: &[u8]) -> impl Iterator<Item = Update<'_>> {
    std::iter::from_fn(move || Update::take(&mut bytes).ok())
}

impl Wire for Packet {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, numbers): (u8, &[u64]) = match self.body {
            Body::Ping { sequence, generation } => (PING, &[sequence, generation]),
            Body::Ack { sequence } => (ACK, &[sequence]),
            Body::PingRequest(Ping { sequence, node, generation }) => {
                (PING_REQUEST, &[sequence, node.0, generation])
            }
            Body::Nack { sequence } => (NACK, &[sequence]),
            Body::Updates => (UPDATES, &[]),
            Body::Sync { position, .. } => (SYNC, &[position]),
            Body::Records { position } => (RECORDS, &[position]),
        };
        out.reserve(self.message_bytes());
        out.put_u8(kind);
        varint::put(self.generation, out);
        varint::put(self.incarnation, out);
        out.put_u64_le(self.digest);
        for number in numbers {
            varint::put(*number, out);
        }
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
            PING => Body::Ping {
                sequence: take_varint("sequence", u64::MAX, input)?,
                generation: take_varint("generation", COUNTER_MAX, input)?,
            },
            ACK => Body::Ack { sequence: take_varint("sequence", u64::MAX, input)? },
            PING_REQUEST => Body::PingRequest(Ping {
                sequence: take_varint("sequence", u64::MAX, input)?,
                node: NodeId(take_varint("node", NODE_MAX, input)?),
                generation: take_varint("generation", COUNTER_MAX, input)?,
            }),
            NACK => Body::Nack { sequence: take_varint("sequence", u64::MAX, input)? },
            UPDATES => Body::Updates,
            SYNC => {
                let position = take_varint("position", u64::MAX, input)?;
                let mut sums = [[0; 4]; GROUPS];
                input.try_copy_to_slice(sums.as_flattened_mut())?;
                Body::Sync { position, sums: Box::new(sums.map(u32::from_le_bytes)) }
            }
            RECORDS => Body::Records { position: take_varint("position", u64::MAX, input)? },
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        // The updates are only checked here, and stay encoded until they are merged.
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
            Body::PingRequest(ping) => write!(f, "PingRequest #{} {}", ping.sequence, ping.node),
            Body::Nack { sequence } => write!(f, "Nack #{sequence}"),
            Body::Updates => f.write_str("Updates"),
            Body::Sync { .. } => f.write_str("Sync"),
            Body::Records { .. } => f.write_str("Records"),
        }?;
        for update in updates(&self.updates) {
            write!(f, " [{update}]")?;
        }
        Ok(())
    }
}

// The kinds of packets.
const PING: u8 = 0;
const ACK: u8 = 1;
const PING_REQUEST: u8 = 2;
const NACK: u8 = 3;
const UPDATES: u8 = 4;
const SYNC: u8 = 5;
const RECORDS: u8 = 6;
