//! The records of the log.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use crate::Decision;
use crate::journal::Position;
use crate::wire::{take_copy, take_version};
use crate::xa::Xid;

/// A record of a coordinator, in the fields of `wire.rs`.
///
/// ```text
/// u8 version = 1, position, u8 kind
///   1 open         id, for each branch its resource and receipt, Option decision, bool in doubt
///   2 decided      id, decision
///   3 ended        id, Option decision to remember
///   4 checkpoint   log
/// id               log, start, varint number, u8 count of branches
/// log, start       8 bytes, little-endian
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    pub(super) position: Position,
    pub(super) change: Change,
}

/// A branch as the log has it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Enlisted {
    pub resource: String,
    pub receipt: Bytes,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Open { id: Xid, branches: Vec<Enlisted>, decision: Option<Decision>, is_in_doubt: bool },
    Decided { id: Xid, decision: Decision },
    Ended { id: Xid, remembered: Option<Decision> },
    Checkpoint { log: u64 },
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.position.encode(out);
        match &self.change {
            Change::Open { id, branches, decision, is_in_doubt } => {
                out.put_u8(1);
                id.encode(out);
                for branch in branches {
                    branch.resource.encode(out);
                    branch.receipt.encode(out);
                }
                decision.encode(out);
                is_in_doubt.encode(out);
            }
            Change::Decided { id, decision } => {
                out.put_u8(2);
                id.encode(out);
                decision.encode(out);
            }
            Change::Ended { id, remembered } => {
                out.put_u8(3);
                id.encode(out);
                remembered.encode(out);
            }
            Change::Checkpoint { log } => {
                out.put_u8(4);
                out.put_u64_le(*log);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        let position = Wire::decode(input)?;
        let change = match input.try_get_u8()? {
            1 => {
                let id = Xid::decode(input)?;
                let mut branches = Vec::new();
                for _ in id.branches() {
                    let resource = Wire::decode(input)?;
                    branches.push(Enlisted { resource, receipt: take_copy(input)? });
                }
                let decision = Wire::decode(input)?;
                Change::Open { id, branches, decision, is_in_doubt: Wire::decode(input)? }
            }
            2 => Change::Decided { id: Wire::decode(input)?, decision: Wire::decode(input)? },
            3 => Change::Ended { id: Wire::decode(input)?, remembered: Wire::decode(input)? },
            4 => Change::Checkpoint { log: input.try_get_u64_le()? },
            found => return Err(DecodeError::UnknownKind { field: "record", found }),
        };
        Ok(Self { position, change })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.change {
            Change::Open { id, decision: Some(decision), .. } => write!(f, "open {id}, {decision}"),
            Change::Open { id, is_in_doubt: true, .. } => write!(f, "open {id}, in doubt"),
            Change::Open { id, .. } => write!(f, "open {id}"),
            Change::Decided { id, decision } => write!(f, "{decision} {id}"),
            Change::Ended { id, remembered: Some(decision) } => write!(f, "end {id}, {decision}"),
            Change::Ended { id, remembered: None } => write!(f, "end {id}"),
            Change::Checkpoint { log } => write!(f, "checkpoint of {log:016x}"),
        }
    }
}

const VERSION: u8 = 1;
