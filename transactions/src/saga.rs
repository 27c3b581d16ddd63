//! Sagas: steps at several services that are all done, or all undone.
//!
//! Source: Garcia-Molina and Salem, "Sagas" (1987); Frank and Zahle, "Semantic ACID Properties in
//! Multidatabases Using Remote Procedure Calls and Update Propagations" (1998), for the pivot.
//!
//! ```text
//!  undoable            pivot           retryable
//!  flight ---+
//!            +-------> card ---------> mail             all are done:  Outcome::Done
//!  hotel ----+           | refused
//!    ^                   v
//!    +------- undo, in reverse order                    all are undone: Outcome::Undone
//! ```
//!
//! A step starts when the results of all steps before it are durable. Each result is one record. A
//! start is none, so each step without a result runs again after a crash.
//!
//! After a refusal or a cancellation, the saga turns back: no step starts, and running steps are
//! awaited. Then each step that may have had an effect is undone. After the pivot, a saga only goes
//! forward.
//!
//! The module provides no isolation: other sagas see the effects of steps that are undone later.

mod config;
mod definition;
mod instance;
mod progress;
mod record;
mod recovery;
#[cfg(feature = "driver")]
mod run;
mod task;

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, WriteId};

pub use self::config::{CommandError, Config, ConfigError, StartError};
pub use self::definition::{Definition, DefinitionError};
use self::definition::{Graph, Kind, hash};
use self::instance::Instance;
pub use self::progress::{Progress, StepState};
pub use self::record::Record;
use self::record::{Change, End, Entry, Finished};
#[cfg(feature = "driver")]
pub use self::run::{OpenError, Sagas};
pub use self::task::{StepError, Task};
use crate::journal::Journal;
use crate::retry::{Deadlines, pause};
use crate::wire::display_as_debug;

/// Decides which steps of which sagas run. It is a protocol core without messages: its driver runs
/// each delivered [`Task`], and reports the result with [`complete`](Self::complete). Most programs
/// use `Sagas`, which is such a driver.
///
/// # Invariants
///
/// - The state of a saga follows from its records alone.
/// - A task or an outcome is delivered only after the records that cause it are durable.
/// - A step has at most one running attempt.
/// - A finished saga stays known for [`Config::retention`].
#[derive(Clone, Debug, PartialEq)]
pub struct Executor {
    config: Config,
    graphs: Vec<Arc<Graph>>,
    open: BTreeMap<SagaId, Instance>,
    /// The finished sagas, each with its number, and the write that its outcome waits for.
    known: BTreeMap<SagaId, (Finished, u64, WriteId)>,
    /// The finished sagas, oldest first.
    by_age: VecDeque<SagaId>,
    /// The number of the last saga. An id may be used again after its retention, a number never.
    last_number: u64,
    /// The length of all inputs and outputs that are kept.
    bytes: usize,
    /// The number of changes of all open sagas.
    change_count: usize,
    deadlines: Deadlines<StepId>,
    journal: Journal<Durable>,
    outputs: Outputs<OutputOf<Self>>,
    /// For how long this executor and those before it have run. Retention is measured by it.
    uptime: Instant,
    now: Instant,
}

/// Identifies a saga. The caller chooses it, for example a UUID or the number of an order.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct SagaId(pub u128);

/// The end of a saga.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a caller must handle every end")]
pub enum Outcome {
    /// All steps are done. The bytes are the output of the step that was added last.
    Done(Bytes),
    /// No effect is left. The bytes are the message of the refused step, or `cancelled`, or a text
    /// that names the step that has used up its attempts.
    Undone(Bytes),
    /// The saga is neither done nor undone, and waits for a [`Resolution`]. An undo has used up its
    /// attempts, a retryable step was refused, or the definition is missing. An abandoned saga
    /// keeps this outcome.
    Parked,
}

/// What an operator does with all steps for which a saga is parked.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Resolution {
    /// The failed undos or steps run again, with new attempts.
    Retry,
    /// The failed undos count as done. The operator has removed their effects by hand.
    Skip,
    /// The refused retryable steps count as done, without an output.
    Forward,
    /// The saga ends as it is. Results of its running steps are no longer accepted.
    Abandon,
}

/// What the driver of an [`Executor`] must handle.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Delivery {
    /// Run the task, concurrently with others, and call [`Executor::complete`] once.
    Run(Task),
    /// The saga `id` has ended, and its `outcome` is durable.
    Finished { id: SagaId, outcome: Outcome },
    /// The saga `id` waits for an operator, because `step` has failed. That is `None` if the
    /// definition is missing. Each restart delivers this again.
    Parked { id: SagaId, step: Option<String> },
}

/// A notification of an [`Executor`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// The oldest `cancel` or `resume` that has no such event yet is durable.
    Recorded(SagaId),
}

/// The id and the number of a saga, and the position of one of its steps.
type StepId = (SagaId, u64, usize);

