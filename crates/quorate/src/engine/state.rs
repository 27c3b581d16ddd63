//! The state of one node, and the callers that wait for it. It has a thread of its own, so that a
//! slow command delays no heartbeat.

pub(crate) mod backlog;
pub(crate) mod deterministic;
pub(crate) mod disk;
pub(crate) mod follow;
pub(crate) mod keeper;
pub(crate) mod machine;
pub(crate) mod program;
pub(crate) mod pulse;
pub(crate) mod query;
pub(crate) mod replicated;
pub(crate) mod reply;
pub(crate) mod saveable;
pub(crate) mod tables;
pub(crate) mod threads;
pub(crate) mod work;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use backlog::Backlog;
use follow::Followers;
use keeper::{Current, Keeper, Kept};
use machine::erased::{AnyAnswer, AnyMachine, AnyState};
use quorate_consensus::{Entry, Index, LogId, Payload};
use quorate_core::Instant;
use replicated::{Effect, Outcome, Unreadable};
use reply::Reply;
use work::{Answers, Report, Work, message_of};

use crate::codec::Spool;
use crate::engine::admin::meter::{Stopwatch, Timed};
use crate::engine::error::{ReadError, StopError, WriteError};
use crate::engine::node::dispatcher::Progress;
use crate::engine::protocol::batch::BatchAnswers;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::relay::{ChangeRequest, Delivery, Effort, StoreOrder};
use crate::engine::protocol::requests::Request;

/// The state of one node.
pub(crate) struct State {
    current: Current,
    keeper: Box<dyn Keeper>,
    progress: Arc<Progress>,
    /// The entry after which the state is compared with those of other nodes.
    check_at: Option<Index>,
    /// The chunks of a snapshot that have arrived.
    incoming: Spool,
    callers: BTreeMap<Request, Caller>,
    reads: BTreeMap<u64, ReadCall>,
    watches: Vec<Watch>,
    followers: Followers,
    /// The number of watches at which dropped ones are removed.
    max_watches: usize,
    /// Whether the state is at least as new as the cluster was when this node started.
    is_current: bool,
    /// Times the commands. The time stands still for a state on the thread of the driver.
    pub(crate) clock: fn() -> Instant,
}

/// The next task of the state.
pub(crate) enum Task {
    Deliver(Delivery),
    /// Registers the caller of a request. This task always comes before the entry of the request.
    Call(Request, Caller),
    /// Registers the read with this number, which runs at its [`Delivery::Read`].
    Read(u64, ReadCall),
    Watch(Watch),
}

/// The caller of a request.
pub(crate) enum Caller {
    Write(Reply<Result<Box<dyn AnyAnswer>, WriteError>>),
    Batch(Reply<Result<BatchAnswers, WriteError>>, Arc<Backlog>),
    /// It waits until the members, the leader or a setting have changed.
    Change(Reply<Result<(), WriteError>>),
}

/// Reads the state, and answers the caller.
pub(crate) type ReadCall = Box<dyn FnOnce(Result<View<'_>, ReadError>) + Send>;

/// The state between two entries, as a read sees it.
pub(crate) struct View<'a> {
    pub(crate) current: &'a Current,
    pub(crate) keeper: &'a dyn Keeper,
    pub(crate) followers: &'a mut Followers,
    /// Receives work that must not delay the state.
    pub(crate) work: &'a mut Vec<Work>,
}

/// A call of `wait_for`. Its argument is the state, or `None` until the node has caught up. Returns
/// whether the watch is over, because its condition holds or because its caller is gone.
pub(crate) type Watch = Box<dyn FnMut(Option<&dyn AnyState>) -> bool + Send>;

impl<'a> View<'a> {
    pub(crate) fn state(&self) -> &'a dyn AnyState {
        &*self.current.replicated.state
    }

    /// Returns the result or the panic of `read`, unless the store has failed.
    pub(crate) fn run<R>(
        self,
        read: impl FnOnce(Self) -> R,
    ) -> Result<std::thread::Result<R>, ReadError> {
        let state = self.state();
        let result = catch_unwind(AssertUnwindSafe(|| read(self)));
        state.check_store().map_err(|_| ReadError::Stopped)?;
        Ok(result)
    }
}

