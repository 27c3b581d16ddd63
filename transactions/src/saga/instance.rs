//! One open saga. Its state follows from its changes, which are its records, so the running
//! executor and recovery share all rules.

mod function;
mod turns;

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{Instant, WriteId};

use self::function::Function;
use super::definition::{Graph, Kind, Vertex, hash};
use super::flow::{CANCELLED, CRASHED, Cause, Halt, OperationKind, Start, TURN};
use super::record::{Change, End, Finished};
use super::{CommandError, Failure, Outcome, Resolution, SagaId, StepState, Task};

/// An open saga.
///
/// # Invariants
///
/// - `active_count` is the number of active steps, and `parked_count` that of the steps that
///   wait for an operator.
/// - Undos begin when the saga has turned back and no step is active.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Instance {
    pub(super) number: u64,
    /// The definition. It has only a name and a hash if the executor lacks it.
    pub(super) graph: Arc<Graph>,
    pub(super) history: Vec<Change>,
    /// The length of the payloads in `history`.
    pub(super) history_bytes: usize,
    pub(super) steps: Vec<Step>,
    pub(super) function: Function,
    pub(super) halt: Option<Halt>,
    input: Bytes,
    /// The hash by which a repeated start is told from another saga with the same id.
    pub(super) fingerprint: u128,
    /// Why the saga has turned back. `None` while it goes forward.
    pub(super) reason: Option<Bytes>,
    is_undoing: bool,
    is_abandoned: bool,
    /// Whether the history may be wrong. No step runs then, until an operator has decided.
    pub(super) is_corrupt: bool,
    pub(super) active_count: usize,
    parked_count: usize,
    /// The last write that has parked a step.
    pub(super) parked_write: WriteId,
    /// The number of changes that an executor has passed to its log.
    pub(super) written: usize,
    /// The steps whose attempts were due while an executor could begin none.
    pub(super) held_back: Vec<usize>,
    /// The steps that the current change has made due.
    ready: Vec<usize>,
}

/// One step of an open saga. Once the undos begin, the flags and counts are those of its undo.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Step {
    pub(super) state: StepState,
    /// Whether an attempt runs, or waits for a write or for the end of a pause.
    pub(super) is_active: bool,
    /// Whether an attempt is delivered, and has no result.
    pub(super) is_running: bool,
    /// Whether the step or its undo waits for an operator.
    pub(super) is_parked: bool,
    output: Option<Bytes>,
    /// Whether the step must be undone if the saga turns back.
    has_effect: bool,
    /// The number of steps, or later of undos, that must end before this one starts.
    blockers: usize,
    /// The attempts in this generation of the executor.
    pub(super) attempts: u32,
    /// Whether the step may have run before this executor started.
    pub(super) is_restored: bool,
    /// Boxed, because few steps have one.
    pub(super) last_error: Option<Box<Failure>>,
}

/// The error for a change that no executor makes in this state. Only a corrupt log has one.
#[derive(Debug)]
pub(super) struct InvalidChange;

impl Instance {
    pub(super) fn new(number: u64, graph: Arc<Graph>) -> Self {
        let new_step = |vertex: &Vertex| Step { blockers: vertex.after.len(), ..Step::default() };
        let steps = graph.steps.iter().map(new_step).collect();
        Self { number, graph, steps, ..Self::default() }
    }

    /// Applies a change, and returns the steps whose next attempt is due because of it.
    pub(super) fn apply(&mut self, change: Change) -> Result<Vec<usize>, InvalidChange> {
        match &change {
            // The saga begins with the steps that come after no other step.
            Change::Started { name, input, .. } if self.history.is_empty() => {
                self.fingerprint = hash(&[name.as_bytes(), input]);
                self.input = input.clone();
                if self.graph.is_function {
                    let start = Start::decode(input.clone()).map_err(|_| InvalidChange)?;
                    self.function.start = Some(Arc::new(start));
                }
                self.ready
                    .extend((0..self.steps.len()).filter(|index| self.steps[*index].blockers == 0));
            }
            // These two changes need no definition.
            Change::Resumed(Resolution::Abandon) => self.is_abandoned = true,
            Change::Corrupt => self.is_corrupt = true,
            _ if self.graph.is_function => self.apply_to_function(&change)?,
            // Without its definition, a saga only keeps its changes.
            _ if self.steps.is_empty() => {}
            Change::Step { index, end, bytes } => self.end_step(*index, *end, bytes.clone())?,
            // All other changes are commands, which must be permitted in this state.
            _ if self.permits(&change).is_err() => return Err(InvalidChange),
            Change::Resumed(Resolution::Undo) => self.undo_all(),
            Change::Resumed(_) if self.is_corrupt => self.trust_history(),
            Change::Resumed(resolution) => self.resume(*resolution),
            // `permits` has refused all other changes but a cancellation.
            _ => self.reason = Some(CANCELLED.into()),
        }
        // A saga that has turned back begins its undos when its last step has ended.
        let is_idle = self.active_count == 0 && self.ready.is_empty();
        if self.reason.is_some() && !self.is_undoing && is_idle && !self.graph.is_function {
            self.begin_undo();
        }
        for index in &self.ready {
            let step = &mut self.steps[*index];
            if !self.is_undoing {
                step.state = StepState::Started;
            }
            step.is_active = true;
            step.attempts = 0;
        }
        self.active_count += self.ready.len();
        self.history_bytes += change.bytes();
        self.history.push(change);
        Ok(std::mem::take(&mut self.ready))
    }

