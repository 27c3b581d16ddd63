//! The turns and the signals of a detached saga that is a function.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::Instant;

use super::{Attempts, Rules, Saga};
use crate::retry::pause;
use crate::saga::Task;
use crate::saga::flow::{Cause, Clock, Decision, Halt, Signal};
use crate::saga::record::Change;

/// The attempts of the next turn. They are counted like those of a step.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Turns {
    pub(super) attempts: Attempts,
    /// The turns in a row that have failed.
    pub(super) failures: u32,
    /// `None` in a graph, and in a saga that is only loaded for a command.
    clock: Option<Clock>,
    /// The wall time up to which the history has all signals.
    signals_until: Instant,
}

impl Turns {
    pub(super) fn reset(&mut self) {
        self.attempts = Attempts::default();
        self.failures = 0;
    }
}

impl Rules {
    /// Returns the longest pause before a failed turn is repeated.
    #[must_use]
    pub const fn max_turn_pause(&self) -> Duration {
        self.config.max_pause.saturating_mul(PARKED_PAUSE_FACTOR)
    }
}

impl Saga {
    /// Sets the clock of a function. The driver has passed all signals up to its time `locked_at`.
    pub fn set_clock(&mut self, clock: Clock, locked_at: Instant) {
        if self.is_function() {
            let lag = clock.now.as_nanos().saturating_sub(locked_at.as_nanos());
            self.turns.clock = Some(clock);
            self.turns.signals_until =
                Instant::from_nanos(clock.wall.as_nanos().saturating_sub(lag));
        }
    }

    /// Adds the next signal to the history. Its sender has checked the limits.
    pub fn receive(&mut self, signal: Signal) {
        if self.is_function() {
            self.change(Change::Signal(Arc::new(signal)));
        }
    }

    /// Handles the result of a turn.
    ///
    /// A failed turn is repeated, even while its saga is parked. During a rolling upgrade, another
    /// replica has the function that matches.
    pub fn complete_turn(&mut self, now: Instant, result: Result<Decision, Halt>) {
        let halt = match result {
            Ok(decision) => {
                self.turns.reset();
                if let Some(change) = self.instance.end_turn(decision) {
                    self.change(change);
                }
                return;
            }
            Err(halt) => halt,
        };
        self.instance.forget_function();

        let failures = self.turns.failures.saturating_add(1);
        let config = &self.rules.config;
        let max_pause = self.rules.max_turn_pause();
        let pause = pause(config.min_pause, max_pause, self.instance.number, failures);
        let due_at = self.clock().to_wall(now) + pause;
        self.turns.failures = failures;
        self.turns.attempts =
            Attempts { due_at, last_error: halt.reason.clone(), ..Attempts::default() };

        if halt.cause != Cause::Changed || failures >= MISMATCHES_MAX {
            self.instance.halt = Some(halt);
        }
    }

    /// Makes all attempts that pause due.
    pub fn end_pauses(&mut self) {
        for attempts in self.attempts.values_mut().chain([&mut self.turns.attempts]) {
            attempts.due_at = Instant::default();
        }
    }

    #[must_use]
    pub fn is_function(&self) -> bool {
        self.instance.graph.is_function
    }

    #[must_use]
    pub const fn is_turning(&self) -> bool {
        self.instance.function.is_turning
    }

    /// Returns the number of signals in the history.
    #[must_use]
    pub const fn signal_count(&self) -> usize {
        self.instance.function.signal_count
    }

    /// Returns the length of the signals among [`changes_from(first)`](Self::changes_from).
    #[must_use]
    pub fn signal_bytes_from(&self, first: usize) -> usize {
        let changes = self.instance.history[1..].iter().skip(first);
        changes.filter(|change| matches!(change, Change::Signal(_))).map(Change::bytes).sum()
    }

    /// Returns the longest timeout among the running attempts, and at least the usual one.
    #[must_use]
    pub fn longest_timeout(&self) -> Duration {
        let config = &self.rules.config;
        let timeouts = self.attempts.keys().map(|index| self.instance.timeout(config, *index));
        timeouts.fold(config.attempt_timeout, Duration::max)
    }

    /// Returns the time since a function has asked for the step of `task`.
    #[must_use]
    pub fn age_of(&self, task: &Task, now: Instant) -> Option<Duration> {
        let planned_at = self.instance.planned_at(task.index)?;
        Some(self.clock().to_wall(now).saturating_duration_since(planned_at))
    }

    pub(super) fn clock(&self) -> Clock {
        self.turns.clock.unwrap_or_default()
    }

    /// Returns whether the function has parked the saga, and not one of its steps.
    #[must_use]
    pub const fn is_parked_as_whole(&self) -> bool {
        self.instance.halt.is_some()
    }

    /// Returns the wall time of the next turn, or of the deadline.
    pub(super) fn function_due_at(&self) -> Option<Instant> {
        if self.is_function() && self.turns.clock.is_none() {
            // A command knows neither the time nor the new signals, so a replica must look.
            return Some(Instant::default());
        }
        let deadline = self.instance.expires_at().filter(|_| !self.is_parked_as_whole());
        self.turn_due_at().into_iter().chain(deadline).min()
    }

    pub(super) fn launch_turn(&mut self, mut wall: Instant) -> Option<Task> {
        if self.turn_due_at()? > wall {
            return None;
        }
        // A timeout must not overtake a signal that has arrived in time. The next write fetches it.
        if let Some(timer) = self.instance.wake_at().filter(|timer| *timer <= wall) {
            wall = wall.min(self.turns.signals_until);
            if timer > wall {
                return None;
            }
        }

        let attempts = &mut self.turns.attempts;
        if attempts.unanswered >= self.rules.max_crashes {
            *attempts = Attempts { last_error: CRASHED.to_owned(), ..Attempts::default() };
            attempts.is_halted = true;
            self.instance.halt = Some(Halt::new(Cause::Crashes, CRASHED));
            return None;
        }
        attempts.unanswered += 1;
        Some(self.instance.begin_turn(&self.rules.config, self.id, wall))
    }

    fn turn_due_at(&self) -> Option<Instant> {
        let Attempts { is_halted, due_at, .. } = self.turns.attempts;
        Some(self.instance.turn_at().filter(|_| !is_halted)?.max(due_at))
    }
}

/// The mismatches in a row before a saga shows as parked. They last about 2 s with the defaults.
const MISMATCHES_MAX: u32 = 6;

/// A wrong upgrade may park all sagas, so they are tried less often than failing steps.
const PARKED_PAUSE_FACTOR: u32 = 10;

const CRASHED: &str = "the function has blocked or killed its process `max_crashes` times in a row";
