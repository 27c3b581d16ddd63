//! The rules of a saga whose steps come from a function.
//!
//! They differ from those of a graph in one point: a failed step does not turn the saga back. The
//! function gets the failure, and decides. Once the function has returned or was cancelled, the
//! saga *closes*: it awaits its steps, and then runs the compensations one by one, newest first.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Instant;

use super::{Instance, InvalidChange, Step};
use crate::saga::flow::{CANCELLED, EXPIRED, Input, Memory, Operation, OperationKind};
use crate::saga::flow::{Policy, Signal, Start, Turn};
use crate::saga::record::{Change, End};
use crate::saga::{CommandError, Failure, Resolution, StepState};

/// The state that a function adds to its `Instance`. It is empty for a graph.
///
/// # Invariants
///
/// - `operations` and `Instance::steps` have the same indexes. The step of a wait is never active.
/// - A step or a compensation begins only while `is_verified` is set.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::saga) struct Function {
    pub(in crate::saga) start: Option<Arc<Start>>,
    pub(super) operations: Vec<Planned>,
    /// The number of steps with each name.
    occurrences: BTreeMap<Arc<str>, u64>,
    pub(super) turns: Vec<Arc<Turn>>,
    pub(super) inputs: Vec<Input>,
    pub(in crate::saga) signal_count: usize,
    pub(super) deadline: Option<Instant>,
    /// The index of the pivot, unless it was refused.
    pivot: Option<usize>,
    /// The unfinished steps that a cancellation must await, because they may not be given up.
    pub(super) persistent_count: usize,
    /// The length of `inputs` after the last such step has ended. A cancellation also waits until
    /// the function has seen so many.
    inputs_to_persistent: usize,
    /// Why the saga is to turn back. It stays pending while such a step is unfinished.
    pub(super) cancellation: Option<&'static str>,
    /// The value that the function has returned.
    pub(super) output: Option<Bytes>,

    // The remaining fields belong to this process, and do not follow from the history.
    pub(super) memory: Option<Memory>,
    /// Whether the function in `memory` has matched all recorded turns.
    pub(super) is_verified: bool,
    /// Whether the task of a turn is delivered, and has no result.
    pub(in crate::saga) is_turning: bool,
    pub(super) policies: BTreeMap<usize, Policy>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Planned {
    pub(super) operation: Operation,
    /// The number of earlier steps with this name.
    pub(super) occurrence: u64,
    /// The wall time of its turn.
    pub(super) at: Instant,
    /// Whether the function has dropped the future. Even a success then compensates the step.
    is_dropped: bool,
    /// Whether the step gets no further attempt.
    pub(super) is_given_up: bool,
}

impl Function {
    pub(super) fn seen_inputs(&self) -> usize {
        self.turns.last().map_or(0, |turn| turn.seen_inputs)
    }

    pub(in crate::saga) fn taken_signals(&self) -> usize {
        self.turns.last().map_or(0, |turn| turn.taken_signals)
    }
}

impl Instance {
    pub(super) fn apply_to_function(&mut self, change: &Change) -> Result<(), InvalidChange> {
        match change {
            Change::Turn(turn) => self.apply_turn(turn)?,
            Change::Step { index, end, bytes } => self.end_step(*index, *end, bytes.clone())?,
            Change::Signal(signal) => self.receive(signal),
            Change::Cancelled if self.may_cancel() => self.cancel(CANCELLED),
            Change::Expired if self.may_cancel() => self.cancel(EXPIRED),
            Change::TurnedBack | Change::Resumed(Resolution::Undo) if self.may_turn_back() => {
                self.turn_back();
            }
            Change::Resumed(Resolution::Retry) if self.is_corrupt => self.trust_history(),
            Change::Resumed(resolution) if self.suits_parked_steps(*resolution) => {
                self.resume(*resolution);
            }
            _ => return Err(InvalidChange),
        }

        let is_idle = self.active_count == 0 && self.parked_count == 0 && self.ready.is_empty();
        if self.is_closing() && !self.is_undoing && is_idle {
            self.is_undoing = true;
            self.undo_before(self.steps.len());
        }
        Ok(())
    }

    /// Checks whether an operator may make `change`.
    pub(super) fn function_permits(&self, change: &Change) -> Result<(), CommandError> {
        match change {
            Change::Resumed(Resolution::Abandon) => Ok(()),
            Change::Resumed(Resolution::Undo)
                if self.is_parked() && self.may_turn_back() && !self.is_pivot_succeeding() =>
            {
                Ok(())
            }
            Change::Resumed(Resolution::Retry) if self.is_corrupt => Ok(()),
            Change::Resumed(resolution) if self.suits_parked_steps(*resolution) => Ok(()),
            Change::Resumed(_) => Err(CommandError::NotParked),
            Change::Cancelled if self.may_cancel() => Ok(()),
            _ => Err(CommandError::TooLate),
        }
    }

    /// Returns whether the saga has turned back, or its function has returned.
    pub(in crate::saga) const fn is_closing(&self) -> bool {
        self.reason.is_some() || self.function.output.is_some()
    }

    /// A pivot that has started may have had an effect, which nothing can undo.
    pub(super) const fn may_cancel(&self) -> bool {
        let Function { pivot, cancellation, .. } = &self.function;
        !self.is_closing() && !self.is_corrupt && pivot.is_none() && cancellation.is_none()
    }