    /// Checks whether an operator may make `change`.
    pub(super) fn permits(&self, change: &Change) -> Result<(), CommandError> {
        if self.graph.is_function {
            return self.function_permits(change);
        }

        let pivot = self.graph.pivot.map(|pivot| self.steps[pivot].state);
        // A pivot that has started may have had an effect, which nothing can undo.
        let may_turn_back = self.reason.is_none()
            && !self.is_corrupt
            && pivot.is_none_or(|state| state == StepState::Waiting);
        match change {
            // Abandoning is the only command that works without the definition.
            Change::Resumed(Resolution::Abandon) if self.is_parked() => Ok(()),
            _ if self.steps.is_empty() => Err(CommandError::NoDefinition),
            Change::Resumed(resolution) if self.is_stuck() && self.suits(*resolution) => Ok(()),
            Change::Resumed(_) => Err(CommandError::NotParked),
            Change::Cancelled if may_turn_back => Ok(()),
            _ => Err(CommandError::TooLate),
        }
    }

    /// Returns whether `resolution` settles the failure for which the saga is parked.
    fn suits(&self, resolution: Resolution) -> bool {
        let pivot = self.graph.pivot.map(|pivot| &self.steps[pivot]);
        match resolution {
            Resolution::Retry | Resolution::Abandon => true,
            Resolution::Skip => self.is_undoing && !self.is_corrupt,
            Resolution::Forward => !self.is_undoing && !self.is_corrupt,
            // A saga can turn back only if its pivot is not done.
            Resolution::Undo if self.is_corrupt => {
                pivot.is_none_or(|pivot| pivot.state != StepState::Done)
            }
            Resolution::Undo => pivot.is_some_and(|pivot| pivot.is_parked),
        }
    }

    pub(super) fn is_parked(&self) -> bool {
        self.is_stuck() || self.halt.is_some()
    }

    /// Returns whether the history shows the saga as parked.
    fn is_stuck(&self) -> bool {
        let lacks_definition = self.steps.is_empty() && !self.graph.is_function;
        self.parked_count > 0 || self.is_corrupt || lacks_definition
    }

    /// Returns why the saga is parked.
    pub(super) fn cause(&self) -> Option<Cause> {
        let is_parked_for = |failure| {
            self.steps.iter().any(|it| it.is_parked && it.last_error.as_deref() == Some(failure))
        };
        match &self.halt {
            Some(halt) => Some(halt.cause),
            None if !self.is_stuck() => None,
            None if self.is_corrupt || self.parked_count == 0 => Some(Cause::Corrupt),
            None if is_parked_for(&Failure::Crashed) => Some(Cause::Crashes),
            None if is_parked_for(&Failure::TooLarge) => Some(Cause::TooLarge),
            None => Some(Cause::Step),
        }
    }

    pub(super) fn name(&self, index: usize) -> &str {
        match self.function.operations.get(index) {
            Some(planned) => &planned.operation.name,
            None => &self.graph.steps[index].name,
        }
    }

    /// Returns the kind by whose rules the attempts of a step are repeated.
    pub(super) fn kind(&self, index: usize) -> Kind {
        match self.function.operations.get(index).map(|planned| planned.operation.kind) {
            None => self.graph.steps[index].kind,
            Some(OperationKind::Persistent | OperationKind::Pivot) => Kind::Pivot,
            Some(OperationKind::Retryable) => Kind::Retryable,
            Some(_) => Kind::Undoable,
        }
    }

