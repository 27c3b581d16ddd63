//! Sagas: steps at several services that are either all completed or all compensated.
//!
//! A trip needs a flight, a hotel and a payment, but no transaction spans the three services. A
//! saga runs each step separately and logs its result. If a step fails, the saga runs a
//! *compensation* for each earlier step, such as canceling the flight. The API calls a compensation
//! an *undo*.
//!
//! In this module, a saga is a fixed *graph* of steps, described by a [`Definition`] and run by
//! `Sagas`. In the module `workflow`, a saga is an async *function* with typed data, timers and
//! signals. Both forms run on the same [`Executor`].
//!
//! ```text
//!  undoable            pivot           retryable
//!  flight ---+
//!            +-------> card ---------> mail             all completed:   Outcome::Done
//!  hotel ----+           | refused
//!    ^                   v
//!    +------- compensate, in reverse order              all compensated: Outcome::Undone
//! ```
//!
//! A step starts once the results of its dependencies are durable, so independent steps run
//! concurrently. A step without a logged result runs again after a crash.
//!
//! When a step is refused or the saga is canceled, the saga *turns back*. It starts no new steps,
//! waits for the running ones, and then compensates every step that may have had an effect. The
//! *pivot* is the point of no return: once it has succeeded, the saga only goes forward.
//!
//! Source: Garcia-Molina and Salem, "Sagas" (1987); Frank and Zahle, "Semantic ACID Properties in
//! Multidatabases Using Remote Procedure Calls and Update Propagations" (1998), for the pivot.
//!
//! # Isolation, and the alternatives
//!
//! Sagas provide no isolation. Other requests can see a booking that is canceled a moment later,
//! and can change the data that a compensation is about to restore. Prefer changes that commute:
//! compensate "add 5" with "subtract 5", not by writing the old value back. Recheck the values that
//! you depend on in the last step before the pivot.
//!
//! Try-confirm-cancel (TCC) is a saga that first reserves and then confirms, so other requests see
//! only reservations. It takes two requests per service, and a [`Barrier`](crate::Barrier) at each.
//! [Two-phase commit](crate::two_phase) can hide all changes until the commit, but participants
//! hold their locks while the coordinator is down. It costs three sequential syncs and four
//! messages per participant, whereas a saga costs one sync to start and one per layer of steps.
//! Compare the examples `transactions_travel`, `transactions_tcc` and `transactions_transfer`.
//!
//! # Parked sagas
//!
//! A saga that can go neither forward nor back is *parked*. It waits for an operator to pass a
//! [`Resolution`] to `resume`, and does not hold up other sagas. `Abandon` is always allowed.
//!
//! | cause | the saga is parked | other resolutions |
//! |---|---|---|
//! | a compensation keeps failing | after `undo_attempts`, or by `park` | `Retry`, `Skip` |
//! | the pivot keeps failing | by `park` | `Retry`, `Forward`, `Undo` |
//! | a retryable step keeps failing | by `park`, or on a refusal | `Retry`, `Forward` |
//! | a pivot or retryable step returns too much | immediately | as above for that step |
//! | a task crashes the process | after `max_crashes` | as above; if undoable, `Retry`, `Undo` |
//! | the definition has changed | at startup, until it is back | none |
//! | the log lacks a record | at startup with [`Config::salvage`] | `Retry`, `Undo` |
//! | two processes have run the saga | at the next startup | `Retry`, `Undo` |
//!
//! # Restoring a backup
//!
//! An executor cannot tell that its log has lost its newest records. A restored log continues sagas
//! that were compensated after the backup, and barriers mistake their steps for duplicates. Compare
//! the open sagas with the services first. On a `Host`, the other hosts detect a rolled back
//! directory, but sagas keep running until one of those hosts is reached.

mod attempt;
mod config;
mod definition;
mod delivery;
#[doc(hidden)]
pub mod detached;
mod failing;
#[doc(hidden)]
pub mod flow;
mod functions;
#[cfg(feature = "driver")]
mod guard;
mod instance;
mod load;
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

pub use self::config::{CommandError, Config, ConfigError, StartError};
pub use self::definition::{Definition, DefinitionError};
use self::definition::{Graph, hash};
pub use self::delivery::{Delivery, Event, Outcome, Resolution};
use self::failing::Failing;
use self::flow::{AT_ONCE, Clock};
use self::instance::Instance;
pub use self::progress::{Progress, StepState};
pub use self::record::Record;
use self::record::{Change, End, Entry, Finished, Header};
#[cfg(feature = "directory")]
pub use self::run::host;
#[cfg(feature = "driver")]
pub use self::run::{OpenError, Sagas};
use self::suspects::Suspects;
pub use self::task::{Failure, StepError, Task};
use crate::journal::Journal;

