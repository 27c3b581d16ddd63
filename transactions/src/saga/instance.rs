//! The state machine of a single saga: which steps may run, and when to compensate or park.
//!
//! The state follows from a list of `Change`s, each of which is one log record. The running
//! executor and recovery both pass these to `Instance::apply`, so they cannot disagree.
//!
//! A saga *turns back* when it gives up and must compensate its steps. (As in the public API, names
//! say `undo` for a compensation.) It cannot turn back after its *pivot* step has succeeded. A saga
//! that can go neither way is *parked* until an operator passes a `Resolution`.
//!
//! This file has the rules for a fixed *graph* of steps. The submodules add those for a workflow
//! *function*, which reveals its steps as it runs.

mod function;
mod turns;

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{Instant, WriteId};

use self::function::Function;
use super::definition::{Graph, Kind, Vertex, hash};
use super::flow::{CANCELLED, CRASHED, Cause, Halt, OperationKind, Start, TURN};
use super::record::{Change, End, Finished};
use super::{CommandError, Config, Failure, Outcome, Resolution, SagaId, StepState, Task};

/// A saga that has started and not finished.
///
/// # Invariants
///
/// - `active_count` counts the steps with `is_active`, and `parked_count` those with `is_parked`.
/// - Compensation begins only when the saga has turned back and no step is active.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Instance {
    /// The serial number, which distinguishes this saga from an earlier one with the same id.
    pub(super) number: u64,
    /// The definition. If it is no longer configured, this is a placeholder without steps.
    pub(super) graph: Arc<Graph>,
    /// All changes that have been applied, oldest first.
    pub(super) history: Vec<Change>,
    /// The length of the payloads in `history`.
    pub(super) history_bytes: usize,
    pub(super) steps: Vec<Step>,
    /// The state of the workflow function. Unused for a graph.
    pub(super) function: Function,
    /// A fault that parks the whole saga. It is not logged, so deploying a fix clears it.
    pub(super) halt: Option<Halt>,
    input: Bytes,
    /// The hash of the name and the input, which a retried start must match.
    pub(super) fingerprint: u128,
    /// Why the saga has turned back. `None` while it goes forward.
    pub(super) reason: Option<Bytes>,
    /// Whether compensation has begun.
    is_undoing: bool,
    /// Whether an operator has ended the saga as it is.
    is_abandoned: bool,
    /// Whether the history may be wrong. If so, no step runs until an operator resolves it.
    pub(super) is_corrupt: bool,
    pub(super) active_count: usize,
    parked_count: usize,
    /// The saga is reported as parked only once this write is durable.
    pub(super) parked_write: WriteId,
    /// How many changes of `history` have been passed to the log.
    pub(super) written: usize,
    /// Steps that are due but must wait, for example until the function has been replayed.
    pub(super) held_back: Vec<usize>,
    /// Collects the result of `apply`: the steps that the current change has unblocked.
    ready: Vec<usize>,
}

/// One step of an open saga. During compensation, the flags and counters describe the compensation
/// of the step instead.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Step {
    pub(super) state: StepState,
    /// Whether the step is in progress: running, waiting for a write, or backing off.
    pub(super) is_active: bool,
    /// Whether the driver has been given an attempt, and has not reported its result yet.
    pub(super) is_running: bool,
    /// Whether the step waits for an operator.
    pub(super) is_parked: bool,
    output: Option<Bytes>,
    /// Whether the step may have had an effect that must be compensated if the saga turns back.
    has_effect: bool,
    /// How many other steps must succeed before this one starts.
    blockers: usize,
    /// The number of attempts that have failed or are running.
    pub(super) attempts: u32,
    /// The part of `attempts` from before this executor started.
    pub(super) restored_attempts: u32,
    /// The part of `attempts` that has timed out.
    pub(super) timeouts: u32,
    /// Whether the step may have run before this executor started.
    pub(super) is_restored: bool,
    /// Boxed, because few steps have one.
    pub(super) last_error: Option<Box<Failure>>,
}

/// A change is impossible in the current state, which means that the log is corrupt.
#[derive(Debug)]
pub(super) struct InvalidChange;

impl Instance {
    pub(super) fn new(number: u64, graph: Arc<Graph>) -> Self {
        let new_step = |vertex: &Vertex| Step { blockers: vertex.after.len(), ..Step::default() };
        let steps = graph.steps.iter().map(new_step).collect();
        Self { number, graph, steps, ..Self::default() }
    }

