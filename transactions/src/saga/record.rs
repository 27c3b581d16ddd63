//! The records of an executor, and their binary format.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Instant, Wire, list, varint};

use super::definition::function_hash;
use super::flow::{Signal, Turn};
use super::{Outcome, Resolution, SagaId, StepState};
use crate::journal::Position;
use crate::wire::{Quoted, UNLIMITED, take_copy, take_version};

/// A record of an [`Executor`](super::Executor).
///
/// # Format
///
/// ```text
/// version 1    1, owner, id, number, entry
/// version 2    2, owner, sequence, sequence - first needed sequence, generation,
///                 sequence - last durable sequence, id, number, entry
/// version 3    3, and the fields of version 2. Only entry 4 and the changes from 5 on have it.
/// version 4    4, and the fields of version 2. Only entry 5 has it.
///
/// entry        0                                           the claim of a new generation
///              1, position, change
///              2, hash, fingerprint, at, states, outcome   the saga is finished
///              3, uptime
///              4, count                                    crashes in a row
///              5, position, step, attempts, timeouts       failures before the change `position`
/// change       0, name, hash, input                        started
///              1, step, end, bytes
///              2                                           cancelled
///              3, resolution
///              4                                           corrupt
///              5, at, seen inputs, taken signals,          a turn of a function
///                 operations, dropped steps, wake at?, awaited, (is ok, result)?
///              6, name, key, value, at                     a signal
///              7                                           the deadline has passed
///              8                                           a waiting cancellation takes effect
/// operation    kind, name, input, has output, until?
/// input        of a function: 1, id, salt, traceparent, tracestate, and the value as the rest
/// outcome      0, output | 1, message | 2                  done, undone, parked
///
/// end          0 to 6: done, refused, refused late, exhausted, not run, too large, parked
/// resolution   0 to 4: retry, skip, forward, abandon, undo
/// state        0 to 6: waiting, started, done, failed, undone, undo failed, skipped
/// kind         0 to 9: step with an undo, with a limit, with neither, pivot, step after the pivot,
///              sleep, signal, deadline, patch, retired patch
/// ```
///
/// A field with `?` is 0, or 1 and its value. The times of a function are nanoseconds since 1970.
/// Versions and kinds are one byte. The id, the hash and the fingerprint are 16 bytes in
/// little-endian order, and other numbers are varints. Bytes and lists begin with their length.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    /// The fencing token of the executor.
    pub(super) owner: u64,
    /// `None` in format version 1.
    pub(super) header: Option<Header>,
    pub(super) id: SagaId,
    /// The number of the saga. A claim or an uptime has the number of the last saga.
    pub(super) number: u64,
    pub(super) entry: Entry,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Header {
    pub(super) position: Position,
    /// The id of the generation that has written the record.
    pub(super) writer: u64,
    /// The last sequence number that the writer knew to be durable, and may have acted on.
    pub(super) confirmed: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// The first record of each generation, by which it claims the log.
    Owner,
    /// The change with this position among those of its saga, from 0.
    Change {
        position: usize,
        change: Change,
    },
    Finished(Finished),
    /// The uptime of the executors. A rewrite begins and ends with one.
    Uptime(Instant),
    /// The saga has had so many crashes in a row, if this is its last record.
    Crashes(u32),
    Failures(Failures),
}

/// The failed attempts of an active step or compensation.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Failures {
    /// The number of changes of the saga at that time.
    pub(super) position: usize,
    pub(super) index: usize,
    pub(super) attempts: u32,
    pub(super) timeouts: u32,
}

/// A change of an open saga.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Change {
    /// The name and the hash are those of the definition.
    Started {
        name: String,
        hash: u128,
        input: Bytes,
    },
    /// The end of a step or of its compensation, with its output or message.
    Step {
        index: usize,
        end: End,
        bytes: Bytes,
    },
    Cancelled,
    Resumed(Resolution),
    /// Recovery has found that the earlier changes may be incomplete or wrong.
    Corrupt,
    Turn(Arc<Turn>),
    Signal(Arc<Signal>),
    /// The deadline of a function has passed.
    Expired,
    /// A cancellation that has waited for a step of a function takes effect.
    TurnedBack,
}

