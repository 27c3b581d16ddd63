//! The fields of messages. The documentation of `Message` has their layout.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_clocks::Timestamp;
use quorate_core::{DecodeError, Wire};

use super::{
    Call, Change, ClientId, KeyRange, Lock, Owner, Page, Read, Reply, RequestId, Response, Write,
};
use crate::wire::{Field, take_version};

impl Wire for Read {
    fn encode(&self, out: &mut BytesMut) {
        put_kind(VERSION, self, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        take(input)
    }
}

impl Wire for Write {
    fn encode(&self, out: &mut BytesMut) {
        put_kind(VERSION, self, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        take(input)
    }
}

impl Wire for Response {
    fn encode(&self, out: &mut BytesMut) {
        put_kind(VERSION, self, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, VERSION)?;
        take(input)
    }
}

impl Field for Call {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Timestamp { may_repeat } => put_kind(1, may_repeat, out),
            Self::Read(read) => put_kind(2, read, out),
            Self::Write(write) => put_kind(3, write, out),
            Self::Scan { end, max_rows, read } => {
                put_kind(4, end, out);
                max_rows.put(out);
                read.put(out);
            }
            Self::RaiseHorizon(horizon) => put_kind(5, horizon, out),
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Timestamp { may_repeat: take(input)? },
            2 => Self::Read(take(input)?),
            3 => Self::Write(take(input)?),
            4 => Self::Scan { end: take(input)?, max_rows: take(input)?, read: take(input)? },
            5 => Self::RaiseHorizon(take(input)?),
            found => return Err(DecodeError::UnknownKind { field: "call", found }),
        })
    }
}

impl Field for Reply {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Timestamp(timestamp) => put_kind(1, timestamp, out),
            Self::Row(response) => put_kind(2, response, out),
            Self::Page(Page { rows, next, horizon }) => {
                put_kind(3, rows, out);
                next.put(out);
                horizon.put(out);
            }
            Self::Refused { reason } => put_kind(4, reason, out),
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Timestamp(take(input)?),
            2 => Self::Row(take(input)?),
            3 => Self::Page(Page { rows: take(input)?, next: take(input)?, horizon: take(input)? }),
            4 => Self::Refused { reason: take(input)? },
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
impl Field for Read {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Get { at } => put_kind(1, at, out),
            Self::Validate { owner, commit } => put_timed(2, *owner, *commit, out),
            Self::Status { owner } => put_kind(3, owner, out),
            Self::OldLock { horizon } => put_kind(4, horizon, out),
            Self::Garbage { horizon } => put_kind(5, horizon, out),
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Get { at: take(input)? },
            2 => Self::Validate { owner: take(input)?, commit: take(input)? },
            3 => Self::Status { owner: take(input)? },
            4 => Self::OldLock { horizon: take(input)? },
            5 => Self::Garbage { horizon: take(input)? },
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
impl Field for Write {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Prewrite { lock, value } => {
                put_kind(1, lock, out);
                value.put(out);
            }
            Self::Extend { owner, expires } => put_timed(2, *owner, *expires, out),
            Self::Commit { owner, at } => put_timed(3, *owner, *at, out),
            Self::Abort { owner, now } => put_timed(4, *owner, *now, out),
            Self::Unlock { owner } => put_kind(5, owner, out),
            Self::Collect { horizon } => put_kind(6, horizon, out),
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Prewrite { lock: take(input)?, value: take(input)? },
            2 => Self::Extend { owner: take(input)?, expires: take(input)? },
            3 => Self::Commit { owner: take(input)?, at: take(input)? },
            4 => Self::Abort { owner: take(input)?, now: take(input)? },
            5 => Self::Unlock { owner: take(input)? },
            6 => Self::Collect { horizon: take(input)? },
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
impl Field for Response {
    fn put(&self, out: &mut BytesMut) {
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

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Nothing,
            2 => Self::Value(take(input)?),
            3 => Self::Locked(take(input)?),
            4 => Self::Changed,
            5 => Self::TooOld { horizon: take(input)? },
            6 => Self::Held,
            7 => Self::Missing,
            8 => Self::Committed(take(input)?),
            9 => Self::RolledBack,
            10 => Self::Garbage,
            11 => Self::Outdated(take(input)?),
            found => return Err(DecodeError::UnknownKind { field: "response", found }),
        })
    }
}

/// A row of a page.
impl Field for (Bytes, Response) {
    fn put(&self, out: &mut BytesMut) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok((take(input)?, take(input)?))
    }
}

impl Field for Lock {
    fn put(&self, out: &mut BytesMut) {
        self.owner.put(out);
        self.primary.put(out);
        self.expires.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { owner: take(input)?, primary: take(input)?, expires: take(input)? })
    }
}

impl Field for ClientId {
    fn put(&self, out: &mut BytesMut) {
        self.0.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        take(input).map(Self)
    }
}

impl Field for Owner {
    fn put(&self, out: &mut BytesMut) {
        self.start.put(out);
        self.client.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { start: take(input)?, client: take(input)? })
    }
}

impl Field for RequestId {
    fn put(&self, out: &mut BytesMut) {
        self.client.put(out);
        self.sequence.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { client: take(input)?, sequence: take(input)? })
    }
}

impl Field for KeyRange {
    fn put(&self, out: &mut BytesMut) {
        self.first.put(out);
        self.end.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { first: take(input)?, end: take(input)? })
    }
}

impl Field for Change {
    fn put(&self, out: &mut BytesMut) {
        self.name.put(out);
        self.value.put(out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        let change = Self { name: take(input)?, value: take(input)? };
        change.check()?;
        Ok(change)
    }
}

pub(super) fn take<T: Field>(input: &mut Bytes) -> Result<T, DecodeError> {
    T::take(input)
}

/// Appends the number of a variant, and its first field.
pub(super) fn put_kind(kind: u8, first: &impl Field, out: &mut BytesMut) {
    out.put_u8(kind);
    first.put(out);
}

fn put_timed(kind: u8, owner: Owner, time: Timestamp, out: &mut BytesMut) {
    put_kind(kind, &owner, out);
    time.put(out);
}

const VERSION: u8 = 1;