    /// Applies a change, and returns the steps that are ready to run as a result.
    pub(super) fn apply(&mut self, change: Change) -> Result<Vec<usize>, InvalidChange> {
        match &change {
            // The saga begins with the steps that have no dependencies.
            Change::Started { name, input, .. } if self.history.is_empty() => {
                self.fingerprint = hash(&[name.as_bytes(), input]);
                self.input = input.clone();
                if self.graph.is_function {
                    let start = Start::decode(input.clone()).map_err(|_| InvalidChange)?;
                    self.function.start = Some(Arc::new(start));
                }
                for (index, step) in self.steps.iter().enumerate() {
                    if step.blockers == 0 {
                        self.ready.push(index);
                    }
                }
            }
            // These two changes need no definition.
            Change::Resumed(Resolution::Abandon) => self.is_abandoned = true,
            Change::Corrupt => self.is_corrupt = true,
            // Functions have their own rules. The remaining arms are for graphs.
            _ if self.graph.is_function => self.apply_to_function(&change)?,
            // The definition is missing. Keep the change in the history until it is back.
            _ if self.steps.is_empty() => {}
            Change::Step { index, end, bytes } => self.end_step(*index, *end, bytes.clone())?,
            // The remaining changes are an operator's commands, which must be valid in this state.
            _ if self.permits(&change).is_err() => return Err(InvalidChange),
            Change::Resumed(Resolution::Undo) => self.undo_all(),
            Change::Resumed(_) if self.is_corrupt => self.trust_history(),
            Change::Resumed(resolution) => self.resume(*resolution),
            // The only other change that `permits` accepts is a cancellation.
            _ => self.reason = Some(CANCELLED.into()),
        }

        // A saga that has turned back begins to compensate once its last active step has ended.
        let is_idle = self.active_count == 0 && self.ready.is_empty();
        if self.reason.is_some() && !self.is_undoing && is_idle && !self.graph.is_function {
            self.begin_undo();
        }

        // Activate the steps that this change has unblocked.
        for index in &self.ready {
            let step = &mut self.steps[*index];
            if !self.is_undoing {
                step.state = StepState::Started;
            }
            step.is_active = true;
            step.attempts = 0;
            step.restored_attempts = 0;
            step.timeouts = 0;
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
        // Once the pivot has started, it may have had an effect that cannot be compensated.
        let may_turn_back = self.reason.is_none()
            && !self.is_corrupt
            && pivot.is_none_or(|state| state == StepState::Waiting);

        match change {
            // Abandoning is the only command that works without the definition.
            Change::Resumed(Resolution::Abandon) if self.is_parked() => Ok(()),
            _ if self.steps.is_empty() => Err(CommandError::NoDefinition),
            Change::Resumed(resolution)
                if self.is_stuck() && self.can_resolve_with(*resolution) =>
            {
                Ok(())
            }
            Change::Resumed(_) => Err(CommandError::NotParked),
            Change::Cancelled if may_turn_back => Ok(()),
            _ => Err(CommandError::TooLate),
        }
    }

    /// Returns whether `resolution` applies to the failure that parked the saga.
    fn can_resolve_with(&self, resolution: Resolution) -> bool {
        let pivot = self.graph.pivot.map(|pivot| &self.steps[pivot]);
        match resolution {
            Resolution::Retry | Resolution::Abandon => true,
            // `Skip` passes over a failed compensation, and `Forward` over a failed step.
            Resolution::Skip => self.is_undoing && !self.is_corrupt,
            Resolution::Forward => !self.is_undoing && !self.is_corrupt,
            // A saga can turn back only if its pivot is not done.
            Resolution::Undo if self.is_corrupt => {
                pivot.is_none_or(|pivot| pivot.state != StepState::Done)
            }
            Resolution::Undo => pivot.is_some_and(|pivot| pivot.is_parked),
        }
    }

    /// Returns whether the saga waits for an operator, for any reason.
    pub(super) fn is_parked(&self) -> bool {
        self.is_stuck() || self.halt.is_some()
    }

    /// Returns whether the saga is parked for a reason other than `halt`.
    fn is_stuck(&self) -> bool {
        let lacks_definition = self.steps.is_empty() && !self.graph.is_function;
        self.parked_count > 0 || self.is_corrupt || lacks_definition
    }

    /// Returns why the saga is parked.
    pub(super) fn cause(&self) -> Option<Cause> {
        let is_parked_for = |failure| {
            self.steps
                .iter()
                .any(|step| step.is_parked && step.last_error.as_deref() == Some(failure))
        };
        match &self.halt {
            Some(halt) => Some(halt.cause),
            None if !self.is_stuck() => None,
            // Without a parked step, the definition is missing, which counts as corruption.
            None if self.is_corrupt || self.parked_count == 0 => Some(Cause::Corrupt),
            None if is_parked_for(&Failure::Crashed) => Some(Cause::Crashes),
            None if is_parked_for(&Failure::TooLarge) => Some(Cause::TooLarge),
            None => Some(Cause::Step),
        }
    }

    /// Returns the name of the step `index`.
    pub(super) fn name(&self, index: usize) -> &str {
        match self.function.operations.get(index) {
            Some(planned) => &planned.operation.name,
            None => &self.graph.steps[index].name,
        }
    }

    /// Returns the kind of a step, which decides how it is retried. The steps of a function map to
    /// the kind of graph step that behaves the same way.
    pub(super) fn kind(&self, index: usize) -> Kind {
        match self.function.operations.get(index).map(|planned| planned.operation.kind) {
            None => self.graph.steps[index].kind,
            Some(OperationKind::Persistent | OperationKind::Pivot) => Kind::Pivot,
            Some(OperationKind::Retryable) => Kind::Retryable,
            Some(_) => Kind::Undoable,
        }
    }

    /// Returns the active steps that an operator may park. These are the ones that `cancel` cannot
    /// end: the pivot, retryable steps and compensations.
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

    /// Returns whether the saga has given up on the step `index` before it had a result.
    pub(super) fn is_stopped(&self, index: usize) -> bool {
        let is_given_up = match self.function.operations.get(index) {
            Some(planned) => planned.is_given_up,
            None => self.reason.is_some(),
        };
        is_given_up && self.steps[index].state == StepState::Started
    }

    /// Returns the task for the current attempt of a step or of its compensation.
    pub(super) fn task(&self, config: &Config, id: SagaId, index: usize) -> Task {
        if self.graph.is_function {
            return self.function_task(config, id, index);
        }

        // A step gets the outputs of its direct dependencies. A compensation also gets the output
        // of the step that it compensates.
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
            timeout: self.timeout(config, index),
            input: self.input.clone(),
            outputs,
            salt: None,
            assignment: None,
        }
    }

