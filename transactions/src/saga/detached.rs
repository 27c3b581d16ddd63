//! One saga without an executor, for a driver that stores each saga by itself and moves it between
//! processes. Only `quorate-postgres` uses this module, whose names are not stable.
//!
//! The rules are those of [`Executor`](super::Executor), by the same code. In addition, attempts
//! are stored before they begin, so that a step that crashes its process is parked.

mod function;
mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Instant;

use self::function::Turns;
pub use self::stored::{Digest, RestoreError, Stored};
use super::attempt::{Launch, Sequel};
use super::definition::Graph;
use super::flow::{CRASHED, TURN_NAME};
use super::instance::Instance;
use super::message::shortened;
use super::record::{Change, End};
use super::{CommandError, Config, ConfigError, Failure, Outcome, Resolution, SagaId, Task};

/// An open saga.
///
/// # Invariants
///
/// - `attempts` has exactly the steps that are active or parked.
/// - The driver stores the new changes and the attempts in one write, before it runs a task or
///   reports an outcome.
#[derive(Clone, Debug, PartialEq)]
pub struct Saga {
    rules: Arc<Rules>,
    id: SagaId,
    salt: Option<u64>,
    instance: Instance,
    attempts: BTreeMap<usize, Attempts>,
    turns: Turns,
}

/// Valid definitions and settings.
#[derive(Debug, PartialEq)]
pub struct Rules {
    config: Config,
    max_crashes: u32,
    graphs: Vec<Arc<Graph>>,
}

/// The step of a saga that most needs the attention of an operator.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Summary<'a> {
    /// The name of the step. All other parked steps follow, because a resolution settles them too.
    pub step: String,
    /// Whether the saga has turned back.
    pub is_undoing: bool,
    /// The attempts of the step, or of its compensation.
    pub attempts: u32,
    /// Empty if no attempt has failed.
    pub last_error: &'a str,
}

/// The attempts of a step or of its compensation. Their number is in the `Instance`.
#[derive(Clone, Debug, Default, PartialEq)]
struct Attempts {
    /// The attempts in a row that have begun, and have no result.
    unanswered: u32,
    /// Whether crashes have parked an undoable step. An `Instance` parks only the other kinds.
    is_halted: bool,
    /// For a function, a wall time: signals make it load at any time within the pause.
    due_at: Instant,
    last_error: String,
}

impl Rules {
    /// Checks `config`. A step is parked after `max_crashes` attempts in a row without a result.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting or a definition is invalid.
    pub fn new(config: Config, max_crashes: u32) -> Result<Arc<Self>, ConfigError> {
        let graphs = config.graphs()?;
        Ok(Arc::new(Self { config, max_crashes: max_crashes.max(1), graphs }))
    }

    /// Returns the hash of the definition with which new sagas of this name begin.
    #[must_use]
    pub fn newest(&self, name: &str) -> Option<u128> {
        self.graphs.iter().rfind(|graph| graph.name == name).map(|graph| graph.hash)
    }

    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the hashes of all definitions.
    pub fn hashes(&self) -> impl Iterator<Item = u128> {
        self.graphs.iter().map(|graph| graph.hash)
    }
}

impl Saga {
    /// Mixes `salt` into the keys of all tasks. The driver stores it with the saga.
    #[must_use]
    pub fn with_salt(self, salt: Option<u64>) -> Self {
        Self { salt, ..self }
    }

    /// Begins the attempts that are due. Afterwards, none is due at `now`.
    pub fn advance(&mut self, now: Instant) -> Vec<Task> {
        let now = self.clock().to_wall(now);
        if self.instance.expires_at().is_some_and(|at| at <= now) && !self.is_parked_as_whole() {
            self.change(Change::Expired);
        }

        let mut tasks = Vec::new();
        loop {
            // The end of a step can make undos due.
            let is_due = |index: &usize| self.due_at(*index).is_some_and(|at| at <= now);
            let due: Vec<usize> = self.attempts.keys().copied().filter(is_due).collect();
            if due.is_empty() {
                tasks.extend(self.launch_turn(now));
                return tasks;
            }
            for index in due {
                tasks.extend(self.launch(index));
            }
        }
    }

