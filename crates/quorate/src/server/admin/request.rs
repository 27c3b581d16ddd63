//! The requests of the admin service, and their wire format. `message.rs` describes the format of
//! lists and of the longer answers.
//!
//! ```text
//! request      bytes                             answer
//! Survey       u8 1 | bool has news | invitation survey
//! Status       u8 2                              status
//! Statuses     u8 3                              statuses
//! Change       u8 4 | change | bool reader | selection   text
//! Retire       u8 5 | part
//! Backup       u8 6 | selection                  u64 session
//! Capture      u8 7 | part                       capture
//! Resume       u8 8 | u64 session
//! Chunk        u8 9 | u64 session | u64 number   bytes
//! Close        u8 10 | u64 session
//! Claim        u8 11 | part | u64 node | claim   claim
//! Propose      u8 12 | text of a record          bool is decided
//! Inquire      u8 13 | inquiry                   list of statements
//! Introduce    u8 14 | u64 node | address
//! Init         u8 15 | bool forced               bool is new
//! Found        u8 16                             bool is new
//! Exchange     u8 17 | u64 sender | invitation   survey
//! Restore      u8 18 | bool is staged            text
//! RestoreStep  u8 19 | step                      u64 time of the backup, or 0
//!
//! inquiry     u64 node | u64 recoveries | u64 number | list of parts | list of drained parts
//! invitation  u64 identity, or 0 for none; then u64 sender | u64 receiver
//! change      u8 0 | u64 node | address, or u8 1 | u64 node | bool is forced
//! selection   list of names | bool is forced | bool skips silent hosts
//! step        u8 0 | u64 copy | u64 offset | bytes, or u8 1 to check, or u8 2 | u64 time to commit
//! ```

use bytes::{Buf as _, BufMut as _};
use quorate_core::witness::Claim;
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire};

use super::Selection;
use super::message::{put_list, take_list, take_node};
use crate::server::changes::Inquiry;
use crate::server::record::{Record, Version};
use crate::server::restore::RestoreStep;
use crate::server::security::Right;
use crate::server::{Init, MemberChange, Role};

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
    Change { change: MemberChange, role: Role, selection: Selection },
    /// Retires a part.
    Retire { part: String },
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
    /// Asks a voter to run a ballot for the next version of the record.
    Propose { record: Record },
    /// Asks the parts of the receiver what would be lost with a host.
    Inquire { inquiry: Inquiry },
    /// Like `Survey`, but the receiver first surveys the sender, and stores the news.
    Exchange { from: NodeId, invitation: Option<Invitation> },
    /// Asks the receiver to survey a host that it does not know. See `introduction.rs`.
    Introduce { node: NodeId, address: String },
    /// Founds the cluster.
    Init { is_forced: bool },
    /// Founds the cluster from the backup that the receiver has staged, or else from its last one.
    Restore { is_staged: bool },
    /// See `restore/online.rs`.
    RestoreStep { step: RestoreStep },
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
    /// Other hosts carry out the steps of an operator's request, but never begin one.
    pub(super) const fn is_step(&self) -> bool {
        !matches!(
            self,
            Self::Init { .. }
                | Self::Restore { .. }
                | Self::Change { .. }
                | Self::Retire { .. }
                | Self::Backup { .. }
        )
    }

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
                out.put_slice(&[1, (*has_news).into()]);
                put_invitation(*invitation, out);
            }
            Self::Exchange { from, invitation } => {
                out.put_u8(17);
                from.0.encode(out);
                put_invitation(*invitation, out);
            }
            Self::Status => out.put_u8(2),
            Self::Statuses => out.put_u8(3),

            Self::Change { change, role, selection } => {
                out.put_u8(4);
                change.encode(out);
                (*role == Role::Reader).encode(out);
                selection.encode(out);
            }
            Self::Retire { part } => {
                out.put_u8(5);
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
            Self::Propose { record } => {
                out.put_u8(12);
                record.to_string().encode(out);
            }
            Self::Inquire { inquiry } => {
                out.put_u8(13);
                inquiry.encode(out);
            }
            Self::Introduce { node, address } => {
                out.put_u8(14);
                node.0.encode(out);
                address.encode(out);
            }
            Self::Init { is_forced } => out.put_slice(&[15, (*is_forced).into()]),
            Self::Restore { is_staged } => out.put_slice(&[18, (*is_staged).into()]),
            Self::RestoreStep { step } => {
                out.put_u8(19);
                step.encode(out);
            }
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
                role: if bool::decode(input)? { Role::Reader } else { Role::Voter },
                selection: Selection::decode(input)?,
            },
            5 => Self::Retire { part: String::decode(input)? },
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
            12 => {
                let record = Record::parse(&String::decode(input)?);
                Self::Propose { record: record.ok_or(DecodeError::Mismatch { field: "record" })? }
            }
            13 => Self::Inquire { inquiry: Inquiry::decode(input)? },
            14 => Self::Introduce { node: take_node(input)?, address: String::decode(input)? },
            15 => Self::Init { is_forced: bool::decode(input)? },
            16 => Self::Found,
            17 => Self::Exchange { from: take_node(input)?, invitation: take_invitation(input)? },
            18 => Self::Restore { is_staged: bool::decode(input)? },
            19 => Self::RestoreStep { step: RestoreStep::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "request", found }),
        })
    }
}

fn put_invitation(invitation: Option<Invitation>, out: &mut BytesMut) {
    invitation.map_or(0, |invitation| invitation.identity).encode(out);
    if let Some(Invitation { from, to, .. }) = invitation {
        from.0.encode(out);
        to.0.encode(out);
    }
}

fn take_invitation(input: &mut Bytes) -> Result<Option<Invitation>, DecodeError> {
    Ok(match u64::decode(input)? {
        0 => None,
        identity => Some(Invitation { identity, from: take_node(input)?, to: take_node(input)? }),
    })
}

impl Wire for Inquiry {
    fn encode(&self, out: &mut BytesMut) {
        self.node.0.encode(out);
        self.version.recoveries.encode(out);
        self.version.number.encode(out);
        put_list(self.parts.iter().cloned(), out);
        put_list(self.drained.iter().cloned(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: take_node(input)?,
            version: Version { recoveries: u64::decode(input)?, number: u64::decode(input)? },
            parts: take_list(input, String::decode)?,
            drained: take_list(input, String::decode)?,
        })
    }
}

impl Wire for RestoreStep {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Write { copy, offset, data } => {
                out.put_u8(0);
                copy.encode(out);
                offset.encode(out);
                data.encode(out);
            }
            Self::Check => out.put_u8(1),
            Self::Commit { wall_millis } => {
                out.put_u8(2);
                wall_millis.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Write {
                copy: u64::decode(input)?,
                offset: u64::decode(input)?,
                data: Bytes::decode(input)?,
            },
            1 => Self::Check,
            2 => Self::Commit { wall_millis: u64::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "step", found }),
        })
    }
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
        self.skips_silent_hosts.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            parts: take_list(input, String::decode)?,
            is_forced: bool::decode(input)?,
            skips_silent_hosts: bool::decode(input)?,
        })
    }
}