/// How a step or its compensation has ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum End {
    Done,
    /// The first attempt was refused, so the step has had no effect.
    Refused,
    /// The step is refused, but an earlier attempt may have had an effect.
    RefusedLate,
    /// There is no further attempt, and the effect is unknown.
    Exhausted,
    /// The saga turned back before the step was delivered.
    NotRun,
    /// The step has succeeded, but its output does not fit into a record. If the bytes are not
    /// empty, the output could not even be encoded, and they have the reason.
    TooLarge,
    /// An operator has stopped the attempts.
    Parked,
}

/// What is kept of a finished saga. It needs neither the changes nor the definition.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Finished {
    /// The hash of the definition.
    pub(super) hash: u128,
    /// The hash of the name and the input, by which a repeated start is recognized.
    pub(super) fingerprint: u128,
    /// The uptime of the executors at its end.
    pub(super) at: Instant,
    pub(super) states: Vec<StepState>,
    pub(super) outcome: Outcome,
}

impl Record {
    /// Returns the number of the record in its log, from 1 and across all generations, or `None`
    /// for a record of format version 1.
    ///
    /// A storage that several processes can open must fail an append unless this number is greater
    /// than all that it has, for example by a unique key in a table. Of two executors, the second
    /// one to write a number then stops before it has acted.
    #[doc(alias = "fencing")]
    #[must_use]
    pub fn sequence(&self) -> Option<u64> {
        self.header.map(|header| header.position.sequence)
    }

    /// Returns the version with which the entry is stored. The decoder accepts no other one.
    const fn version(&self) -> u8 {
        match &self.entry {
            Entry::Failures(_) => 4,
            Entry::Crashes(_) => 3,
            Entry::Change { change, .. } if change.is_of_function() => 3,
            _ if self.header.is_some() => 2,
            _ => 1,
        }
    }
}

impl Change {
    /// Returns the length that counts towards `max_bytes`.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Turn(turn) => turn.bytes(),
            Self::Signal(signal) => signal.bytes(),
            Self::Started { input: bytes, .. } | Self::Step { bytes, .. } => bytes.len(),
            _ => 0,
        }
    }

    pub(super) fn starts_function(&self) -> bool {
        matches!(self, Self::Started { name, hash, .. } if *hash == function_hash(name))
    }

    /// Returns whether only a function has this kind of change.
    const fn is_of_function(&self) -> bool {
        matches!(self, Self::Turn(_) | Self::Signal(_) | Self::Expired | Self::TurnedBack)
    }

    /// Returns the position of the step that this change ends.
    pub(super) const fn step(&self) -> Option<usize> {
        if let Self::Step { index, .. } = self { Some(*index) } else { None }
    }
}

impl Finished {
    /// Returns the length that counts towards `max_bytes`.
    pub(super) const fn bytes(&self) -> usize {
        let (Outcome::Done(bytes) | Outcome::Undone(bytes)) = &self.outcome else { return 0 };
        self.states.len() + bytes.len()
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.version());
        varint::put(self.owner, out);
        if let Some(header) = &self.header {
            header.encode(out);
        }
        out.put_u128_le(self.id.0);
        varint::put(self.number, out);
        self.entry.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = take_version(input, 4)?;
        let owner = varint::take("owner", input)?;
        let header = if version == 1 { None } else { Some(Header::decode(input)?) };
        let id = SagaId(input.try_get_u128_le()?);
        let number = varint::take("number", input)?;
        let entry = Entry::decode(input)?;

        let record = Self { owner, header, id, number, entry };
        if record.version() != version {
            return Err(DecodeError::UnknownKind { field: "version", found: version });
        }
        Ok(record)
    }
}