    /// Handles the result of `task`, unless that attempt has ended already. `detail` replaces the
    /// text of a failure.
    pub fn complete(
        &mut self,
        now: Instant,
        task: &Task,
        result: Result<Bytes, Failure>,
        detail: Option<String>,
    ) {
        if !self.instance.is_running(task) {
            return;
        }
        let now = self.clock().to_wall(now);
        let attempts = self.attempts.entry(task.index).or_default();
        attempts.unanswered = 0;
        match self.instance.end_attempt(&self.rules.config, task, result) {
            Sequel::End(change) => self.change(change),
            Sequel::Repeat(pause) => attempts.due_at = now + pause,
        }
        let step = &self.instance.steps[task.index];
        // Without attempts, the entry already belongs to the compensation of the failed step.
        if step.attempts > 0
            && let Some(failure) = &step.last_error
            && let Some(attempts) = self.attempts.get_mut(&task.index)
        {
            let text = detail.unwrap_or_else(|| failure.to_string());
            attempts.last_error = shortened(&text);
        }
    }

    /// Parks the compensation of `task` instead of completing it, unless that attempt has ended
    /// already.
    pub fn park_undo(&mut self, task: &Task, reason: &str) {
        if task.is_undo && self.instance.is_running(task) {
            let attempts = Attempts { last_error: reason.to_owned(), ..Attempts::default() };
            self.attempts.insert(task.index, attempts);
            self.end_step(task.index, End::Parked);
        }
    }

    /// Turns the saga back.
    ///
    /// # Errors
    ///
    /// The errors of [`Executor::cancel`](super::Executor::cancel).
    pub fn cancel(&mut self) -> Result<(), CommandError> {
        self.command(Change::Cancelled)
    }

    /// Parks the pivot, the retryable steps or the compensations that are active.
    ///
    /// # Errors
    ///
    /// The errors of [`Executor::park`](super::Executor::park).
    pub fn park(&mut self) -> Result<(), CommandError> {
        let steps = self.instance.parkable();
        if steps.is_empty() {
            return Err(CommandError::NothingToPark);
        }
        for index in steps {
            self.end_step(index, End::Parked);
        }
        Ok(())
    }

    /// Continues a parked saga. An undoable step that has crashed takes `Retry` or `Undo`.
    ///
    /// # Errors
    ///
    /// The errors of [`Executor::resume`](super::Executor::resume).
    pub fn resume(&mut self, to: Resolution) -> Result<(), CommandError> {
        match to {
            Resolution::Undo if self.is_halted() && !self.instance.is_parked() => self.cancel(),
            Resolution::Retry if self.is_halted() => {
                // The number of attempts stays, because the earlier ones may have had an effect.
                for attempts in self.attempts.values_mut() {
                    *attempts = Attempts::default();
                }
                // In a function, the same crashes may have parked a parallel step.
                if self.instance.is_parked() { self.command(Change::Resumed(to)) } else { Ok(()) }
            }
            _ => self.command(Change::Resumed(to)),
        }
    }

    /// Returns the time at which [`advance`](Self::advance) has work next.
    #[must_use]
    pub fn next_attempt(&self) -> Option<Instant> {
        let steps = self.attempts.keys().filter_map(|index| self.due_at(*index));
        steps.chain(self.function_due_at()).min().map(|at| self.clock().to_local(at))
    }

