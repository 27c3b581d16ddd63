//! The vitals of nodes, and the halts of replicas.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::halt::{Cause, Consent, Fingerprint, Halt, Position, ReplicaProgress, Skip};
use crate::vitals::{Condition, Lag, RangeHalt, RangeUsage, Vitals};

/// ```text
/// start: u64 | receiver_start: u64 | program: u64 | condition: Condition
/// | has_unreadable_states: bool | hears: Vec<u32> | load: u64 | lags: Vec<Lag>
/// | halts: Vec<RangeHalt> | ranges: Vec<RangeUsage>
/// ```
impl Form for Vitals {
    fn write(&self, out: &mut BytesMut) {
        self.start.write(out);
        self.receiver_start.write(out);
        self.program.write(out);
        self.condition.write(out);
        self.has_unreadable_states.write(out);
        self.hears.write(out);
        self.load.write(out);
        self.lags.write(out);
        self.halts.write(out);
        self.ranges.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            start: Form::read(input)?,
            receiver_start: Form::read(input)?,
            program: Form::read(input)?,
            condition: Form::read(input)?,
            has_unreadable_states: Form::read(input)?,
            hears: Form::read(input)?,
            load: Form::read(input)?,
            lags: Form::read(input)?,
            halts: Form::read(input)?,
            ranges: Form::read(input)?,
        })
    }
}

/// ```text
/// 1 Working
/// 2 Stalled
/// 3 Stopping
/// ```
impl Form for Condition {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Working => out.put_u8(1),
            Self::Stalled => out.put_u8(2),
            Self::Stopping => out.put_u8(3),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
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
impl Form for Lag {
    fn write(&self, out: &mut BytesMut) {
        self.replica.write(out);
        self.entries.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { replica: Form::read(input)?, entries: Form::read(input)? })
    }
}

/// ```text
/// range: u32 | halt: Halt
/// ```
impl Form for RangeHalt {
    fn write(&self, out: &mut BytesMut) {
        self.range.write(out);
        self.halt.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { range: Form::read(input)?, halt: Form::read(input)? })
    }
}

/// ```text
/// range: u32 | epoch: u64 | bytes: u64 | load: u64
/// ```
impl Form for RangeUsage {
    fn write(&self, out: &mut BytesMut) {
        self.range.write(out);
        self.epoch.write(out);
        self.bytes.write(out);
        self.load.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            range: Form::read(input)?,
            epoch: Form::read(input)?,
            bytes: Form::read(input)?,
            load: Form::read(input)?,
        })
    }
}

/// ```text
/// at: Position | key: Bytes | cause: Cause | message: String | is_unanswered: bool
/// | consent: Option<Consent>
/// ```
impl Form for Halt {
    fn write(&self, out: &mut BytesMut) {
        self.at.write(out);
        self.key.write(out);
        self.cause.write(out);
        self.message.write(out);
        self.is_unanswered.write(out);
        self.consent.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            at: Form::read(input)?,
            key: Form::read(input)?,
            cause: Form::read(input)?,
            message: Form::read(input)?,
            is_unanswered: Form::read(input)?,
            consent: Form::read(input)?,
        })
    }
}

/// ```text
/// index: Index | write: u32
/// ```
impl Form for Position {
    fn write(&self, out: &mut BytesMut) {
        self.index.write(out);
        self.write.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { index: Form::read(input)?, write: Form::read(input)? })
    }
}

/// ```text
/// 1 Panic
/// 2 UnreadableCommand
/// 3 UnreadableState
/// 4 Hang
/// 5 Diverged
/// ```
impl Form for Cause {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Panic => out.put_u8(1),
            Self::UnreadableCommand => out.put_u8(2),
            Self::UnreadableState => out.put_u8(3),
            Self::Hang => out.put_u8(4),
            Self::Diverged => out.put_u8(5),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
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
impl Form for Consent {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Automatic => out.put_u8(1),
            Self::Operator => out.put_u8(2),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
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
impl Form for Skip {
    fn write(&self, out: &mut BytesMut) {
        self.at.write(out);
        self.is_refusal.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { at: Form::read(input)?, is_refusal: Form::read(input)? })
    }
}

/// ```text
/// index: Index | hash: u64
/// ```
impl Form for Fingerprint {
    fn write(&self, out: &mut BytesMut) {
        self.index.write(out);
        self.hash.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { index: Form::read(input)?, hash: Form::read(input)? })
    }
}

/// ```text
/// program: u64 | next: Position | consent: Option<Consent> | has_diverged: bool
/// | skips: Vec<Skip> | skip_count: u64 | fingerprint: Option<Fingerprint>
/// ```
impl Form for ReplicaProgress {
    fn write(&self, out: &mut BytesMut) {
        self.program.write(out);
        self.next.write(out);
        self.consent.write(out);
        self.has_diverged.write(out);
        self.skips.write(out);
        self.skip_count.write(out);
        self.fingerprint.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            program: Form::read(input)?,
            next: Form::read(input)?,
            consent: Form::read(input)?,
            has_diverged: Form::read(input)?,
            skips: Form::read(input)?,
            skip_count: Form::read(input)?,
            fingerprint: Form::read(input)?,
        })
    }
}
