//! One run of a crash test: the real executor, with a log in memory and a clock that skips waits.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, FutureExt as _, select};
use futures::stream::{FuturesUnordered, StreamExt as _};
use quorate_core::{Instant, Output, Protocol as _, Runtime as _, Timer as _};
use quorate_transport::Tokio;
use quorate_transport::any_runtime::AnyRuntime;

use super::NAME;
use crate::saga::flow::{Clock, Reply, Signal, Start};
use crate::saga::{Config, Delivery, Executor, Failure, Outcome, Record, SagaId, Task};
use crate::workflow::internal::Registry;
use crate::workflow::{Entry, Status, history};

pub(super) struct World {
    registry: Arc<Registry>,
    executor: Executor,
    log: Vec<Record>,
    attempts: FuturesUnordered<BoxFuture<'static, (Task, Reply)>>,
    attempt_count: usize,
    /// Earliest first.
    schedule: VecDeque<Scheduled>,
    runtime: AnyRuntime,
    /// The virtual time. It follows the runtime only while an attempt is pending.
    now: Instant,
}

#[derive(Clone)]
pub(super) struct Scheduled {
    pub(super) delay: Duration,
    pub(super) stimulus: Stimulus,
}

#[derive(Clone)]
pub(super) enum Stimulus {
    Signal(Signal),
    Cancel,
}

/// The number of the point at which a run crashes, from 0.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) struct Crash(usize);

/// A moment at which a process can crash.
enum Point {
    Before(Task),
    After(Task, Reply),
    /// Nothing happens until this time.
    Wait(Instant),
}

impl Crash {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..).map(Self)
    }
}

impl World {
    pub(super) fn new(registry: Arc<Registry>, input: Bytes, schedule: &[Scheduled]) -> Self {
        let mut schedule = schedule.to_vec();
        schedule.sort_by_key(|scheduled| scheduled.delay);

        // Each run has its own keys, because the runs may share a real service.
        let runtime = AnyRuntime::new(Tokio);
        let start = Start::new(NAME, runtime.random(), input, None);
        let now = Instant::default();
        let mut executor = restore(&registry, Vec::new(), now);
        executor.submit(now, ID, NAME, start.encode()).expect("the input must fit the limits");

        Self {
            registry,
            executor,
            log: Vec::new(),
            attempts: FuturesUnordered::new(),
            attempt_count: 0,
            schedule: schedule.into(),
            runtime,
            now,
        }
    }

    /// Runs until the saga has an outcome, or until `crash`. Returns a description of the crash.
    pub(super) async fn run_until(&mut self, crash: Option<Crash>) -> Option<String> {
        for number in Crash::all() {
            let point = self.next_point().await?;
            if Some(number) == crash {
                return Some(self.describe(&point));
            }
            match point {
                Point::Before(task) => self.begin_attempt(task),
                Point::After(task, reply) => self.reply(&task, reply),
                Point::Wait(end) => self.pass_time(end),
            }
        }
        None
    }

    pub(super) fn restart(&mut self, registry: Arc<Registry>) {
        self.attempts.clear();
        self.executor = restore(&registry, self.log.clone(), self.now);
        self.registry = registry;
    }

    pub(super) fn outcome(&self) -> Option<Outcome> {
        self.executor.outcome(ID)
    }

    pub(super) fn status(&self) -> Status {
        self.executor.status(ID).unwrap_or_default()
    }

    pub(super) fn history(&self) -> Vec<Entry> {
        history::entries(self.executor.history(ID).unwrap_or_default())
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.now.saturating_duration_since(Instant::default())
    }

