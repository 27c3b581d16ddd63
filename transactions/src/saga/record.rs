//! The records of an executor, and their binary format.

use bytes::Bytes;
use quorate_core::Instant;

use super::{Outcome, Resolution, SagaId, StepState};
use crate::wire::{layout, versioned};

/// A record of an [`Executor`](super::Executor).
///
/// It has the owner that wrote it, and the id and the number of a saga.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record(pub(super) u64, pub(super) SagaId, pub(super) u64, pub(super) Entry);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// The first record of each start and of each rewrite. Its number is that of the last saga.
    Owner,
    /// The change with this position among those of its saga, from 0.
    Change(usize, Change),
    Finished(Finished),
}

/// A change of an open saga.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Change {
    /// The name and the hash of the definition, and the input.
    Started(String, u128, Bytes),
    /// The end of the step with this position, or of its undo, with its output or message.
    Step(usize, End, Bytes),
    Cancelled,
    Resumed(Resolution),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum End {
    Done,
    Refused,
    /// The step is refused, but an earlier attempt may have had an effect.
    RefusedLate,
    /// There is no further attempt, and the effect is unknown.
    Exhausted,
    /// The saga turned back before the step was delivered.
    NotRun,
}

/// What is kept of a finished saga. It needs neither the changes nor the definition.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Finished {
    pub(super) hash: u128,
    pub(super) fingerprint: u128,
    /// The uptime of the executors at its end.
    pub(super) at: Instant,
    pub(super) states: Vec<StepState>,
    pub(super) outcome: Outcome,
}

impl Change {
    pub(super) const fn bytes(&self) -> usize {
        if let Self::Started(.., bytes) | Self::Step(.., bytes) = self { bytes.len() } else { 0 }
    }
}

impl Finished {
    pub(super) const fn bytes(&self) -> usize {
        let (Outcome::Done(bytes) | Outcome::Undone(bytes)) = &self.outcome else { return 0 };
        self.states.len() + bytes.len()
    }
}

layout!(struct Record { 0, 1, 2, 3 });
layout!(enum Entry { 0 => Owner, 1 => Change(position, change), 2 => Finished(finished) });
layout!(enum Change {
    0 => Started(name, hash, input), 1 => Step(step, end, bytes), 2 => Cancelled, 3 => Resumed(how)
});
layout!(enum End { 0 => Done, 1 => Refused, 2 => RefusedLate, 3 => Exhausted, 4 => NotRun });
layout!(enum Resolution { 0 => Retry, 1 => Skip, 2 => Forward, 3 => Abandon });
layout!(struct Finished { hash, fingerprint, at, states, outcome });
layout!(enum StepState {
    0 => Waiting, 1 => Started, 2 => Done, 3 => Failed, 4 => Undone, 5 => UndoFailed, 6 => Skipped
});
layout!(enum Outcome { 0 => Done(output), 1 => Undone(message), 2 => Parked });
versioned!(Record);
