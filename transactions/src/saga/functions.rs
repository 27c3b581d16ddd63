//! The turns, timers and signals of the functions in an executor.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Instant;

use super::flow::{Cause, Clock, Decision, Halt, Reply, Signal, SignalError};
use super::flow::{Start, State, Status, TURN_NAME};
use super::instance::Instance;
use super::message::shortened;
use super::record::Change;
use super::{CommandError, Delivery, Executor, Outcome, SagaId, Task};

#[doc(hidden)]
impl Executor {
    /// Corrects the wall time, which may jump, and continues while the machine is suspended.
    pub const fn set_clock(&mut self, clock: Clock) {
        self.clock = clock;
    }

    /// Does the same as `complete`, also for turns.
    pub fn reply(&mut self, now: Instant, task: &Task, reply: Reply) -> Result<(), CommandError> {
        match reply {
            Reply::Attempt(result) => self.end_attempt(now, task, result),
            Reply::Turn(result) => self.end_turn(now, task, result),
        }
    }

    /// Stores a signal with the present time. For a repeat, returns the value of the first one.
    /// `Event::Recorded` follows in both cases.
    pub fn signal(
        &mut self,
        now: Instant,
        id: SagaId,
        signal: Signal,
    ) -> Result<Option<Bytes>, SignalError> {
        self.advance(now);
        let history = self.history(id).ok_or(SignalError::UnknownSaga)?;
        let first = signal.first_value_in(history);
        let saga = self.open.get(&id).filter(|saga| !saga.is_closing());

        if first.is_some() && saga.is_some() && signal.is_awaited_again_in(history) {
            return Err(SignalError::NeedsKey);
        }
        if first.is_none() {
            let saga = saga.ok_or(SignalError::Ended)?;
            let waiting = saga.function.signal_count - saga.function.taken_signals();
            signal.check_room(&self.config, waiting, saga.history_bytes)?;
            // Open sagas must be able to end after starts have used up `max_bytes`.
            if self.bytes / 2 > self.config.max_bytes {
                return Err(SignalError::Full);
            }

            let at = self.clock.to_wall(self.now);
            self.change(id, Change::Signal(Arc::new(Signal { at, ..signal })));
        }
        self.report_recorded(id);
        Ok(first)
    }

    /// Returns the state of a function. Its last changes may not be durable yet.
    #[must_use]
    pub fn status(&self, id: SagaId) -> Option<Status> {
        let mut status = match (self.open.get(&id), self.outcome(id)) {
            (Some(saga), _) => saga.status(),
            (None, outcome) => {
                let state = match outcome {
                    Some(Outcome::Done(_)) => State::Done,
                    Some(Outcome::Undone(_)) => State::Undone,
                    Some(Outcome::Parked) => State::Abandoned,
                    // The end is not durable yet.
                    None => State::Running,
                };
                Status { state, ..Status::default() }
            }
        };

        if let Some(Change::Started { name, input, .. }) = self.history(id)?.first() {
            status.name.clone_from(name);
            // A salvaged log may lack the start. The saga then has no name, and its number as id.
            status.id = Start::decode(input.clone()).map_or_else(|_| id.to_string(), |it| it.id);
        }
        Some(status)
    }

    /// Returns the state of the open functions that follow `after`.
    pub fn statuses(&self, after: Option<SagaId>) -> impl Iterator<Item = Status> {
        let first = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.open.range((first, Bound::Unbounded)).filter_map(|(id, _)| self.status(*id))
    }
}

impl Executor {
    pub(crate) fn history(&self, id: SagaId) -> Option<&[Change]> {
        match self.open.get(&id) {
            Some(saga) => Some(&saga.history),
            None => Some(&self.known.get(&id)?.history),
        }
    }

    /// Delivers a turn of the function if one is due, and otherwise sets its timer.
    pub(super) fn run_function(&mut self, id: SagaId) {
        let Some(saga) = self.open.get_mut(&id).filter(|it| it.graph.is_function) else { return };
        self.timers.remove(&id);
        if saga.halt.is_some() || saga.function.is_turning || self.suspects.is_waiting(id) {
            return;
        }

        let wall = self.clock.to_wall(self.now);
        if saga.expires_at().is_some_and(|at| at <= wall) {
            return self.change(id, Change::Expired);
        }
        if saga.turn_at().is_some_and(|at| at <= wall) {
            self.outputs.deliver(Delivery::Run(saga.begin_turn(&self.config, id, wall)));
            return self.turn_limits.set(id, self.now + self.config.attempt_timeout);
        }

        if let Some(at) = saga.turn_at().into_iter().chain(saga.expires_at()).min() {
            self.timers.set(id, at);
        }
        if saga.active_count == 0 {
            // A waiting saga keeps only its history.
            saga.forget_function();
        }
    }

