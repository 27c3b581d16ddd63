//! One attempt of a step or of its undo.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use super::SagaId;
use super::definition::{Graph, hash};

/// One attempt of a step or of its undo.
///
/// Both may run more than once. An undo also runs for a step that may never have reached its
/// service, and that request may even arrive later. A [`Barrier`](crate::Barrier) at the service
/// handles all of these cases.
#[derive(Clone, Eq, PartialEq)]
pub struct Task {
    pub(super) id: SagaId,
    pub(super) number: u64,
    pub(super) graph: Arc<Graph>,
    pub(super) index: usize,
    pub(super) is_undo: bool,
    pub(super) attempt: u32,
    pub(super) input: Bytes,
    pub(super) outputs: Vec<(usize, Bytes)>,
}

/// Why an attempt has not succeeded. An undo is repeated after both.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an effect is either known or not")]
pub enum StepError {
    /// The service has refused the step for good: no attempt with this key has had an effect, or
    /// will have one. The bytes become those of [`Outcome::Undone`](super::Outcome::Undone).
    #[error("refused: {}", String::from_utf8_lossy(.0))]
    Refused(Bytes),
    /// Any other failure, such as a timeout or a service that is down. The step is repeated.
    #[error("the effect of the step is unknown")]
    Unknown,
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
        &self.graph.steps[self.index].name
    }

    /// Returns whether the effect of the step must be removed.
    #[must_use]
    pub const fn is_undo(&self) -> bool {
        self.is_undo
    }

    /// Returns the number of the attempt. It begins with 1, also after a restart.
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns a key for a [`Receiver`](crate::Receiver), or for the header `Idempotency-Key`: 32
    /// hexadecimal digits. The key is a hash of the name and id of the saga, the step and the
    /// direction. So it is equal for all attempts, also in later versions of this crate.
    #[must_use]
    pub fn key(&self) -> String {
        let (name, step) = (self.definition().as_bytes(), self.step().as_bytes());
        format!("{:032x}", hash(&[name, &self.id.0.to_le_bytes(), step, &[self.is_undo.into()]]))
    }

    /// Returns the input of the saga.
    #[must_use]
    pub const fn input(&self) -> &Bytes {
        &self.input
    }

    /// Returns the output of a step in the list `after` of this one, or `None` for other steps. An
    /// undo also gets the output of its own step, unless that step has never succeeded.
    #[must_use]
    pub fn output_of(&self, step: &str) -> Option<&Bytes> {
        let found = self.outputs.iter().find(|(index, _)| self.graph.steps[*index].name == step);
        found.map(|(_, output)| output)
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = if self.is_undo { "undo" } else { "step" };
        write!(f, "saga {} {direction} {} attempt={}", self.id.0, self.step(), self.attempt)
    }
}
