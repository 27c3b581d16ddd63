//! The record of a member in a message.
//!
//! ```text
//! update   node | generation | incarnation | u8 flags | [accuser] | IP, 4 or 16 bytes | u16 port
//!          | [u16 length, 1 to 512 bytes of metadata]
//! flags    bits 0-1: 0 alive, 1 suspect, 2 dead, 3 left; bit 2: IPv6; 3: accuser; 4: metadata
//! ```
//!
//! Numbers with a size are little-endian, and the others are varints.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, take_bytes, varint};

use crate::config::{METADATA_BYTES_MAX, NODE_MAX, check_address};
use crate::message::COUNTER_MAX;
use crate::{Member, State};

/// A record, whose metadata shares the buffer of its message.
#[derive(Clone, Debug)]
pub(super) struct Update {
    pub(super) member: Member,
    /// For a suspect, a member whose own probe has failed.
    pub(super) accuser: Option<NodeId>,
}

impl Update {
    pub(super) fn put(member: &Member, accuser: Option<NodeId>, out: &mut BytesMut) {
        for number in [member.node.0, member.generation, member.incarnation] {
            varint::put(number, out);
        }
        let flag = |flag, is_set| if is_set { flag } else { 0 };
        out.put_u8(
            member.state as u8
                | flag(IPV6, member.address.is_ipv6())
                | flag(ACCUSER, accuser.is_some())
                | flag(METADATA, !member.metadata.is_empty()),
        );
        if let Some(accuser) = accuser {
            varint::put(accuser.0, out);
        }
        match member.address.ip() {
            IpAddr::V4(ip) => out.put_u32(ip.into()),
            IpAddr::V6(ip) => out.put_u128(ip.into()),
        }
        out.put_u16_le(member.address.port());
        if !member.metadata.is_empty() {
            out.put_u16_le(u16::try_from(member.metadata.len()).expect("it is at most 512"));
            out.put_slice(&member.metadata);
        }
    }

    pub(super) fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        let node = NodeId(take_up_to("node", NODE_MAX, input)?);
        let generation = take_up_to("generation", COUNTER_MAX, input)?;
        let incarnation = take_up_to("incarnation", COUNTER_MAX, input)?;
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
            _ => Some(NodeId(take_up_to("accuser", NODE_MAX, input)?)),
        };
        let ip = match flags & IPV6 {
            0 => IpAddr::V4(input.try_get_u32()?.into()),
            _ => IpAddr::V6(input.try_get_u128()?.into()),
        };
        let address = SocketAddr::new(ip, input.try_get_u16_le()?);
        check_address(address).map_err(|_| DecodeError::Mismatch { field: "address" })?;
        let metadata = match flags & METADATA {
            0 => Bytes::new(),
            _ => match usize::from(input.try_get_u16_le()?) {
                length @ 1..=METADATA_BYTES_MAX => take_bytes(input, length)?,
                found => Err(DecodeError::OutOfRange { field: "length", found: found as u64 })?,
            },
        };
        let member = Member { node, address, metadata, state, generation, incarnation };
        Ok(Self { member, accuser })
    }
}

impl fmt::Display for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Member { node, state, generation, incarnation, .. } = self.member;
        write!(f, "{node} {state} {generation}.{incarnation}")?;
        self.accuser.map_or(Ok(()), |accuser| write!(f, " by {accuser}"))
    }
}

pub(super) fn take_up_to(
    field: &'static str,
    max: u64,
    input: &mut Bytes,
) -> Result<u64, DecodeError> {
    let found = varint::take(field, input)?;
    if found <= max { Ok(found) } else { Err(DecodeError::OutOfRange { field, found }) }
}

const IPV6: u8 = 1 << 2;
const ACCUSER: u8 = 1 << 3;
const METADATA: u8 = 1 << 4;
