//! The binary format of the requests. A new version of a request takes a new kind.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_clocks::Timestamp;
use quorate_core::DecodeError;
use quorate_transactions::percolator::{ClientId, Lock, Owner, Response};

use super::{
    Decision, Fence, LeaderRequest, LeaderResponse, OnePhaseCommit, RangeCommand, Validation,
    Writer,
};
use crate::form::{Foreign, Form};
use crate::transactions::key_set::{Footprint, KeySet};

impl Foreign for Response {}
impl Foreign for Timestamp {}

/// ```text
/// 1 Reserve     lock: Lock | keys: Vec<Bytes>
/// 2 Timestamp   wall_nanos: u64 | writer: Writer
/// 3 Claim       id: u64 | life_millis: u64 | keys: Footprint
/// 4 Release     id: u64
/// 5 Snapshot    keys: Vec<Bytes>
/// ```
impl Form for LeaderRequest {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Reserve { lock, keys } => {
                out.put_u8(1);
                lock.write(out);
                keys.write(out);
            }
            Self::Timestamp { wall_nanos, writer } => {
                out.put_u8(2);
                wall_nanos.write(out);
                writer.write(out);
            }
            Self::Claim { id, life_millis, keys } => {
                out.put_u8(3);
                id.write(out);
                life_millis.write(out);
                keys.write(out);
            }
            Self::Release { id } => {
                out.put_u8(4);
                id.write(out);
            }
            Self::Snapshot { keys } => {
                out.put_u8(5);
                keys.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Reserve { lock: Form::read(input)?, keys: Form::read(input)? },
            2 => Self::Timestamp { wall_nanos: Form::read(input)?, writer: Form::read(input)? },
            3 => Self::Claim {
                id: Form::read(input)?,
                life_millis: Form::read(input)?,
                keys: Form::read(input)?,
            },
            4 => Self::Release { id: Form::read(input)? },
            5 => Self::Snapshot { keys: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "LeaderRequest", found }),
        })
    }
}

/// ```text
/// 1 Reserved      fence: Fence
/// 2 Declined
/// 3 ManyRanges    boundary: Bytes | is_hashed: bool
/// 4 Timestamp     at: Timestamp | rows: Vec<(Bytes, Response)>
/// 5 NoTimestamp   has_claims: bool
/// 6 Blocked       key: Bytes
/// 7 Queued        ahead: u64
/// 8 Released
/// ```
impl Form for LeaderResponse {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Reserved(fence) => {
                out.put_u8(1);
                fence.write(out);
            }
            Self::Declined => out.put_u8(2),
            Self::ManyRanges { boundary, is_hashed } => {
                out.put_u8(3);
                boundary.write(out);
                is_hashed.write(out);
            }
            Self::Timestamp { at, rows } => {
                out.put_u8(4);
                at.write(out);
                rows.write(out);
            }
            Self::NoTimestamp { has_claims } => {
                out.put_u8(5);
                has_claims.write(out);
            }
            Self::Blocked { key } => {
                out.put_u8(6);
                key.write(out);
            }
            Self::Queued { ahead } => {
                out.put_u8(7);
                ahead.write(out);
            }
            Self::Released => out.put_u8(8),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Reserved(Form::read(input)?),
            2 => Self::Declined,
            3 => Self::ManyRanges { boundary: Form::read(input)?, is_hashed: Form::read(input)? },
            4 => Self::Timestamp { at: Form::read(input)?, rows: Form::read(input)? },
            5 => Self::NoTimestamp { has_claims: Form::read(input)? },
            6 => Self::Blocked { key: Form::read(input)? },
            7 => Self::Queued { ahead: Form::read(input)? },
            8 => Self::Released,
            found => return Err(DecodeError::UnknownKind { field: "LeaderResponse", found }),
        })
    }
}

/// ```text
/// 20 Commit         commit: OnePhaseCommit
/// 21 RaiseCeiling   ceiling: Timestamp
/// ```
impl Form for RangeCommand {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Commit(commit) => {
                out.put_u8(20);
                commit.write(out);
            }
            Self::RaiseCeiling { ceiling } => {
                out.put_u8(21);
                ceiling.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            20 => Self::Commit(Form::read(input)?),
            21 => Self::RaiseCeiling { ceiling: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "RangeCommand", found }),
        })
    }
}

/// ```text
/// fence: Fence | owner: Owner | at: Timestamp | writes: Vec<(Bytes, Option<Bytes>)>
/// ```
impl Form for OnePhaseCommit {
    fn write(&self, out: &mut BytesMut) {
        self.fence.write(out);
        self.owner.write(out);
        self.at.write(out);
        self.writes.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            fence: Form::read(input)?,
            owner: Form::read(input)?,
            at: Form::read(input)?,
            writes: Form::read(input)?,
        })
    }
}

/// ```text
/// 1 Status     status: Response
/// 2 Conflict   key: Bytes
/// 3 Fenced
/// ```
impl Form for Decision {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Status(status) => {
                out.put_u8(1);
                status.write(out);
            }
            Self::Conflict { key } => {
                out.put_u8(2);
                key.write(out);
            }
            Self::Fenced => out.put_u8(3),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Status(Form::read(input)?),
            2 => Self::Conflict { key: Form::read(input)? },
            3 => Self::Fenced,
            found => return Err(DecodeError::UnknownKind { field: "Decision", found }),
        })
    }
}

/// ```text
/// range: u32 | epoch: u64 | term: u64
/// ```
impl Form for Fence {
    fn write(&self, out: &mut BytesMut) {
        self.range.write(out);
        self.epoch.write(out);
        self.term.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { range: Form::read(input)?, epoch: Form::read(input)?, term: Form::read(input)? })
    }
}

/// ```text
/// claim: Option<u64> | keys: KeySet | validation: Option<Validation>
/// ```
impl Form for Writer {
    fn write(&self, out: &mut BytesMut) {
        self.claim.write(out);
        self.keys.write(out);
        self.validation.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            claim: Form::read(input)?,
            keys: Form::read(input)?,
            validation: Form::read(input)?,
        })
    }
}

/// ```text
/// owner: Owner | keys: Vec<Bytes>
/// ```
impl Form for Validation {
    fn write(&self, out: &mut BytesMut) {
        self.owner.write(out);
        self.keys.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { owner: Form::read(input)?, keys: Form::read(input)? })
    }
}

/// ```text
/// reads: KeySet | writes: KeySet
/// ```
impl Form for Footprint {
    fn write(&self, out: &mut BytesMut) {
        self.reads.write(out);
        self.writes.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { reads: Form::read(input)?, writes: Form::read(input)? })
    }
}

/// ```text
/// spans: Vec<KeyRange>
/// ```
impl Form for KeySet {
    fn write(&self, out: &mut BytesMut) {
        self.spans.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { spans: Form::read(input)? })
    }
}

/// ```text
/// owner: Owner | primary: Option<Bytes> | expires: Timestamp
/// ```
impl Form for Lock {
    fn write(&self, out: &mut BytesMut) {
        self.owner.write(out);
        self.primary.write(out);
        self.expires.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            owner: Form::read(input)?,
            primary: Form::read(input)?,
            expires: Form::read(input)?,
        })
    }
}

/// ```text
/// start: Timestamp | client: u64
/// ```
impl Form for Owner {
    fn write(&self, out: &mut BytesMut) {
        self.start.write(out);
        self.client.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { start: Form::read(input)?, client: Form::read(input)? })
    }
}

/// ```text
/// u64
/// ```
impl Form for ClientId {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::read(input).map(Self)
    }
}
