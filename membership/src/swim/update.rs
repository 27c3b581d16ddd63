//! The record of a member in a message.
//!
//! ```text
//! update   node | generation | incarnation | u8 flags | [accuser] | IP, 4 or 16 bytes | u16 port
//!          | [u16 length, 1 to 512 bytes of metadata]
//! flags    bits 0-1: 0 alive, 1 suspect, 2 dead, 3 left; bit 2: IPv6; 3: accuser; 4: metadata
//! ```
//!
//! Numbers with a size are little-endian, and the others are varints.

use std::cmp::Ordering;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, varint};

use crate::config::{METADATA_BYTES_MAX, NODE_MAX};
use crate::message::COUNTER_MAX;
use crate::{Member, State};

/// A record that borrows its metadata. Most updates are stale, and never become a `Member`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Update<'a> {
    pub(super) node: NodeId,
    pub(super) address: SocketAddr,
    pub(super) metadata: &'a [u8],
    pub(super) state: State,
    pub(super) generation: u64,
    pub(super) incarnation: u64,
    /// For a suspect, a member whose own probe has failed.
    pub(super) accuser: Option<NodeId>,
}

impl<'a> Update<'a> {
    pub(super) fn new(member: &'a Member, accuser: Option<NodeId>) -> Self {
        let Member { node, address, ref metadata, state, generation, incarnation } = *member;
        Self { node, address, metadata, state, generation, incarnation, accuser }
    }

    /// Inlined, so that the check of a packet builds no values.
    #[inline(always)]
    pub(super) fn take(input: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let node = NodeId(take_varint("node", NODE_MAX, input)?);
        let generation = take_generation(input)?;
        let incarnation = take_varint("incarnation", COUNTER_MAX, input)?;
        let flags = input.try_get_u8()?;
        let state = match flags & !(IPV6 | ACCUSER | METADATA) {
            0 => State::Alive,
            1 => State::Suspect,
            2 => State::Dead,
            3 => State::Left,
            _ => return Err(DecodeError::UnknownKind { field: "flags", found: flags }),
        };
        let accuser = (flags & ACCUSER != 0).then(|| take_varint("accuser", NODE_MAX, input));
        let accuser = accuser.transpose()?.map(NodeId);
        let ip = match flags & IPV6 {
            0 => IpAddr::V4(input.try_get_u32()?.into()),
            _ => IpAddr::V6(input.try_get_u128()?.into()),
        };
        let address = SocketAddr::new(ip, input.try_get_u16_le()?);
        let needed = if flags & METADATA == 0 { 0 } else { input.try_get_u16_le()?.into() };
        if flags & METADATA != 0 && !(1..=METADATA_BYTES_MAX).contains(&needed) {
            return Err(DecodeError::OutOfRange { field: "length", found: needed as u64 });
        }
        let found = input.len();
        let metadata = input.split_off(..needed).ok_or(DecodeError::Truncated { needed, found })?;
        Ok(Self { node, address, metadata, state, generation, incarnation, accuser })
    }

    pub(super) fn put(&self, out: &mut BytesMut) {
        for number in [self.node.0, self.generation, self.incarnation] {
            varint::put(number, out);
        }
        let flag = |flag, is_set| if is_set { flag } else { 0 };
        out.put_u8(
            self.state as u8
                | flag(IPV6, self.address.is_ipv6())
                | flag(ACCUSER, self.accuser.is_some())
                | flag(METADATA, !self.metadata.is_empty()),
        );
        if let Some(accuser) = self.accuser {
            varint::put(accuser.0, out);
        }
        match self.address.ip() {
            IpAddr::V4(ip) => out.put_slice(&ip.octets()),
            IpAddr::V6(ip) => out.put_slice(&ip.octets()),
        }
        out.put_u16_le(self.address.port());
        if !self.metadata.is_empty() {
            out.put_u16_le(u16::try_from(self.metadata.len()).expect("at most 512"));
            out.put_slice(self.metadata);
        }
    }

    /// Orders two records of one node. The order is total, so all members keep the same record.
    #[inline(always)]
    pub(super) fn compare(&self, held: &Member) -> Ordering {
        (self.generation, self.incarnation, self.state)
            .cmp(&(held.generation, held.incarnation, held.state))
            .then_with(|| self.address.cmp(&held.address))
            .then_with(|| self.metadata.iter().cmp(held.metadata.iter()))
    }

    pub(super) fn to_member(self) -> Member {
        let Self { node, address, metadata, state, generation, incarnation, .. } = self;
        let metadata = if metadata.is_empty() { Bytes::new() } else { metadata.to_vec().into() };
        Member { node, address, metadata, state, generation, incarnation }
    }
}

impl fmt::Display for Update<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, state, generation, incarnation, .. } = self;
        write!(f, "{node} {} {generation}.{incarnation}", format!("{state:?}").to_lowercase())?;
        self.accuser.map_or(Ok(()), |accuser| write!(f, " by {accuser}"))
    }
}

/// Reads the varint of a generation. Those of `Cluster` are times and have six bytes, which take a
/// third of the instructions if they are read as one word.
#[inline(always)]
fn take_generation(input: &mut &[u8]) -> Result<u64, DecodeError> {
    let word = input.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    if word & 0x8080_8080_8080 != 0x80_8080_8080 || word & 0x7f00_0000_0000 == 0 {
        return take_varint("generation", COUNTER_MAX, input);
    }
    input.advance(6);
    Ok((0..6).map(|at| word >> at & 0x7f << (7 * at)).sum())
}

/// Reads a number up to `max` as `quorate_core::varint::take` does, but from borrowed bytes.
#[inline(always)]
pub(super) fn take_varint(
    field: &'static str,
    max: u64,
    input: &mut &[u8],
) -> Result<u64, DecodeError> {
    let mut found = 0;
    for at in 0..10 {
        let byte = input.try_get_u8()?;
        found |= u64::from(byte & 0x7f) << (7 * at);
        if byte < 0x80 {
            let is_shortest = at == 0 || byte != 0;
            let has_64_bits = at < 9 || byte == 1;
            if is_shortest && has_64_bits && found <= max {
                return Ok(found);
            }
            break;
        }
    }
    Err(DecodeError::OutOfRange { field, found })
}

const IPV6: u8 = 1 << 2;
const ACCUSER: u8 = 1 << 3;
const METADATA: u8 = 1 << 4;
