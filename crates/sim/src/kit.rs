//! Conformance kits: they check whether an implementation keeps the contract of its trait.
//!
//! ```text
//! traits of quorate-core
//!   disk::check(|| my_disk())                          a fresh, empty disk for each case
//!   runtime::check(|| my_runtime())                    tasks, and sockets on loopback
//!   storage::check(|| open(), |number| record(number)) the same storage, opened again
//!   timer::check(|| my_timer())                        in real time, for about a second
//!   time_source::check(|| my_clock())
//!   transport::check(|| my_pair())                     two fresh ends of a link that works
//! services, as their clients see them
//!   register::check(|clients| my_clients(clients))     this number of clients of a new service
//!   lock::check(|clients| my_clients(clients))
//!   queue::check(|clients| my_clients(clients))
//! clusters, as their operator sees them
//!   replicated_log::check(|conditions| my_cluster(conditions))      in virtual time
//!            |
//!            v
//! Report     one line for each case: its name, passed or failed, and why
//! ```
//!
//! A case fails if it panics, or waits longer than its time limit. An implementation that blocks
//! the thread forever also blocks the kit, so the test runner must end it.
//!
//! A kit uses only the public interface of an implementation. It detects mistakes that occur
//! always, or in one of a few tries. To find mistakes under faults or load, use a
//! [`World`](crate::World). Only [`replicated_log`] adds faults of its own.
//!
//! The example `core_own_storage` in the repository runs a kit on a small storage.
//! `consensus/tests/kit` and `crates/sim/tests/kit/replicated_log` connect clusters to
//! [`replicated_log`].

mod clients;
pub mod disk;
pub mod lock;
pub mod queue;
pub mod register;
pub mod replicated_log;
pub mod runtime;
pub mod storage;
pub mod time_source;
pub mod timer;
pub mod transport;

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crate::violation::{panic_message, silently};

/// The results of a kit.
///
/// # Examples
///
/// ```
/// use quorate_sim::{Disk, kit};
///
/// let report = kit::disk::check(Disk::new);
/// assert!(report.is_passed(), "{report}");
/// assert!(report.to_string().contains("passed  disk::lock_excludes_a_second\n"));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[must_use = "a failed case is only visible in the report"]
#[non_exhaustive]
pub struct Report {
    /// The name of the kit.
    pub kit: &'static str,
    /// The cases, in the order in which they ran.
    pub cases: Vec<Case>,
}

/// One case of a kit.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Case {
    /// The name of the case: the law that it checks.
    pub name: &'static str,
    /// The result of the case.
    pub outcome: Outcome,
}

/// The result of a [`Case`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Outcome {
    /// The implementation kept the contract.
    Passed,
    /// The implementation broke the contract, for this reason.
    Failed(String),
    /// The case does not apply to the implementation, for this reason.
    Skipped(String),
}

impl Report {
    pub(crate) fn new(kit: &'static str) -> Self {
        LIMIT.set(LONG);
        Self { kit, cases: Vec::new() }
    }

    /// Runs a case, and adds its result. A panic is a failure.
    pub(crate) fn run(&mut self, name: &'static str, case: impl FnOnce() -> Checked) {
        let outcome = match caught(case) {
            Ok(Ok(())) => Outcome::Passed,
            Ok(Err(Stop::Broken(why))) => Outcome::Failed(why),
            Ok(Err(Stop::Nothing(why))) => Outcome::Skipped(why),
            Err(panic) => Outcome::Failed(format!("it panicked: {panic}")),
        };
        if matches!(outcome, Outcome::Failed(_)) {
            LIMIT.set(SHORT);
        }
        self.cases.push(Case { name, outcome });
    }

    /// Returns whether no case failed. Skipped cases do not count as failures.
    #[must_use]
    pub fn is_passed(&self) -> bool {
        self.failed().next().is_none()
    }

