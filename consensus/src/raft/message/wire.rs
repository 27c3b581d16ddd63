//! The binary format of messages. The documentation of `Message` has the layout.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, take_bytes};

use super::{Appended, Body, Message, ReadRequest, SnapshotMeta, VoteKind};
use crate::entry::{decode_entries, encode_entries, encoded_bytes};
use crate::{Entry, Index, LogId, Membership, Term};

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, flags) = self.body.kind_and_flags();
        out.reserve(HEADER_BYTES + self.body.encoded_bytes_max());
        out.put_u8(VERSION);
        out.put_u8(kind);
        out.put_u16_le(flags);
        out.put_u64_le(self.term.0);
        self.body.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = input.try_get_u8()?;
        if version != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found: version });
        }
        let kind = input.try_get_u8()?;
        let flags = input.try_get_u16_le()?;
        let term = Term(input.try_get_u64_le()?);
        let body = Body::decode(kind, flags, input)?;
        // Reject flags that are not defined for this kind: a newer version may have given them a
        // meaning.
        if body.kind_and_flags() != (kind, flags) {
            return Err(DecodeError::OutOfRange { field: "flags", found: flags.into() });
        }
        Ok(Self { term, body })
    }
}

impl Body {
    fn kind_and_flags(&self) -> (u8, u16) {
        let flags = |first: bool, second: bool| {
            (if first { FLAG_FIRST } else { 0 }) | (if second { FLAG_SECOND } else { 0 })
        };
        match self {
            Self::VoteRequest { kind, .. } => {
                (VOTE_REQUEST, flags(*kind == VoteKind::PreVote, *kind == VoteKind::Forced))
            }
            Self::Vote { is_pre_vote, granted } => (VOTE, flags(*is_pre_vote, *granted)),
            Self::Heartbeat { .. } => (HEARTBEAT, 0),
            Self::HeartbeatReply { .. } => (HEARTBEAT_REPLY, 0),
            Self::Append { .. } => (APPEND, 0),
            Self::AppendReply { result, .. } => {
                (APPEND_REPLY, flags(false, matches!(result, Appended::Rejected { .. })))
            }
            Self::Install { is_last, .. } => (INSTALL, flags(*is_last, false)),
            Self::InstallReply { .. } => (INSTALL_REPLY, 0),
            Self::ReadRequest(_) => (READ_REQUEST, 0),
            Self::ReadReply { index, .. } => (READ_REPLY, flags(false, index.is_none())),
            Self::TimeoutNow => (TIMEOUT_NOW, 0),
            Self::LogLost { .. } => (LOG_LOST, 0),
            Self::Refill { .. } => (REFILL, 0),
            Self::Prepare => (PREPARE, 0),
            Self::Promise { .. } => (PROMISE, 0),
            Self::Pull { .. } => (PULL, 0),
            Self::Pulled { .. } => (PULLED, 0),
        }
    }

