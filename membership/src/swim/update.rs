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

use bytes::{Buf as _, Bytes};
use quorate_core::{DecodeError, NodeId};

use crate::config::{METADATA_BYTES_MAX, NODE_MAX, check_address};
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
        let generation = take_varint("generation", COUNTER_MAX, input)?;
        let incarnation = take_varint("incarnation", COUNTER_MAX, input)?;
        let flags = input.try_get_u8()?;
        let state = match flags & !(IPV6 | ACCUSER | METADATA) {
            0 => State::Alive,
            1 => State::Suspect,
            2 => State::Dead,
            3 => State::Left,
            _ => return Err(DecodeError::UnknownKind { field: "flags", found: flags }),
        };
        let accuser = match flags & ACCUSER {
            0 => None,
            _ => Some(NodeId(take_varint("accuser", NODE_MAX, input)?)),
        };
        let ip = match flags & IPV6 {
            0 => IpAddr::V4(input.try_get_u32()?.into()),
            _ => IpAddr::V6(input.try_get_u128()?.into()),
        };
        let address = SocketAddr::new(ip, input.try_get_u16_le()?);
        check_address(address).map_err(|_| DecodeError::Mismatch { field: "address" })?;
        let needed = match flags & METADATA {
            0 => 0,
            _ => match usize::from(input.try_get_u16_le()?) {
                length @ 1..=METADATA_BYTES_MAX => length,
                found => Err(DecodeError::OutOfRange { field: "length", found: found as u64 })?,
            },
        };
        let found = input.len();
        let metadata = input.split_off(..needed).ok_or(DecodeError::Truncated { needed, found })?;
        Ok(Self { node, address, metadata, state, generation, incarnation, accuser })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for number in [self.node.0, self.generation, self.incarnation] {
            put_varint(number, out);
        }
        let flag = |flag, is_set| if is_set { flag } else { 0 };
        out.push(
            self.state as u8
                | flag(IPV6, self.address.is_ipv6())
                | flag(ACCUSER, self.accuser.is_some())
                | flag(METADATA, !self.metadata.is_empty()),
        );
        if let Some(accuser) = self.accuser {
            put_varint(accuser.0, out);
        }
        match self.address.ip() {
            IpAddr::V4(ip) => out.extend(ip.octets()),
            IpAddr::V6(ip) => out.extend(ip.octets()),
        }
        out.extend(self.address.port().to_le_bytes());
        if !self.metadata.is_empty() {
            out.extend(u16::try_from(self.metadata.len()).expect("at most 512").to_le_bytes());
            out.extend(self.metadata);
        }
    }

    /// Orders two records of one node. The order is total, so all members keep the same record.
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

fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while 0x80 <= number {
        out.push(0x80 | number.to_le_bytes()[0]);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

const IPV6: u8 = 1 << 2;
const ACCUSER: u8 = 1 << 3;
const METADATA: u8 = 1 << 4;
