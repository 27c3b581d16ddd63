//! The commands in the log of a cluster.
//!
//! ```text
//! entry      u8 form | body      128 write         key | command
//!                                129 write_once    key | command; of a client; only read
//!                                130 member        key | member
//!                                131 cluster       u64: the identity of the cluster
//!                                132 restored      identity | u64 microseconds since 1970
//!                                133 max_clients   key | u32, not 0
//!                                134 batch         key | batch; the key only finds the caller
//!                                135 version_2     key; only read
//!                                136 clock         u64 nanoseconds since 1970 | u64 index
//!                                137 keyed write   key | claim | command
//!                                138 key limits    key | limits
//!                                0 to 127          not written by a node of this crate
//! key        u128 sender | u64 number | u64 oldest open number
//! member     u64 node | u8 0 = removed, 1 = added, 2 = added as a read replica | address
//! ```
//!
//! Integers are little-endian. An address is a `String` as in `quorate_core::Wire`. Changes of
//! members have a key, because a late repeat would otherwise undo a later change. `keys.rs`
//! specifies claims and limits.

use std::num::NonZeroU32;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, NodeId, Wall, Wire};

use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::keys::{Claim, KeyLimits};
use crate::engine::protocol::requests::{Group, Key, Request};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Entry {
    /// A command for the state.
    Write(Key, Bytes),
    /// A command with an idempotency key. `key` identifies this attempt: a copy of an attempt that
    /// was refused must not be applied later, when the table of keys has room.
    KeyedWrite { key: Key, claim: Claim, command: Bytes },
    /// The retention and the room of idempotency keys.
    KeyLimits(Key, KeyLimits),
    /// Advances the replicated clock.
    Clock(Stamp),
    /// A node is added to the cluster, or removed.
    Member(Key, Member),
    /// The identity of the cluster. All nodes compare their states at this entry.
    Cluster(u64),
    /// The first entry after a recovery, with the new identity and the time.
    Restored { identity: Identity, micros: u64 },
    /// The number of remote clients that the cluster remembers.
    MaxClients(Key, NonZeroU32),
    /// Commands of a remote client.
    Batch(Key, Batch),
    /// Has no effect. Only logs of release 0.1 have this entry.
    Version2(Key),
    /// An entry of an older binary, which `StateMachine::migrate_command` reads.
    Foreign(Bytes),
}

/// A wall time that a majority of the voters has reached.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Stamp {
    pub(crate) time: Wall,
    /// An entry that was committed before the clocks of that majority were read.
    pub(crate) after: Index,
}

/// A node that was added or removed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Member {
    /// The node.
    pub(crate) node: NodeId,
    /// Whether it was added. Otherwise, it was removed.
    pub(crate) is_added: bool,
    /// Whether it was added as a read replica, which never votes.
    pub(crate) is_reader: bool,
    /// Its last known address.
    pub(crate) address: String,
}

impl Member {
    /// Returns a voter that was added, or a node that was removed.
    pub(crate) const fn new(node: NodeId, is_added: bool, address: String) -> Self {
        Self { node, is_added, is_reader: false, address }
    }

    pub(crate) const fn reader(node: NodeId, address: String) -> Self {
        Self { node, is_added: true, is_reader: true, address }
    }

    pub(crate) const fn is_voter(&self) -> bool {
        self.is_added && !self.is_reader
    }
}

impl Entry {
    /// Returns the key of the request, if the entry is one.
    pub(crate) const fn key(&self) -> Option<Key> {
        match self {
            Self::Write(key, _)
            | Self::KeyedWrite { key, .. }
            | Self::KeyLimits(key, _)
            | Self::Member(key, _)
            | Self::MaxClients(key, _)
            | Self::Batch(key, _)
            | Self::Version2(key) => Some(*key),
            Self::Clock(_) | Self::Cluster(_) | Self::Restored { .. } | Self::Foreign(_) => None,
        }
    }

    /// Returns whether the effect of the `encoded` entry depends on the replicated clock.
    pub(crate) fn reads_clock(encoded: &[u8]) -> bool {
        encoded.first() == Some(&KEYED_WRITE)
    }
}

