//! The fields of messages. The documentation of `Message` has their layout.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_clocks::Timestamp;
use quorate_core::{DecodeError, Wire, list, varint};

use super::{
    Call, Change, ClientId, KeyRange, Lock, Owner, Page, Read, Reply, RequestId, Response, Write,
};
use crate::wire::{UNLIMITED, take_copy, take_optional_copy, take_version};

impl Wire for Read {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.put_bare(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        Self::take_bare(input)
    }
}

impl Wire for Write {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.put_bare(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        Self::take_bare(input)
    }
}

impl Wire for Response {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.put_bare(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        Self::take_bare(input)
    }
}

impl Wire for Call {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Timestamp { may_repeat } => put_kind(1, may_repeat, out),
            Self::Read(read) => {
                out.put_u8(2);
                read.put_bare(out);
            }
            Self::Write(write) => {
                out.put_u8(3);
                write.put_bare(out);
            }
            Self::Scan { end, max_rows, read } => {
                put_kind(4, end, out);
                varint::put(*max_rows as u64, out);
                read.put_bare(out);
            }
            Self::RaiseHorizon(horizon) => put_kind(5, horizon, out),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Timestamp { may_repeat: Wire::decode(input)? },
            2 => Self::Read(Read::take_bare(input)?),
            3 => Self::Write(Write::take_bare(input)?),
            4 => Self::Scan {
                end: take_optional_copy(input)?,
                max_rows: varint::take_as("max_rows", input)?,
                read: Read::take_bare(input)?,
            },
            5 => Self::RaiseHorizon(Wire::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "call", found }),
        })
    }
}

impl Wire for Reply {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Timestamp(timestamp) => put_kind(1, timestamp, out),
            Self::Row(response) => {
                out.put_u8(2);
                response.put_bare(out);
            }
            Self::Page(Page { rows, next, horizon }) => {
                out.put_u8(3);
                varint::put(rows.len() as u64, out);
                for (key, response) in rows {
                    key.encode(out);
                    response.put_bare(out);
                }
                next.encode(out);
                horizon.encode(out);
            }
            Self::Refused { reason } => put_kind(4, reason, out),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Timestamp(Wire::decode(input)?),
            2 => Self::Row(Response::take_bare(input)?),
            3 => Self::Page(Page {
                rows: list::take(UNLIMITED, input, take_row)?,
                next: take_optional_copy(input)?,
                horizon: Wire::decode(input)?,
            }),
            4 => Self::Refused { reason: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "reply", found }),
        })
    }
}

/// ```text
/// 1 Get        at
/// 2 Validate   owner | commit
/// 3 Status     owner
/// 4 OldLock    horizon
/// 5 Garbage    horizon
/// ```
impl Read {
    /// Appends the value without a version, as a field of a larger format.
    pub(crate) fn put_bare(&self, out: &mut BytesMut) {
        match self {
            Self::Get { at } => put_kind(1, at, out),
            Self::Validate { owner, commit } => put_timed(2, *owner, *commit, out),
            Self::Status { owner } => put_kind(3, owner, out),
            Self::OldLock { horizon } => put_kind(4, horizon, out),
            Self::Garbage { horizon } => put_kind(5, horizon, out),
        }
    }

    pub(crate) fn take_bare(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Get { at: Wire::decode(input)? },
            2 => Self::Validate { owner: Wire::decode(input)?, commit: Wire::decode(input)? },
            3 => Self::Status { owner: Wire::decode(input)? },
            4 => Self::OldLock { horizon: Wire::decode(input)? },
            5 => Self::Garbage { horizon: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "read", found }),
        })
    }
}

/// ```text
/// 1 Prewrite   lock | option value
/// 2 Extend     owner | expires
/// 3 Commit     owner | at
/// 4 Abort      owner | now
/// 5 Unlock     owner
/// 6 Collect    horizon
/// ```
impl Write {
    /// Appends the value without a version, as a field of a larger format.
    pub(crate) fn put_bare(&self, out: &mut BytesMut) {
        match self {
            Self::Prewrite { lock, value } => {
                put_kind(1, lock, out);
                value.encode(out);
            }
            Self::Extend { owner, expires } => put_timed(2, *owner, *expires, out),
            Self::Commit { owner, at } => put_timed(3, *owner, *at, out),
            Self::Abort { owner, now } => put_timed(4, *owner, *now, out),
            Self::Unlock { owner } => put_kind(5, owner, out),
            Self::Collect { horizon } => put_kind(6, horizon, out),
        }
    }

