//! Starts the attempts of steps and compensations, and decides after each result whether the step
//! ends or is retried with backoff.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;

use super::definition::Kind;
use super::instance::Instance;
use super::message::shortened;
use super::record::{Change, End};
use super::{CommandError, Config, Delivery, Executor, Failure, SagaId, StepId, Task};
use crate::retry::pause;

/// The next action for a step whose attempt is due.
pub(super) enum Launch {
    Run(Task),
    /// The step ends without a further attempt.
    End(End),
    /// The step is parked, or runs already.
    Nothing,
}

/// The consequence of a result.
pub(super) enum Sequel {
    /// The step or its compensation ends with this change.
    End(Change),
    /// The attempt is retried after this pause.
    Repeat(Duration),
}

impl Executor {
    /// Handles the result of `task`.
    pub(super) fn end_attempt(
        &mut self,
        now: Instant,
        task: &Task,
        result: Result<Bytes, Failure>,
    ) -> Result<(), CommandError> {
        self.advance(now);
        let &Task { id, index, .. } = task;
        let saga = self.open.get_mut(&id).ok_or(CommandError::NotOpen)?;
        if !saga.is_running(task) {
            return Err(CommandError::TooLate);
        }

        match saga.end_attempt(&self.config, task, result) {
            Sequel::End(change) => self.change(id, change),
            Sequel::Repeat(pause) => {
                let step = self.note_failures(id, index);
                self.persist_failures(step);
                self.deadlines.set(step, self.now + pause);
            }
        }
        self.review_suspect(id);
        Ok(())
    }

    /// Delivers the next attempt of a step at once, if the step is backing off.
    pub(super) fn end_pause(&mut self, step: StepId) {
        if self.deadlines.remove(&step).is_some() {
            self.launch(step);
        }
    }

    /// Delivers the next attempt of a step or of its compensation.
    pub(super) fn launch(&mut self, step_id: StepId) {
        let StepId { id, number, index } = step_id;
        let Some(saga) = self.open.get_mut(&id) else { return };
        if saga.number != number {
            // The saga has ended, and a later one has its id.
            return;
        }

        let must_wait = saga.needs_replay() || saga.halt.is_some() || self.suspects.is_waiting(id);
        if must_wait && saga.steps[index].is_active {
            saga.held_back.push(index);
            return;
        }

        match saga.launch(&self.config, id, index) {
            Launch::Run(task) => self.outputs.deliver(Delivery::Run(task)),
            Launch::End(end) => self.end_step(id, index, end),
            Launch::Nothing => {}
        }
    }

    /// Begins the attempts that were held back. Their records are durable already.
    pub(super) fn launch_held_back(&mut self, id: SagaId) {
        let Some(saga) = self.open.get_mut(&id) else { return };
        let number = saga.number;
        for index in std::mem::take(&mut saga.held_back) {
            self.launch(StepId { id, number, index });
        }
    }
}

impl Instance {
    /// Begins the next attempt of a step or of its compensation, if the step needs one.
    pub(super) fn launch(&mut self, config: &Config, id: SagaId, index: usize) -> Launch {
        let is_stopped = self.is_stopped(index);
        let step = &mut self.steps[index];
        if !step.is_active || step.is_running {
            // An operator has parked the step while it waited for a write, and may have resumed it.
            return Launch::Nothing;
        }

        // A stopped step that was active before a restart may have run. A graph runs it once more,
        // so that its compensation gets the output. A function compensates it right away.
        let may_have_run = step.attempts != 0 || (step.is_restored && self.graph.is_function);
        if is_stopped && may_have_run {
            // The saga has turned back, and an earlier attempt may need compensation.
            Launch::End(End::Exhausted)
        } else if is_stopped && !step.is_restored {
            // The saga has turned back before any attempt, so there is nothing to compensate.
            Launch::End(End::NotRun)
        } else {
            step.attempts = step.attempts.saturating_add(1);
            step.is_running = true;
            Launch::Run(self.task(config, id, index))
        }
    }