impl Wire for Header {
    fn encode(&self, out: &mut BytesMut) {
        self.position.encode(out);
        varint::put(self.writer, out);
        varint::put(self.position.sequence - self.confirmed, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let position = Position::decode(input)?;
        let writer = varint::take("writer", input)?;
        let found = varint::take("found", input)?;
        let confirmed = position.sequence.checked_sub(found);
        let confirmed = confirmed.ok_or(DecodeError::OutOfRange { field: "confirmed", found })?;
        Ok(Self { position, writer, confirmed })
    }
}

impl Wire for Entry {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Owner => out.put_u8(0),
            Self::Change { position, change } => {
                out.put_u8(1);
                varint::put(*position as u64, out);
                change.encode(out);
            }
            Self::Finished(finished) => {
                out.put_u8(2);
                finished.encode(out);
            }
            Self::Uptime(uptime) => {
                out.put_u8(3);
                uptime.encode(out);
            }
            Self::Crashes(count) => {
                out.put_u8(4);
                varint::put(u64::from(*count), out);
            }
            Self::Failures(failures) => {
                out.put_u8(5);
                failures.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Owner,
            1 => Self::Change {
                position: varint::take_as("position", input)?,
                change: Wire::decode(input)?,
            },
            2 => Self::Finished(Wire::decode(input)?),
            3 => Self::Uptime(Wire::decode(input)?),
            4 => Self::Crashes(varint::take_as("number", input)?),
            5 => Self::Failures(Wire::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "Entry", found }),
        })
    }
}

impl Wire for Failures {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.position as u64, out);
        varint::put(self.index as u64, out);
        varint::put(self.attempts.into(), out);
        varint::put(self.timeouts.into(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            position: varint::take_as("position", input)?,
            index: varint::take_as("index", input)?,
            attempts: varint::take_as("attempts", input)?,
            timeouts: varint::take_as("timeouts", input)?,
        })
    }
}

impl Wire for Change {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Started { name, hash, input } => {
                out.put_u8(0);
                name.encode(out);
                out.put_u128_le(*hash);
                input.encode(out);
            }
            Self::Step { index, end, bytes } => {
                out.put_u8(1);
                varint::put(*index as u64, out);
                end.encode(out);
                bytes.encode(out);
            }
            Self::Cancelled => out.put_u8(2),
            Self::Resumed(resolution) => {
                out.put_u8(3);
                resolution.encode(out);
            }
            Self::Corrupt => out.put_u8(4),
            Self::Turn(turn) => {
                out.put_u8(5);
                turn.encode(out);
            }
            Self::Signal(signal) => {
                out.put_u8(6);
                signal.encode(out);
            }
            Self::Expired => out.put_u8(7),
            Self::TurnedBack => out.put_u8(8),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Started {
                name: Wire::decode(input)?,
                hash: input.try_get_u128_le()?,
                input: take_copy(input)?,
            },
            1 => Self::Step {
                index: varint::take_as("index", input)?,
                end: End::decode(input)?,
                bytes: take_copy(input)?,
            },
            2 => Self::Cancelled,
            3 => Self::Resumed(Resolution::decode(input)?),
            4 => Self::Corrupt,
            5 => Self::Turn(Arc::new(Wire::decode(input)?)),
            6 => Self::Signal(Arc::new(Wire::decode(input)?)),
            7 => Self::Expired,
            8 => Self::TurnedBack,
            found => return Err(DecodeError::UnknownKind { field: "Change", found }),
        })
    }
}

impl Wire for Finished {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(self.hash);
        out.put_u128_le(self.fingerprint);
        self.at.encode(out);
        list::put(&self.states, out);
        match &self.outcome {
            Outcome::Done(output) => {
                out.put_u8(0);
                output.encode(out);
            }
            Outcome::Undone(message) => {
                out.put_u8(1);
                message.encode(out);
            }
            Outcome::Parked => out.put_u8(2),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let hash = input.try_get_u128_le()?;
        let fingerprint = input.try_get_u128_le()?;
        let at = Instant::decode(input)?;
        let states = list::take(UNLIMITED, input, Wire::decode)?;
        let outcome = match input.try_get_u8()? {
            0 => Outcome::Done(take_copy(input)?),
            1 => Outcome::Undone(take_copy(input)?),
            2 => Outcome::Parked,
            found => return Err(DecodeError::UnknownKind { field: "Outcome", found }),
        };
        Ok(Self { hash, fingerprint, at, states, outcome })
    }
}