    /// Returns whether a task of [`advance`](Self::advance) has no result yet.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.is_turning() || self.attempts.keys().any(|it| self.instance.steps[*it].is_running)
    }

    /// Returns whether a step waits for an operator. Other steps may still run.
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.instance.is_parked() || self.is_halted()
    }

    /// Returns whether the saga would be close to the limit of crashes if its process died now.
    /// A driver runs only one such saga at a time, so that it parks only the cause of the crashes.
    #[must_use]
    pub fn is_suspect(&self) -> bool {
        // One crash says nothing, because it hits all sagas of a process.
        let limit = self.rules.max_crashes.saturating_sub(ISOLATED_ATTEMPTS).max(2);
        self.attempts.values().chain([&self.turns.attempts]).any(|it| it.unanswered >= limit)
    }

    /// Returns the outcome, if nothing is left to do.
    #[must_use]
    pub fn outcome(&self) -> Option<Outcome> {
        self.instance.finished(Instant::default()).map(|finished| finished.outcome)
    }

    /// Describes a parked step, or else a failing one, or else the first active one.
    #[must_use]
    pub fn summary(&self) -> Summary<'_> {
        let is_undoing = self.instance.is_closing();
        let Turns { failures, attempts: Attempts { last_error, .. }, .. } = &self.turns;
        if !last_error.is_empty() {
            return Summary { step: TURN_NAME.into(), is_undoing, attempts: *failures, last_error };
        }

        let steps = &self.instance.steps;
        let is_parked = |index: usize| steps[index].is_parked || self.attempts[&index].is_halted;
        // `true` is greater than `false`, and `max_by_key` returns the last of equal items.
        let chosen =
            self.attempts.iter().rev().max_by_key(|(index, attempts)| {
                (is_parked(**index), !attempts.last_error.is_empty())
            });
        let Some((&index, attempts)) = chosen else {
            return Summary {
                step: self.instance.awaited().unwrap_or_default(),
                ..Summary::default()
            };
        };

        let others = self.attempts.keys().copied().filter(|it| *it != index && is_parked(*it));
        let names = [index].into_iter().chain(others).map(|it| self.instance.name(it));
        Summary {
            step: Vec::from_iter(names).join(", "),
            is_undoing,
            attempts: steps[index].attempts,
            last_error: &attempts.last_error,
        }
    }

    fn is_halted(&self) -> bool {
        !self.instance.is_closing() && self.attempts.values().any(|it| it.is_halted)
    }

    fn due_at(&self, index: usize) -> Option<Instant> {
        let step = &self.instance.steps[index];
        if !step.is_active || step.is_running || self.instance.needs_replay() {
            return None;
        }
        if self.instance.is_stopped(index) {
            // The step gets no further attempt, so the compensations need not wait for it.
            return Some(Instant::default());
        }
        let attempts = &self.attempts[&index];
        (!attempts.is_halted).then_some(attempts.due_at)
    }

    fn launch(&mut self, index: usize) -> Option<Task> {
        let attempts = self.attempts.get_mut(&index)?;
        let crashes = attempts.unanswered;
        if crashes > 0 {
            attempts.last_error = format!("{UNANSWERED} ({crashes} in a row)");
        }
        if crashes >= self.rules.max_crashes && !self.instance.is_stopped(index) {
            attempts.unanswered = 0;
            if self.instance.parkable().contains(&index) {
                self.change(Change::Step { index, end: End::Parked, bytes: CRASHED.into() });
            } else {
                attempts.is_halted = true;
            }
            return None;
        }
        match self.instance.launch(&self.rules.config, self.id, index) {
            Launch::Run(task) => {
                attempts.unanswered = crashes.saturating_add(1);
                return Some(Task { salt: self.salt, ..task });
            }
            Launch::End(end) => self.end_step(index, end),
            Launch::Nothing => {}
        }
        None
    }

    fn command(&mut self, change: Change) -> Result<(), CommandError> {
        if let Some(change) = self.instance.accept(change)? {
            self.change(change);
        }
        self.instance.halt = None;
        self.turns.reset();

        let steps = &self.instance.steps;
        self.attempts.retain(|index, _| steps[*index].is_active || steps[*index].is_parked);
        Ok(())
    }

    fn end_step(&mut self, index: usize, end: End) {
        self.change(Change::Step { index, end, bytes: Bytes::new() });
    }

    fn change(&mut self, change: Change) {
        let ended = change.step();
        let ready = self.instance.apply(change).expect("the caller has checked the change");
        if let Some(index) = ended
            && !self.instance.steps[index].is_parked
        {
            self.attempts.remove(&index);
        }
        for index in ready {
            self.attempts.insert(index, Attempts::default());
        }
    }
}

/// The last attempts before the limit of crashes, which run apart from other suspects.
const ISOLATED_ATTEMPTS: u32 = 2;

const UNANSWERED: &str = "an attempt has no result: its process has died or lost the lease";
