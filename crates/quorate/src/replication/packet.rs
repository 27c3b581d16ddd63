//! The messages between hosted replicas, and their binary format.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use quorate_consensus::paxos;
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};
use quorate_replication::primary;

use super::roster::Roster;

/// A message of either core, or about the members.
///
/// ```text
/// u64 log id of the sender, or 0 | u8 2 and the varint number of its roster, unless that is 0
/// | u8 kind | content
///
/// kind 0  a message of the replica       kind 3  Announce: roster
/// kind 1  a message of the register      kind 4  Probe: u64 nonce | roster
///                                        kind 5  Present: u64 nonce | u64 disk
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Packet {
    pub(super) log_id: u64,
    pub(super) roster_number: u64,
    pub(super) content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Content {
    Replica(primary::Message),
    Register(paxos::Message),
    Announce(Arc<Roster>),
    /// Announces the roster, and asks for `Present`.
    Probe {
        nonce: u64,
        roster: Arc<Roster>,
    },
    /// The sender has stored the roster. `disk` is 0 if it waits to regain its vote.
    Present {
        nonce: u64,
        disk: u64,
    },
}

impl Wire for Packet {
    fn encode(&self, out: &mut BytesMut) {
        self.log_id.encode(out);
        if self.roster_number > 0 {
            out.put_u8(NUMBERED);
            varint::put(self.roster_number, out);
        }

        match &self.content {
            Content::Replica(message) => {
                out.put_u8(0);
                message.encode(out);
            }
            Content::Register(message) => {
                out.put_u8(1);
                message.encode(out);
            }
            Content::Announce(roster) => {
                out.put_u8(3);
                roster.encode(out);
            }
            Content::Probe { nonce, roster } => {
                out.put_u8(4);
                nonce.encode(out);
                roster.encode(out);
            }
            Content::Present { nonce, disk } => {
                out.put_u8(5);
                nonce.encode(out);
                disk.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let log_id = u64::decode(input)?;
        let mut roster_number = 0;
        if input.first() == Some(&NUMBERED) {
            input.advance(1);
            roster_number = varint::take("roster", input)?;
            if roster_number == 0 {
                return Err(DecodeError::OutOfRange { field: "roster", found: 0 });
            }
        }

        let content = match input.try_get_u8()? {
            0 => Content::Replica(Wire::decode(input)?),
            1 => Content::Register(Wire::decode(input)?),
            3 => Content::Announce(Roster::decode(input)?.into()),
            4 => {
                Content::Probe { nonce: u64::decode(input)?, roster: Roster::decode(input)?.into() }
            }
            5 => Content::Present { nonce: u64::decode(input)?, disk: u64::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "core", found }),
        };
        Ok(Self { log_id, roster_number, content })
    }
}

impl fmt::Display for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.content {
            Content::Replica(message) => message.fmt(f),
            Content::Register(message) => write!(f, "register: {message}"),
            Content::Announce(roster) => write!(f, "Announce {roster}"),
            Content::Probe { roster, .. } => write!(f, "Probe {roster}"),
            Content::Present { disk, .. } => write!(f, "Present disk={disk:x}"),
        }
    }
}

const NUMBERED: u8 = 2;