impl Wire for End {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Done => 0,
            Self::Refused => 1,
            Self::RefusedLate => 2,
            Self::Exhausted => 3,
            Self::NotRun => 4,
            Self::TooLarge => 5,
            Self::Parked => 6,
        });
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Done,
            1 => Self::Refused,
            2 => Self::RefusedLate,
            3 => Self::Exhausted,
            4 => Self::NotRun,
            5 => Self::TooLarge,
            6 => Self::Parked,
            found => return Err(DecodeError::UnknownKind { field: "End", found }),
        })
    }
}

impl Wire for Resolution {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Retry => 0,
            Self::Skip => 1,
            Self::Forward => 2,
            Self::Abandon => 3,
            Self::Undo => 4,
        });
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Retry,
            1 => Self::Skip,
            2 => Self::Forward,
            3 => Self::Abandon,
            4 => Self::Undo,
            found => return Err(DecodeError::UnknownKind { field: "Resolution", found }),
        })
    }
}

impl Wire for StepState {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Waiting => 0,
            Self::Started => 1,
            Self::Done => 2,
            Self::Failed => 3,
            Self::Undone => 4,
            Self::UndoFailed => 5,
            Self::Skipped => 6,
        });
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Waiting,
            1 => Self::Started,
            2 => Self::Done,
            3 => Self::Failed,
            4 => Self::Undone,
            5 => Self::UndoFailed,
            6 => Self::Skipped,
            found => return Err(DecodeError::UnknownKind { field: "StepState", found }),
        })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id.0;
        match &self.entry {
            Entry::Owner => write!(f, "claim of the log")?,
            Entry::Change { position, change } => {
                write!(f, "saga {id} change {position}: {change}")?;
            }
            Entry::Finished(Finished { at, outcome, .. }) => {
                write!(f, "saga {id} finished at {at}: {outcome}")?;
            }
            Entry::Uptime(uptime) => write!(f, "uptime {uptime}")?,
            Entry::Crashes(count) => write!(f, "saga {id} has {count} crashes in a row")?,
            Entry::Failures(Failures { index, attempts, .. }) => {
                write!(f, "saga {id}: attempt {attempts} of step {index} has failed")?;
            }
        }
        write!(f, " (owner={}", self.owner)?;
        if let Some(sequence) = self.sequence() {
            write!(f, " sequence={sequence}")?;
        }
        write!(f, ")")
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started { name, input, .. } => {
                write!(f, "started definition={} input={}", Quoted(name.as_bytes()), Quoted(input))
            }
            Self::Step { index, end, bytes } => {
                // The record does not say whether the task was the step or its compensation.
                write!(f, "task of step {index} {end}")?;
                if !bytes.is_empty() {
                    write!(f, ", answer {}", Quoted(bytes))?;
                }
                Ok(())
            }
            Self::Cancelled => write!(f, "cancelled"),
            Self::Resumed(resolution) => write!(f, "resumed with {resolution}"),
            Self::Corrupt => write!(f, "marked as corrupt"),
            Self::Turn(turn) => turn.fmt(f),
            Self::Signal(signal) => write!(f, "signal {}", Quoted(signal.name.as_bytes())),
            Self::Expired => write!(f, "the deadline has passed"),
            Self::TurnedBack => write!(f, "turned back"),
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Done => "succeeded",
            Self::Refused => "was refused",
            Self::RefusedLate => "was refused after an attempt with unknown effect",
            Self::Exhausted => "has no attempt left",
            Self::NotRun => "never ran",
            Self::TooLarge => "returned an output that cannot be stored",
            Self::Parked => "was stopped by an operator",
        })
    }
}
