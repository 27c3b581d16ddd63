//! The vitals of nodes, and the halts of replicas.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::form::{put_varints, take_list, take_varints};
use crate::halt::{Cause, Consent, Fingerprint, Halt, Position, ReplicaProgress, Skip};
use crate::vitals::{Condition, Lag, RangeHalt, RangeUsage, Vitals};

/// ```text
/// start: u64 | receiver_start: u64 | program: u64 | condition: Condition
/// | has_unreadable_states: bool | hears: Vec<u32> | load: u64 | lags: Vec<Lag>
/// | halts: Vec<RangeHalt> | ranges: Vec<RangeUsage>
/// ```
impl Wire for Vitals {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.start, out);
        varint::put(self.receiver_start, out);
        varint::put(self.program, out);
        self.condition.encode(out);
        self.has_unreadable_states.encode(out);
        put_varints(&self.hears, out);
        varint::put(self.load, out);
        list::put(&self.lags, out);
        list::put(&self.halts, out);
        list::put(&self.ranges, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            start: varint::take("start", input)?,
            receiver_start: varint::take("receiver_start", input)?,
            program: varint::take("program", input)?,
            condition: Wire::decode(input)?,
            has_unreadable_states: Wire::decode(input)?,
            hears: take_varints(input)?,
            load: varint::take("load", input)?,
            lags: take_list(input)?,
            halts: take_list(input)?,
            ranges: take_list(input)?,
        })
    }
}

/// ```text
/// 1 Working
/// 2 Stalled
/// 3 Stopping
/// ```
impl Wire for Condition {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Working => out.put_u8(1),
            Self::Stalled => out.put_u8(2),
            Self::Stopping => out.put_u8(3),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Working,
            2 => Self::Stalled,
            3 => Self::Stopping,
            found => return Err(DecodeError::UnknownKind { field: "Condition", found }),
        })
    }
}

/// ```text
/// replica: ReplicaId | entries: u64
/// ```
impl Wire for Lag {
    fn encode(&self, out: &mut BytesMut) {
        self.replica.encode(out);
        varint::put(self.entries, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { replica: Wire::decode(input)?, entries: varint::take("entries", input)? })
    }
}

/// ```text
/// range: u32 | halt: Halt
/// ```
impl Wire for RangeHalt {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.range), out);
        self.halt.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { range: varint::take_as("range", input)?, halt: Wire::decode(input)? })
    }
}

/// ```text
/// range: u32 | epoch: u64 | bytes: u64 | load: u64
/// ```
impl Wire for RangeUsage {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.range), out);
        varint::put(self.epoch, out);
        varint::put(self.bytes, out);
        varint::put(self.load, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            range: varint::take_as("range", input)?,
            epoch: varint::take("epoch", input)?,
            bytes: varint::take("bytes", input)?,
            load: varint::take("load", input)?,
        })
    }
}

/// ```text
/// at: Position | key: Bytes | cause: Cause | message: String | is_unanswered: bool
/// | consent: Option<Consent>
/// ```
impl Wire for Halt {
    fn encode(&self, out: &mut BytesMut) {
        self.at.encode(out);
        self.key.encode(out);
        self.cause.encode(out);
        self.message.encode(out);
        self.is_unanswered.encode(out);
        self.consent.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            at: Wire::decode(input)?,
            key: Wire::decode(input)?,
            cause: Wire::decode(input)?,
            message: Wire::decode(input)?,
            is_unanswered: Wire::decode(input)?,
            consent: Wire::decode(input)?,
        })
    }
}

/// ```text
/// index: Index | write: u32
/// ```
impl Wire for Position {
    fn encode(&self, out: &mut BytesMut) {
        self.index.encode(out);
        varint::put(u64::from(self.write), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { index: Wire::decode(input)?, write: varint::take_as("write", input)? })
    }
}

/// ```text
/// 1 Panic
/// 2 UnreadableCommand
/// 3 UnreadableState
/// 4 Hang
/// 5 Diverged
/// ```
impl Wire for Cause {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Panic => out.put_u8(1),
            Self::UnreadableCommand => out.put_u8(2),
            Self::UnreadableState => out.put_u8(3),
            Self::Hang => out.put_u8(4),
            Self::Diverged => out.put_u8(5),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Panic,
            2 => Self::UnreadableCommand,
            3 => Self::UnreadableState,
            4 => Self::Hang,
            5 => Self::Diverged,
            found => return Err(DecodeError::UnknownKind { field: "Cause", found }),
        })
    }
}

/// ```text
/// 1 Automatic
/// 2 Operator
/// ```
impl Wire for Consent {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Automatic => out.put_u8(1),
            Self::Operator => out.put_u8(2),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Automatic,
            2 => Self::Operator,
            found => return Err(DecodeError::UnknownKind { field: "Consent", found }),
        })
    }
}

/// ```text
/// at: Position | is_refusal: bool
/// ```
impl Wire for Skip {
    fn encode(&self, out: &mut BytesMut) {
        self.at.encode(out);
        self.is_refusal.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { at: Wire::decode(input)?, is_refusal: Wire::decode(input)? })
    }
}

/// ```text
/// index: Index | hash: u64
/// ```
impl Wire for Fingerprint {
    fn encode(&self, out: &mut BytesMut) {
        self.index.encode(out);
        varint::put(self.hash, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { index: Wire::decode(input)?, hash: varint::take("hash", input)? })
    }
}

/// ```text
/// program: u64 | next: Position | consent: Option<Consent> | has_diverged: bool
/// | skips: Vec<Skip> | skip_count: u64 | fingerprint: Option<Fingerprint>
/// ```
impl Wire for ReplicaProgress {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.program, out);
        self.next.encode(out);
        self.consent.encode(out);
        self.has_diverged.encode(out);
        list::put(&self.skips, out);
        varint::put(self.skip_count, out);
        self.fingerprint.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            program: varint::take("program", input)?,
            next: Wire::decode(input)?,
            consent: Wire::decode(input)?,
            has_diverged: Wire::decode(input)?,
            skips: take_list(input)?,
            skip_count: varint::take("skip_count", input)?,
            fingerprint: Wire::decode(input)?,
        })
    }
}
