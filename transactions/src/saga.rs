//! Sagas: steps at several services that are all done, or all undone.
//!
//! This module has sagas as graphs. The module `workflow` has them as async functions, with typed
//! data, timers and signals.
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
//! A step starts when the results of all steps before it are durable. Each result is one record.
//! The start of a step is not written, so each step without a result runs again after a crash.
//!
//! After a refusal or a cancellation, the saga turns back: no step starts, and running steps are
//! awaited. Then each step that may have had an effect is undone: its *undo*, also called its
//! compensation, runs. After the pivot, a saga only goes forward.
//!
//! The module provides no isolation: other sagas see the effects of steps that are undone later.

mod attempt;
mod config;
mod definition;
mod delivery;
#[doc(hidden)]
pub mod detached;
#[doc(hidden)]
pub mod flow;
mod functions;
#[cfg(feature = "driver")]
mod guard;
mod instance;
#[doc(hidden)]
pub mod message;
mod operator;
mod progress;
pub(crate) mod record;
mod recovery;
#[cfg(feature = "driver")]
pub(crate) mod run;
#[cfg(feature = "driver")]
mod slots;
mod suspects;
mod task;
mod writers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Deadlines, FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, WriteId};

#[cfg(feature = "hosted")]
pub use quorate_host::{Host, HostConfig};

pub use self::config::{CommandError, Config, ConfigError, StartError};
pub use self::definition::{Definition, DefinitionError};
use self::definition::{Graph, hash};
pub use self::delivery::{Delivery, Event, Outcome, Resolution};
use self::flow::{AT_ONCE, Clock};
use self::instance::Instance;
pub use self::progress::{Progress, StepState};
pub use self::record::Record;
use self::record::{Change, End, Entry, Finished, Header};
#[cfg(feature = "driver")]
pub use self::run::{OpenError, Sagas};
use self::suspects::Suspects;
pub use self::task::{Failure, StepError, Task};
use crate::journal::Journal;

/// Decides which steps of which sagas run. It is a protocol core without messages: its driver runs
/// each delivered [`Task`], and reports the result with [`complete`](Self::complete). Most programs
/// use `Sagas`, which is such a driver.
///
/// # Invariants
///
/// - The state of a saga follows from its records alone.
/// - A task or an outcome is delivered only after the records that cause it are durable.
/// - A step has at most one running attempt whose result is accepted.
/// - A finished saga stays known for [`Config::retention`].
///
/// # Two executors on one log
///
/// Each generation of an executor, which is one start of its process, first writes a *claim*. The
/// first record with a sequence number wins, and a greater [`Config::owner`] always wins. Recovery
/// and the running executors apply this rule to the same log, so they agree on the winner. Below,
/// `A7` is the record of executor A with the sequence number 7.
///
/// ```text
/// A7  A8  B9 claim  A9  B10        B has read A8 and claimed first: A9 is late, and A stops
/// A7  A8  A9  B9 claim  A10        B has not read A9: its claim is late, and B stops
/// ```
///
/// # Examples
///
/// ```
/// use quorate_transactions::Instant;
/// use quorate_transactions::quorate_core::{Output, Protocol as _};
/// use quorate_transactions::saga::{Config, Definition, Delivery, Executor, Outcome, SagaId};
///
/// let now = Instant::default();
/// let order = Definition::new("order").step("reserve", &[]);
/// let mut executor = Executor::new(Config::new([order]), [], now)?;
/// executor.start(now, SagaId(1), "order", "a book")?;
///
/// let mut outcomes = Vec::new();
/// while let Some(output) = executor.poll_output() {
///     match output {
///         // A real driver first appends the record to its log, and syncs it.
///         Output::Persist { write, .. } => executor.handle_persisted(now, write),
///         Output::Deliver(Delivery::Run(task)) => executor.complete(now, &task, Ok("ok".into()))?,
///         Output::Deliver(Delivery::Finished { outcome, .. }) => outcomes.push(outcome),
///         _ => {}
///     }
/// }
/// assert_eq!(outcomes, [Outcome::Done("ok".into())]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Executor {
    config: Config,
    /// The id of this generation, which tells its records from those of other generations.
    writer: u64,
    /// All definitions by their hash.
    graphs: BTreeMap<u128, Arc<Graph>>,
    /// The last definition of each name, which new sagas use.
    newest_graphs: BTreeMap<String, Arc<Graph>>,
    open: BTreeMap<SagaId, Instance>,
    /// The open sagas that wait for an operator.
    parked: BTreeSet<SagaId>,
    /// The finished sagas within their retention.
    known: BTreeMap<SagaId, Retained>,
    /// The keys of `known`, oldest first.
    by_age: VecDeque<SagaId>,
    /// The number of the last saga. An id may be used again after its retention, a number never.
    last_number: u64,
    /// The length of all inputs and outputs that are kept.
    bytes: usize,
    /// The number of changes in all histories that are kept.
    change_count: usize,
    /// The end of the backoff of each step whose last attempt has failed.
    deadlines: Deadlines<StepId>,
    /// The wall time of the next timer or deadline of each function.
    timers: Deadlines<SagaId>,
    /// The time at which each running function counts as blocked.
    turn_limits: Deadlines<SagaId>,
    clock: Clock,
    suspects: Suspects,
    journal: Journal<AfterWrite>,
    outputs: Outputs<OutputOf<Self>>,
    /// The running time of all generations together. Retention is measured by it.
    uptime: Instant,
    /// The last uptime that a record has.
    written_uptime: Instant,
    now: Instant,
}

