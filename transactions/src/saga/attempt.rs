//! Begins the attempts of steps and undos, and decides what follows from their results.

use bytes::Bytes;
use quorate_core::Instant;

use super::definition::Kind;
use super::record::{Change, End};
use super::{CommandError, Delivery, Executor, Failure, StepId, Task};
use crate::retry::pause;

impl Executor {
    /// Handles the result of `task`.
    pub(super) fn end_attempt(
        &mut self,
        now: Instant,
        task: &Task,
        result: Result<Bytes, Failure>,
    ) -> Result<(), CommandError> {
        self.advance(now);
        let saga = self.open.get(&task.id).ok_or(CommandError::NotOpen)?;
        if !saga.is_running(task) {
            return Err(CommandError::TooLate);
        }
        let index = task.index;
        let has_undo = saga.graph.steps[index].kind == Kind::Undoable;
        // A refusal proves that the step has had no effect only if no attempt came before.
        let is_first = task.attempt == 1 && !saga.steps[index].is_restored;
        let max_bytes = self.config.max_output_bytes;
        match result {
            // An undo has succeeded. No step needs its output.
            Ok(_) if task.is_undo => self.end_step(task.id, index, End::Done),
            // A step has succeeded, and its output fits into a record.
            Ok(bytes) if bytes.len() <= max_bytes => {
                self.change(task.id, Change::Step { index, end: End::Done, bytes });
            }
            // The output is too long. After its last attempt, the step is undone.
            Ok(_) if has_undo => self.fail_attempt(task, Failure::TooLarge),
            // A step without an undo would be repeated without end, so its saga is parked.
            Ok(_) => self.end_step(task.id, index, End::TooLarge),
            // An undo must succeed in the end, so its refusal is only a failed attempt.
            Err(Failure::Refused(message)) if task.is_undo => {
                self.fail_attempt(task, Failure::Refused(cut(message, MESSAGE_BYTES_MAX)));
            }
            // The service has refused the step, which ends it.
            Err(Failure::Refused(message)) => {
                let end = if is_first { End::Refused } else { End::RefusedLate };
                self.change(task.id, Change::Step { index, end, bytes: cut(message, max_bytes) });
            }
            // The effect is unknown, so the attempt is repeated.
            Err(failure) => self.fail_attempt(task, failure),
        }
        Ok(())
    }

    /// Delivers the next attempt of a step at once, if the step is pausing.
    pub(super) fn end_pause(&mut self, step: StepId) {
        if self.deadlines.remove(&step).is_some() {
            self.launch(step);
        }
    }

    /// Delivers the next attempt of a step or of its undo.
    pub(super) fn launch(&mut self, step_id: StepId) {
        let StepId { id, number, index } = step_id;
        let Some(saga) = self.open.get_mut(&id) else { return };
        if saga.number != number {
            // The saga has ended, and a later one has its id.
            return;
        }
        let is_stopped = saga.is_stopped(index);
        let step = &mut saga.steps[index];
        if !step.is_active || step.is_running {
            // An operator has parked the step while it waited for a write, and may have resumed it.
            return;
        }
        if is_stopped && step.attempts != 0 {
            // The saga has turned back after an attempt with unknown effect, which needs an undo.
            self.end_step(id, index, End::Exhausted);
        } else if is_stopped && !step.is_restored {
            // The saga has turned back before any attempt, so there is nothing to undo.
            self.end_step(id, index, End::NotRun);
        } else {
            step.attempts = step.attempts.saturating_add(1);
            step.is_running = true;
            self.outputs.deliver(Delivery::Run(saga.task(id, index)));
        }
    }

    /// Makes the step of `task` pause, or ends it if that was its last attempt.
    fn fail_attempt(&mut self, task: &Task, failure: Failure) {
        let &Task { id, number, index, attempt, .. } = task;
        let config = &self.config;
        let saga = self.open.get_mut(&id).expect("the caller has found the saga");
        saga.steps[index].last_error = Some(Box::new(failure));
        let limit = if task.is_undo { config.undo_attempts } else { config.step_attempts };
        // The pivot and retryable steps are repeated without a limit.
        let is_limited = saga.graph.steps[index].kind == Kind::Undoable;
        if saga.is_stopped(index) || (is_limited && attempt >= limit) {
            self.end_step(id, index, End::Exhausted);
            return;
        }
        saga.steps[index].is_running = false;
        // Each step has its own jitter, so that repeats do not come in bursts.
        let seed = number.rotate_left(32) ^ index as u64;
        let at = self.now + pause(config.min_pause, config.max_pause, seed, attempt);
        self.deadlines.set(StepId { id, number, index }, at);
    }
}

/// Returns at most `max_bytes` of `message`. A cut message is copied, which frees the rest.
fn cut(message: Bytes, max_bytes: usize) -> Bytes {
    if message.len() > max_bytes { Bytes::copy_from_slice(&message[..max_bytes]) } else { message }
}

/// The length of the message that is kept of a refused undo. No other limit counts these bytes.
const MESSAGE_BYTES_MAX: usize = 1024;
