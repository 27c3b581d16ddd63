//! The frames between nodes.

use std::fmt;

use bytes::Bytes;
use quorate::internal::{CopyMessage, TrialResult};
use quorate_consensus::groups;
use quorate_core::Wire;

use crate::catalog::{Edit, Operation};
use crate::descriptor::Descriptor;
use crate::halt::{Position, ReplicaProgress};
use crate::identity::Identity;
use crate::layout::Layout;
use crate::request::{Outcome, Request};
use crate::vitals::Vitals;

/// A frame between two nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    pub(crate) body: Body,
    /// 0 if the sender is empty.
    pub(crate) cluster: u64,
    /// The number of the sender's directory.
    pub(crate) number: u32,
    pub(crate) time: u64,
    /// The number of ranges that the sender leads.
    pub(crate) leads: u32,
    /// The binary of the sender, as in [`quorate::Tuning::program`].
    pub(crate) program: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    Groups { message: groups::Message },
    Notes { notes: Vec<Note> },
    Recovery { message: crate::recovery::RecoveryMessage },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Note {
    Hello {
        hello: Hello,
    },
    /// The catalog lists the empty receiver, and its last directory has this number.
    Invite {
        number: u32,
        layout: Layout,
    },
    Welcome {
        identity: Identity,
    },
    /// The directory with this number has no replica left.
    Dismiss {
        number: u32,
        is_removed: bool,
    },
    Request {
        id: u64,
        key: Bytes,
        request: Request,
    },
    Response {
        id: u64,
        outcome: Outcome,
    },
    FindRoute {
        key: Bytes,
    },
    Route {
        descriptor: Descriptor,
        is_leader: bool,
    },
    /// To the leader of the catalog.
    Propose {
        edit: Edit,
    },
    /// To the nodes of the range that begins at `start`.
    Order {
        start: Bytes,
        order: Order,
    },
    /// Between the replicas with these numbers.
    Copy {
        from: u32,
        to: u32,
        message: CopyMessage,
    },
    Vitals {
        vitals: Box<Vitals>,
    },
    /// Encoded notes that a third node carries around a cut link.
    Forward {
        from: u32,
        to: u32,
        notes: Bytes,
    },
    /// Asks whether the binary of the receiver reads `command` and its state of `key`.
    Trial {
        id: u64,
        key: Bytes,
        command: Bytes,
    },
    TrialReply {
        id: u64,
        program: u64,
        result: TrialResult,
    },
    /// Between the replicas with these numbers.
    Progress {
        from: u32,
        to: u32,
        wants_reply: bool,
        progress: ReplicaProgress,
    },
    /// The order of an operator, to the replica `to`.
    Skip {
        to: u32,
        at: Position,
    },
}

/// The greeting of an empty node. It repeats what it has heard, so a late one has no effect.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Hello {
    pub(crate) directory_id: u64,
    pub(crate) layout: Layout,
    pub(crate) zone: Option<String>,
    pub(crate) founders: Vec<u32>,
    /// The directory of the lowest initial member.
    pub(crate) lowest_directory_id: Option<u64>,
    /// The greatest number in an `Invite`.
    pub(crate) invited: Option<u32>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Order {
    /// The epoch at which the operation begins.
    pub(crate) epoch: u64,
    pub(crate) operation: Operation,
}

impl Note {
    /// Returns the approximate size.
    pub(crate) fn cost_bytes(&self) -> usize {
        64 + match self {
            Self::Request { key, request: Request::Write { command, .. }, .. } => {
                key.len() + command.len()
            }
            Self::Request { key, request: Request::Read { read }, .. } => {
                key.len() + read.query.len()
            }
            Self::Response { outcome: Outcome::Done { result }, .. } => result.len(),
            Self::Copy { message: CopyMessage::Piece(piece), .. } => piece.data.len(),
            Self::Forward { notes, .. } => notes.len(),
            Self::Trial { command, .. } => command.len(),
            Self::Request { request: Request::Absorb { .. }, .. }
            | Self::TrialReply { .. }
            | Self::Vitals { .. } => self.to_bytes().len(),
            _ => 64,
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Groups { message } => message.fmt(f),
            Body::Recovery { message } => message.fmt(f),
            Body::Notes { notes } => {
                f.write_str(&Vec::from_iter(notes.iter().map(Note::to_string)).join("; "))
            }
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hello { hello } => write!(f, "Hello directory_id={:x}", hello.directory_id),
            Self::Invite { number, .. } => write!(f, "Invite after={number}"),
            Self::Welcome { identity } => write!(f, "Welcome number={}", identity.number),
            Self::Dismiss { number, .. } => write!(f, "Dismiss number={number}"),
            Self::Request { id, key, .. } => write!(f, "Request {id:x} key={}", key.escape_ascii()),
            Self::Response { id, outcome: Outcome::Again } => write!(f, "Again {id:x}"),
            Self::Response { id, .. } => write!(f, "Response {id:x}"),
            Self::FindRoute { key } => write!(f, "FindRoute key={}", key.escape_ascii()),
            Self::Route { descriptor, is_leader } => {
                write!(f, "Route {} leads={is_leader}", descriptor.keys)
            }
            Self::Propose { .. } => f.write_str("Propose"),
            Self::Order { start, order } => {
                write!(f, "Order start={} epoch={}", start.escape_ascii(), order.epoch)
            }
            Self::Copy { from, to, message } => write!(f, "{message} ({from} to {to})"),
            Self::Vitals { vitals } => write!(f, "Vitals lagging={}", vitals.lags.len()),
            Self::Forward { from, to, .. } => write!(f, "Forward from=n{from} to=n{to}"),
            Self::Trial { id, .. } => write!(f, "Trial {id:x}"),
            Self::TrialReply { id, .. } => write!(f, "TrialReply {id:x}"),
            Self::Progress { from, to, progress, .. } => {
                write!(f, "Progress next={} ({from} to {to})", progress.next.index)
            }
            Self::Skip { to, at } => write!(f, "Skip replica={to} index={}", at.index),
        }
    }
}