/// Identifies a saga. The caller chooses it, for example a UUID or the number of an order.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct SagaId(pub u128);

quorate_core::id_from_str!(SagaId, "");

impl fmt::Display for SagaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A step of a saga.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct StepId {
    id: SagaId,
    /// The number of the saga, which tells it from an earlier one with the same id.
    number: u64,
    /// The position of the step in its definition.
    index: usize,
}

/// A finished saga within its retention.
#[derive(Clone, Debug, PartialEq)]
struct Retained {
    finished: Finished,
    /// Empty for a graph.
    history: Box<[Change]>,
    number: u64,
    /// The write that its outcome waits for.
    write: WriteId,
}

/// An action that waits until a record is durable.
#[derive(Clone, Debug, Eq, PartialEq)]
enum AfterWrite {
    /// Deliver the first attempt of the step or of its undo.
    Launch(StepId),
    /// Report [`Event::Recorded`].
    Recorded(SagaId),
    /// Let a saga run whose restart the log has counted.
    Release(SagaId),
}

impl Executor {
    /// Starts the saga `id` with the last definition that is called `name`.
    ///
    /// A repeated start changes nothing. The result is the outcome if the saga is finished or
    /// parked. Otherwise it is `None`, and a [`Delivery`] reports the outcome. Never start an id
    /// again after its [`retention`](Config::retention).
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
        // The caller of a function has checked the value, which is only a part of this input.
        let is_function = || self.newest_graphs.get(name).is_some_and(|graph| graph.is_function);
        if input.len() > self.config.max_output_bytes && !is_function() {
            return Err(StartError::TooLarge(self.config.max_output_bytes));
        }
        self.advance(now);
        let known = self.known.get(&id).map(|known| known.finished.fingerprint);
        if let Some(first) = known.or_else(|| self.open.get(&id).map(|saga| saga.fingerprint)) {
            // The id is in use. Only the same name and input make this call a repeat.
            if first != hash(&[name.as_bytes(), &input]) {
                return Err(StartError::Mismatch);
            }
            return Ok(self.outcome(id));
        }
        let graph = self.newest_graphs.get(name);
        let graph = graph.ok_or_else(|| StartError::NoDefinition(name.to_owned()))?;
        if self.open.len() >= self.config.max_open
            || self.open.len() + self.known.len() >= self.config.max_known
            || self.bytes + input.len() > self.config.max_bytes
        {
            return Err(StartError::Full);
        }
        self.last_number = self.last_number.saturating_add(1);
        self.open.insert(id, Instance::new(self.last_number, Arc::clone(graph)));
        self.change(id, Change::Started { name: name.to_owned(), hash: graph.hash, input });
        Ok(None)
    }

    /// Does the same as [`start`](Self::start), and reports with [`Event::Recorded`] that the start
    /// is durable, also for a repeat. From then on, the saga survives a crash.
    ///
    /// # Errors
    ///
    /// The errors of `start`. No event follows then.
    pub fn submit(
        &mut self,
        now: Instant,
        id: SagaId,
        name: &str,
        input: impl Into<Bytes>,
    ) -> Result<Option<Outcome>, StartError> {
        let outcome = self.start(now, id, name, input)?;
        self.report_recorded(id);
        Ok(outcome)
    }

    /// Reports the result of `task`. The output of an undo is dropped.
    ///
    /// A step that is refused after an attempt with unknown effect, or after a restart, is undone,
    /// because an earlier request may still arrive.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the attempt has a result already, or its saga was parked or abandoned.
    pub fn complete(
        &mut self,
        now: Instant,
        task: &Task,
        result: Result<Bytes, StepError>,
    ) -> Result<(), CommandError> {
        self.end_attempt(now, task, result.map_err(Failure::from))
    }

    /// Returns the outcome of `id`, if the saga is parked or finished, and that is durable.
    pub(crate) fn outcome(&self, id: SagaId) -> Option<Outcome> {
        if let Some(known) = self.known.get(&id) {
            if !self.outputs.is_durable(known.write) {
                return None;
            }
            return Some(known.finished.outcome.clone());
        }
        let saga = self.open.get(&id)?;
        if saga.is_parked() && self.outputs.is_durable(saga.parked_write) {
            return Some(Outcome::Parked);
        }
        None
    }

    /// Causes [`Event::Recorded`] once all writes so far are durable.
    pub(crate) fn report_recorded(&mut self, id: SagaId) {
        self.write_changes(id);
        if self.outputs.is_durable(self.journal.last_write) {
            self.outputs.event(Event::Recorded(id));
        } else {
            self.journal.after_write(AfterWrite::Recorded(id));
        }
    }

    /// Ends a step or its undo without an output or a message.
    fn end_step(&mut self, id: SagaId, index: usize, end: End) {
        self.change(id, Change::Step { index, end, bytes: Bytes::new() });
    }

    /// Applies `change` to the open saga `id`, writes it, and starts what follows from it.
    fn change(&mut self, id: SagaId, change: Change) {
        let saga = self.open.get_mut(&id).expect("the caller has found the saga");
        let number = saga.number;
        let was_forward = saga.reason.is_none();
        let ready = saga.apply(change.clone()).expect("the caller has checked the change");
        let parked_step = saga.parked_name(change.step());
        saga.held_back.retain(|index| Some(*index) != change.step());
        if saga.is_parked() {
            self.parked.insert(id);
        } else {
            self.parked.remove(&id);
        }
        self.bytes += change.bytes();
        self.change_count += 1;

        let has_turned_back = was_forward && saga.reason.is_some();
        let stopped = match &change {
            Change::Turn(turn) => turn.dropped.clone(),
            _ if has_turned_back => (0..saga.steps.len()).collect(),
            _ => Vec::new(),
        };

        // An input of a function is written with the turn that follows, which saves a sync.
        let is_input = matches!(change, Change::Started { .. } | Change::Step { .. });
        let turn_follows = saga.turn_at() == Some(AT_ONCE) && !saga.is_parked();
        if !(is_input && turn_follows && ready.is_empty()) {
            self.write_changes(id);
        }
        if parked_step.is_some() {
            self.report_parked(id, parked_step);
        }

        self.continue_saga(id, ready);
        // Steps in backoff get no further attempt, so the undos need not wait for them.
        for index in stopped {
            self.end_pause(StepId { id, number, index });
        }
        self.run_function(id);
        self.review_suspect(id);
    }

    /// Passes the changes of `id` to the log, unless it has them already.
    fn write_changes(&mut self, id: SagaId) {
        while let Some(saga) = self.open.get_mut(&id)
            && let Some(change) = saga.history.get(saga.written)
        {
            let entry = Entry::Change { position: saga.written, change: change.clone() };
            let number = saga.number;
            saga.written += 1;
            self.persist(id, number, entry);
        }
    }

    /// Causes [`Delivery::Parked`] once all writes so far are durable.
    fn report_parked(&mut self, id: SagaId, step: Option<String>) {
        let Some(saga) = self.open.get_mut(&id) else { return };
        saga.parked_write = self.journal.last_write;
        self.parked.insert(id);
        self.outputs.deliver_when_durable(Delivery::Parked { id, step });
    }

    /// Finishes the saga `id` if it has ended, or runs the steps `ready` after the last write.
    fn continue_saga(&mut self, id: SagaId, ready: Vec<usize>) {
        let saga = &self.open[&id];
        let number = saga.number;
        let Some(finished) = saga.finished(self.uptime) else {
            for index in ready {
                self.journal.after_write(AfterWrite::Launch(StepId { id, number, index }));
            }
            return;
        };

        let saga = self.open.remove(&id).expect("the saga is open");
        self.bytes -= saga.history_bytes;
        self.change_count -= saga.history.len();
        self.parked.remove(&id);
        self.timers.remove(&id);
        self.turn_limits.remove(&id);

        self.written_uptime = self.uptime;
        self.persist(id, number, Entry::Finished(finished.clone()));
        let outcome = finished.outcome.clone();
        self.outputs.deliver_when_durable(Delivery::Finished { id, outcome });
        let history = if saga.graph.is_function { saga.history } else { Vec::new() };
        self.remember(id, number, finished, history);
    }

    /// Keeps a finished saga for its retention, so that a repeated start gets its outcome.
    fn remember(&mut self, id: SagaId, number: u64, finished: Finished, history: Vec<Change>) {
        let history = history.into();
        let retained = Retained { finished, history, number, write: self.journal.last_write };
        self.bytes += retained.bytes();
        self.change_count += retained.history.len();
        self.by_age.push_back(id);
        self.known.insert(id, retained);
    }

    fn persist(&mut self, id: SagaId, number: u64, entry: Entry) {
        let position = self.journal.next_position();
        let confirmed = self.journal.sequence_of(self.journal.durable);
        let header = Some(Header { position, writer: self.writer, confirmed });
        self.outputs.persist(Record { owner: self.config.owner, header, id, number, entry });
    }

    fn persist_uptime(&mut self) {
        self.written_uptime = self.uptime;
        self.persist(SagaId(0), self.last_number, Entry::Uptime(self.uptime));
    }

    /// Sets the time, and forgets the finished sagas whose retention has ended.
    fn advance(&mut self, now: Instant) {
        if now > self.now {
            self.uptime = self.uptime + now.saturating_duration_since(self.now);
            self.now = now;
            // Write the uptime now and then. Otherwise an executor that finishes no saga would lose
            // its uptime at each restart, and its finished sagas would never expire.
            let interval = (self.config.retention / UPTIME_RECORDS).max(Duration::from_secs(1));
            if !self.known.is_empty() && self.written_uptime + interval <= self.uptime {
                self.persist_uptime();
            }
        }
        while let Some(id) = self.by_age.front()
            && let oldest = &self.known[id]
            && oldest.finished.at + self.config.retention <= self.uptime
            && self.outputs.is_durable(oldest.write)
        {
            self.bytes -= oldest.bytes();
            self.change_count -= oldest.history.len();
            self.known.remove(id);
            self.by_age.pop_front();
        }
    }
}

impl Retained {
    fn bytes(&self) -> usize {
        self.finished.bytes() + self.history.iter().map(Change::bytes).sum::<usize>()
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
        let actions = self.journal.take_ready(write);
        self.advance(now);
        for action in actions {
            match action {
                AfterWrite::Launch(step) => self.launch(step),
                AfterWrite::Release(id) => self.release(id),
                AfterWrite::Recorded(id) => self.outputs.event(Event::Recorded(id)),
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
        let due: Vec<StepId> = self.deadlines.due(self.now).copied().collect();
        for step in due {
            self.end_pause(step);
        }
        self.wake_functions();
        self.acquit_survivors();
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timer = self.timers.earliest().map(|wall| self.clock.to_local(wall));
        let limits = [self.turn_limits.earliest(), self.suspects.next_acquittal()];
        [self.deadlines.earliest(), timer].into_iter().chain(limits).flatten().min()
    }
}

/// The greatest number of records of the uptime within one retention.
const UPTIME_RECORDS: u32 = 64;