impl Wire for Entry {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Write(key, command) => encode_write(*key, command, out),
            Self::KeyedWrite { key, claim, command } => {
                out.put_u8(KEYED_WRITE);
                encode_key(*key, out);
                claim.encode(out);
                out.extend_from_slice(command);
            }
            Self::KeyLimits(key, limits) => {
                out.put_u8(KEY_LIMITS);
                encode_key(*key, out);
                limits.encode(out);
            }
            Self::Clock(Stamp { time, after }) => {
                out.put_u8(CLOCK);
                out.put_u64_le(time.0);
                out.put_u64_le(after.0);
            }
            Self::Member(key, member) => {
                out.put_u8(MEMBER);
                encode_key(*key, out);
                member.encode(out);
            }
            Self::Cluster(cluster) => {
                out.put_u8(CLUSTER);
                out.put_u64_le(*cluster);
            }
            Self::Restored { identity, micros } => {
                out.put_u8(RESTORED);
                identity.encode(out);
                out.put_u64_le(*micros);
            }
            Self::MaxClients(key, count) => {
                out.put_u8(MAX_CLIENTS);
                encode_key(*key, out);
                out.put_u32_le(count.get());
            }
            Self::Batch(key, batch) => encode_batch(*key, batch, out),
            Self::Version2(key) => {
                out.put_u8(VERSION_2);
                encode_key(*key, out);
            }
            Self::Foreign(bytes) => out.extend_from_slice(bytes),
        }
    }

    /// Decodes all of `input`.
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let form = match input.first() {
            None | Some(0..WRITE) => return Ok(Self::Foreign(std::mem::take(input))),
            Some(form) => *form,
        };
        input.advance(1);
        let entry = match form {
            WRITE | WRITE_ONCE => {
                let group = if form == WRITE { Group::Node } else { Group::Client };
                let key = decode_key(group, input)?;
                // The command is the rest of the entry.
                Self::Write(key, std::mem::take(input))
            }
            KEYED_WRITE => Self::KeyedWrite {
                key: decode_key(Group::Node, input)?,
                claim: Claim::decode(input)?,
                command: std::mem::take(input),
            },
            KEY_LIMITS => {
                Self::KeyLimits(decode_key(Group::Node, input)?, KeyLimits::decode(input)?)
            }
            CLOCK => Self::Clock(Stamp {
                time: Wall(input.try_get_u64_le()?),
                after: Index(input.try_get_u64_le()?),
            }),
            MEMBER => Self::Member(decode_key(Group::Node, input)?, Member::decode(input)?),
            CLUSTER => Self::Cluster(input.try_get_u64_le()?),
            RESTORED => Self::Restored {
                identity: Identity::decode(input)?,
                micros: input.try_get_u64_le()?,
            },
            MAX_CLIENTS => {
                let key = decode_key(Group::Node, input)?;
                let count = NonZeroU32::new(input.try_get_u32_le()?);
                let zero = DecodeError::OutOfRange { field: "max_clients", found: 0 };
                Self::MaxClients(key, count.ok_or(zero)?)
            }
            BATCH => Self::Batch(decode_key(Group::Node, input)?, Batch::decode(input)?),
            VERSION_2 => Self::Version2(decode_key(Group::Node, input)?),
            found => return Err(DecodeError::UnknownKind { field: "form", found }),
        };
        if !input.is_empty() {
            return Err(DecodeError::Mismatch { field: "end of the entry" });
        }
        Ok(entry)
    }
}

/// Encodes [`Entry::Write`].
pub(crate) fn encode_write(key: Key, command: &[u8], out: &mut BytesMut) {
    out.reserve(1 + KEY_BYTES + command.len());
    out.put_u8(if key.request.group == Group::Node { WRITE } else { WRITE_ONCE });
    encode_key(key, out);
    out.extend_from_slice(command);
}

/// Encodes [`Entry::Batch`].
pub(crate) fn encode_batch(key: Key, batch: &Batch, out: &mut BytesMut) {
    out.put_u8(BATCH);
    encode_key(key, out);
    batch.encode(out);
}

fn encode_key(Key { request, oldest }: Key, out: &mut BytesMut) {
    out.put_u128_le(request.sender);
    out.put_u64_le(request.number);
    out.put_u64_le(oldest);
}

fn decode_key(group: Group, input: &mut Bytes) -> Result<Key, DecodeError> {
    let sender = input.try_get_u128_le()?;
    let number = input.try_get_u64_le()?;
    let oldest = input.try_get_u64_le()?;
    Ok(Key { request: Request { group, sender, number }, oldest })
}

impl Wire for Member {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.node.0);
        out.put_u8(if self.is_reader { 2 } else { self.is_added.into() });
        self.address.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let node = NodeId(input.try_get_u64_le()?);
        match input.try_get_u8()? {
            0 => Ok(Self::new(node, false, String::decode(input)?)),
            1 => Ok(Self::new(node, true, String::decode(input)?)),
            2 => Ok(Self::reader(node, String::decode(input)?)),
            found => Err(DecodeError::UnknownKind { field: "member", found }),
        }
    }
}

const WRITE: u8 = 128;
const WRITE_ONCE: u8 = 129;
const MEMBER: u8 = 130;
const CLUSTER: u8 = 131;
const RESTORED: u8 = 132;
const MAX_CLIENTS: u8 = 133;
const BATCH: u8 = 134;
const VERSION_2: u8 = 135;
const CLOCK: u8 = 136;
const KEYED_WRITE: u8 = 137;
const KEY_LIMITS: u8 = 138;

const KEY_BYTES: usize = 32;
