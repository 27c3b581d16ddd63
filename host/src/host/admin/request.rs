//! The requests to a host. `message.rs` has the lists, and the longer answers.
//!
//! ```text
//! request                          effect                                       answer
//! u8 1 | bool has news             with news, the receiver asks its own peers   survey
//! u8 2                                                                          status
//! u8 3                             asks all hosts                               statuses
//! u8 4 | change | selection        changes the hosts and the parts              text
//! u8 5 | change | part             changes one part, at the receiver            text
//! u8 6 | selection                 begins a backup of the cluster               u64 session
//! u8 7 | part                      pauses the part, and captures it             capture
//! u8 8 | u64 session               resumes the part, and keeps the session
//! u8 9 | u64 session | u64 number                                               bytes, or none
//! u8 10 | u64 session              closes the session
//! u8 11 | part | u64 node | claim  checks the claim that this node remembers    claim
//!
//! change      u8 0 | u64 node | address, or u8 1 | u64 node | bool is forced
//! selection   list of names | bool is forced
//! ```

use bytes::{Buf as _, BufMut as _};
use quorate_core::witness::Claim;
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire};

use super::Selection;
use super::message::{put_list, take_list, take_node};
use crate::host::MemberChange;
use crate::security::Right;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Request {
    Survey { has_news: bool },
    Status,
    Statuses,
    Change { change: MemberChange, selection: Selection },
    ChangePart { change: MemberChange, part: String },
    Backup { selection: Selection },
    Capture { part: String },
    Resume { session: u64 },
    Piece { session: u64, number: u64 },
    Close { session: u64 },
    Claim { part: String, witness: NodeId, recalled: Claim },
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
            Self::Survey { has_news } => {
                out.put_u8(1);
                has_news.encode(out);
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
            Self::Piece { session, number } => {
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
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Survey { has_news: bool::decode(input)? },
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
            9 => Self::Piece { session: u64::decode(input)?, number: u64::decode(input)? },
            10 => Self::Close { session: u64::decode(input)? },
            11 => Self::Claim {
                part: String::decode(input)?,
                witness: take_node(input)?,
                recalled: Claim::decode(input)?,
            },
            found => return Err(DecodeError::UnknownKind { field: "request", found }),
        })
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
