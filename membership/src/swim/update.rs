//! The record of a member in a message. The documentation of `Message` has its layout.

use std::cmp::Ordering;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, varint};

use crate::config::{METADATA_BYTES_MAX, NODE_MAX};
use crate::message::COUNTER_MAX;
use crate::{Member, NameCollision, State, name};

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
        let Member { node, address, state, generation, incarnation, .. } = *member;
        let metadata = member.sent_metadata();
        Self { node, address, metadata, state, generation, incarnation, accuser }
    }

    /// Reads one update from the front of `input`.
    ///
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
        let accuser = if flags & ACCUSER == 0 {
            None
        } else {
            Some(NodeId(take_varint("accuser", NODE_MAX, input)?))
        };
        let ip = if flags & IPV6 == 0 {
            IpAddr::V4(input.try_get_u32()?.into())
        } else {
            IpAddr::V6(input.try_get_u128()?.into())
        };
        let address = SocketAddr::new(ip, input.try_get_u16_le()?);
        let metadata: &[u8] = if flags & METADATA == 0 { &[] } else { take_metadata(input)? };
        Ok(Self { node, address, metadata, state, generation, incarnation, accuser })
    }

    /// Appends this update to `out`.
    pub(super) fn put(&self, out: &mut BytesMut) {
        varint::put(self.node.0, out);
        varint::put(self.generation, out);
        varint::put(self.incarnation, out);
        out.put_u8(self.flags());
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
            .then_with(|| self.metadata.iter().cmp(held.sent_metadata().iter()))
    }

    pub(super) fn to_member(self) -> Member {
        let Self { node, address, metadata, state, generation, incarnation, .. } = self;
        let metadata = if metadata.is_empty() { Bytes::new() } else { metadata.to_vec().into() };
        Member { node, address, metadata, state, generation, incarnation, named: None }
            .detach_name()
    }

    /// Returns both names, if `held` is up and this record has its id under another name.
    pub(super) fn collision_with(&self, held: &Member) -> Option<NameCollision> {
        let held_name = held.name()?;
        if self.node != held.node || !held.state.is_up() {
            return None;
        }

        let name = name::find(self.metadata, self.node)?;
        (name != held_name).then(|| NameCollision::new(name, held_name))
    }

    /// Returns the byte with the state, and with a bit for each optional part.
    fn flags(&self) -> u8 {
        let mut flags = self.state as u8;
        if self.address.is_ipv6() {
            flags |= IPV6;
        }
        if self.accuser.is_some() {
            flags |= ACCUSER;
        }
        if !self.metadata.is_empty() {
            flags |= METADATA;
        }
        flags
    }
}

impl fmt::Display for Update<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, state, generation, incarnation, .. } = self;
        write!(f, "{node} {} {generation}.{incarnation}", state.name())?;
        if let Some(accuser) = self.accuser {
            write!(f, " by {accuser}")?;
        }
        Ok(())
    }
}

/// Reads metadata with its length. Empty metadata is invalid here: the flags already express it.
#[inline(always)]
fn take_metadata<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], DecodeError> {
    let length = usize::from(input.try_get_u16_le()?);
    if length == 0 || length > METADATA_BYTES_MAX {
        return Err(DecodeError::OutOfRange { field: "length", found: length as u64 });
    }
    let found = input.len();
    input.split_off(..length).ok_or(DecodeError::Truncated { needed: length, found })
}

/// Reads the varint of a generation.
///
/// The generations of `Cluster` are times, whose varints have six bytes. Reading these as one word
/// takes a third of the instructions.
#[inline(always)]
fn take_generation(input: &mut &[u8]) -> Result<u64, DecodeError> {
    let word = input.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    // The top bit of a byte says that another byte follows: it must be set in the first five only.
    let has_six_bytes = (word & 0x8080_8080_8080) == 0x0080_8080_8080;
    // If the sixth byte is 0, the number has a shorter form, and this one is invalid.
    let is_shortest = (word & 0x7f00_0000_0000) != 0;
    if !has_six_bytes || !is_shortest {
        return take_varint("generation", COUNTER_MAX, input);
    }
    input.advance(6);
    let mut generation = 0;
    for index in 0..6 {
        let seven_bits = (word >> (8 * index)) & 0x7f;
        generation |= seven_bits << (7 * index);
    }
    Ok(generation)
}

/// Reads a number up to `max` as `quorate_core::varint::take` does, but from borrowed bytes.
#[inline(always)]
pub(super) fn take_varint(
    field: &'static str,
    max: u64,
    input: &mut &[u8],
) -> Result<u64, DecodeError> {
    let mut found = 0;
    // Each byte has seven bits of the number, so 64 bits take at most ten bytes.
    for index in 0..10 {
        let byte = input.try_get_u8()?;
        found |= u64::from(byte & 0x7f) << (7 * index);
        let is_last = byte < 0x80;
        if is_last {
            let is_shortest = index == 0 || byte != 0;
            let fits_64_bits = index < 9 || byte == 1;
            if is_shortest && fits_64_bits && found <= max {
                return Ok(found);
            }
            break;
        }
    }
    Err(DecodeError::OutOfRange { field, found })
}

// The flags of an update. The two lowest bits are its state.
const IPV6: u8 = 1 << 2;
const ACCUSER: u8 = 1 << 3;
const METADATA: u8 = 1 << 4;