    /// Returns the names of the failed cases, in the order in which they ran.
    pub fn failed(&self) -> impl Iterator<Item = &'static str> {
        let is_failed = |case: &&Case| matches!(case.outcome, Outcome::Failed(_));
        self.cases.iter().filter(is_failed).map(|case| case.name)
    }

    /// Returns the case `name`, or `None` if this kit has no such case.
    #[must_use]
    pub fn case(&self, name: &str) -> Option<&Case> {
        self.cases.iter().find(|case| case.name == name)
    }

    /// Panics unless the report is passed, to be called at the end of a test.
    ///
    /// # Panics
    ///
    /// If a case failed. The message has the names of all failed cases, and the reasons.
    #[track_caller]
    pub fn expect_passed(&self) {
        let failed: Vec<&str> = self.failed().collect();
        assert!(failed.is_empty(), "{} breaks {}\n{self}", self.kit, failed.join(", "));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Case { name, outcome } in &self.cases {
            match outcome {
                Outcome::Passed => writeln!(f, "passed  {}::{name}", self.kit)?,
                Outcome::Failed(why) => writeln!(f, "FAILED  {}::{name}: {why}", self.kit)?,
                Outcome::Skipped(why) => writeln!(f, "skipped {}::{name}: {why}", self.kit)?,
            }
        }
        Ok(())
    }
}

/// The result of a case.
pub(crate) type Checked<T = ()> = Result<T, Stop>;

/// Why a case ended early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The implementation broke the contract.
    Broken(String),
    /// The case does not apply to the implementation.
    Nothing(String),
}

impl Stop {
    pub(crate) fn broken(why: impl Into<String>) -> Self {
        Self::Broken(why.into())
    }
}

/// Fails the case unless `is_kept`.
pub(crate) fn ensure(is_kept: bool, why: impl FnOnce() -> String) -> Checked {
    if is_kept { Ok(()) } else { Err(Stop::Broken(why())) }
}

/// Fails the case unless `found` equals `expected`.
pub(crate) fn expect<T: fmt::Debug + PartialEq>(what: &str, found: T, expected: T) -> Checked {
    ensure(found == expected, || format!("{what} is {found:?}, expected {expected:?}"))
}

/// Fails the case if `result` is an error.
pub(crate) fn done<T, E: fmt::Debug>(doing: &str, result: Result<T, E>) -> Checked<T> {
    result.map_err(|error| Stop::Broken(format!("{doing} failed: {error:?}")))
}

/// Runs `run`, and returns the message of a panic. Nothing is printed.
pub(crate) fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    silently(|| panic::catch_unwind(AssertUnwindSafe(run)))
        .map_err(|panic| panic_message(&*panic).to_owned())
}

/// Returns how long a case waits before it fails.
pub(crate) fn limit() -> Duration {
    LIMIT.get()
}

/// Waits for `future` on this thread, or fails the case after the [`limit`].
pub(crate) fn wait<T>(what: &str, future: impl Future<Output = T>) -> Checked<T> {
    let limit = limit();
    wait_for(limit, future)
        .ok_or_else(|| Stop::Broken(format!("{what} is not ready after {limit:?}")))
}

/// Waits for `future` on this thread for at most `limit`.
pub(crate) fn wait_for<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut cx = Context::from_waker(&waker);
    let start = real_time();
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return Some(value);
        }
        // After the limit, the future is not polled again: if it is ready but woke nobody, it has
        // failed.
        let left = limit.checked_sub(start.elapsed()).filter(|left| !left.is_zero())?;
        thread::park_timeout(left);
        if limit <= start.elapsed() {
            return None;
        }
    }
}

/// Polls `future` once, with a waker that does nothing.
pub(crate) fn poll_once<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Waits in real time.
pub(crate) fn pause(duration: Duration) {
    _ = wait_for(duration, std::future::pending::<()>());
}

#[expect(clippy::disallowed_methods, reason = "the checked code may wait in real time")]
pub(crate) fn real_time() -> Instant {
    Instant::now()
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Every operation of a kit is faster than this, even on a busy machine.
const LONG: Duration = Duration::from_secs(3);

/// The limit after the first failure. The report has failed by then, so the rest should be fast.
const SHORT: Duration = Duration::from_secs(1);

thread_local! {
    /// The time limit of the report that this thread is making.
    static LIMIT: Cell<Duration> = const { Cell::new(LONG) };
}
