//! The messages between nodes.
//!
//! ```text
//! message   u64 cluster | u8 kind | body
//!
//! kind                 body
//!   2  raft            varint number of the directory of the sender | `raft::Message`
//!   3  requests        varint count | entry as `Bytes`, ..
//!   4  probe           u64 number
//!   5  probe reply     see below
//!   6  trial           request | command as `Bytes`
//!   7  trial reply     request | u8 0 accepted; u8 1 refused | reason; u8 2 | echo as `Bytes`
//!   8  transfer        u64 term | u8 0 for any voter, or u8 1 and u64 node
//!   9  copy            as in `copies/message.rs`
//!
//! reply     u64 number | u64 term | u64 last index | varint count | member, ..
//!           | credentials | u64 last term | u64 program | u8 can vote | u64 applied | check
//!           | varint count | u64 index and u64 term of a skipped entry, ..
//!           | u8 0, or u8 1 and the numbers of `directory_numbers.rs` | u8 holds entries
//!           | u64 wall time, in nanoseconds since 1970
//! member    as in an entry; 1 = votes, 0 = does not vote
//! check     u8 0 replaying; u8 1 wanted; u8 2 running | u64 index;
//!           u8 3 done | u64 index | u8 0, or u8 1 and u64 fingerprint
//! request   u128 sender | u64 number
//! ```
//!
//! The cluster is 0 if the sender is empty. Integers are little-endian. Release 0.1 has the kinds 1
//! and 128 to 137, so the two releases understand no message of each other.

#[cfg(test)]
mod tests;

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::{Index, LogId, Term, raft};
use quorate_core::{DecodeError, NodeId, Wall, Wire, varint};

use super::copies::CopyMessage;
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::protocol::entry::{Entry, Member};
use crate::engine::protocol::identity::Credentials;
use crate::engine::protocol::requests::{Group, Request};
use crate::engine::protocol::wire::{decode_flag, decode_option, encode_option};

/// A message between nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct Message {
    pub(super) cluster: u64,
    pub(super) body: Body,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Body {
    Raft {
        /// The number of the directory of the sender.
        directory: u64,
        message: raft::Message,
    },
    /// Entries for the leader to propose.
    Requests(Vec<Bytes>),
    /// Asks for a `ProbeReply`.
    Probe {
        number: u64,
    },
    ProbeReply(Box<ProbeReply>),
    /// A writer asks whether the binary of the receiver can read a command.
    Trial {
        request: Request,
        command: Bytes,
    },
    TrialReply {
        request: Request,
        result: TrialResult,
    },
    /// A part of the transfer of a state on disk.
    Copy(CopyMessage),
    /// Asks the leader of `term` to hand leadership over.
    Transfer {
        term: Term,
        to: Option<NodeId>,
    },
}

/// The result of reading the command of another binary.
#[derive(Clone, Debug, PartialEq)]
#[doc(hidden)]
#[expect(clippy::exhaustive_enums, reason = "no part of the API")]
pub enum TrialResult {
    Accepted,
    Refused(String),
    /// The program would write the command like this. Its writer decides whether that is the same.
    Echo(Bytes),
}

/// The state of a node. The reply leaves only when this state is durable.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ProbeReply {
    /// The number of the probe.
    pub(super) number: u64,
    pub(super) term: Term,
    pub(super) last_index: Index,
    /// The members of the cluster, or the initial members if the node is empty. Those that are not
    /// marked as added do not vote.
    pub(super) members: Vec<Member>,
    /// Whether the log has no room for further entries.
    pub(super) holds_entries: bool,
    pub(super) credentials: Credentials,
    /// The term of the last entry.
    pub(super) last_term: Term,
    /// The hash of the binary.
    pub(super) program: u64,
    /// False while the node is empty, has lost its log, or is in doubt.
    pub(super) can_vote: bool,
    pub(super) applied: Index,
    pub(super) check: Check,
    /// The entries that the operator has told the node to skip.
    pub(super) skips: Vec<LogId>,
    /// `None` if the node cannot store such numbers.
    pub(super) directories: Option<DirectoryNumbers>,
    /// The wall time of the node when it received the probe.
    pub(super) wall: Wall,
}

