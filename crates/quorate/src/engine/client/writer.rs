//! The tasks that send the writes of a client.
//!
//! A task sends one batch after the other, and ends when no write is queued. While two calls are
//! under way, further writes wait and form the next batch. Only full batches get further tasks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use quorate_consensus::Index;
use quorate_core::Runtime as _;
use quorate_transport::TraceContext;
use quorate_transport::any_runtime::ambient_runtime;

use super::ClientError;
use super::links::{Kind, Links, now};
use super::session::{Attempt, Ended, Session, Step};
use crate::engine::protocol::calls::{Answer, Operation};
use crate::server::config::COMMAND_BYTES_MAX;

/// The writes of a client and its clones.
#[derive(Debug)]
pub(super) struct Writer {
    links: Arc<Links>,
    max_writes: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    session: Session<Caller>,
    tasks: usize,
    /// The tasks that were spawned, and have not looked at the queue yet.
    starting_tasks: usize,
    /// The trace of a queued write. The next batch continues it.
    trace: Option<TraceContext>,
}

type Caller = oneshot::Sender<Result<Bytes, ClientError>>;

/// A write whose caller waits. Dropping it gives the write up.
struct Waiting<'a> {
    writer: &'a Writer,
    /// `None` once the write has ended.
    number: Option<u64>,
}

/// The share of one task in the state. Dropping it, also with its runtime, returns the share.
struct Task {
    writer: Arc<Writer>,
    stage: Stage,
    /// The writes of its present call.
    numbers: Vec<u64>,
    /// The time limit of its next call. A slow link needs more than the first one.
    within: Duration,
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Starting,
    Running,
    Ended,
}

impl Writer {
    pub(super) fn new(links: Arc<Links>, max_writes: usize) -> Self {
        let random = || u128::from(ambient_runtime().random());
        let session = Session::new(random() << 64 | random());
        let state = State { session, tasks: 0, starting_tasks: 0, trace: None };
        Self { links, max_writes, state: Mutex::new(state) }
    }

    /// Writes an encoded command, and returns its encoded answer.
    pub(super) async fn write(
        self: &Arc<Self>,
        command: Bytes,
        trace: Option<&TraceContext>,
    ) -> Result<Bytes, ClientError> {
        if command.len() > SENT_BYTES_MAX {
            let max = self.max_command_bytes().await;
            return Err(ClientError::TooLarge { bytes: command.len(), max });
        }

        let (caller, mut outcome) = oneshot::channel();
        let mut waiting = {
            let mut state = self.state();
            if state.session.open_writes() >= self.max_writes {
                return Err(ClientError::Full);
            }
            if state.trace.is_none() {
                state.trace = trace.cloned();
            }
            let number = state.session.push(command, caller, self.links.last_chance(now()));
            self.spawn_if_needed(state);
            Waiting { writer: self, number: Some(number) }
        };
        let result = match ambient_runtime().within(self.links.timeout, &mut outcome).await {
            Some(result) => result,
            None => {
                waiting.give_up();
                outcome.await
            }
        };
        waiting.number = None;
        result.unwrap_or(Err(ClientError::Unknown))
    }

    /// Notes the index of a linearizable read.
    pub(super) fn note_read(&self, index: Index) {
        // The survey is part of the first renewal of the stamp.
        if self.links.is_surveyed() {
            self.state().session.note_stamp(now(), index);
        }
    }

    /// Asks a node for its limit. Returns the greatest possible one if no node answers.
    async fn max_command_bytes(&self) -> usize {
        let asked = self.links.request(&Operation::Stamp, Kind::Probe, None).await;
        match asked.map(|answered| answered.answer) {
            Ok(Answer::Stamp { max_command_bytes, .. }) => {
                usize::try_from(max_command_bytes).unwrap_or(usize::MAX)
            }
            Ok(_) | Err(_) => COMMAND_BYTES_MAX,
        }
    }