/// What continues once a record is durable.
#[derive(Clone, Debug, Eq, PartialEq)]
enum Durable {
    Launch(StepId),
    Recorded(SagaId),
}

impl Executor {
    /// Starts the saga `id` with the last definition that is called `name`.
    ///
    /// A repeated start changes nothing. The result is the outcome if the saga is finished or
    /// parked. Otherwise it is `None`, and a [`Delivery`] reports the outcome.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the name is unknown, the id belongs to another saga, or a limit is
    /// reached.
    pub fn start(
        &mut self,
        now: Instant,
        id: SagaId,
        name: &str,
        input: impl Into<Bytes>,
    ) -> Result<Option<Outcome>, StartError> {
        let input = input.into();
        if self.config.max_output_bytes < input.len() {
            return Err(StartError::TooLarge(self.config.max_output_bytes));
        }
        self.advance(now);
        let known = self.known.get(&id).map(|(finished, ..)| finished.fingerprint);
        if let Some(first) = known.or_else(|| self.open.get(&id).map(|it| it.fingerprint)) {
            let is_repeat = first == hash(&[name.as_bytes(), &input]);
            return if is_repeat { Ok(self.outcome(id)) } else { Err(StartError::Mismatch) };
        }
        let graph = self.graphs.iter().rfind(|graph| graph.name == name);
        let graph = graph.ok_or_else(|| StartError::NoDefinition(name.to_owned()))?;
        if self.config.max_open <= self.open.len()
            || self.config.max_known <= self.open.len() + self.known.len()
            || self.config.max_bytes < self.bytes + input.len()
        {
            return Err(StartError::Full);
        }
        self.last_number = self.last_number.saturating_add(1);
        self.open.insert(id, Instance::new(self.last_number, Arc::clone(graph)));
        self.change(id, Change::Started(name.to_owned(), graph.hash, input));
        Ok(None)
    }

    /// Reports the result of `task`. The output of an undo is dropped.
    ///
    /// A step that is refused after an attempt with unknown effect is undone, because that attempt
    /// may still arrive. Attempts before a restart are not known, so a refusal must be final.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the attempt has a result already, or its saga was abandoned.
    pub fn complete(
        &mut self,
        now: Instant,
        task: &Task,
        result: Result<Bytes, StepError>,
    ) -> Result<(), CommandError> {
        self.advance(now);
        let Self { config, open, .. } = self;
        let saga = open.get_mut(&task.id).ok_or(CommandError::NotOpen)?;
        saga.is_running(task).then_some(()).ok_or(CommandError::TooLate)?;
        let limit = if task.is_undo { config.undo_attempts } else { config.step_attempts };
        let is_limited = saga.graph.steps[task.index].kind == Kind::Undoable;
        let is_last = saga.is_stopped(task.index) || (is_limited && limit <= task.attempt);
        let fits = |bytes: &Bytes| !task.is_undo && bytes.len() <= config.max_output_bytes;
        let (end, bytes) = match result {
            Ok(_) if task.is_undo => (End::Done, Bytes::new()),
            Ok(output) if fits(&output) => (End::Done, output),
            Err(StepError::Refused(message)) if fits(&message) => {
                (if task.attempt == 1 { End::Refused } else { End::RefusedLate }, message)
            }
            _ if is_last => (End::Exhausted, Bytes::new()),
            _ => {
                saga.steps[task.index].is_running = false;
                let seed = task.number.rotate_left(32) ^ task.index as u64;
                let at = self.now + pause(config.min_pause, config.max_pause, seed, task.attempt);
                self.deadlines.set((task.id, task.number, task.index), at);
                return Ok(());
            }
        };
        self.change(task.id, Change::Step(task.index, end, bytes));
        Ok(())
    }

    /// Turns the saga `id` back. [`Event::Recorded`] follows.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the saga is not open, has turned back, or has done all steps before its
    /// pivot.
    pub fn cancel(&mut self, now: Instant, id: SagaId) -> Result<(), CommandError> {
        self.command(now, id, Change::Cancelled)
    }

    /// Continues or ends the parked saga `id`. [`Event::Recorded`] follows.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the saga is not parked, or the resolution does not suit it.
    pub fn resume(&mut self, now: Instant, id: SagaId, to: Resolution) -> Result<(), CommandError> {
        self.command(now, id, Change::Resumed(to))
    }

    /// Returns the sagas that wait for an operator. Takes O(open sagas) time.
    pub fn parked(&self) -> impl Iterator<Item = SagaId> {
        self.open.iter().filter(|(_, saga)| saga.is_parked()).map(|(id, _)| *id)
    }

