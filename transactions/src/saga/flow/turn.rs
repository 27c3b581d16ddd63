//! The parts of a history that only functions have. `Record` documents their format.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Instant, Wire, list, varint};

use super::SignalError;
use crate::saga::Config;
use crate::wire::{UNLIMITED, take_copy, take_version};

/// The call of a function. Encoded, it is the input of its saga.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Start {
    pub id: String,
    /// A random part of the keys of all steps, because an id may be used again.
    pub salt: u64,
    /// The W3C headers of the caller. Empty without a trace.
    pub traceparent: String,
    pub tracestate: String,
    pub input: Bytes,
}

/// One run of a function, up to the point at which it waits or returns.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Turn {
    /// The wall time.
    pub(crate) at: Instant,
    /// The inputs that the function has got, including those of earlier turns.
    pub(crate) seen_inputs: usize,
    /// The signals that it has consumed, including those of earlier turns.
    pub(crate) taken_signals: usize,
    /// Their indexes continue those of the earlier turns.
    pub(crate) operations: Vec<Operation>,
    /// The steps whose futures it has dropped without taking their results, in ascending order.
    pub(crate) dropped: Vec<usize>,
    /// The end of its earliest timer.
    pub(crate) wake_at: Option<Instant>,
    /// The indexes of open waits. The first one is for the status. The others are all waits for a
    /// name of which the function has already consumed the signal without a key.
    pub(crate) awaited: Vec<usize>,
    /// Its output or its failure, if it has returned.
    pub(crate) result: Option<Result<Bytes, Bytes>>,
}

/// A step, a wait or a marker that a function has asked for.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Operation {
    pub(crate) kind: OperationKind,
    pub(crate) name: Arc<str>,
    pub(crate) input: Bytes,
    /// Whether the function needs an output of the step, which an operator cannot supply.
    pub(crate) has_output: bool,
    /// The wall time at which a wait or the saga ends.
    pub(crate) until: Option<Instant>,
}

/// The numbers are stored.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OperationKind {
    /// A step with a compensation.
    Undoable = 0,
    /// A step without a compensation that has a limit of attempts, and so may be given up.
    Expendable = 1,
    /// A step without a compensation, which is repeated until it is done or refused.
    Persistent = 2,
    Pivot = 3,
    /// A step after the pivot.
    Retryable = 4,
    Sleep = 5,
    Signal = 6,
    Deadline = 7,
    Patch = 8,
    RetiredPatch = 9,
}

/// A message to a saga.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Signal {
    pub name: String,
    /// A signal with the name and the key of an earlier one is its repeat.
    pub key: String,
    pub value: Bytes,
    /// The wall time of its arrival, which decides whether it has beaten a timeout.
    pub at: Instant,
}

impl Start {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(OVERHEAD_BYTES + self.id.len() + self.input.len());
        out.put_u8(1);
        self.id.encode(&mut out);
        varint::put(self.salt, &mut out);
        self.traceparent.encode(&mut out);
        self.tracestate.encode(&mut out);
        out.put_slice(&self.input);
        out.freeze()
    }

    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are corrupt, or of a newer version.
    pub fn decode(mut bytes: Bytes) -> Result<Self, DecodeError> {
        take_version(&mut bytes, 1)?;
        Ok(Self {
            id: Wire::decode(&mut bytes)?,
            salt: varint::take("salt", &mut bytes)?,
            traceparent: Wire::decode(&mut bytes)?,
            tracestate: Wire::decode(&mut bytes)?,
            input: bytes,
        })
    }

    #[must_use]
    pub fn trace_id(&self) -> Option<&str> {
        self.traceparent.split('-').nth(1)
    }

    #[must_use]
    pub fn parent_span_id(&self) -> Option<&str> {
        self.traceparent.split('-').nth(2)
    }
}

impl Turn {
    /// Returns the length that counts towards the limits.
    pub(crate) fn bytes(&self) -> usize {
        let result = self.result.as_ref().map_or(0, |(Ok(bytes) | Err(bytes))| bytes.len());
        OVERHEAD_BYTES + result + self.operations.iter().map(Operation::bytes).sum::<usize>()
    }
}

impl Operation {
    pub(crate) fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.name.len() + self.input.len()
    }
}

impl OperationKind {
    pub(crate) const fn is_step(self) -> bool {
        self.may_be_given_up() || matches!(self, Self::Persistent | Self::Pivot | Self::Retryable)
    }

    /// Returns whether this is a step that may end with an unknown effect.
    pub(crate) const fn may_be_given_up(self) -> bool {
        matches!(self, Self::Undoable | Self::Expendable)
    }
}

