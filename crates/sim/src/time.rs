//! Virtual time for futures. Time advances to the next scheduled event once no future can make
//! progress.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::{Instant, Timer};

use crate::clock::{Clock, LocalClock};
use crate::decision::nanos;

/// Virtual time, for drivers and other futures. Clones share the same time.
///
/// Time advances only when all futures wait, and then directly to the next scheduled event. An hour
/// without events therefore takes no real time. With a [`Network`](crate::Network) and a
/// [`Disk`](crate::Disk), a driver runs with the same code as in production, but deterministically
/// from a seed.
///
/// ```text
/// run: poll the future until it is no longer woken
///        |                                  ^
///        v                                  |
///      advance to the next scheduled event, and run it: wake a task, or deliver a frame
/// ```
///
/// A run is reproducible only if the future has no other source of randomness. Avoid a `select!`
/// that picks a random branch, hash maps with random seeds, and other clocks.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_sim::VirtualTime;
/// use quorate_sim::quorate_core::Timer as _;
///
/// let time = VirtualTime::new();
/// let timer = time.timer();
/// let end = timer.now() + Duration::from_secs(3600);
/// time.run(timer.sleep_until(end));
/// assert_eq!(timer.now(), end);
/// ```
#[derive(Clone, Default)]
pub struct VirtualTime {
    elapsed: Arc<AtomicU64>,
    schedule: Arc<Mutex<Schedule>>,
}

/// The scheduled events, sorted by time and then by the order in which they were scheduled.
#[derive(Default)]
struct Schedule {
    due: BTreeMap<Key, Due>,
    last: u64,
    /// The time of the last poll of a task, and the number of polls at that time.
    polled_at: u64,
    polls: u32,
}

type Key = (u64, u64);

enum Due {
    Wake(Waker),
    Do(Box<dyn FnOnce() + Send>),
}

impl VirtualTime {
    /// Makes a clock at time 0.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the true time. Timers with a drift show another one.
    #[must_use]
    pub fn now(&self) -> Instant {
        Instant::from_nanos(self.elapsed())
    }

    /// Returns a timer without offset and drift.
    #[must_use]
    pub fn timer(&self) -> VirtualTimer {
        self.timer_with_drift(Duration::ZERO, 0)
    }

    /// Returns a timer that shows `offset` at time 0, and gains `drift_ppb` nanoseconds each
    /// second. A negative drift makes it slow.
    ///
    /// # Panics
    ///
    /// If the drift would make the timer stand still or run backwards.
    #[must_use]
    pub fn timer_with_drift(&self, offset: Duration, drift_ppb: i64) -> VirtualTimer {
        VirtualTimer { time: self.clone(), clock: LocalClock::new(nanos(offset), drift_ppb) }
    }

    /// Returns a wall clock that advances with this time.
    #[must_use]
    pub fn clock(&self) -> Clock {
        Clock::following(&self.elapsed)
    }

    /// Runs `future` to completion, and advances time whenever it waits. The tasks of each
    /// [`VirtualRuntime`](crate::VirtualRuntime) run meanwhile. Other futures have to be part of
    /// `future`: join them, or poll them in a `FuturesUnordered`.
    ///
    /// # Panics
    ///
    /// If `future` waits while no event is scheduled, or if it or the tasks are polled more than a
    /// million times at one instant.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        let waker = Waker::from(Arc::clone(&woken));
        let mut cx = Context::from_waker(&waker);
        let mut polls = (self.elapsed(), 0);
        loop {
            if woken.0.swap(false, Ordering::Relaxed) {
                let count = if polls.0 == self.elapsed() { polls.1 + 1 } else { 1 };
                assert!(count <= POLLS_MAX, "livelock: the future always wakes itself");
                polls = (self.elapsed(), count);
                if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
                    return value;
                }
            } else {
                assert!(
                    self.step(u64::MAX),
                    "deadlock: the future waits, and no event is scheduled"
                );
            }
        }
    }

    /// Advances time by `duration`, and runs the events that are due until then. It wakes futures,
    /// but polls only the tasks of virtual runtimes: use it for futures that run on another thread.
    pub fn advance(&self, duration: Duration) {
        let end = self.elapsed().saturating_add(nanos(duration));
        while self.step(end) {}
        self.elapsed.fetch_max(end, Ordering::Relaxed);
    }

    pub(crate) fn elapsed(&self) -> u64 {
        self.elapsed.load(Ordering::Relaxed)
    }

    /// Schedules `what` to run at the time `at`.
    pub(crate) fn schedule(&self, at: u64, what: impl FnOnce() + Send + 'static) {
        self.insert(at, Due::Do(Box::new(what)));
    }

    /// Counts the poll of a task, and panics in a livelock.
    pub(crate) fn count_poll(&self) {
        let mut schedule = self.schedule.lock();
        schedule.polls = if schedule.polled_at == self.elapsed() { schedule.polls + 1 } else { 1 };
        schedule.polled_at = self.elapsed();
        assert!(schedule.polls <= POLLS_MAX, "livelock: a task is always woken again");
    }

    fn insert(&self, at: u64, due: Due) -> Key {
        let mut schedule = self.schedule.lock();
        schedule.last += 1;
        let key = (at.max(self.elapsed()), schedule.last);
        schedule.due.insert(key, due);
        key
    }

    /// Runs the next event that is due at or before `end`. Returns whether there was one.
    fn step(&self, end: u64) -> bool {
        let mut schedule = self.schedule.lock();
        let Some(entry) = schedule.due.first_entry().filter(|entry| entry.key().0 <= end) else {
            return false;
        };
        let ((at, _), due) = entry.remove_entry();
        self.elapsed.fetch_max(at, Ordering::Relaxed);
        drop(schedule);
        match due {
            Due::Wake(waker) => waker.wake(),
            Due::Do(what) => what(),
        }
        true
    }
}