/// Decides which steps of which sagas run next.
///
/// This is a protocol core that performs no I/O and sends no messages. Its driver stores the
/// records, runs each delivered [`Task`], and reports the result with [`complete`](Self::complete).
/// Most programs use `Sagas`, which is such a driver.
///
/// # Invariants
///
/// - The state of a saga follows from its records alone. A running executor and recovery apply them
///   with the same code.
/// - A duplicate record changes nothing, and recovery may begin at any obsolete record.
/// - A task or an outcome is delivered only after the records that cause it are durable.
/// - A step has at most one running attempt whose result is accepted.
/// - No step or compensation of a function begins before a replay has matched its history.
/// - A finished saga is remembered for [`Config::retention`].
///
/// # Two executors on one log
///
/// If two processes open the same log, one of them must stop. Each start of an executor, called a
/// *generation*, therefore begins by writing a *claim* record. The executor with the greater
/// [`Config::owner`] wins. Between equal owners, the first to write a given sequence number wins.
/// Recovery and the running executors apply the same rule, so they agree on the winner. Below, `A7`
/// is the record of executor A with the sequence number 7.
///
/// ```text
/// A7  A8  B9 claim  A9  B10        B has read A8 and claimed first: A9 is late, and A stops
/// A7  A8  A9  B9 claim  A10        B has not read A9: its claim is late, and B stops
/// ```
///
/// Recovery can reject a late record only if the log still has an earlier record of the winner. If
/// compaction cuts the log between the two, the late record counts again. To rule this out, use a
/// storage that refuses a duplicate [`Record::sequence`].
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
    /// The id of this generation. Every record carries it, which reveals a second writer.
    writer: u64,
    /// All definitions by their hash.
    graphs: BTreeMap<u128, Arc<Graph>>,
    /// The last definition of each name, which new sagas use.
    newest_graphs: BTreeMap<String, Arc<Graph>>,
    /// The sagas that have started and not finished.
    open: BTreeMap<SagaId, Instance>,
    /// The open sagas that wait for an operator.
    parked: BTreeSet<SagaId>,
    /// The finished sagas whose retention period has not ended.
    known: BTreeMap<SagaId, Retained>,
    /// The keys of `known`, oldest first.
    by_age: VecDeque<SagaId>,
    /// The serial number of the newest saga. Unlike a `SagaId`, a serial number is never reused.
    last_number: u64,
    /// Whether new sagas are refused, because the host of this executor is being removed.
    is_leaving: bool,
    /// The total size of the inputs and outputs in memory, which `Config::max_bytes` limits.
    bytes: usize,
    /// The total length of the histories in memory, used to decide when to compact the log.
    change_count: usize,
    /// When to retry each step whose last attempt failed.
    deadlines: Deadlines<StepId>,
    failing: BTreeMap<StepId, Failing>,
    /// The wall time of the next timer or deadline of each function.
    timers: Deadlines<SagaId>,
    /// The timeout of each running *turn*. A turn runs a workflow function until it has to wait.
    turn_limits: Deadlines<SagaId>,
    /// Converts between the driver's time and the wall time of `timers`.
    clock: Clock,
    /// The sagas that were running during recent crashes, and may have caused them.
    suspects: Suspects,
    /// Numbers the records, and holds the actions that wait for one to become durable.
    journal: Journal<AfterWrite>,
    outputs: Outputs<OutputOf<Self>>,
    /// The running time summed over all generations. Retention is measured in uptime, because `now`
    /// cannot be compared across restarts.
    uptime: Instant,
    /// The uptime that was last written to the log.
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

/// Identifies one step of one saga.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct StepId {
    id: SagaId,
    /// The serial number of the saga, which distinguishes it from an earlier one with the same id.
    number: u64,
    /// The position of the step in its definition.
    index: usize,
}

/// A finished saga, remembered so that a retried start returns the same outcome.
#[derive(Clone, Debug, PartialEq)]
struct Retained {
    finished: Finished,
    /// The history of a workflow function. Empty for a graph.
    history: Box<[Change]>,
    number: u64,
    /// The outcome must not be reported before this write is durable.
    write: WriteId,
}

