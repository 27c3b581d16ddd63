//! The requests of the admin service, and their wire format. `message.rs` describes the format of
//! lists and of the longer answers.
//!
//! ```text
//! request      bytes                             answer
//! Survey       u8 1 | bool has news | invitation survey
//! Status       u8 2                              status
//! Statuses     u8 3                              statuses
//! Change       u8 4 | change | selection         text
//! ChangePart   u8 5 | change | part              text
//! Backup       u8 6 | selection                  u64 session
//! Capture      u8 7 | part                       capture
//! Resume       u8 8 | u64 session
//! Chunk        u8 9 | u64 session | u64 number   bytes
//! Close        u8 10 | u64 session
//! Claim        u8 11 | part | u64 node | claim   claim
//! Leave        u8 12 | selection
//! Stay         u8 13
//! Introduce    u8 14 | u64 node | address
//! Init         u8 15                             bool is new
//! Found        u8 16                             bool is new
//!
//! invitation  u64 identity, or 0 for none; then u64 sender | u64 receiver
//! change      u8 0 | u64 node | address, or u8 1 | u64 node | bool is forced
//! selection   list of names | bool is forced
//! ```

use bytes::{Buf as _, BufMut as _};
use quorate_core::witness::Claim;
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire};

use super::Selection;
use super::message::{put_list, take_list, take_node};
use crate::server::security::Right;
use crate::server::{Init, MemberChange};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Request {
    /// Asks for the receiver's catalog and running parts. `has_news` says that the sender has
    /// changed, so the receiver should survey its peers soon.
    Survey { has_news: bool, invitation: Option<Invitation> },
    /// Asks for the status of the receiver.
    Status,
    /// Asks the receiver to collect the status of every host.
    Statuses,
    /// Adds or removes a host in the cluster and in the selected parts.
    Change { change: MemberChange, selection: Selection },
    /// Applies a membership change to one part that the receiver runs.
    ChangePart { change: MemberChange, part: String },
    /// Starts a backup of the cluster, and returns a session from which to download it.
    Backup { selection: Selection },
    /// Opens a session with the receiver's data of one part. May pause the part's writes.
    Capture { part: String },
    /// Ends the pause of a session, and keeps the session from expiring.
    Resume { session: u64 },
    /// Fetches one chunk of a session. An empty chunk marks the end.
    Chunk { session: u64, number: u64 },
    /// Closes a session.
    Close { session: u64 },
    /// Checks a part for a rollback against the claim that `witness` remembers. See `claims.rs`.
    Claim { part: String, witness: NodeId, recalled: Claim },
    /// Prepares the selected parts of the receiver for its removal.
    Leave { selection: Selection },
    /// Undoes `Leave`.
    Stay,
    /// Asks the receiver to survey a host that it does not know. See `rejoin.rs`.
    Introduce { node: NodeId, address: String },
    /// Founds the cluster.
    Init,
    /// The step of `Init` at the lowest first member.
    Found,
}

/// Says that the cluster `identity` lists the host `to` at the address that was dialed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Invitation {
    pub(crate) identity: u64,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
}

impl Request {
    pub(super) const fn needed_right(&self) -> Right {
        match self {
            Self::Survey { .. } | Self::Status | Self::Statuses => Right::Reader,
            _ => Right::Admin,
        }
    }
}

impl Wire for Request {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Survey { has_news, invitation } => {
                out.put_u8(1);
                has_news.encode(out);
                invitation.map_or(0, |invitation| invitation.identity).encode(out);
                if let Some(Invitation { from, to, .. }) = invitation {
                    from.0.encode(out);
                    to.0.encode(out);
                }
            }
            Self::Status => out.put_u8(2),
            Self::Statuses => out.put_u8(3),

            Self::Change { change, selection } => {
                out.put_u8(4);
                change.encode(out);
                selection.encode(out);
            }
            Self::ChangePart { change, part } => {
                out.put_u8(5);
                change.encode(out);
                part.encode(out);
            }

            Self::Backup { selection } => {
                out.put_u8(6);
                selection.encode(out);
            }
            Self::Capture { part } => {
                out.put_u8(7);
                part.encode(out);
            }
            Self::Resume { session } => {
                out.put_u8(8);
                session.encode(out);
            }
            Self::Chunk { session, number } => {
                out.put_u8(9);
                session.encode(out);
                number.encode(out);
            }
            Self::Close { session } => {
                out.put_u8(10);
                session.encode(out);
            }

            Self::Claim { part, witness, recalled } => {
                out.put_u8(11);
                part.encode(out);
                witness.0.encode(out);
                recalled.encode(out);
            }
            Self::Leave { selection } => {
                out.put_u8(12);
                selection.encode(out);
            }
            Self::Stay => out.put_u8(13),
            Self::Introduce { node, address } => {
                out.put_u8(14);
                node.0.encode(out);
                address.encode(out);
            }
            Self::Init => out.put_u8(15),
            Self::Found => out.put_u8(16),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => {
                Self::Survey { has_news: bool::decode(input)?, invitation: take_invitation(input)? }
            }
            2 => Self::Status,
            3 => Self::Statuses,
            4 => Self::Change {
                change: MemberChange::decode(input)?,
                selection: Selection::decode(input)?,
            },
            5 => Self::ChangePart {
                change: MemberChange::decode(input)?,
                part: String::decode(input)?,
            },
            6 => Self::Backup { selection: Selection::decode(input)? },
            7 => Self::Capture { part: String::decode(input)? },
            8 => Self::Resume { session: u64::decode(input)? },
            9 => Self::Chunk { session: u64::decode(input)?, number: u64::decode(input)? },
            10 => Self::Close { session: u64::decode(input)? },
            11 => Self::Claim {
                part: String::decode(input)?,
                witness: take_node(input)?,
                recalled: Claim::decode(input)?,
            },
            12 => Self::Leave { selection: Selection::decode(input)? },
            13 => Self::Stay,
            14 => Self::Introduce { node: take_node(input)?, address: String::decode(input)? },
            15 => Self::Init,
            16 => Self::Found,
            found => return Err(DecodeError::UnknownKind { field: "request", found }),
        })
    }
}

fn take_invitation(input: &mut Bytes) -> Result<Option<Invitation>, DecodeError> {
    Ok(match u64::decode(input)? {
        0 => None,
        identity => Some(Invitation { identity, from: take_node(input)?, to: take_node(input)? }),
    })
}

impl Wire for Init {
    fn encode(&self, out: &mut BytesMut) {
        (*self == Self::Founded).encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(if bool::decode(input)? { Self::Founded } else { Self::Existed })
    }
}

impl Wire for MemberChange {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Add { node, address } => {
                out.put_u8(0);
                node.0.encode(out);
                address.encode(out);
            }
            Self::Remove { node, is_forced } => {
                out.put_u8(1);
                node.0.encode(out);
                is_forced.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Add { node: take_node(input)?, address: String::decode(input)? }),
            1 => Ok(Self::Remove { node: take_node(input)?, is_forced: bool::decode(input)? }),
            found => Err(DecodeError::UnknownKind { field: "change", found }),
        }
    }
}

impl Wire for Selection {
    fn encode(&self, out: &mut BytesMut) {
        put_list(self.parts.iter().cloned(), out);
        self.is_forced.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { parts: take_list(input, String::decode)?, is_forced: bool::decode(input)? })
    }
}