    /// Returns whether `task` is the running attempt of its step.
    pub(super) fn is_running(&self, task: &Task) -> bool {
        // The index `TURN` marks a task that runs the workflow function itself, not a step.
        if task.index == TURN {
            return self.function.is_turning && self.number == task.number;
        }
        let Some(step) = self.steps.get(task.index) else { return false };
        step.is_running
            && step.attempts == task.attempt
            && self.number == task.number
            && self.is_undoing == task.is_undo
    }

    /// Returns the outcome and the final step states, or `None` if the saga has not finished.
    pub(super) fn finished(&self, at: Instant) -> Option<Finished> {
        let outcome = match &self.reason {
            // An abandoned saga is neither completed nor compensated, so its outcome stays
            // `Parked`.
            _ if self.is_abandoned => Outcome::Parked,
            _ if self.active_count > 0 || self.is_stuck() => return None,
            Some(reason) => Outcome::Undone(reason.clone()),
            // A function is done once it has returned. A graph returns the output of its last step.
            None if self.graph.is_function => Outcome::Done(self.function.output.clone()?),
            None => Outcome::Done(self.steps.last()?.output.clone().unwrap_or_default()),
        };

        let states = self.steps.iter().map(|step| step.state).collect();
        Some(Finished { hash: self.graph.hash, fingerprint: self.fingerprint, at, states, outcome })
    }