    /// Decides what follows from the result of the running attempt `task`.
    pub(super) fn end_attempt(
        &mut self,
        config: &Config,
        task: &Task,
        result: Result<Bytes, Failure>,
    ) -> Sequel {
        let index = task.index;
        let has_undo = self.kind(index) == Kind::Undoable;
        let is_function = self.graph.is_function;
        // A refusal proves that the step has had no effect only if no attempt came before.
        let is_first = task.attempt == 1 && !self.steps[index].is_restored;
        let mut max_bytes = config.max_output_bytes;
        if is_function && self.history_bytes / 2 > config.max_history_bytes {
            // Many parallel steps have begun while the history had room.
            max_bytes = max_bytes.min(MESSAGE_BYTES_MAX);
        }

        let end_with = |end, bytes| Sequel::End(Change::Step { index, end, bytes });
        match result {
            // A compensation has succeeded. No step needs its output.
            Ok(_) if task.is_undo => end_with(End::Done, Bytes::new()),
            // A step has succeeded, and its output fits into a record.
            Ok(bytes) if bytes.len() <= max_bytes => end_with(End::Done, bytes),
            // The output is too long. After its last attempt, the step is compensated.
            Ok(_) if has_undo && !is_function => self.fail_attempt(config, task, Failure::TooLarge),
            // Retrying a step that cannot be compensated would never end, so its saga is parked.
            // Any other step of a function fails immediately.
            Ok(_) => end_with(End::TooLarge, Bytes::new()),
            Err(Failure::Unstorable(reason)) => end_with(End::TooLarge, reason.into()),
            // A compensation must eventually succeed, so a refusal is only a failed attempt.
            Err(Failure::Refused(message)) if task.is_undo => {
                self.fail_attempt(config, task, Failure::Refused(cut(message, MESSAGE_BYTES_MAX)))
            }
            // The service has refused the step, which ends it.
            Err(Failure::Refused(message)) => {
                let end = if is_first { End::Refused } else { End::RefusedLate };
                end_with(end, cut(message, max_bytes))
            }
            // The effect is unknown, so the attempt is retried.
            Err(failure) => self.fail_attempt(config, task, failure),
        }
    }

    /// Schedules a retry of `task`, or ends its step if that was the last attempt.
    fn fail_attempt(&mut self, config: &Config, task: &Task, failure: Failure) -> Sequel {
        let &Task { number, index, attempt, .. } = task;
        // A function gets the last error, so its history must have it.
        let message = self.graph.is_function.then(|| shortened(&failure.to_string()));
        let step = &mut self.steps[index];
        step.timeouts = step.timeouts.saturating_add((failure == Failure::TimedOut).into());
        step.last_error = Some(Box::new(failure));

        // The pivot and retryable steps are retried without a limit, unless they have their own.
        let is_limited = self.kind(index) == Kind::Undoable;
        let is_stopped = self.is_stopped(index);
        if is_stopped || self.was_last_attempt(config, task) {
            // Only an operator may give up a pivot whose effect is unknown.
            let end = if is_stopped || is_limited { End::Exhausted } else { End::Parked };
            let bytes = message.map(Bytes::from).unwrap_or_default();
            return Sequel::End(Change::Step { index, end, bytes });
        }

        self.steps[index].is_running = false;
        // Each step has its own jitter, so that retries do not come in bursts.
        let seed = number.rotate_left(32) ^ index as u64;
        let policy = self.policy(index);
        let min_pause = policy.min_pause.unwrap_or(config.min_pause);
        let max_pause = policy.max_pause.unwrap_or(config.max_pause);
        Sequel::Repeat(pause(min_pause, max_pause, seed, attempt))
    }

    /// Returns the time limit of the next or the running attempt of a step.
    pub(super) fn timeout(&self, config: &Config, index: usize) -> Duration {
        let grown = config.attempt_timeout.saturating_mul(growth(self.steps[index].timeouts));
        self.policy(index).timeout.unwrap_or(grown)
    }

    fn was_last_attempt(&self, config: &Config, task: &Task) -> bool {
        let policy = self.policy(task.index);
        if let Some(limit) = policy.attempts {
            return task.attempt >= limit;
        }
        if self.kind(task.index) != Kind::Undoable {
            return false;
        }

        // A grown timeout counts as several, or a service that hangs would delay the end by a day.
        let timeouts = if policy.timeout.is_none() { self.steps[task.index].timeouts } else { 0 };
        let extra = (0..timeouts).map(|earlier| growth(earlier) - 1);
        let limit = if task.is_undo { config.undo_attempts } else { config.step_attempts };
        extra.fold(task.attempt, u32::saturating_add) >= limit
    }
}

/// Returns the factor of `attempt_timeout` for a step that has had so many `timeouts`.
fn growth(timeouts: u32) -> u32 {
    1 << timeouts.min(DOUBLINGS_MAX)
}

/// Returns at most `max_bytes` of `message`. A cut message is copied, which frees the rest.
fn cut(message: Bytes, max_bytes: usize) -> Bytes {
    if message.len() > max_bytes { Bytes::copy_from_slice(&message[..max_bytes]) } else { message }
}

/// How much of the error message of a refused compensation is kept. No other limit covers it.
const MESSAGE_BYTES_MAX: usize = 1024;

/// An hour with the defaults. After an outage, a request that hangs delays its saga by that much.
const DOUBLINGS_MAX: u32 = 6;
