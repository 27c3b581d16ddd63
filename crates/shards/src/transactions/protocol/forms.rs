//! The binary format of the requests. A new version of a request takes a new kind.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use super::{
    Decision, Fence, LeaderRequest, LeaderResponse, OnePhaseCommit, RangeCommand, Validation,
    Writer,
};
use crate::form::{Varint, take_list, take_optional_varint};
use crate::transactions::key_set::{Footprint, KeySet};

/// ```text
/// 1 Reserve     lock: Lock | keys: Vec<Bytes>
/// 2 Timestamp   wall_nanos: u64 | writer: Writer
/// 3 Claim       id: u64 | life_millis: u64 | keys: Footprint
/// 4 Release     id: u64
/// 5 Snapshot    keys: Vec<Bytes>
/// ```
impl Wire for LeaderRequest {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Reserve { lock, keys } => {
                out.put_u8(1);
                lock.encode(out);
                list::put(keys, out);
            }
            Self::Timestamp { wall_nanos, writer } => {
                out.put_u8(2);
                varint::put(*wall_nanos, out);
                writer.encode(out);
            }
            Self::Claim { id, life_millis, keys } => {
                out.put_u8(3);
                varint::put(*id, out);
                varint::put(*life_millis, out);
                keys.encode(out);
            }
            Self::Release { id } => {
                out.put_u8(4);
                varint::put(*id, out);
            }
            Self::Snapshot { keys } => {
                out.put_u8(5);
                list::put(keys, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Reserve { lock: Wire::decode(input)?, keys: take_list(input)? },
            2 => Self::Timestamp {
                wall_nanos: varint::take("wall_nanos", input)?,
                writer: Wire::decode(input)?,
            },
            3 => Self::Claim {
                id: varint::take("id", input)?,
                life_millis: varint::take("life_millis", input)?,
                keys: Wire::decode(input)?,
            },
            4 => Self::Release { id: varint::take("id", input)? },
            5 => Self::Snapshot { keys: take_list(input)? },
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
impl Wire for LeaderResponse {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Reserved(fence) => {
                out.put_u8(1);
                fence.encode(out);
            }
            Self::Declined => out.put_u8(2),
            Self::ManyRanges { boundary, is_hashed } => {
                out.put_u8(3);
                boundary.encode(out);
                is_hashed.encode(out);
            }
            Self::Timestamp { at, rows } => {
                out.put_u8(4);
                at.encode(out);
                list::put(rows, out);
            }
            Self::NoTimestamp { has_claims } => {
                out.put_u8(5);
                has_claims.encode(out);
            }
            Self::Blocked { key } => {
                out.put_u8(6);
                key.encode(out);
            }
            Self::Queued { ahead } => {
                out.put_u8(7);
                varint::put(*ahead, out);
            }
            Self::Released => out.put_u8(8),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Reserved(Wire::decode(input)?),
            2 => Self::Declined,
            3 => {
                Self::ManyRanges { boundary: Wire::decode(input)?, is_hashed: Wire::decode(input)? }
            }
            4 => Self::Timestamp { at: Wire::decode(input)?, rows: take_list(input)? },
            5 => Self::NoTimestamp { has_claims: Wire::decode(input)? },
            6 => Self::Blocked { key: Wire::decode(input)? },
            7 => Self::Queued { ahead: varint::take("ahead", input)? },
            8 => Self::Released,
            found => return Err(DecodeError::UnknownKind { field: "LeaderResponse", found }),
        })
    }
}

/// ```text
/// 20 Commit         commit: OnePhaseCommit
/// 21 RaiseCeiling   ceiling: Timestamp
/// ```
impl Wire for RangeCommand {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Commit(commit) => {
                out.put_u8(20);
                commit.encode(out);
            }
            Self::RaiseCeiling { ceiling } => {
                out.put_u8(21);
                ceiling.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            20 => Self::Commit(Wire::decode(input)?),
            21 => Self::RaiseCeiling { ceiling: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "RangeCommand", found }),
        })
    }
}

/// ```text
/// fence: Fence | owner: Owner | at: Timestamp | writes: Vec<(Bytes, Option<Bytes>)>
/// ```
impl Wire for OnePhaseCommit {
    fn encode(&self, out: &mut BytesMut) {
        self.fence.encode(out);
        self.owner.encode(out);
        self.at.encode(out);
        list::put(&self.writes, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            fence: Wire::decode(input)?,
            owner: Wire::decode(input)?,
            at: Wire::decode(input)?,
            writes: take_list(input)?,
        })
    }
}

/// ```text
/// 1 Status     status: Response
/// 2 Conflict   key: Bytes
/// 3 Fenced
/// ```
impl Wire for Decision {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Status(status) => {
                out.put_u8(1);
                status.encode(out);
            }
            Self::Conflict { key } => {
                out.put_u8(2);
                key.encode(out);
            }
            Self::Fenced => out.put_u8(3),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Status(Wire::decode(input)?),
            2 => Self::Conflict { key: Wire::decode(input)? },
            3 => Self::Fenced,
            found => return Err(DecodeError::UnknownKind { field: "Decision", found }),
        })
    }
}

/// ```text
/// range: u32 | epoch: u64 | term: u64
/// ```
impl Wire for Fence {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.range), out);
        varint::put(self.epoch, out);
        self.term.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            range: varint::take_as("range", input)?,
            epoch: varint::take("epoch", input)?,
            term: Wire::decode(input)?,
        })
    }
}

/// ```text
/// claim: Option<u64> | keys: KeySet | validation: Option<Validation>
/// ```
impl Wire for Writer {
    fn encode(&self, out: &mut BytesMut) {
        self.claim.map(Varint).encode(out);
        self.keys.encode(out);
        self.validation.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            claim: take_optional_varint("claim", input)?,
            keys: Wire::decode(input)?,
            validation: Wire::decode(input)?,
        })
    }
}

/// ```text
/// owner: Owner | keys: Vec<Bytes>
/// ```
impl Wire for Validation {
    fn encode(&self, out: &mut BytesMut) {
        self.owner.encode(out);
        list::put(&self.keys, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { owner: Wire::decode(input)?, keys: take_list(input)? })
    }
}

/// ```text
/// reads: KeySet | writes: KeySet
/// ```
impl Wire for Footprint {
    fn encode(&self, out: &mut BytesMut) {
        self.reads.encode(out);
        self.writes.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { reads: Wire::decode(input)?, writes: Wire::decode(input)? })
    }
}

/// ```text
/// spans: Vec<KeyRange>
/// ```
impl Wire for KeySet {
    fn encode(&self, out: &mut BytesMut) {
        list::put(&self.spans, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { spans: take_list(input)? })
    }
}
