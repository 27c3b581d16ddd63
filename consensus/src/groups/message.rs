//! The frames between two nodes.

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};

use super::output::HEAD_BYTES;
use crate::{Entry, Index, LogId, Term, raft};

/// The messages of any number of replicas to one node.
///
/// # Binary format
///
/// ```text
/// frame    u8 1 | u8 whether it is a beat | u64 start | varint count | letter, ..
/// letter   u32 number of the sender | u32 number of the receiver | u8 kind | body
///
/// kind       body
/// 1 Raft     a message of Raft
/// 2 Sleep    u64 last index | u64 last term
/// 3 Wake
/// 4 Ask      u64 round
/// 5 Tell     u64 round | u64 term | u64 last index | u64 last term | varint count | u64 voter, ..
/// ```
///
/// Integers are little-endian.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    /// A random number for each start of the sender.
    pub(super) start: u64,
    /// Whether the disk of the sender works.
    pub(super) is_beat: bool,
    pub(super) letters: Vec<Letter>,
}

/// A message between two replicas, which are named by their numbers.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Letter {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) body: Body,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    Raft(raft::Message),
    Sleep {
        last: LogId,
    },
    Wake,
    /// The question of a replica in doubt.
    Ask {
        round: u64,
    },
    Tell {
        round: u64,
        log: LogEnd,
    },
}

/// The end of a durable log. The default stands for a replica that does not exist.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct LogEnd {
    pub(super) term: Term,
    pub(super) last: LogId,
    pub(super) voters: Vec<NodeId>,
}

impl Message {
    /// Drops each message of Raft for which `keep` returns `false`. It gets the numbers of the
    /// sender and of the receiver. An application whose snapshots only stand for data elsewhere
    /// drops them until it has that data.
    #[doc(hidden)]
    pub fn retain(&mut self, mut keep: impl FnMut(u32, u32, &raft::Message) -> bool) {
        self.letters.retain(|letter| match &letter.body {
            Body::Raft(message) => keep(letter.from, letter.to, message),
            _ => true,
        });
    }

    /// Returns whether the frame has no message of a replica.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.letters.is_empty()
    }
}

impl Body {
    pub(super) fn payload_bytes(&self) -> usize {
        let Self::Raft(message) = self else { return 0 };
        match &message.body {
            raft::Body::Append { entries, .. } | raft::Body::Pulled { entries, .. } => {
                entries.iter().map(Entry::cost_bytes).sum()
            }
            raft::Body::Install { data, .. } => data.len(),
            _ => 0,
        }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        out.put_u8(self.is_beat.into());
        out.put_u64_le(self.start);
        varint::put(self.letters.len() as u64, out);
        for Letter { from, to, body } in &self.letters {
            out.put_u32_le(*from);
            out.put_u32_le(*to);
            body.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found });
        }
        let is_beat = match input.try_get_u8()? {
            found @ 2.. => return Err(DecodeError::UnknownKind { field: "beat", found }),
            flag => flag == 1,
        };
        let start = input.try_get_u64_le()?;
        let count = varint::take_count("letters", 9, input)?;
        if count > LETTERS_MAX {
            return Err(DecodeError::OutOfRange { field: "letters", found: count as u64 });
        }
        let mut letters = Vec::with_capacity(count);
        for _ in 0..count {
            let from = input.try_get_u32_le()?;
            let to = input.try_get_u32_le()?;
            letters.push(Letter { from, to, body: Body::decode(input)? });
        }
        Ok(Self { start, is_beat, letters })
    }
}

impl Wire for Body {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Raft(message) => {
                out.put_u8(1);
                message.encode(out);
            }
            Self::Sleep { last } => {
                out.put_u8(2);
                encode_id(*last, out);
            }
            Self::Wake => out.put_u8(3),
            Self::Ask { round } => {
                out.put_u8(4);
                out.put_u64_le(*round);
            }
            Self::Tell { round, log } => {
                out.put_u8(5);
                out.put_u64_le(*round);
                out.put_u64_le(log.term.0);
                encode_id(log.last, out);
                varint::put(log.voters.len() as u64, out);
                for voter in &log.voters {
                    out.put_u64_le(voter.0);
                }
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Raft(raft::Message::decode(input)?),
            2 => Self::Sleep { last: decode_id(input)? },
            3 => Self::Wake,
            4 => Self::Ask { round: input.try_get_u64_le()? },
            5 => {
                let round = input.try_get_u64_le()?;
                let term = Term(input.try_get_u64_le()?);
                let last = decode_id(input)?;
                let count = varint::take_count("voters", 8, input)?;
                let voters = (0..count).map(|_| NodeId(input.get_u64_le())).collect();
                Self::Tell { round, log: LogEnd { term, last, voters } }
            }
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.letters.is_empty() {
            return f.write_str(if self.is_beat { "NodeBeat" } else { "DiskFails" });
        }
        for (at, Letter { from, to, body }) in self.letters.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { "; " })?;
            match body {
                Body::Raft(message) => write!(f, "{message}")?,
                Body::Sleep { last } => write!(f, "Sleep last={last}")?,
                Body::Wake => f.write_str("Wake")?,
                Body::Ask { .. } => f.write_str("Ask")?,
                Body::Tell { log, .. } => write!(f, "Tell term={} last={}", log.term, log.last)?,
            }
            write!(f, " ({from} to {to})")?;
        }
        Ok(())
    }
}

fn encode_id(id: LogId, out: &mut BytesMut) {
    out.put_u64_le(id.index.0);
    out.put_u64_le(id.term.0);
}

fn decode_id(input: &mut Bytes) -> Result<LogId, DecodeError> {
    Ok(LogId { index: Index(input.try_get_u64_le()?), term: Term(input.try_get_u64_le()?) })
}

const VERSION: u8 = 1;
/// A frame is sent once it has this size. Each frame is a beat, so a long one would make its
/// sender look silent on a slow link.
pub(super) const FRAME_BYTES: usize = 32 << 10;
/// Far more than a frame of that size has.
const LETTERS_MAX: usize = (1 << 20) / HEAD_BYTES;
