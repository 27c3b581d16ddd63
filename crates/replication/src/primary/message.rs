//! The messages between replicas.

mod wire;

use std::fmt;

use quorate_clocks::Generation;
use quorate_core::Bytes;

use super::horizon::Horizon;
use super::outline::Completeness;
use super::{Entries, Index, Position, Roles};

/// A message between the replicas of one log. The [module](super) shows their order.
///
/// Numbers are varints, unless a type is given. Positions and roles have their own formats.
///
/// ```text
/// u8 format, 1 | version of the sender's roles | generation | u8 kind | ..
///
///  1 Roles   roles
///  2 Open    number
///  3 Opened  number | session | last index
///  4 Pull    session | sequence | last push | position received | partial bytes | durable index |
///            u8 flags: 1 has room, 2 is complete, 4 has a full disk
///  5 Push    session | number | position previous | commit index | u8 0, or
///            u8 1 | count | for each entry: rise of the generation | length | data, or
///            u8 2 | rise of the generation | length of the entry | offset | length | data, or
///            u8 3 | position of the horizon | as after 1, and each empty entry ends with the
///                   number of indexes that it skips, or
///            u8 4 | position of the horizon | as after 2
///  6 Back    position received | position to
///  7 First   position received | position boundary
///  8 Ask     number
///  9 Last    number | position | u8 0 incomplete, 1 in doubt, 2 complete | u8 hears the primary
/// 10 Yield   position
/// 11 Relay   roles
/// 12 Need    position | offset
/// 13 Copy    position | length of the entry, or 0 without a copy | offset | length | data
/// 14 Opened  as 3
/// ```
///
/// The kinds 12 and 13 repair a corrupt entry. The kind 14, and the payloads 3 and 4, come from a
/// log that is compacted by key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    pub(super) version: u64,
    pub(super) generation: Generation,
    pub(super) body: Body,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    /// The sender's roles. The receiver adopts them, or replies with newer ones.
    Roles(Box<Roles>),
    /// A backup requests a session. `number` is a nonce that the reply echoes.
    Open { number: u64 },
    /// The primary grants a session, and reports its last index and whether it compacts by key.
    Opened { number: u64, session: u64, last: Index, is_compacted: bool },
    /// A backup reports its progress, which also requests more entries.
    Pull { session: u64, sequence: u64, report: Report },
    /// The primary sends entries, the commit index or a heartbeat.
    Push(Push),
    /// The primary lacks the entry `received`. The backup must truncate to `to` or earlier.
    Back { received: Position, to: Position },
    /// The entries after `received` are compacted. The backup must restart its log at `boundary`.
    First { received: Position, boundary: Position },
    /// A failover candidate asks for the state of the receiver's log. `number` is a nonce.
    Ask { number: u64 },
    /// The reply to `Ask`.
    Last { number: u64, last: LogStatus },
    /// The primary hands its role to a backup whose log ends at `last`.
    Yield { last: Position },
    /// The primary asks a backup to forward a proposal to the authority.
    Relay(Box<Roles>),
    /// A replica requests the data of a corrupt entry, starting at `offset`.
    Need { position: Position, offset: usize },
    /// The reply to `Need`.
    Copy { index: Index, part: Box<Part> },
}

/// The state of a backup, as a pull reports it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Report {
    /// The highest push number received in this session.
    pub(super) last_push: u64,
    /// The last entry of the backup's log, durable or not.
    pub(super) received: Position,
    /// The bytes of the next entry that have arrived as parts.
    pub(super) partial_bytes: usize,
    pub(super) durable: Index,
    pub(super) has_room: bool,
    pub(super) is_complete: bool,
    pub(super) is_disk_full: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Push {
    pub(super) session: u64,
    /// Numbers pushes within a session. The backup replies whenever the number increases.
    pub(super) number: u64,
    /// The entry that precedes the payload.
    pub(super) previous: Position,
    pub(super) commit_index: Index,
    pub(super) payload: Payload,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Payload {
    Empty,
    Entries(Entries),
    Part { part: Box<Part>, horizon: Horizon },
}

/// A chunk of a large entry. In a push, it belongs to the entry after [`Push::previous`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Part {
    pub(super) generation: Generation,
    pub(super) entry_bytes: usize,
    pub(super) offset: usize,
    pub(super) data: Bytes,
}

/// The answer to a replica that considers a failover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct LogStatus {
    pub(super) position: Position,
    pub(super) completeness: Completeness,
    pub(super) hears_primary: bool,
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Roles(roles) => write!(f, "Roles {roles}"),
            Body::Open { .. } => write!(f, "Open generation={}", self.generation),
            Body::Opened { session, last, .. } => write!(f, "Opened session={session} last={last}"),
            Body::Pull { report, .. } => write!(f, "Pull {report}"),
            Body::Push(push) => write!(f, "Push {push}"),
            Body::Back { received, to } => write!(f, "Back received={received} to={to}"),
            Body::First { received, boundary } => {
                write!(f, "First received={received} boundary={boundary}")
            }
            Body::Ask { .. } => f.write_str("Ask"),
            Body::Last { last, .. } => {
                write!(f, "Last {} {}", last.position, last.completeness)?;
                if last.hears_primary { f.write_str(", hears the primary") } else { Ok(()) }
            }
            Body::Relay(roles) => write!(f, "Relay {roles}"),
            Body::Need { position, offset } => write!(f, "Need {position} offset={offset}"),
            Body::Copy { index, part } => {
                let Part { generation, entry_bytes, offset, data } = &**part;
                let end = offset + data.len();
                write!(f, "Copy {index}@{generation} bytes {offset}..{end} of {entry_bytes}")
            }
            Body::Yield { last } => write!(f, "Yield last={last}"),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "received={} durable={}", self.received, self.durable)?;
        if self.partial_bytes > 0 {
            write!(f, " partial={}", self.partial_bytes)?;
        }
        if !self.is_complete {
            f.write_str(" incomplete")?;
        }
        if self.is_disk_full {
            f.write_str(" full")?;
        } else if !self.has_room {
            f.write_str(" busy")?;
        }
        Ok(())
    }
}

impl fmt::Display for Push {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "previous={} commit={}", self.previous, self.commit_index)?;
        match &self.payload {
            Payload::Empty => Ok(()),
            Payload::Entries(entries) => write!(f, " entries={entries}"),
            Payload::Part { part, .. } => {
                let end = part.offset + part.data.len();
                write!(f, " bytes {}..{end} of {}", part.offset, part.entry_bytes)
            }
        }
    }
}
