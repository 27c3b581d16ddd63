//! One attempt of a step or of its compensation.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

use super::SagaId;
use super::definition::{Graph, hash};
use super::flow::{Assignment, Start, TURN, TURN_NAME, Work};

/// One attempt of a step or of its compensation.
///
/// Both may run more than once. A compensation also runs for a step that may never have reached its
/// service, and that request may even arrive later. A [`Barrier`](crate::Barrier) at the service
/// handles all of these cases.
#[derive(Clone, Eq, PartialEq)]
pub struct Task {
    pub(super) id: SagaId,
    /// The number of the saga, which tells it from an earlier one with the same id.
    pub(super) number: u64,
    pub(super) graph: Arc<Graph>,
    /// The position of the step in `graph`.
    pub(crate) index: usize,
    pub(super) is_undo: bool,
    pub(super) attempt: u32,
    pub(super) timeout: Duration,
    pub(super) input: Bytes,
    /// The positions and the outputs of steps, in ascending order.
    pub(crate) outputs: Vec<(usize, Bytes)>,
    /// A random part of the keys, for a saga whose id may be used again.
    pub(super) salt: Option<u64>,
    /// `None` in a graph.
    pub(crate) assignment: Option<Arc<Assignment>>,
}

/// Why an attempt has not succeeded. A compensation is retried after either error.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an effect is either known or not")]
pub enum StepError {
    /// The service has refused the step, and has done nothing. The bytes become those of
    /// [`Outcome::Undone`](super::Outcome::Undone).
    ///
    /// A refused pivot is never undone, so a late copy of its request must not succeed. Its service
    /// must store the refusal under [`Task::key`], and refuse each repeat.
    #[error("refused: {}", String::from_utf8_lossy(.0))]
    Refused(Bytes),
    /// Any other failure, such as a timeout or a service that is down. The step is retried, and an
    /// undoable step is compensated if it never succeeds. This variant carries no message, so log
    /// the cause yourself.
    #[error("the effect of the step is unknown")]
    Unknown,
}

/// The last error of a step or of its compensation, as [`Progress`](super::Progress) shows it.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Failure {
    /// The attempt has returned [`StepError::Unknown`], or has failed before the last restart.
    #[error("the effect is unknown")]
    Unknown,
    /// The attempt has returned [`StepError::Refused`]. Of the message of a compensation, the first
    /// 1,024 bytes are kept.
    #[error("refused: {}", String::from_utf8_lossy(.0))]
    Refused(Bytes),
    /// The attempt has exceeded its timeout.
    #[error("the attempt has timed out")]
    TimedOut,
    /// The attempt has panicked.
    #[error("the attempt has panicked")]
    Panicked,
    /// The step has succeeded, but its output exceeds `max_output_bytes`.
    #[error("the output exceeds max_output_bytes: return a reference to the data")]
    TooLarge,
    /// The step of a function has succeeded, but its output cannot be stored, for this reason.
    #[error("the output cannot be stored: {0}")]
    Unstorable(String),
    /// The process has died `max_crashes` times in a row before the attempt had a result.
    #[error("the process has died max_crashes times in a row during the attempt")]
    Crashed,
    /// The step of a function has failed with this message, and its effect is unknown.
    #[error("{0}")]
    Error(String),
}

impl From<StepError> for Failure {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Refused(message) => Self::Refused(message),
            StepError::Unknown => Self::Unknown,
        }
    }
}

impl Failure {
    /// Returns whether the step has had its effect, although it has no result.
    pub(super) const fn has_succeeded(&self) -> bool {
        matches!(self, Self::TooLarge | Self::Unstorable(_))
    }
}

impl Task {
    /// Returns the id of the saga.
    #[must_use]
    pub const fn saga(&self) -> SagaId {
        self.id
    }

    /// Returns the name of the definition.
    #[must_use]
    pub fn definition(&self) -> &str {
        &self.graph.name
    }