    /// Returns the outcome of `id`, if the saga is parked or its end is durable.
    fn outcome(&self, id: SagaId) -> Option<Outcome> {
        let known = self.known.get(&id).filter(|(.., write)| self.outputs.is_durable(*write));
        let parked = || self.open.get(&id)?.is_parked().then_some(Outcome::Parked);
        known.map(|(finished, ..)| finished.outcome.clone()).or_else(parked)
    }

    fn command(&mut self, now: Instant, id: SagaId, change: Change) -> Result<(), CommandError> {
        self.open.get(&id).ok_or(CommandError::NotOpen)?.permits(&change)?;
        self.advance(now);
        self.change(id, change);
        self.journal.after_write(Durable::Recorded(id));
        Ok(())
    }

    /// Applies `change` to the open saga `id`, writes it, and starts what follows from it.
    fn change(&mut self, id: SagaId, change: Change) {
        let saga = self.open.get_mut(&id).expect("the caller has found the saga");
        let (number, was_forward) = (saga.number, saga.reason.is_none());
        let entry = Entry::Change(saga.history.len(), change.clone());
        let ready = saga.apply(change.clone()).expect("the caller has checked the change");
        let stopped = if was_forward && saga.reason.is_some() { saga.steps.len() } else { 0 };
        if let Change::Step(step, ..) = change
            && saga.is_parked_at(step)
        {
            let step = Some(saga.graph.steps[step].name.clone());
            self.outputs.deliver(Delivery::Parked { id, step });
        }
        self.bytes += change.bytes();
        self.change_count += 1;
        self.persist(id, number, entry);
        self.continue_saga(id, ready);
        // When a saga turns back, its steps do not wait for the end of their pause.
        (0..stopped).for_each(|step| self.end_pause((id, number, step)));
    }

    /// Finishes the saga `id` if it has ended, or runs the steps `ready` after the last write.
    fn continue_saga(&mut self, id: SagaId, ready: Vec<usize>) {
        let (saga, number) = (&self.open[&id], self.open[&id].number);
        let Some(finished) = saga.finished(self.uptime) else {
            let launch = |step| self.journal.after_write(Durable::Launch((id, number, step)));
            return ready.into_iter().for_each(launch);
        };
        self.bytes -= saga.history.iter().map(Change::bytes).sum::<usize>();
        self.change_count -= saga.history.len();
        self.open.remove(&id);
        self.persist(id, number, Entry::Finished(finished.clone()));
        let outcome = finished.outcome.clone();
        self.outputs.deliver_when_durable(Delivery::Finished { id, outcome });
        self.remember(id, number, finished);
    }

    fn end_pause(&mut self, step: StepId) {
        if self.deadlines.remove(step) {
            self.launch(step);
        }
    }

    /// Delivers the next attempt of a step or of its undo.
    fn launch(&mut self, (id, number, index): StepId) {
        let Some(saga) = self.open.get_mut(&id).filter(|it| it.number == number) else { return };
        let is_stopped = saga.is_stopped(index);
        let step = &mut saga.steps[index];
        if is_stopped && step.attempts != 0 {
            self.change(id, Change::Step(index, End::Exhausted, Bytes::new()));
        } else if is_stopped && !step.is_restored {
            self.change(id, Change::Step(index, End::NotRun, Bytes::new()));
        } else {
            step.attempts = step.attempts.saturating_add(1);
            step.is_running = true;
            self.outputs.deliver(Delivery::Run(saga.task(id, index)));
        }
    }

    fn remember(&mut self, id: SagaId, number: u64, finished: Finished) {
        self.bytes += finished.bytes();
        self.by_age.push_back(id);
        self.known.insert(id, (finished, number, self.journal.last_write));
    }

    fn persist(&mut self, id: SagaId, number: u64, entry: Entry) {
        let record = Record(self.config.owner, id, number, entry);
        self.journal.last_write = self.outputs.persist(record);
        self.journal.record_count += 1;
    }

    /// Sets the time, and forgets the finished sagas whose retention has ended.
    fn advance(&mut self, now: Instant) {
        self.uptime = self.uptime + now.saturating_duration_since(self.now);
        self.now = self.now.max(now);
        while let Some((oldest, _, write)) = self.by_age.front().map(|id| &self.known[id])
            && oldest.at + self.config.retention <= self.uptime
            && self.outputs.is_durable(*write)
        {
            self.bytes -= oldest.bytes();
            self.by_age.pop_front().map(|id| self.known.remove(&id));
        }
    }
}

impl Protocol for Executor {
    type Message = Infallible;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, _: Instant, _: NodeId, _: Infallible) {}

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
        self.advance(now);
        for action in self.journal.take_ready(write) {
            match action {
                Durable::Launch(step) => self.launch(step),
                Durable::Recorded(id) => self.outputs.event(Event::Recorded(id)),
            }
        }
        self.rewrite_if_due();
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.journal.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        self.deadlines.due(self.now).into_iter().for_each(|step| self.end_pause(step));
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.next()
    }
}

display_as_debug!(Delivery, Event, Record);