    pub(super) fn wake_functions(&mut self) {
        while let Some(id) = self.timers.pop_due(self.clock.to_wall(self.now)) {
            self.run_function(id);
        }
        // Nothing can interrupt a function. If it returns after all, its saga continues.
        while let Some(id) = self.turn_limits.pop_due(self.now) {
            self.halt(id, Halt::new(Cause::Function, BLOCKED));
        }
    }

    /// Parks the whole saga, until a command or a restart.
    pub(super) fn halt(&mut self, id: SagaId, halt: Halt) {
        let Some(saga) = self.open.get_mut(&id) else { return };
        saga.halt = Some(halt);
        let active = saga.steps.iter().position(|step| step.is_active);
        let step = active.map_or(TURN_NAME, |index| saga.name(index)).to_owned();

        self.write_changes(id);
        self.report_parked(id, Some(step));
    }

    fn end_turn(
        &mut self,
        now: Instant,
        task: &Task,
        result: Result<Decision, Halt>,
    ) -> Result<(), CommandError> {
        self.advance(now);
        let id = task.id;
        let saga = self.open.get_mut(&id).ok_or(CommandError::NotOpen)?;
        if !saga.is_running(task) {
            return Err(CommandError::TooLate);
        }
        self.turn_limits.remove(&id);

        match result.map(|decision| saga.end_turn(decision)) {
            Ok(Some(change)) => self.change(id, change),
            Ok(None) => self.write_changes(id),
            Err(halt) => {
                saga.forget_function();
                self.halt(id, halt);
            }
        }
        self.proceed(id);
        Ok(())
    }

    /// Continues a saga after anything that may have held it back has ended.
    pub(super) fn proceed(&mut self, id: SagaId) {
        if !self.open.get(&id).is_some_and(Instance::is_parked) {
            self.parked.remove(&id);
        }
        self.launch_held_back(id);
        self.run_function(id);
        self.review_suspect(id);
    }
}

impl Signal {
    /// Returns the value of the signal in `history` that this one repeats.
    pub(crate) fn first_value_in(&self, history: &[Change]) -> Option<Bytes> {
        history.iter().find_map(|change| match change {
            Change::Signal(first) if first.name == self.name && first.key == self.key => {
                Some(first.value.clone())
            }
            _ => None,
        })
    }

    /// Returns whether this signal has no key, and the function has consumed it and now waits for
    /// another one with its name.
    pub(crate) fn is_awaited_again_in(&self, history: &[Change]) -> bool {
        if !self.key.is_empty() {
            return false;
        }

        let mut operations = Vec::new();
        let mut repeated_waits: &[usize] = &[];
        for change in history {
            if let Change::Turn(turn) = change {
                operations.extend(&turn.operations);
                repeated_waits = turn.awaited.get(1..).unwrap_or_default();
            }
        }
        let mut waits = repeated_waits.iter().filter_map(|index| operations.get(*index));
        waits.any(|wait| *wait.name == self.name)
    }
}

impl Instance {
    /// Returns the status without the name and the id.
    fn status(&self) -> Status {
        let open = self.steps.iter().enumerate().filter(|(_, it)| it.is_active || it.is_parked);
        // `true` is greater than `false`, and `max_by_key` returns the last of equal items.
        let chosen = open.rev().max_by_key(|(_, it)| (it.is_parked, it.last_error.is_some()));
        let last_error = match &self.halt {
            Some(halt) => Some(halt.reason.clone()),
            None if self.is_corrupt => Some(CORRUPT.to_owned()),
            None => {
                chosen.and_then(|(_, it)| Some(shortened(&it.last_error.as_ref()?.to_string())))
            }
        };

        let state = match self.cause() {
            Some(cause) => State::Parked(cause),
            None if last_error.is_some() => State::Retrying,
            None if chosen.is_some() || self.function.is_turning => State::Running,
            None => State::Waiting,
        };
        Status {
            state,
            step: chosen.map(|(index, _)| self.name(index).to_owned()).or_else(|| self.awaited()),
            is_undoing: self.is_closing(),
            attempts: chosen.map_or(0, |(_, step)| step.attempts),
            last_error,
            ..Status::default()
        }
    }
}

const BLOCKED: &str =
    "the function has not returned within `attempt_timeout`: move slow work into a step";

const CORRUPT: &str =
    "the log may have lost records of the saga: compare it with its services, and then resume it";