/// The progress of a node in the comparison of states.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Check {
    /// The node lacks entries from before its start.
    Replaying,
    /// The node has not taken part in a check since its start.
    Wanted,
    /// The node computes the fingerprint of its state after the entry `index`.
    Running { index: Index },
    /// The fingerprint is `None` if the state has no stable encoding, or if the node is alone.
    Done { index: Index, fingerprint: Option<u64> },
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.cluster);
        match &self.body {
            Body::Raft { directory, message } => {
                out.put_u8(RAFT);
                varint::put(*directory, out);
                message.encode(out);
            }
            Body::Requests(entries) => {
                out.put_u8(REQUESTS);
                encode_list(entries, out);
            }
            Body::Probe { number } => {
                out.put_u8(PROBE);
                out.put_u64_le(*number);
            }
            Body::ProbeReply(reply) => {
                out.put_u8(PROBE_REPLY);
                reply.encode(out);
            }
            Body::Trial { request, command } => {
                out.put_u8(TRIAL);
                encode_request(*request, out);
                command.encode(out);
            }
            Body::TrialReply { request, result } => {
                out.put_u8(TRIAL_REPLY);
                encode_request(*request, out);
                result.encode(out);
            }
            Body::Copy(message) => {
                out.put_u8(COPY);
                message.encode(out);
            }
            Body::Transfer { term, to } => {
                out.put_u8(TRANSFER);
                out.put_u64_le(term.0);
                encode_option(to.map(|node| node.0), out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let cluster = input.try_get_u64_le()?;
        let body = match input.try_get_u8()? {
            RAFT => Body::Raft {
                directory: varint::take("directory", input)?,
                message: raft::Message::decode(input)?,
            },
            REQUESTS => {
                let mut entries = Vec::new();
                for _ in 0..varint::take_count("requests", 1, input)? {
                    entries.push(take_entry(input)?);
                }
                Body::Requests(entries)
            }
            PROBE => Body::Probe { number: input.try_get_u64_le()? },
            PROBE_REPLY => Body::ProbeReply(Box::new(ProbeReply::decode(input)?)),
            TRIAL => {
                Body::Trial { request: decode_request(input)?, command: Bytes::decode(input)? }
            }
            TRIAL_REPLY => Body::TrialReply {
                request: decode_request(input)?,
                result: TrialResult::decode(input)?,
            },
            COPY => Body::Copy(CopyMessage::decode(input)?),
            TRANSFER => Body::Transfer {
                term: Term(input.try_get_u64_le()?),
                to: decode_option("target", input)?.map(NodeId),
            },
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        Ok(Self { cluster, body })
    }
}

impl Wire for ProbeReply {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.number);
        out.put_u64_le(self.term.0);
        out.put_u64_le(self.last_index.0);
        encode_list(&self.members, out);
        self.credentials.encode(out);
        out.put_u64_le(self.last_term.0);
        out.put_u64_le(self.program);
        out.put_u8(self.can_vote.into());
        out.put_u64_le(self.applied.0);
        self.check.encode(out);
        varint::put(self.skips.len() as u64, out);
        for skip in &self.skips {
            out.put_u64_le(skip.index.0);
            out.put_u64_le(skip.term.0);
        }
        out.put_u8(self.directories.is_some().into());
        if let Some(directories) = &self.directories {
            directories.encode(out);
        }
        out.put_u8(self.holds_entries.into());
        out.put_u64_le(self.wall.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            number: input.try_get_u64_le()?,
            term: Term(input.try_get_u64_le()?),
            last_index: Index(input.try_get_u64_le()?),
            members: decode_members(input)?,
            credentials: Credentials::decode(input)?,
            last_term: Term(input.try_get_u64_le()?),
            program: input.try_get_u64_le()?,
            can_vote: decode_flag("can vote", input)?,
            applied: Index(input.try_get_u64_le()?),
            check: Check::decode(input)?,
            skips: decode_skips(input)?,
            directories: match decode_flag("directories", input)? {
                true => Some(DirectoryNumbers::decode(input)?),
                false => None,
            },
            holds_entries: decode_flag("holds entries", input)?,
            wall: Wall(input.try_get_u64_le()?),
        })
    }
}