/// An action that waits until a record is durable.
#[derive(Clone, Debug, Eq, PartialEq)]
enum AfterWrite {
    /// Deliver the first attempt of the step or of its compensation.
    Launch(StepId),
    /// Report [`Event::Recorded`].
    Recorded(SagaId),
    /// Continue a saga that a crash has interrupted. The restart is logged first, so that another
    /// crash counts against this saga.
    Release(SagaId),
}

impl Executor {
    /// Starts the saga `id`, using the newest definition called `name`.
    ///
    /// Returns `None` while the saga runs, and a [`Delivery`] later reports its outcome. The call
    /// is idempotent: a retry changes nothing, and returns the outcome if the saga is finished or
    /// parked. Never retry after the [`retention`](Config::retention) period, because the saga
    /// would run again.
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
        // A function's input wraps the user's value, whose size the caller has already checked.
        let is_function = || self.newest_graphs.get(name).is_some_and(|graph| graph.is_function);
        if input.len() > self.config.max_output_bytes && !is_function() {
            return Err(StartError::TooLarge(self.config.max_output_bytes));
        }
        self.advance(now);

        // If the id is in use, this call must be a retry with the same name and input.
        let fingerprint = match self.known.get(&id) {
            Some(known) => Some(known.finished.fingerprint),
            None => self.open.get(&id).map(|saga| saga.fingerprint),
        };
        if let Some(fingerprint) = fingerprint {
            if fingerprint != hash(&[name.as_bytes(), &input]) {
                return Err(StartError::Mismatch);
            }
            return Ok(self.outcome(id));
        }

        let graph = self.newest_graphs.get(name);
        let graph = graph.ok_or_else(|| StartError::NoDefinition(name.to_owned()))?;
        if self.is_leaving {
            return Err(StartError::NotReady { reason: LEAVING.to_owned() });
        }
        if self.is_full(input.len()) {
            return Err(StartError::Full);
        }