    pub(crate) fn take_bare(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Prewrite { lock: Wire::decode(input)?, value: take_optional_copy(input)? },
            2 => Self::Extend { owner: Wire::decode(input)?, expires: Wire::decode(input)? },
            3 => Self::Commit { owner: Wire::decode(input)?, at: Wire::decode(input)? },
            4 => Self::Abort { owner: Wire::decode(input)?, now: Wire::decode(input)? },
            5 => Self::Unlock { owner: Wire::decode(input)? },
            6 => Self::Collect { horizon: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "write", found }),
        })
    }
}

/// ```text
/// 1 Nothing          5 TooOld      horizon     9 RolledBack
/// 2 Value    value   6 Held                   10 Garbage
/// 3 Locked   lock    7 Missing                11 Outdated   option value
/// 4 Changed          8 Committed   at
/// ```
impl Response {
    /// Appends the value without a version, as a field of a larger format.
    pub(crate) fn put_bare(&self, out: &mut BytesMut) {
        match self {
            Self::Nothing => out.put_u8(1),
            Self::Value(value) => put_kind(2, value, out),
            Self::Locked(lock) => put_kind(3, lock, out),
            Self::Changed => out.put_u8(4),
            Self::TooOld { horizon } => put_kind(5, horizon, out),
            Self::Held => out.put_u8(6),
            Self::Missing => out.put_u8(7),
            Self::Committed(at) => put_kind(8, at, out),
            Self::RolledBack => out.put_u8(9),
            Self::Garbage => out.put_u8(10),
            Self::Outdated(value) => put_kind(11, value, out),
        }
    }

    pub(crate) fn take_bare(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Nothing,
            2 => Self::Value(take_copy(input)?),
            3 => Self::Locked(Wire::decode(input)?),
            4 => Self::Changed,
            5 => Self::TooOld { horizon: Wire::decode(input)? },
            6 => Self::Held,
            7 => Self::Missing,
            8 => Self::Committed(Wire::decode(input)?),
            9 => Self::RolledBack,
            10 => Self::Garbage,
            11 => Self::Outdated(take_optional_copy(input)?),
            found => return Err(DecodeError::UnknownKind { field: "response", found }),
        })
    }
}

fn take_row(input: &mut Bytes) -> Result<(Bytes, Response), DecodeError> {
    Ok((take_copy(input)?, Response::take_bare(input)?))
}

impl Wire for Lock {
    fn encode(&self, out: &mut BytesMut) {
        self.owner.encode(out);
        self.primary.encode(out);
        self.expires.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            owner: Wire::decode(input)?,
            primary: take_optional_copy(input)?,
            expires: Wire::decode(input)?,
        })
    }
}

impl Wire for ClientId {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("number", input).map(Self)
    }
}

impl Wire for Owner {
    fn encode(&self, out: &mut BytesMut) {
        self.start.encode(out);
        self.client.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { start: Wire::decode(input)?, client: Wire::decode(input)? })
    }
}

impl Wire for RequestId {
    fn encode(&self, out: &mut BytesMut) {
        self.client.encode(out);
        varint::put(self.sequence, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { client: Wire::decode(input)?, sequence: varint::take("sequence", input)? })
    }
}

impl Wire for KeyRange {
    fn encode(&self, out: &mut BytesMut) {
        self.first.encode(out);
        self.end.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { first: take_copy(input)?, end: take_optional_copy(input)? })
    }
}

impl Wire for Change {
    fn encode(&self, out: &mut BytesMut) {
        self.name.encode(out);
        self.value.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let change = Self { name: take_copy(input)?, value: take_optional_copy(input)? };
        change.check()?;
        Ok(change)
    }
}

/// Appends the number of a variant, and its first field.
pub(super) fn put_kind(kind: u8, first: &impl Wire, out: &mut BytesMut) {
    out.put_u8(kind);
    first.encode(out);
}

fn put_timed(kind: u8, owner: Owner, time: Timestamp, out: &mut BytesMut) {
    put_kind(kind, &owner, out);
    time.encode(out);
}

const VERSION: u8 = 1;