/// A [`Timer`] in [`VirtualTime`], with its own offset and drift.
#[derive(Clone, Debug)]
pub struct VirtualTimer {
    time: VirtualTime,
    clock: LocalClock,
}

impl Timer for VirtualTimer {
    fn now(&self) -> Instant {
        self.clock.local(self.time.elapsed())
    }

    async fn sleep_until(&self, at: Instant) {
        let mut alarm = Alarm { time: &self.time, key: None };
        poll_fn(|cx| {
            if at <= self.now() {
                return Poll::Ready(());
            }
            // A sleep until the last instant never ends.
            match self.clock.at(at) {
                u64::MAX => {}
                due => alarm.set(due, cx.waker()),
            }
            Poll::Pending
        })
        .await;
    }
}

/// The scheduled wake-up of a sleep. Dropping it cancels the wake-up.
struct Alarm<'a> {
    time: &'a VirtualTime,
    key: Option<Key>,
}

impl Alarm<'_> {
    fn set(&mut self, at: u64, waker: &Waker) {
        self.clear();
        self.key = Some(self.time.insert(at, Due::Wake(waker.clone())));
    }

    fn clear(&mut self) {
        let Some(key) = self.key.take() else { return };
        let due = self.time.schedule.lock().due.remove(&key);
        // Drop the waker after the lock is released: this may drop the task, which may hold other
        // sleeps.
        drop(due);
    }
}

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl fmt::Debug for VirtualTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VirtualTime").field("now", &self.now()).finish_non_exhaustive()
    }
}

/// More polls than a correct driver needs at one instant.
const POLLS_MAX: u32 = 1_000_000;

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, join, select_biased};

    use super::*;

    #[test]
    fn sleeps_end_in_the_order_of_time() {
        let time = VirtualTime::new();
        let told = Mutex::new(Vec::new());
        let tell = async |name: &str, millis: u64, timer: VirtualTimer| {
            timer.sleep_until(timer.now() + Duration::from_millis(millis)).await;
            told.lock().push(format!("{name} at {}", time.now()));
        };
        let fast = time.timer_with_drift(Duration::from_secs(9), 250_000_000);
        time.run(async {
            join!(
                tell("late", 30, time.timer()),
                tell("fast", 25, fast),
                tell("early", 10, time.timer()),
                tell("past", 0, time.timer()),
            );
        });
        assert_eq!(*told.lock(), ["past at 0ns", "early at 10ms", "fast at 20ms", "late at 30ms"]);
    }

    #[test]
    fn a_dropped_sleep_is_removed_from_the_schedule() {
        let time = VirtualTime::new();
        let short = time.timer();
        let long = time.timer();
        time.run(async {
            select_biased! {
                () = short.sleep_until(Instant::from_nanos(5)).fuse() => {}
                () = long.sleep_until(Instant::from_nanos(50)).fuse() => panic!("it is later"),
            }
        });
        assert!(time.schedule.lock().due.is_empty());
    }

    #[test]
    fn advance_runs_events_at_their_scheduled_time() {
        let time = VirtualTime::new();
        let seen = Arc::new(AtomicU64::new(0));
        let there = Arc::clone(&seen);
        let clock = time.clone();
        time.schedule(7, move || there.store(clock.elapsed(), Ordering::Relaxed));
        time.advance(Duration::from_nanos(6));
        assert_eq!(seen.load(Ordering::Relaxed), 0);
        time.advance(Duration::from_nanos(6));
        assert_eq!((seen.load(Ordering::Relaxed), time.elapsed()), (7, 12));
    }

    #[test]
    #[should_panic(expected = "deadlock")]
    fn sleeps_until_the_last_instant_never_end() {
        let time = VirtualTime::new();
        let slow = time.timer_with_drift(Duration::ZERO, -100_000);
        let end = Instant::from_nanos(u64::MAX);
        let exact = time.timer();
        time.run(async { join!(slow.sleep_until(end), exact.sleep_until(end)) });
    }

    #[test]
    #[should_panic(expected = "deadlock")]
    fn waiting_without_a_scheduled_event_panics() {
        VirtualTime::new().run(std::future::pending::<()>());
    }

    #[test]
    #[should_panic(expected = "livelock")]
    fn a_future_that_always_wakes_itself_panics() {
        VirtualTime::new().run(poll_fn(|cx| {
            cx.waker().wake_by_ref();
            Poll::<()>::Pending
        }));
    }
}