    /// Returns the active steps that `cancel` cannot end: the pivot, retryable steps and undos.
    pub(super) fn parkable(&self) -> Vec<usize> {
        let mut parkable = Vec::new();
        if self.is_corrupt {
            return parkable;
        }
        for (index, step) in self.steps.iter().enumerate() {
            let must_succeed = self.is_undoing || self.kind(index) != Kind::Undoable;
            if step.is_active && must_succeed {
                parkable.push(index);
            }
        }
        parkable
    }

    /// Returns the name of the first of `steps` that waits for an operator.
    pub(super) fn parked_name(&self, steps: impl IntoIterator<Item = usize>) -> Option<String> {
        let index = steps.into_iter().find(|index| self.steps[*index].is_parked)?;
        Some(self.name(index).to_owned())
    }

    /// Returns whether the step `index` has no result, and gets no further attempt.
    pub(super) fn is_stopped(&self, index: usize) -> bool {
        let is_given_up = match self.function.operations.get(index) {
            Some(planned) => planned.is_given_up,
            None => self.reason.is_some(),
        };
        is_given_up && self.steps[index].state == StepState::Started
    }

    /// Returns the present attempt of a step or of its undo.
    pub(super) fn task(&self, id: SagaId, index: usize) -> Task {
        if self.graph.is_function {
            return self.function_task(id, index);
        }

        // The task gets the outputs of the steps directly before it. An undo also gets its own.
        let mut outputs = Vec::new();
        for &source in self.graph.steps[index].after.iter().chain([&index]) {
            if let Some(output) = &self.steps[source].output {
                outputs.push((source, output.clone()));
            }
        }
        Task {
            id,
            number: self.number,
            graph: Arc::clone(&self.graph),
            index,
            is_undo: self.is_undoing,
            attempt: self.steps[index].attempts,
            input: self.input.clone(),
            outputs,
            salt: None,
            assignment: None,
        }
    }

    /// Returns whether `task` is the running attempt of its step.
    pub(super) fn is_running(&self, task: &Task) -> bool {
        if task.index == TURN {
            return self.function.is_turning && self.number == task.number;
        }
        let Some(step) = self.steps.get(task.index) else { return false };
        step.is_running
            && step.attempts == task.attempt
            && self.number == task.number
            && self.is_undoing == task.is_undo
    }

    /// Returns what is kept of the saga, if nothing is left to do.
    pub(super) fn finished(&self, at: Instant) -> Option<Finished> {
        let outcome = match &self.reason {
            _ if self.is_abandoned => Outcome::Parked,
            _ if self.active_count > 0 || self.is_stuck() => return None,
            Some(reason) => Outcome::Undone(reason.clone()),
            None if self.graph.is_function => Outcome::Done(self.function.output.clone()?),
            None => Outcome::Done(self.steps.last()?.output.clone().unwrap_or_default()),
        };
        let states = self.steps.iter().map(|step| step.state).collect();
        Some(Finished { hash: self.graph.hash, fingerprint: self.fingerprint, at, states, outcome })
    }

    /// Applies the end of a step or of an undo.
    fn end_step(&mut self, index: usize, end: End, bytes: Bytes) -> Result<(), InvalidChange> {
        if !self.steps.get(index).is_some_and(|step| step.is_active) {
            return Err(InvalidChange);
        }
        let kind = self.kind(index);
        let step = &mut self.steps[index];
        step.is_active = false;
        step.is_running = false;
        // The cases below replace this state unless the task has failed.
        step.state = if self.is_undoing { StepState::UndoFailed } else { StepState::Failed };
        step.note_end(end, &bytes);
        self.active_count -= 1;
        let is_stuck = kind != Kind::Undoable && matches!(end, End::TooLarge | End::Parked);
        match (end, kind) {
            // An undo has succeeded, which may unblock the undos of earlier steps.
            (End::Done, _) if self.is_undoing => self.succeed(index, StepState::Undone),
            // A step has succeeded, which may unblock later steps.
            (End::Done, _) if self.graph.is_function => self.pass_to_function(index, end, bytes),
            (End::Done, _) => {
                step.output = Some(bytes);
                step.has_effect = kind == Kind::Undoable;
                self.succeed(index, StepState::Done);
            }
            // The saga can go neither forward nor back, so it waits for an operator.
            _ if self.is_undoing || kind == Kind::Retryable || is_stuck => {
                step.is_parked = true;
                self.parked_count += 1;
            }
            // A function decides itself whether a failure ends its saga.
            _ if self.graph.is_function => self.pass_to_function(index, end, bytes),
            // The saga turns back. An earlier attempt of the refused step may have had an effect.
            (End::Refused | End::RefusedLate, _) => {
                step.has_effect = end == End::RefusedLate && kind == Kind::Undoable;
                self.reason.get_or_insert(bytes);
            }
            // The saga turns back, and the effect of this step is unknown.
            (End::Exhausted, Kind::Undoable) => {
                step.has_effect = true;
                let name = &self.graph.steps[index].name;
                self.reason.get_or_insert_with(|| format!("no attempt is left for {name}").into());
            }
            // The saga has turned back before the first attempt of this step.
            (End::NotRun, _) if self.reason.is_some() => step.state = StepState::Waiting,
            _ => return Err(InvalidChange),
        }
        Ok(())
    }

