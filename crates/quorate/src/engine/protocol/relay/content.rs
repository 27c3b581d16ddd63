//! The changes that requests ask for.

use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_core::Wire as _;

use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::entry::{Entry, Member, encode_batch, encode_write};
use crate::engine::protocol::keys::{Claim, KeyLimits};
use crate::engine::protocol::requests::Key;

/// The change that a request asks for.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    Command(Bytes),
    /// A command with an idempotency key.
    Keyed(Claim, Bytes),
    /// Commands of a remote client.
    Batch(Arc<Batch>),
    /// A change of members. Unless it is forced, it must leave a working majority.
    Member {
        member: Member,
        is_forced: bool,
    },
    MaxClients(NonZeroU32),
    KeyLimits(KeyLimits),
}

impl Content {
    /// Encodes the entry of the request `key`.
    pub(super) fn to_entry(&self, key: Key) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Command(command) => encode_write(key, command, &mut out),
            Self::Keyed(claim, command) => {
                Entry::KeyedWrite { key, claim: *claim, command: command.clone() }.encode(&mut out);
            }
            Self::KeyLimits(limits) => Entry::KeyLimits(key, *limits).encode(&mut out),
            Self::Batch(batch) => encode_batch(key, batch, &mut out),
            Self::Member { member, .. } => Entry::Member(key, member.clone()).encode(&mut out),
            Self::MaxClients(count) => Entry::MaxClients(key, *count).encode(&mut out),
        }
        out.freeze()
    }

    /// Returns the command, if there is exactly one.
    pub(super) fn sole_command(&self) -> Option<&Bytes> {
        match self {
            Self::Command(command) | Self::Keyed(_, command) => Some(command),
            Self::Batch(batch) if batch.writes.len() == 1 => Some(&batch.writes[0].command),
            Self::Batch(_) | Self::Member { .. } | Self::MaxClients(_) | Self::KeyLimits(_) => None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Command(command) | Self::Keyed(_, command) => command.len(),
            Self::Batch(batch) => batch.bytes(),
            Self::Member { member, .. } => member.address.len(),
            Self::MaxClients(_) | Self::KeyLimits(_) => 0,
        }
    }

    /// Returns the number of commands. Any other change counts as one.
    pub(super) fn commands(&self) -> usize {
        if let Self::Batch(batch) = self { batch.writes.len() } else { 1 }
    }

    pub(super) fn lane(&self) -> usize {
        if self.bytes() > SHORT_BYTES_MAX { LONG } else { SHORT }
    }
}

/// The positions of the lanes. Short requests leave first.
const SHORT: usize = 0;
pub(super) const LONG: usize = 1;

/// The size of the longest request that overtakes longer ones.
const SHORT_BYTES_MAX: usize = 4 << 10;