impl State {
    pub(crate) fn new(Kept { current, keeper }: Kept, progress: Arc<Progress>) -> Self {
        Self {
            current,
            keeper,
            progress,
            check_at: None,
            incoming: Spool::default(),
            callers: BTreeMap::new(),
            reads: BTreeMap::new(),
            watches: Vec::new(),
            followers: Followers::new(),
            max_watches: MIN_WATCHES,
            is_current: false,
            clock: Instant::default,
        }
    }

    /// Returns the last applied entry and the state.
    pub(crate) fn get(&self) -> (Index, &dyn AnyState) {
        (self.current.applied.index, &*self.current.replicated.state)
    }

    pub(crate) fn machine(&self) -> &'static dyn AnyMachine {
        self.current.replicated.state.machine()
    }

    /// Carries out a task. An error ends the node.
    pub(crate) fn run(&mut self, task: Task) -> Result<Vec<Work>, StopError> {
        match task {
            Task::Deliver(delivery) => return self.deliver(delivery),
            Task::Call(request, caller) => {
                self.callers.insert(request, caller);
            }
            Task::Read(read, call) => {
                self.reads.insert(read, call);
            }
            Task::Watch(mut watch) => {
                if !watch(self.caught_up()) {
                    self.watches.push(watch);
                }
                // While the state does not change, abandoned watches would pile up.
                if self.watches.len() > self.max_watches {
                    self.run_watches();
                    self.max_watches = MIN_WATCHES.max(2 * self.watches.len());
                }
            }
        }
        Ok(Vec::new())
    }

    fn deliver(&mut self, delivery: Delivery) -> Result<Vec<Work>, StopError> {
        let mut work = Vec::new();
        match delivery {
            Delivery::Committed(entries) => return self.apply(entries),
            Delivery::Skipped(entry) => self.skip(entry)?,
            Delivery::Store(order) => return self.obey(order),
            Delivery::Snapshot { last, offset, data, is_last } => {
                if offset == 0 {
                    self.incoming = self.progress.new_spool();
                }
                self.incoming.push(&data);
                if is_last {
                    return self.restore(last);
                }
            }
            Delivery::Read { read, outcome } => {
                if let Some(call) = self.reads.remove(&read) {
                    call(outcome.map(|()| View {
                        current: &self.current,
                        keeper: &*self.keeper,
                        followers: &mut self.followers,
                        work: &mut work,
                    }));
                } else {
                    // A read without a caller is a barrier read of the core.
                    self.is_current = true;
                    self.run_watches();
                    work.push(Work::Done(Report::Confirmed(read)));
                }
            }
            Delivery::Ended { request, error } => self.fail(request, error),
            Delivery::Changed { request } => self.confirm_change(request),
            Delivery::SnapshotDue { at, encoding } => {
                work.extend(self.keeper.snapshot(&self.current, at, encoding));
            }
            Delivery::RefillDue { rest, min_bytes } => work.push(Work::Refill { rest, min_bytes }),
            // A store may be beyond that entry.
            Delivery::CheckDue { at } if at <= self.current.applied.index => {
                work.push(Work::Done(Report::Fingerprint { at, fingerprint: None }));
            }
            Delivery::CheckDue { at } => self.check_at = Some(at),
            Delivery::ProgressDue => {
                work.push(Work::Done(Report::Progress(self.current.applied.index)));
            }
            Delivery::Trial { writer, request, command } => {
                work.push(Work::Trial { writer, request, command });
            }
            Delivery::Echo { reader, request, command, echo } => {
                work.push(Work::Echo { reader, request, command, echo });
            }
        }
        Ok(work)
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Work>, StopError> {
        let mut work = Vec::new();
        let mut answers = Vec::new();
        let mut commands = 0;
        let callers_before = self.callers.len();
        let began_at = (self.clock)();
        for Entry { index, term, payload } in entries {
            // After a start or a copy, a store is ahead of the deliveries.
            if index <= self.current.applied.index {
                if let Payload::Data(data) = payload
                    && !self.callers.is_empty()
                {
                    work.extend(
                        self.settle(self.current.replicated.recall(data), &mut answers)
                            .map(Work::Done),
                    );
                }
                continue;
            }
            if let Payload::Data(data) = payload {
                let apply = || self.current.replicated.apply(index, data, &mut self.followers);
                let stopwatch = Stopwatch::start();
                let effect = guarded(index, apply);
                // The failure of a store unwinds too, and `apply` may even have caught that.
                self.current.replicated.state.check_store()?;
                let effect = effect?;
                commands += effect.commands();
                self.progress.meter.time(Timed::Apply, stopwatch);
                self.followers.publish();
                // A client that has its answer may let another one write, whose stamp is checked.
                self.publish_floor();
                if let Some(report) = self.settle(effect, &mut answers) {
                    work.push(Work::Done(report));
                }
            }
            self.current.applied = LogId { term, index };
            // Stored for each entry, so that the status shows where `apply` hangs.
            self.progress.applied.store(index.0, Ordering::Relaxed);
            if self.check_at == Some(index) {
                let compute = self.keeper.fingerprint(&*self.current.replicated.state);
                work.push(Work::Check { at: index, compute });
            }
            self.keeper.note_applied(&mut self.current)?;
        }
        if self.callers.len() < callers_before {
            let time = (self.clock)().saturating_duration_since(began_at);
            let effort = Effort { applied: self.current.applied.index, commands, time };
            work.push(Work::Done(Report::Answers(answers, effort)));
        }
        self.run_watches();
        Ok(work)
    }

    fn skip(&mut self, Entry { index, term, payload }: Entry) -> Result<(), StopError> {
        if index <= self.current.applied.index {
            return Ok(());
        }
        if let Payload::Data(data) = payload {
            let effect = self.current.replicated.skip(index, data);
            self.settle(effect, &mut Vec::new());
        }
        self.current.applied = LogId { term, index };
        self.publish();
        self.keeper.note_applied(&mut self.current)
    }

    fn obey(&mut self, order: StoreOrder) -> Result<Vec<Work>, StopError> {
        // A read or a scan on another thread may have found a failure.
        self.current.replicated.state.check_store()?;
        let before = self.current.applied;
        let is_first = matches!(order, StoreOrder::Begin(_));
        let reports = self.keeper.obey(&mut self.current, order, &self.progress.outgoing)?;
        let mut work = Vec::from_iter(reports.into_iter().map(Work::Done));
        if is_first || self.current.applied != before {
            work.extend(self.note_replaced());
        }
        Ok(work)
    }

    /// Answers the caller of an entry, or collects its answer. Returns a report for the core.
    fn settle(&mut self, effect: Effect, answers: &mut Answers) -> Option<Report> {
        match effect {
            Effect::None => {}
            Effect::Answer(request, Outcome::Answer(answer)) => {
                if let Some(Caller::Write(caller)) = self.callers.remove(&request) {
                    answers.push(caller.with(Ok(answer)));
                }
            }
            Effect::Answer(request, Outcome::Unknown) => self.fail(request, WriteError::Unknown),
            Effect::Answer(request, Outcome::Refused(error)) => self.fail(request, error),
            Effect::Answers(request, mut outcomes) => {
                if let Some(Caller::Batch(caller, backlog)) = self.callers.remove(&request) {
                    outcomes.fit_into(&backlog);
                    caller.send(Ok(outcomes));
                }
            }
            Effect::Set(request) => self.confirm_change(request),
            Effect::Restored => {
                self.followers.report_gap();
                return Some(self.all_members());
            }
            Effect::Member(request, member) => return Some(self.begin_change(request, member)),
        }
        None
    }

    /// Asks the core for a change of members whose entry is applied. Its caller goes on waiting.
    fn begin_change(&mut self, request: Request, member: Member) -> Report {
        // A change has no timeout, so callers give up and repeat it. Drop those that are gone.
        self.callers.retain(|_, caller| match caller {
            Caller::Change(caller) => !caller.is_abandoned(),
            Caller::Write(_) | Caller::Batch(..) => true,
        });
        if let Some(Caller::Change(caller)) = self.callers.get_mut(&request) {
            caller.stop_counting();
        }
        // If the entry is a late repeat, the state has a newer change of the same node.
        let desired = self.current.replicated.members.get(&member.node).unwrap_or(&member).clone();
        Report::Members { desired: vec![desired], change: Some(ChangeRequest { request, member }) }
    }

    fn confirm_change(&mut self, request: Request) {
        if let Some(Caller::Change(caller)) = self.callers.remove(&request) {
            caller.send(Ok(()));
        }
    }

    fn fail(&mut self, request: Request, error: WriteError) {
        match self.callers.remove(&request) {
            Some(Caller::Write(caller)) => caller.send(Err(error)),
            Some(Caller::Batch(caller, _)) => caller.send(Err(error)),
            Some(Caller::Change(caller)) => caller.send(Err(error)),
            None => {}
        }
    }

    /// Replaces the state by the snapshot that has arrived.
    fn restore(&mut self, last: LogId) -> Result<Vec<Work>, StopError> {
        let snapshot = std::mem::take(&mut self.incoming);
        self.progress.saveable.note_snapshot(snapshot.bytes());
        guarded(last.index, || self.keeper.restore(&mut self.current, last, snapshot))?;
        Ok(self.note_replaced())
    }

    /// Handles a state that has jumped to a later entry.
    fn note_replaced(&mut self) -> Vec<Work> {
        self.followers.report_gap();
        self.publish();
        vec![Work::Done(self.all_members()), Work::Done(self.answer_from_snapshot())]
    }

    /// Answers the writes that a snapshot contains. Otherwise, they would be sent again.
    fn answer_from_snapshot(&mut self) -> Report {
        let mut answered = Vec::new();
        for request in self.callers.keys().copied().collect::<Vec<_>>() {
            if let Some(answer) = self.current.replicated.answer(request)
                && let Some(Caller::Write(caller)) = self.callers.remove(&request)
            {
                caller.send(Ok(answer));
                answered.push(request);
            }
        }
        Report::Answered(answered)
    }

    fn all_members(&self) -> Report {
        let desired = self.current.replicated.members.values().cloned().collect();
        Report::Members { desired, change: None }
    }

    /// Shows a new state to other threads, and to the watches.
    fn publish(&mut self) {
        self.progress.applied.store(self.current.applied.index.0, Ordering::Relaxed);
        self.publish_floor();
        self.run_watches();
    }

    fn publish_floor(&self) {
        self.progress.floor.store(self.current.replicated.floor().0, Ordering::Relaxed);
    }

    /// Calls all watches, and drops those that are over.
    fn run_watches(&mut self) {
        let state = self.is_current.then_some(&*self.current.replicated.state);
        self.watches.retain_mut(|watch| !watch(state));
    }

    /// Returns the state, unless it may be older than the start of this node.
    fn caught_up(&self) -> Option<&dyn AnyState> {
        self.is_current.then_some(&*self.current.replicated.state)
    }
}

/// Runs code of the user for the entry `index`. A panic and unreadable data end the node.
fn guarded<T>(index: Index, run: impl FnOnce() -> Result<T, Unreadable>) -> Result<T, StopError> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => {
            result.map_err(|error| StopError::Unreadable { index, reason: error.to_string() })
        }
        Err(panic) => Err(StopError::Panicked { index, message: message_of(&*panic) }),
    }
}

/// Abandoned watches are not looked for while there are fewer watches.
const MIN_WATCHES: usize = 64;
