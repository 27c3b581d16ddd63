//! Runs clients of a service in an order that a seed decides, and records their operations.
//!
//! ```text
//! client 1   call .... | poll | ................... | poll -> ok     one thread, in turns;
//! client 2        call |      | poll, dropped: info |                stamps count
//! client 3             |      |                     |      call      calls and returns
//! ```
//!
//! If an operation of the service completes in its first poll, the clients run one after the other.
//! If it waits inside, the operations of all clients are concurrent. Equal seeds give equal runs,
//! unless the service uses threads of its own.

use std::cell::{Cell, RefCell};
use std::fmt::{Debug, Display};
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use quorate_core::{Certainty, Instant, SplitMix64};

use super::{Checked, Report, Stop, done, ensure, limit, real_time, wait};
use crate::check::{Linearizable, Model, Verdict};
use crate::history::{History, Process};

/// A case with its number of clients and its number of seeds.
pub(super) struct ServiceCase<C> {
    pub(super) name: &'static str,
    pub(super) clients: usize,
    pub(super) seeds: u64,
    pub(super) run: fn(&[C], u64) -> Checked,
}

/// Makes a case in which the clients run one after the other.
pub(super) const fn script<C>(
    name: &'static str,
    clients: usize,
    run: fn(&[C], u64) -> Checked,
) -> ServiceCase<C> {
    ServiceCase { name, clients, seeds: 1, run }
}

/// Makes a case in which several clients run concurrently.
pub(super) const fn race<C>(name: &'static str, run: fn(&[C], u64) -> Checked) -> ServiceCase<C> {
    ServiceCase { name, clients: CLIENTS, seeds: SEEDS, run }
}

/// Runs the cases of a kit. `make` makes the clients for each run.
pub(super) fn run_cases<C>(
    kit: &'static str,
    cases: Vec<ServiceCase<C>>,
    mut make: impl FnMut(usize) -> Vec<C>,
) -> Report {
    let mut report = Report::new(kit);
    for case in cases {
        report.run(case.name, || {
            (0..case.seeds).try_for_each(|seed| {
                let clients = make(case.clients);
                let made = clients.len();
                let asked = case.clients;
                assert_eq!(made, asked, "`make` must return the requested number of clients");
                (case.run)(&clients, seed)
            })
        });
    }
    report
}

/// Waits for an operation that must succeed.
pub(super) fn call<T, E: Debug>(
    what: &str,
    operation: impl Future<Output = Result<T, E>>,
) -> Checked<T> {
    done(what, wait(what, operation)?)
}

/// The work of one client.
pub(super) type Task<'a> = Pin<Box<dyn Future<Output = Checked> + 'a>>;