    /// Queues the final result of a step as an input of the function.
    pub(super) fn pass_to_function(&mut self, index: usize, end: End, bytes: Bytes) {
        let function = &mut self.function;
        let kind = function.operations[index].operation.kind;
        let step = &mut self.steps[index];
        let is_clean = matches!(end, End::Refused | End::NotRun);
        step.has_effect = kind == OperationKind::Undoable && !is_clean;

        if end == End::Done {
            step.state = StepState::Done;
            step.output = Some(bytes.clone());
            step.last_error = None;
        } else if kind == OperationKind::Pivot {
            // The function may turn back, or try another pivot.
            function.pivot = None;
        }

        function.inputs.push(Input::Step { index, end, bytes });
        if !kind.may_be_given_up() {
            function.persistent_count -= 1;
            function.inputs_to_persistent = function.inputs.len();
        }
    }

    /// Makes the last needed compensation below the index `limit` due.
    pub(super) fn undo_before(&mut self, limit: usize) {
        let needs_undo = |index: &usize| {
            let step = &self.steps[*index];
            // A saga that succeeds keeps only the effects that its function knows of.
            let is_known = step.output.is_some() && !self.function.operations[*index].is_dropped;
            step.has_effect && (self.reason.is_some() || !is_known)
        };
        let next = (0..limit).rfind(needs_undo);
        self.ready.extend(next);
    }

    fn apply_turn(&mut self, turn: &Arc<Turn>) -> Result<(), InvalidChange> {
        let first = self.steps.len();
        let end = first + turn.operations.len();
        let possible_inputs = self.function.seen_inputs()..=self.function.inputs.len();
        if self.is_closing()
            || !possible_inputs.contains(&turn.seen_inputs)
            || turn.taken_signals > self.function.signal_count
            || turn.dropped.iter().chain(&turn.awaited).any(|index| *index >= end)
        {
            return Err(InvalidChange);
        }

        for operation in &turn.operations {
            self.plan(operation, turn.at);
        }
        for &index in &turn.dropped {
            self.drop_step(index);
        }
        self.function.turns.push(Arc::clone(turn));

        match &turn.result {
            Some(Ok(output)) => self.function.output = Some(output.clone()),
            Some(Err(failure)) => self.reason = Some(failure.clone()),
            None => {
                for index in first..end {
                    self.begin_step(index);
                }
            }
        }
        Ok(())
    }

    fn plan(&mut self, operation: &Operation, at: Instant) {
        let function = &mut self.function;
        let mut occurrence = 0;
        if operation.kind.is_step() {
            let count = function.occurrences.entry(Arc::clone(&operation.name)).or_default();
            occurrence = *count;
            *count += 1;
        } else if operation.kind == OperationKind::Deadline {
            function.deadline = operation.until;
        }

        let operation = operation.clone();
        let planned = Planned { operation, occurrence, at, is_dropped: false, is_given_up: false };
        function.operations.push(planned);
        self.steps.push(Step::default());
    }

    fn begin_step(&mut self, index: usize) {
        let Planned { operation, is_dropped, .. } = &self.function.operations[index];
        // A step that is dropped in its own turn never begins.
        if !operation.kind.is_step() || *is_dropped {
            return;
        }

        if !operation.kind.may_be_given_up() {
            self.function.persistent_count += 1;
        }
        if operation.kind == OperationKind::Pivot {
            self.function.pivot = Some(index);
        }
        self.ready.push(index);
    }

    fn drop_step(&mut self, index: usize) {
        let planned = &mut self.function.operations[index];
        planned.is_dropped = true;
        planned.is_given_up = planned.operation.kind.may_be_given_up();
    }

    fn receive(&mut self, signal: &Arc<Signal>) {
        self.function.signal_count += 1;
        self.function.inputs.push(Input::Signal(Arc::clone(signal)));
    }

    fn cancel(&mut self, message: &'static str) {
        let function = &mut self.function;
        function.cancellation = Some(message);

        // Defer while a step without a compensation, such as a payment, may be the last one. The
        // function then returns `Ok`, which beats the cancellation.
        let has_seen_results = function.inputs_to_persistent <= function.seen_inputs();
        if function.persistent_count == 0 && has_seen_results {
            self.turn_back();
        }
    }

    /// Gives up all steps, also the parked ones. The function does not continue.
    fn turn_back(&mut self) {
        if self.is_corrupt {
            self.trust_history();
        }

        let message = self.function.cancellation.unwrap_or(CANCELLED);
        self.reason.get_or_insert_with(|| message.into());
        self.parked_count = 0;
        for (step, planned) in self.steps.iter_mut().zip(&mut self.function.operations) {
            step.is_parked = false;
            planned.is_given_up = true;
        }
    }

    fn may_turn_back(&self) -> bool {
        let is_done = |pivot: usize| self.steps[pivot].state == StepState::Done;
        !self.is_undoing && !self.function.pivot.is_some_and(is_done)
    }

    /// Returns whether the pivot still runs, or has succeeded with an output that is lost.
    fn is_pivot_succeeding(&self) -> bool {
        let Some(pivot) = self.function.pivot.map(|index| &self.steps[index]) else { return false };
        let has_succeeded = pivot.last_error.as_deref().is_some_and(Failure::has_succeeded);
        has_succeeded || (pivot.is_active && !self.is_corrupt)
    }

    fn suits_parked_steps(&self, resolution: Resolution) -> bool {
        if self.parked_count == 0 || self.is_corrupt {
            return false;
        }
        let mut steps = self.steps.iter().zip(&self.function.operations);
        match resolution {
            Resolution::Retry => true,
            Resolution::Skip => self.is_undoing,
            Resolution::Forward if self.is_undoing => false,
            Resolution::Forward => {
                !steps.any(|(step, planned)| step.is_parked && planned.operation.has_output)
            }
            Resolution::Undo | Resolution::Abandon => false,
        }
    }
}