    fn spawn_if_needed(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if !state.session.has_queued() || state.starting_tasks > 0 || state.tasks >= state.limit() {
            return;
        }
        state.tasks += 1;
        state.starting_tasks += 1;
        // A runtime that is shutting down drops the task at once, which takes the lock.
        drop(state);
        let task = Task {
            writer: Arc::clone(self),
            stage: Stage::Starting,
            numbers: Vec::new(),
            within: self.links.first_limit(),
        };
        ambient_runtime().spawn(task.run());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the number of calls that may be under way.
    fn limit(&self) -> usize {
        if self.session.has_full_batch() { CALLS_MAX } else { PARTIAL_CALLS_MAX }
    }
}

impl Task {
    async fn run(mut self) {
        loop {
            // Callers that were woken together queue their next writes before the batch is taken.
            tokio::task::yield_now().await;
            let mut ended = Vec::new();
            let step = self.next_step(&mut ended);
            answer(&mut ended);
            match step {
                Step::Idle => return,
                Step::RenewStamp => self.renew_stamp(&mut ended).await,
                Step::Send(attempt) => self.send(attempt, &mut ended).await,
            }
            answer(&mut ended);
            self.writer.links.pause().await;
        }
    }

    fn next_step(&mut self, ended: &mut Vec<Ended<Caller>>) -> Step {
        let mut state = self.writer.state();
        if self.stage == Stage::Starting {
            state.starting_tasks -= 1;
        }
        self.stage = Stage::Running;
        let is_spare = state.tasks > state.limit();
        let step = if is_spare { Step::Idle } else { state.session.next_step(now(), ended) };
        match &step {
            // The count falls under the same lock, so that no new write relies on this task.
            Step::Idle => {
                state.tasks -= 1;
                self.stage = Stage::Ended;
            }
            Step::RenewStamp => {}
            Step::Send(attempt) => {
                self.numbers = attempt.batch.writes.iter().map(|write| write.number).collect();
                self.writer.spawn_if_needed(state);
            }
        }
        step
    }

    async fn renew_stamp(&mut self, ended: &mut Vec<Ended<Caller>>) {
        let links = &self.writer.links;
        let target = links.targets().leader_or_current();
        let limits = links.limits(self.within, links.last_chance(now()), None);
        let result = links.attempt(target, Operation::Stamp, limits).await;
        // No write leaves without a stamp, so none precedes the survey.
        if result.is_ok()
            && let Err(error) = links.survey().await
        {
            self.writer.state().session.refuse_queued(&error, ended);
            return;
        }

        let session = &mut self.writer.state().session;
        match result {
            Ok(Answer::Stamp { index, max_command_bytes }) => {
                session.note_stamp(now(), index);
                session.note_max_command_bytes(max_command_bytes);
            }
            Ok(_) | Err(ClientError::Unknown) => {
                self.within = links.timeout.min(2 * self.within);
                session.note_error(links.unreachable(target, "it has not answered in time"), ended);
            }
            Err(error) => session.note_error(error, ended),
        }
    }

    async fn send(&mut self, attempt: Attempt, ended: &mut Vec<Ended<Caller>>) {
        let Attempt { batch, new_stamp, last_chance } = attempt;
        let links = &self.writer.links;
        let target = links.targets().leader_or_current();
        let trace = self.writer.state().trace.take();
        let limits = links.limits(self.within, last_chance, trace);
        let began = now();
        let result = links.attempt(target, Operation::Write { batch, new_stamp }, limits).await;
        // The limit follows the link: it grows after a timeout, and falls after a quick reply.
        let took = now().saturating_duration_since(began);
        self.within = (2 * took).clamp(links.first_limit(), links.timeout);
        let numbers = std::mem::take(&mut self.numbers);
        self.writer.state().session.handle_result(now(), &numbers, result, ended);
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if self.stage == Stage::Ended {
            return;
        }
        let mut state = self.writer.state();
        state.tasks -= 1;
        if self.stage == Stage::Starting {
            state.starting_tasks -= 1;
        }
        state.session.handle_dropped(&self.numbers);
    }
}

impl Waiting<'_> {
    fn give_up(&mut self) {
        let Some(number) = self.number.take() else { return };
        let ended = self.writer.state().session.abandon(number);
        answer(&mut Vec::from_iter(ended));
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.give_up();
    }
}

/// A waker may run any code, so callers are answered after the lock is released.
fn answer(ended: &mut Vec<Ended<Caller>>) {
    for Ended { caller, result } in ended.drain(..) {
        // The caller may have dropped its future.
        _ = caller.send(result);
    }
}

/// No node takes a longer command, and a call may not even carry it. The margin is for the key that
/// a client of `quorate-shards` adds.
const SENT_BYTES_MAX: usize = COMMAND_BYTES_MAX + (64 << 10);

/// With two calls, the nodes work on one batch while the other one is synced.
const PARTIAL_CALLS_MAX: usize = 2;

/// So many full batches are 4 MiB, which a node has in flight at most.
const CALLS_MAX: usize = 64;