impl Signal {
    /// Returns the length that counts towards the limits.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.name.len() + self.key.len() + self.value.len()
    }

    /// Checks that a saga has room for this signal.
    ///
    /// # Errors
    ///
    /// [`SignalError`] with the limit that is reached.
    pub const fn check_room(
        &self,
        config: &Config,
        waiting_signals: usize,
        history_bytes: usize,
    ) -> Result<(), SignalError> {
        if waiting_signals >= config.max_signals {
            return Err(SignalError::TooManySignals { max: config.max_signals });
        }
        if history_bytes.saturating_add(self.bytes()) > config.max_history_bytes {
            return Err(SignalError::HistoryFull { max: config.max_history_bytes });
        }
        Ok(())
    }
}

impl Wire for Turn {
    fn encode(&self, out: &mut BytesMut) {
        self.at.encode(out);
        varint::put(self.seen_inputs as u64, out);
        varint::put(self.taken_signals as u64, out);
        list::put(&self.operations, out);
        list::put_varints(self.dropped.iter().map(|number| *number as u64), out);
        self.wake_at.encode(out);
        list::put_varints(self.awaited.iter().map(|number| *number as u64), out);
        self.result.is_some().encode(out);
        if let Some(result) = &self.result {
            put_result(result, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            at: Wire::decode(input)?,
            seen_inputs: varint::take_as("seen_inputs", input)?,
            taken_signals: varint::take_as("taken_signals", input)?,
            operations: list::take(UNLIMITED, input, Wire::decode)?,
            dropped: list::take(UNLIMITED, input, |input| varint::take_as("dropped", input))?,
            wake_at: Wire::decode(input)?,
            awaited: list::take(UNLIMITED, input, |input| varint::take_as("awaited", input))?,
            result: bool::decode(input)?.then(|| take_result(input)).transpose()?,
        })
    }
}

fn put_result(result: &Result<Bytes, Bytes>, out: &mut BytesMut) {
    let (Ok(bytes) | Err(bytes)) = result;
    result.is_ok().encode(out);
    bytes.encode(out);
}

fn take_result(input: &mut Bytes) -> Result<Result<Bytes, Bytes>, DecodeError> {
    let is_ok = bool::decode(input)?;
    let bytes = take_copy(input)?;
    Ok(if is_ok { Ok(bytes) } else { Err(bytes) })
}

impl Wire for Operation {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.kind as u8);
        varint::put(self.name.len() as u64, out);
        out.put_slice(self.name.as_bytes());
        self.input.encode(out);
        self.has_output.encode(out);
        self.until.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let kind = match input.try_get_u8()? {
            0 => OperationKind::Undoable,
            1 => OperationKind::Expendable,
            2 => OperationKind::Persistent,
            3 => OperationKind::Pivot,
            4 => OperationKind::Retryable,
            5 => OperationKind::Sleep,
            6 => OperationKind::Signal,
            7 => OperationKind::Deadline,
            8 => OperationKind::Patch,
            9 => OperationKind::RetiredPatch,
            found => return Err(DecodeError::UnknownKind { field: "Operation", found }),
        };
        Ok(Self {
            kind,
            name: String::decode(input)?.into(),
            input: take_copy(input)?,
            has_output: Wire::decode(input)?,
            until: Wire::decode(input)?,
        })
    }
}

impl Wire for Signal {
    fn encode(&self, out: &mut BytesMut) {
        self.name.encode(out);
        self.key.encode(out);
        self.value.encode(out);
        self.at.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            name: Wire::decode(input)?,
            key: Wire::decode(input)?,
            value: take_copy(input)?,
            at: Wire::decode(input)?,
        })
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.kind {
            OperationKind::Undoable => write!(f, "step {name} with a compensation"),
            OperationKind::Pivot => write!(f, "pivot {name}"),
            OperationKind::Sleep => write!(f, "sleep"),
            OperationKind::Signal => write!(f, "signal {name}"),
            OperationKind::Deadline => write!(f, "deadline"),
            OperationKind::Patch | OperationKind::RetiredPatch => write!(f, "patch {name}"),
            _ => write!(f, "step {name}"),
        }
    }
}

impl fmt::Display for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "turn after {} inputs", self.seen_inputs)?;
        for operation in &self.operations {
            write!(f, ", {operation}")?;
        }
        match self.result {
            Some(Ok(_)) => write!(f, ", returns"),
            Some(Err(_)) => write!(f, ", fails"),
            None => Ok(()),
        }
    }
}

/// Counted for each part of a history, so that a limit of bytes also limits empty parts.
const OVERHEAD_BYTES: usize = 32;