    fn encoded_bytes_max(&self) -> usize {
        match self {
            Self::Append { entries, .. } | Self::Pulled { entries, .. } => {
                32 + encoded_bytes(entries)
            }
            Self::Install { data, .. } => 128 + data.len(),
            _ => 48,
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        let mut put = |numbers: &[u64]| numbers.iter().for_each(|it| out.put_u64_le(*it));
        match self {
            Self::VoteRequest { last, .. }
            | Self::Promise { last }
            | Self::Pull { after: last } => put(&[last.index.0, last.term.0]),
            Self::Vote { .. } | Self::TimeoutNow | Self::Prepare => {}
            Self::Heartbeat { round, commit_index, matched, echo, confirmed } => {
                put(&[*round, commit_index.0, matched.index.0, matched.term.0, *echo, *confirmed]);
            }
            Self::HeartbeatReply { round, received } => put(&[*round, received.0]),
            Self::Append { round, previous, commit_index, entries } => {
                put(&[*round, previous.index.0, previous.term.0, commit_index.0]);
                encode_entries(entries, out);
            }
            Self::AppendReply { round, result: Appended::Matched(index) } => {
                put(&[*round, index.0]);
            }
            Self::AppendReply { round, result: Appended::Rejected { previous, hint } } => {
                put(&[*round, previous.0, hint.index.0, hint.term.0]);
            }
            Self::Install { meta, offset, data, .. } => {
                put(&[*offset]);
                meta.encode(out);
                out.put_u32_le(u32::try_from(data.len()).expect("a chunk is below 4 GiB"));
                out.put_slice(data);
            }
            Self::InstallReply { last, next_offset } => {
                put(&[last.index.0, last.term.0, *next_offset]);
            }
            Self::ReadRequest(request) => put(&[request.generation, request.counter]),
            Self::ReadReply { request, index } => {
                put(&[request.generation, request.counter, index.map_or(0, |index| index.0)]);
            }
            Self::LogLost { from: index } | Self::Refill { to: index } => put(&[index.0]),
            Self::Pulled { previous, entries } => {
                put(&[previous.index.0, previous.term.0]);
                encode_entries(entries, out);
            }
        }
    }

    fn decode(kind: u8, flags: u16, input: &mut Bytes) -> Result<Self, DecodeError> {
        let first = flags & FLAG_FIRST != 0;
        let second = flags & FLAG_SECOND != 0;
        Ok(match kind {
            VOTE_REQUEST => {
                let kind = if first { VoteKind::PreVote } else { VoteKind::Vote };
                let kind = if second { VoteKind::Forced } else { kind };
                Self::VoteRequest { last: take_log_id(input)?, kind }
            }
            VOTE => Self::Vote { is_pre_vote: first, granted: second },
            HEARTBEAT => Self::Heartbeat {
                round: input.try_get_u64_le()?,
                commit_index: take_index(input)?,
                matched: take_log_id(input)?,
                echo: input.try_get_u64_le()?,
                confirmed: input.try_get_u64_le()?,
            },
            HEARTBEAT_REPLY => Self::HeartbeatReply {
                round: input.try_get_u64_le()?,
                received: take_index(input)?,
            },
            APPEND => Self::decode_append(input)?,
            APPEND_REPLY => {
                let round = input.try_get_u64_le()?;
                let index = take_index(input)?;
                let result = if second {
                    Appended::Rejected { previous: index, hint: take_log_id(input)? }
                } else {
                    Appended::Matched(index)
                };
                Self::AppendReply { round, result }
            }
            INSTALL => Self::decode_install(input, first)?,
            INSTALL_REPLY => Self::InstallReply {
                last: take_log_id(input)?,
                next_offset: input.try_get_u64_le()?,
            },
            READ_REQUEST => Self::ReadRequest(take_request(input)?),
            READ_REPLY => {
                let request = take_request(input)?;
                let index = take_index(input)?;
                if second && index != Index::ZERO {
                    return Err(DecodeError::OutOfRange { field: "index", found: index.0 });
                }
                Self::ReadReply { request, index: (!second).then_some(index) }
            }
            TIMEOUT_NOW => Self::TimeoutNow,
            LOG_LOST => Self::LogLost { from: take_index(input)? },
            REFILL => Self::Refill { to: take_index(input)? },
            PREPARE => Self::Prepare,
            PROMISE => Self::Promise { last: take_log_id(input)? },
            PULL => Self::Pull { after: take_log_id(input)? },
            PULLED => {
                let previous = take_log_id(input)?;
                Self::Pulled { previous, entries: take_entries(previous, input)? }
            }
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        })
    }

    fn decode_append(input: &mut Bytes) -> Result<Self, DecodeError> {
        let round = input.try_get_u64_le()?;
        let previous = take_log_id(input)?;
        let commit_index = take_index(input)?;
        let entries = take_entries(previous, input)?;
        Ok(Self::Append { round, previous, commit_index, entries })
    }

    fn decode_install(input: &mut Bytes, is_last: bool) -> Result<Self, DecodeError> {
        let offset = input.try_get_u64_le()?;
        let meta = SnapshotMeta::decode(input)?;
        let length = input.try_get_u32_le()?;
        let data = take_bytes(input, length as usize)?;
        Ok(Self::Install { meta, offset, data, is_last })
    }
}

impl Wire for SnapshotMeta {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.last.index.0);
        out.put_u64_le(self.last.term.0);
        out.put_u64_le(self.writer.0);
        let bytes = self.membership.wire_bytes();
        out.put_u32_le(u32::try_from(bytes).expect("the number of members is limited"));
        self.membership.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let last = take_log_id(input)?;
        let writer = NodeId(input.try_get_u64_le()?);
        let length = input.try_get_u32_le()?;
        let mut bytes = take_bytes(input, length as usize)?;
        let membership = Arc::new(Membership::decode(&mut bytes)?);
        if !bytes.is_empty() {
            return Err(DecodeError::OutOfRange { field: "length", found: length.into() });
        }
        Ok(Self { last, membership, writer })
    }
}

fn take_index(input: &mut Bytes) -> Result<Index, DecodeError> {
    Ok(Index(input.try_get_u64_le()?))
}

fn take_log_id(input: &mut Bytes) -> Result<LogId, DecodeError> {
    let index = take_index(input)?;
    Ok(LogId { term: Term(input.try_get_u64_le()?), index })
}

fn take_entries(previous: LogId, input: &mut Bytes) -> Result<Vec<Entry>, DecodeError> {
    let Some(first) = previous.index.0.checked_add(1) else {
        return Err(DecodeError::OutOfRange { field: "index", found: previous.index.0 });
    };
    decode_entries(Index(first), input)
}

fn take_request(input: &mut Bytes) -> Result<ReadRequest, DecodeError> {
    Ok(ReadRequest { generation: input.try_get_u64_le()?, counter: input.try_get_u64_le()? })
}

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 12;

const VOTE_REQUEST: u8 = 1;
const VOTE: u8 = 2;
const HEARTBEAT: u8 = 3;
const HEARTBEAT_REPLY: u8 = 4;
const APPEND: u8 = 5;
const APPEND_REPLY: u8 = 6;
const INSTALL: u8 = 7;
const INSTALL_REPLY: u8 = 8;
const READ_REQUEST: u8 = 9;
const READ_REPLY: u8 = 10;
const TIMEOUT_NOW: u8 = 11;
const LOG_LOST: u8 = 12;
const REFILL: u8 = 13;
const PREPARE: u8 = 14;
const PROMISE: u8 = 15;
const PULL: u8 = 16;
const PULLED: u8 = 17;

const FLAG_FIRST: u16 = 1;
const FLAG_SECOND: u16 = 2;