    /// Returns `None` once the saga has an outcome.
    async fn next_point(&mut self) -> Option<Point> {
        while let Some(output) = self.executor.poll_output() {
            match output {
                Output::Persist { write, record } => {
                    self.log.push(record);
                    self.executor.handle_persisted(self.now, write);
                }
                Output::Deliver(Delivery::Run(task)) if task.is_turn() => {
                    let reply = self.spawn(&task).await;
                    self.reply(&task, reply);
                }
                Output::Deliver(Delivery::Run(task)) => return Some(Point::Before(task)),
                // The executor is asked for the outcome below.
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
        if self.outcome().is_some() {
            return None;
        }

        let scheduled = self.schedule.front().map(|next| Instant::default() + next.delay);
        let next = scheduled.into_iter().chain(self.executor.poll_timeout()).min();
        if self.attempts.is_empty() {
            let end = next.unwrap_or_else(|| panic!("the saga waits forever: {}", self.status()));
            return Some(Point::Wait(end));
        }
        Some(self.await_attempt(next.unwrap_or(Instant::from_nanos(u64::MAX))).await)
    }

    /// Waits for the result of an attempt, but at most until `end`.
    async fn await_attempt(&mut self, end: Instant) -> Point {
        let pause = end.saturating_duration_since(self.now);
        if pause.is_zero() {
            return Point::Wait(end);
        }
        if let Some(Some((task, reply))) = self.attempts.next().now_or_never() {
            return Point::After(task, reply);
        }

        let began = self.runtime.now();
        let Either::Left((Some((task, reply)), _)) =
            select(self.attempts.next(), pin!(self.runtime.sleep(pause))).await
        else {
            return Point::Wait(end);
        };
        self.now = end.min(self.now + self.runtime.now().saturating_duration_since(began));
        Point::After(task, reply)
    }

    /// Runs a turn as a task of its own. In a task that has used up its budget, the `select!` of
    /// tokio would yield instead of polling.
    fn spawn(&self, task: &Task) -> impl Future<Output = Reply> + use<> {
        let registry = Arc::clone(&self.registry);
        let task = task.clone();
        let (turn, reply) = async move { registry.perform(task).await }.remote_handle();
        self.runtime.spawn(turn);
        reply
    }

    fn begin_attempt(&mut self, task: Task) {
        self.attempt_count += 1;
        assert!(self.attempt_count <= ATTEMPTS_MAX, "the saga has no end: {}", self.status());

        let registry = Arc::clone(&self.registry);
        let runtime = self.runtime.clone();
        let timeout = task.timeout();
        self.attempts.push(Box::pin(async move {
            let reply = runtime.within(timeout, registry.perform(task.clone())).await;
            (task, reply.unwrap_or(Reply::Attempt(Err(Failure::TimedOut))))
        }));
    }

    fn reply(&mut self, task: &Task, reply: Reply) {
        // The saga may have ended during a turn.
        _ = self.executor.reply(self.now, task, reply);
    }

    fn pass_time(&mut self, end: Instant) {
        self.now = self.now.max(end);
        while let Some(next) = self.schedule.front().filter(|next| next.delay <= self.elapsed()) {
            // Both may come too late, which the result of the saga shows.
            match next.stimulus.clone() {
                Stimulus::Signal(signal) => _ = self.executor.signal(self.now, ID, signal),
                Stimulus::Cancel => _ = self.executor.cancel(self.now, ID),
            }
            self.schedule.pop_front();
        }
        self.executor.handle_timeout(self.now);
    }

    fn describe(&self, point: &Point) -> String {
        let (side, task) = match point {
            Point::Before(task) => ("before", task),
            Point::After(task, _) => ("after", task),
            Point::Wait(_) => return format!("in the wait after {:?}", self.elapsed()),
        };
        let what = if task.is_undo() { "the compensation of" } else { "the step" };
        format!("{side} attempt {} of {what} {}", task.attempt(), task.step())
    }
}

fn restore(registry: &Registry, log: Vec<Record>, now: Instant) -> Executor {
    let writer = Some(log.len() as u64);
    let clock = Clock { now, wall: now + WALL_AT_START };
    Executor::with_writer(Config::new(registry.definitions()), writer, log, clock)
        .expect("the log is complete")
}

const ID: SagaId = SagaId(1);

/// The beginning of the year 2030.
const WALL_AT_START: Duration = Duration::from_secs(1_893_456_000);

const ATTEMPTS_MAX: usize = 10_000;