    /// Applies the final result of a step or compensation. `bytes` is its output or error message.
    fn end_step(&mut self, index: usize, end: End, bytes: Bytes) -> Result<(), InvalidChange> {
        if !self.steps.get(index).is_some_and(|step| step.is_active) {
            return Err(InvalidChange);
        }

        let kind = self.kind(index);
        let step = &mut self.steps[index];
        step.is_active = false;
        step.is_running = false;
        // Assume failure. The match below overwrites this state in the other cases.
        step.state = if self.is_undoing { StepState::UndoFailed } else { StepState::Failed };
        step.record_failure(end, &bytes);
        self.active_count -= 1;

        // Only an undoable step can be given up when it may have had an effect.
        let cannot_give_up = kind != Kind::Undoable && matches!(end, End::TooLarge | End::Parked);
        match (end, kind) {
            // A compensation has succeeded, which may unblock those of earlier steps.
            (End::Done, _) if self.is_undoing => self.succeed(index, StepState::Undone),
            // A step has succeeded, which may unblock later steps.
            (End::Done, _) if self.graph.is_function => self.pass_to_function(index, end, bytes),
            (End::Done, _) => {
                step.output = Some(bytes);
                step.has_effect = kind == Kind::Undoable;
                self.succeed(index, StepState::Done);
            }
            // The saga can go neither forward nor back, so it waits for an operator.
            _ if self.is_undoing || kind == Kind::Retryable || cannot_give_up => {
                step.is_parked = true;
                self.parked_count += 1;
            }
            // A function may catch the failure, so the saga does not turn back yet.
            _ if self.graph.is_function => self.pass_to_function(index, end, bytes),
            // The service refused, so the saga turns back. `RefusedLate` means that an earlier
            // attempt may have had an effect, which must be compensated.
            (End::Refused | End::RefusedLate, _) => {
                step.has_effect = end == End::RefusedLate && kind == Kind::Undoable;
                self.reason.get_or_insert(bytes);
            }
            // No attempt is left and the effect is unknown, so turn back and compensate this step.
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

    /// Begins compensation, in reverse order: a step is compensated after the steps that depend on
    /// it.
    ///
    /// Counting direct dependents is enough. If an indirect dependent has started, then the steps
    /// in between have succeeded and are compensated too.
    fn begin_undo(&mut self) {
        self.is_undoing = true;
        for (index, vertex) in self.graph.steps.iter().enumerate() {
            // `before` lists the steps that this one comes before, that is, its dependents.
            let blockers =
                vertex.before.iter().filter(|next| self.steps[**next].has_effect).count();
            self.steps[index].blockers = blockers;
            if self.steps[index].has_effect && blockers == 0 {
                self.ready.push(index);
            }
        }
    }

    /// Completes the step `index` or its compensation, and unblocks the steps that wait for it.
    fn succeed(&mut self, index: usize, state: StepState) {
        self.steps[index].state = state;
        self.steps[index].last_error = None;
        if self.graph.is_function {
            return self.undo_before(index);
        }
        if self.reason.is_some() && !self.is_undoing {
            // The saga has turned back, so no further step may start.
            return;
        }

        // Compensation follows the edges of the graph backward.
        let Vertex { after: dependencies, before: dependents, .. } = &self.graph.steps[index];
        let unblocked = if self.is_undoing { dependencies } else { dependents };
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

            // Restore the state from before the compensation failed: an output means it was done.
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

    /// Turns the saga back and compensates every undoable step, even those not known to have run.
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

    /// Accepts a possibly corrupt history as it is, and reruns its active and parked steps.
    fn trust_history(&mut self) {
        self.is_corrupt = false;
        // `apply` counts the ready steps as active again.
        self.active_count = 0;
        self.ready.extend((0..self.steps.len()).filter(|index| self.steps[*index].is_active));
        self.resume(Resolution::Retry);
    }
}

impl Step {
    /// Derives `last_error` from a logged result, so that the error survives a restart.
    fn record_failure(&mut self, end: End, bytes: &Bytes) {
        let failure = match end {
            End::Refused | End::RefusedLate => Failure::Refused(bytes.clone()),
            End::TooLarge if bytes.is_empty() => Failure::TooLarge,
            End::TooLarge => Failure::Unstorable(String::from_utf8_lossy(bytes).into()),
            End::Parked if bytes == CRASHED => Failure::Crashed,
            End::Exhausted | End::Parked if !bytes.is_empty() => {
                Failure::Error(String::from_utf8_lossy(bytes).into())
            }
            End::Exhausted if self.last_error.is_none() => Failure::Unknown,
            // The record has no details, so keep the last attempt's error, if any.
            End::Exhausted | End::Done | End::NotRun | End::Parked => return,
        };
        self.last_error = Some(Box::new(failure));
    }
}