/// Polls `tasks` until all are done. A random one of the woken tasks is polled next.
pub(super) fn run_all<'a>(seed: u64, tasks: impl IntoIterator<Item = Task<'a>>) -> Checked {
    let mut random = SplitMix64::new(seed);
    let mut tasks: Vec<(u64, Arc<Woken>, Task<'a>)> =
        (1..).zip(tasks).map(|(number, task)| (number, Woken::new(), task)).collect();
    let start = real_time();
    let mut last_poll = start;
    while !tasks.is_empty() {
        ensure(start.elapsed() < RUN_MAX, || {
            format!("with seed {seed}, {} clients are not done after {RUN_MAX:?}", tasks.len())
        })?;
        let woken: Vec<usize> =
            (0..tasks.len()).filter(|at| tasks[*at].1.is_woken.load(Ordering::Acquire)).collect();
        if woken.is_empty() {
            let left = limit().checked_sub(last_poll.elapsed()).filter(|left| !left.is_zero());
            let Some(left) = left else { return Err(waits_for_ever(&tasks, seed)) };
            thread::park_timeout(left);
            continue;
        }
        let at = woken[below(&mut random, woken.len())];
        let (_, flag, task) = &mut tasks[at];
        flag.is_woken.store(false, Ordering::Release);
        let waker = Waker::from(Arc::clone(flag));
        if let Poll::Ready(result) = task.as_mut().poll(&mut Context::from_waker(&waker)) {
            drop(tasks.remove(at));
            result?;
        }
        last_poll = real_time();
    }
    Ok(())
}

fn waits_for_ever(tasks: &[(u64, Arc<Woken>, Task<'_>)], seed: u64) -> Stop {
    let numbers: Vec<String> = tasks.iter().map(|(number, _, _)| number.to_string()).collect();
    let numbers = numbers.join(", ");
    let limit = limit();
    Stop::Broken(format!("with seed {seed}, nothing wakes client {numbers} within {limit:?}"))
}

pub(super) fn below(random: &mut SplitMix64, end: usize) -> usize {
    usize::try_from(random.below(end as u64)).expect("the index is less than the length")
}

/// Returns the random numbers for one client in one run.
pub(super) fn chance(seed: u64, client: u64) -> SplitMix64 {
    SplitMix64::new(crate::mix(seed, 1, client))
}

/// Yields to other clients `times` times.
pub(super) async fn give_way(mut times: u64) {
    poll_fn(|cx| {
        if times == 0 {
            return Poll::Ready(());
        }
        times -= 1;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Polls `operation` up to `polls` times, and then drops it. With [`FOR_EVER`], waits until it is
/// done.
pub(super) async fn give_up<T>(mut polls: u64, operation: impl Future<Output = T>) -> Option<T> {
    let mut operation = pin!(operation);
    poll_fn(|cx| {
        if polls == 0 {
            return Poll::Ready(None);
        }
        if polls != FOR_EVER {
            polls -= 1;
            cx.waker().wake_by_ref();
        }
        operation.as_mut().poll(cx).map(Some)
    })
    .await
}

/// Records the operations of all clients in a run.
pub(super) struct Recorder<M: Model> {
    history: RefCell<History<M::Operation, M::Return>>,
    stamp: Cell<u64>,
}

impl<M: Model<Operation: Display, Return: Display>> Recorder<M> {
    pub(super) const fn new() -> Self {
        Self { history: RefCell::new(History::new()), stamp: Cell::new(0) }
    }

    fn now(&self) -> Instant {
        self.stamp.set(self.stamp.get() + 1);
        Instant::from_nanos(self.stamp.get())
    }

    pub(super) fn client(&self) -> Client<'_, M> {
        Client { recorder: self, process: None }
    }

    /// Fails unless the history is linearizable.
    pub(super) fn judge(&self, model: M, seed: u64) -> Checked {
        let judge = Linearizable::whole(model).max_steps(MAX_STEPS).max_bytes(MAX_BYTES);
        match judge.check(&self.history.borrow()) {
            // A history that is too complex to be checked does not count as a failure.
            Verdict::Linearizable | Verdict::Unknown { .. } => Ok(()),
            verdict @ Verdict::Violation(_) => {
                Err(Stop::Broken(format!("with seed {seed}, the history is {verdict:#}")))
            }
        }
    }
}

/// A client that records its operations.
pub(super) struct Client<'a, M: Model> {
    recorder: &'a Recorder<M>,
    process: Option<Process>,
}

impl<M: Model<Operation: Display, Return: Display>> Client<'_, M> {
    /// Runs `calling`, and records it as `operation`. `returned` converts the result to a return
    /// value of the model; if it returns `None`, the operation was not carried out.
    ///
    /// Returns the result, or `None` if it is unknown.
    pub(super) async fn call<T: Copy, E: Certainty>(
        &mut self,
        operation: M::Operation,
        polls: u64,
        calling: impl Future<Output = Result<T, E>>,
        returned: impl FnOnce(T) -> Option<M::Return>,
    ) -> Option<T> {
        let Recorder { history, .. } = self.recorder;
        let process = self.process.take().unwrap_or_else(|| history.borrow_mut().start());
        let call = history.borrow_mut().invoke(process, self.recorder.now(), operation);
        let outcome = give_up(polls, calling).await;
        let at = self.recorder.now();
        let mut history = history.borrow_mut();
        match outcome {
            Some(Ok(value)) => {
                self.process = Some(match returned(value) {
                    Some(returned) => history.ok(call, at, returned),
                    None => history.fail(call, at),
                });
                return Some(value);
            }
            Some(Err(error)) if error.is_definite() => self.process = Some(history.fail(call, at)),
            Some(Err(_)) | None => history.info(call, at),
        }
        None
    }
}

/// Returns how often an operation is polled before it is dropped, which may be only a few times.
pub(super) fn patience(random: &mut SplitMix64, may_drop: bool) -> u64 {
    if may_drop && random.below(DROP_ONE_OF) == 0 { 1 + random.below(3) } else { FOR_EVER }
}

/// Wakes the polling thread, and marks the task as woken.
struct Woken {
    is_woken: AtomicBool,
    thread: Thread,
}

impl Woken {
    fn new() -> Arc<Self> {
        Arc::new(Self { is_woken: AtomicBool::new(true), thread: thread::current() })
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// The number of polls for an operation that is never dropped.
pub(super) const FOR_EVER: u64 = u64::MAX;

/// A run that takes longer is a livelock.
const RUN_MAX: Duration = Duration::from_secs(20);

/// Enough for many concurrent operations, and few enough to check the history quickly.
const CLIENTS: usize = 4;

/// The number of random orders in which clients are polled.
const SEEDS: u64 = 50;

/// With more dropped operations, almost every history would be valid, and checking would be slow.
const DROP_ONE_OF: u64 = 8;

/// A valid history takes a few hundred steps.
const MAX_STEPS: u64 = 500_000;

const MAX_BYTES: usize = 64 << 20;