    /// Makes each undo wait for those of the steps after it. A step has started only if all steps
    /// before it are done, so direct edges are enough.
    fn begin_undo(&mut self) {
        self.is_undoing = true;
        for (index, vertex) in self.graph.steps.iter().enumerate() {
            let blockers = vertex.before.iter().filter(|it| self.steps[**it].has_effect).count();
            self.steps[index].blockers = blockers;
            if self.steps[index].has_effect && blockers == 0 {
                self.ready.push(index);
            }
        }
    }

    /// Ends the step `index` or its undo in `state`, and unblocks the steps that wait for it.
    fn succeed(&mut self, index: usize, state: StepState) {
        self.steps[index].state = state;
        self.steps[index].last_error = None;
        if self.graph.is_function {
            return self.undo_before(index);
        }
        if self.reason.is_some() && !self.is_undoing {
            // The saga has turned back, and awaits its running steps.
            return;
        }
        let Vertex { after, before, .. } = &self.graph.steps[index];
        // Undos follow the edges backward.
        let unblocked = if self.is_undoing { after } else { before };
        for &next in unblocked {
            self.steps[next].blockers -= 1;
            if self.steps[next].blockers == 0 {
                self.ready.push(next);
            }
        }
    }

    /// Applies `Retry`, `Skip` or `Forward` to each parked step.
    fn resume(&mut self, resolution: Resolution) {
        self.parked_count = 0;
        for index in 0..self.steps.len() {
            let step = &mut self.steps[index];
            if !step.is_parked {
                continue;
            }
            step.is_parked = false;
            // Back to the state before the undo or the retry: a step with an output was done.
            step.state = if step.output.is_some() { StepState::Done } else { StepState::Failed };
            match resolution {
                Resolution::Skip => self.succeed(index, StepState::Skipped),
                Resolution::Forward if self.graph.is_function => {
                    self.pass_to_function(index, End::Done, Bytes::new());
                }
                Resolution::Forward => self.succeed(index, StepState::Done),
                _ => self.ready.push(index),
            }
        }
    }

    /// Turns the saga back, and undoes each undoable step, whether it is known to have run or not.
    fn undo_all(&mut self) {
        for (step, vertex) in self.steps.iter_mut().zip(&self.graph.steps) {
            step.has_effect = vertex.kind == Kind::Undoable;
            step.is_active = false;
            step.is_parked = false;
            if step.state == StepState::Started {
                step.state = StepState::Failed;
            }
        }
        self.active_count = 0;
        self.parked_count = 0;
        self.is_corrupt = false;
        self.reason.get_or_insert_with(|| CANCELLED.into());
        self.begin_undo();
    }

    /// Continues a corrupt saga from the changes that it has.
    fn trust_history(&mut self) {
        self.is_corrupt = false;
        self.active_count = 0;
        self.ready.extend((0..self.steps.len()).filter(|index| self.steps[*index].is_active));
        self.resume(Resolution::Retry);
    }
}

impl Step {
    /// Keeps the error that `end` stands for. A running executor may know a more exact one.
    fn note_end(&mut self, end: End, bytes: &Bytes) {
        let failure = match end {
            End::Refused | End::RefusedLate => Failure::Refused(bytes.clone()),
            End::TooLarge => Failure::TooLarge,
            End::Parked if bytes == CRASHED => Failure::Crashed,
            End::Exhausted | End::Parked if !bytes.is_empty() => {
                Failure::Error(String::from_utf8_lossy(bytes).into())
            }
            End::Exhausted if self.last_error.is_none() => Failure::Unknown,
            End::Exhausted | End::Done | End::NotRun | End::Parked => return,
        };
        self.last_error = Some(Box::new(failure));
    }
}