        self.last_number = self.last_number.saturating_add(1);
        self.open.insert(id, Instance::new(self.last_number, Arc::clone(graph)));
        self.change(id, Change::Started { name: name.to_owned(), hash: graph.hash, input });
        Ok(None)
    }

    /// Like [`start`](Self::start), but also emits [`Event::Recorded`] once the saga is durable and
    /// will survive a crash. A retried call emits the event too.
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

    /// Reports the result of `task`. The output of a compensation is discarded.
    ///
    /// A refused step normally needs no compensation. It is compensated anyway if the refusal
    /// follows a restart or an attempt with an unknown effect, because the earlier request may
    /// still arrive.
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

    /// Returns the outcome of `id` once the record that finished or parked the saga is durable.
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

    /// Returns whether a limit refuses a new saga whose input has `input_bytes`.
    fn is_full(&self, input_bytes: usize) -> bool {
        self.open.len() >= self.config.max_open
            || self.open.len() + self.known.len() >= self.config.max_known
            || self.bytes + input_bytes > self.config.max_bytes
    }

    /// Emits [`Event::Recorded`] once all writes so far are durable.
    pub(crate) fn report_recorded(&mut self, id: SagaId) {
        self.write_changes(id);
        if self.outputs.is_durable(self.journal.last_write) {
            self.outputs.event(Event::Recorded(id));
        } else {
            self.journal.after_write(AfterWrite::Recorded(id));
        }
    }

    /// Ends a step or its compensation without an output or an error message.
    fn end_step(&mut self, id: SagaId, index: usize, end: End) {
        self.change(id, Change::Step { index, end, bytes: Bytes::new() });
    }

    /// Applies `change` to the open saga `id`, logs it, and schedules the work that it unblocks.
    fn change(&mut self, id: SagaId, change: Change) {
        let saga = self.open.get_mut(&id).expect("the caller has found the saga");
        let number = saga.number;
        let was_forward = saga.reason.is_none();
        let ready = saga.apply(change.clone()).expect("the caller has checked the change");

        // Update the bookkeeping. A step that has just ended no longer waits to be launched.
        let parked_step = saga.parked_name(change.step());
        saga.held_back.retain(|index| Some(*index) != change.step());
        if saga.is_parked() {
            self.parked.insert(id);
        } else {
            self.parked.remove(&id);
        }
        if let Some(index) = change.step() {
            self.failing.remove(&StepId { id, number, index });
        }
        self.bytes += change.bytes();
        self.change_count += 1;

        // Find the steps that get no further attempt: those whose futures a function has dropped,
        // or all of them if the saga has just turned back.
        let has_turned_back = was_forward && saga.reason.is_some();
        let stopped = match &change {
            Change::Turn(turn) => turn.dropped.clone(),
            _ if has_turned_back => (0..saga.steps.len()).collect(),
            _ => Vec::new(),
        };

        // A start or a step result lets a function take its next turn. If that turn follows
        // immediately and no step waits for this change, log the two together to save a sync.
        let wakes_function = matches!(change, Change::Started { .. } | Change::Step { .. });
        let turn_follows = saga.turn_at() == Some(AT_ONCE) && !saga.is_parked();
        let can_defer_write = wakes_function && turn_follows && ready.is_empty();
        if !can_defer_write {
            self.write_changes(id);
        }
        if parked_step.is_some() {
            self.report_parked(id, parked_step);
        }

        self.continue_saga(id, ready);
        // Cut the backoff of the stopped steps short, so that compensation can begin sooner.
        for index in stopped {
            self.end_pause(StepId { id, number, index });
        }
        self.run_function(id);
        self.review_suspect(id);
    }

    /// Logs the changes of `id` that have not been written yet.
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

    /// Delivers [`Delivery::Parked`] once all writes so far are durable.
    fn report_parked(&mut self, id: SagaId, step: Option<String>) {
        let Some(saga) = self.open.get_mut(&id) else { return };
        saga.parked_write = self.journal.last_write;
        self.parked.insert(id);
        self.outputs.deliver_when_durable(Delivery::Parked { id, step });
    }

    /// Schedules the `ready` steps to run once all writes so far are durable. If the saga has
    /// nothing left to do, finishes it instead.
    fn continue_saga(&mut self, id: SagaId, ready: Vec<usize>) {
        let saga = &self.open[&id];
        let number = saga.number;
        let Some(finished) = saga.finished(self.uptime) else {
            for index in ready {
                self.journal.after_write(AfterWrite::Launch(StepId { id, number, index }));
            }
            return;
        };

        // The saga has finished, so release what it held.
        let saga = self.open.remove(&id).expect("the saga is open");
        self.bytes -= saga.history_bytes;
        self.change_count -= saga.history.len();
        self.parked.remove(&id);
        // Only an abandoned saga ends with active steps.
        for index in (0..saga.steps.len()).filter(|index| saga.steps[*index].is_active) {
            self.failing.remove(&StepId { id, number, index });
        }
        self.timers.remove(&id);
        self.turn_limits.remove(&id);

        self.written_uptime = self.uptime;
        self.persist(id, number, Entry::Finished(finished.clone()));
        let outcome = finished.outcome.clone();
        self.outputs.deliver_when_durable(Delivery::Finished { id, outcome });
        let history = if saga.graph.is_function { saga.history } else { Vec::new() };
        self.remember(id, number, finished, history);
    }

    /// Keeps a finished saga for its retention period.
    fn remember(&mut self, id: SagaId, number: u64, finished: Finished, history: Vec<Change>) {
        let history = history.into();
        let retained = Retained { finished, history, number, write: self.journal.last_write };
        self.bytes += retained.bytes();
        self.change_count += retained.history.len();
        self.by_age.push_back(id);
        self.known.insert(id, retained);
    }

    /// Appends `entry` to the log, with a header that lets recovery detect gaps and other writers.
    fn persist(&mut self, id: SagaId, number: u64, entry: Entry) {
        let position = self.journal.next_position();
        let confirmed = self.journal.sequence_of(self.journal.durable);
        let header = Some(Header { position, writer: self.writer, confirmed });
        self.outputs.persist(Record { owner: self.config.owner, header, id, number, entry });
    }

    /// Logs the uptime. The record belongs to no saga, so its id is a placeholder.
    fn persist_uptime(&mut self) {
        self.written_uptime = self.uptime;
        self.persist(SagaId(0), self.last_number, Entry::Uptime(self.uptime));
    }

    /// Sets the time, and forgets the finished sagas whose retention has ended.
    fn advance(&mut self, now: Instant) {
        if now > self.now {
            self.uptime = self.uptime + now.saturating_duration_since(self.now);
            self.now = now;

            // Log the uptime periodically. Otherwise an executor that finishes no saga would lose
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
        // Stop suspecting the sagas that have run long enough without crashing the process.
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

/// The uptime is logged at most this many times per retention period.
const UPTIME_RECORDS: u32 = 64;

const LEAVING: &str = "this host is being removed, or was removed: stop it \
                       once `remove` has succeeded, or add it again";