    /// Returns the name of the step.
    #[must_use]
    pub fn step(&self) -> &str {
        match self.work() {
            None => &self.graph.steps[self.index].name,
            Some(Work::Attempt { name, .. }) => name,
            Some(Work::Turn(_)) => TURN_NAME,
        }
    }

    /// Returns whether the effect of the step must be removed.
    #[must_use]
    pub const fn is_undo(&self) -> bool {
        self.is_undo
    }

    /// Returns the number of the attempt. It begins with 1. An attempt that a restart interrupts
    /// is repeated with the same number, except on PostgreSQL.
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the idempotency key of this request, for a [`Receiver`](crate::Receiver) or the
    /// header `Idempotency-Key`: 32 hexadecimal digits. It is equal for all attempts, also in later
    /// versions of this crate.
    ///
    /// A step and its compensation have different keys. A [`Barrier`](crate::Barrier) therefore
    /// needs [`barrier_key`](Self::barrier_key).
    #[must_use]
    pub fn key(&self) -> String {
        self.key_of(self.step(), self.is_undo)
    }

    /// Returns the key under which a service stores the [`Barrier`](crate::Barrier) of this step.
    /// The step and its compensation have the same one, which is the [`key`](Self::key) of the
    /// step.
    #[must_use]
    pub fn barrier_key(&self) -> String {
        self.key_of(self.step(), false)
    }

    /// Returns the [`barrier_key`](Self::barrier_key) of another step of this saga, or `None` if no
    /// step has that name. In TCC, a confirm needs the barrier key of its try.
    #[must_use]
    pub fn barrier_key_of(&self, step: &str) -> Option<String> {
        self.graph.positions.contains_key(step).then(|| self.key_of(step, false))
    }

    /// Returns the input of the saga.
    #[must_use]
    pub const fn input(&self) -> &Bytes {
        &self.input
    }

    /// Returns the output of a step that this one directly depends on, or `None` for other steps.
    ///
    /// The dependencies are the argument `after` of [`Definition::step`](super::Definition::step).
    /// A compensation also gets the output of its own step, unless that step has never succeeded.
    #[must_use]
    pub fn output_of(&self, step: &str) -> Option<&Bytes> {
        let index = self.graph.positions.get(step)?;
        let found = self.outputs.binary_search_by_key(index, |(index, _)| *index).ok()?;
        Some(&self.outputs[found].1)
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn is_turn(&self) -> bool {
        self.index == TURN
    }

    /// Returns the call of the function, or `None` in a graph.
    #[doc(hidden)]
    #[must_use]
    pub fn start(&self) -> Option<&Start> {
        Some(&self.assignment.as_ref()?.start)
    }

    /// Returns the time after which a driver drops the attempt.
    #[doc(hidden)]
    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    fn work(&self) -> Option<&Work> {
        Some(&self.assignment.as_ref()?.work)
    }

    fn key_of(&self, step: &str, is_undo: bool) -> String {
        let name = self.definition().as_bytes();
        let parts = [name, &self.id.0.to_le_bytes(), step.as_bytes(), &[is_undo.into()]];
        let mut plain = hash(&parts);
        // The index would not do: after a restore, parallel steps may get other indexes.
        if let (Some(start), Some(Work::Attempt { occurrence, .. })) = (self.start(), self.work()) {
            plain =
                hash(&[&occurrence.to_le_bytes(), &start.salt.to_le_bytes(), &plain.to_le_bytes()]);
        }
        let key =
            self.salt.map_or(plain, |salt| hash(&[&plain.to_le_bytes(), &salt.to_le_bytes()]));
        format!("{key:032x}")
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = if self.is_undo { "undo" } else { "step" };
        write!(f, "saga {} {direction} {} attempt={}", self.id.0, self.step(), self.attempt)
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.is_undo { "undo of step" } else { "step" };
        write!(f, "saga {}: {what} {}, attempt {}", self.id.0, self.step(), self.attempt)
    }
}