impl Wire for Check {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Replaying => out.put_u8(0),
            Self::Wanted => out.put_u8(1),
            Self::Running { index } => {
                out.put_u8(2);
                out.put_u64_le(index.0);
            }
            Self::Done { index, fingerprint } => {
                out.put_u8(3);
                out.put_u64_le(index.0);
                encode_option(*fingerprint, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Replaying),
            1 => Ok(Self::Wanted),
            2 => Ok(Self::Running { index: Index(input.try_get_u64_le()?) }),
            3 => Ok(Self::Done {
                index: Index(input.try_get_u64_le()?),
                fingerprint: decode_option("fingerprint", input)?,
            }),
            found => Err(DecodeError::UnknownKind { field: "check", found }),
        }
    }
}

impl Wire for TrialResult {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Accepted => out.put_u8(0),
            Self::Refused(reason) => {
                out.put_u8(1);
                reason.encode(out);
            }
            Self::Echo(echo) => {
                out.put_u8(2);
                echo.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Accepted),
            1 => String::decode(input).map(Self::Refused),
            2 => Bytes::decode(input).map(Self::Echo),
            found => Err(DecodeError::UnknownKind { field: "result of the trial", found }),
        }
    }
}

fn encode_list(items: &[impl Wire], out: &mut BytesMut) {
    varint::put(items.len() as u64, out);
    for item in items {
        item.encode(out);
    }
}

fn decode_members(input: &mut Bytes) -> Result<Vec<Member>, DecodeError> {
    let count = varint::take_count("members", 10, input)?;
    (0..count).map(|_| Member::decode(input)).collect()
}

fn decode_skips(input: &mut Bytes) -> Result<Vec<LogId>, DecodeError> {
    let mut skips = Vec::new();
    for _ in 0..varint::take_count("skips", 16, input)? {
        let index = Index(input.try_get_u64_le()?);
        skips.push(LogId { term: Term(input.try_get_u64_le()?), index });
    }
    Ok(skips)
}

fn encode_request(request: Request, out: &mut BytesMut) {
    out.put_u128_le(request.sender);
    out.put_u64_le(request.number);
}

fn decode_request(input: &mut Bytes) -> Result<Request, DecodeError> {
    let sender = input.try_get_u128_le()?;
    Ok(Request { group: Group::Node, sender, number: input.try_get_u64_le()? })
}

/// Reads an entry that a correct node may ask the leader to propose. An entry that no node can read
/// would stop all of them.
fn take_entry(input: &mut Bytes) -> Result<Bytes, DecodeError> {
    let entry = Bytes::decode(input)?;
    match Entry::decode(&mut entry.clone())?.key() {
        Some(_) => Ok(entry),
        None => Err(DecodeError::Mismatch { field: "request" }),
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Raft { message, .. } => write!(f, "{message}"),
            Body::Requests(entries) => write!(f, "Requests count={}", entries.len()),
            Body::Copy(message) => write!(f, "{message}"),
            Body::Probe { number } => write!(f, "Probe {number:x}"),
            Body::ProbeReply(reply) => {
                let ProbeReply { number, term, last_index, members, .. } = &**reply;
                let members = members.len();
                write!(f, "ProbeReply {number:x} term={term} last={last_index} members={members}")
            }
            Body::Trial { request, .. } => write!(f, "Trial {request}"),
            Body::TrialReply { request, result } => {
                let word = match result {
                    TrialResult::Accepted => "accepted",
                    TrialResult::Refused(_) => "refused",
                    TrialResult::Echo(_) => "echo",
                };
                write!(f, "TrialReply {request} {word}")
            }
            Body::Transfer { term, to: Some(to) } => write!(f, "Transfer term={term} to={to}"),
            Body::Transfer { term, to: None } => write!(f, "Transfer term={term}"),
        }
    }
}

const RAFT: u8 = 2;
const REQUESTS: u8 = 3;
const PROBE: u8 = 4;
const PROBE_REPLY: u8 = 5;
const TRIAL: u8 = 6;
const TRIAL_REPLY: u8 = 7;
const TRANSFER: u8 = 8;
const COPY: u8 = 9;
