//! A timer that needs no runtime: one thread wakes all waiting futures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::{io, thread};

use futures::future::poll_fn;
use parking_lot::{Condvar, Mutex, MutexGuard};
use quorate_core::{Instant, Timer};

use super::Clock;

/// A timer with its own thread, which ends when the last clone is dropped.
///
/// Use it for drivers on plain threads, each in a `block_on`.
#[derive(Clone, Debug)]
pub struct ThreadTimer {
    alarm: Arc<Alarm>,
}

/// The state that all clones share. The thread has only `Shared`, so that dropping the last clone
/// ends it.
#[derive(Debug)]
struct Alarm {
    clock: Clock,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    /// The number of sleeps that have begun.
    sleeps: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// The wakers by time. The number distinguishes futures that wait for the same instant.
    sleepers: BTreeMap<(Instant, u64), Waker>,
    is_stopped: bool,
}

impl ThreadTimer {
    /// Starts the thread. The time of the timer starts now.
    ///
    /// # Errors
    ///
    /// The error of the system if it cannot start another thread.
    pub fn start() -> io::Result<Self> {
        let clock = Clock::start();
        let shared = Arc::new(Shared::default());
        let alarm = Arc::new(Alarm { clock, shared: Arc::clone(&shared) });
        thread::Builder::new()
            .name("quorate-timer".into())
            .spawn(move || shared.wake_sleepers(clock))?;
        Ok(Self { alarm })
    }
}

impl Shared {
    fn wake_sleepers(&self, clock: Clock) {
        let mut state = self.state.lock();
        while !state.is_stopped {
            let now = clock.now();
            let later = state.sleepers.split_off(&(now, u64::MAX));
            let due = std::mem::replace(&mut state.sleepers, later);
            if !due.is_empty() {
                // A waker may run any code, so release the lock.
                MutexGuard::unlocked(&mut state, || due.into_values().for_each(Waker::wake));
                continue;
            }
            let next = state.sleepers.keys().next().and_then(|&(at, _)| clock.to_std(at));
            match next {
                Some(at) => _ = self.changed.wait_until(&mut state, at),
                None => self.changed.wait(&mut state),
            }
        }
    }
}

impl Timer for ThreadTimer {
    fn now(&self) -> Instant {
        self.alarm.clock.now()
    }

    async fn sleep_until(&self, at: Instant) {
        let shared = &*self.alarm.shared;
        let sleeper = Sleeper { shared, key: (at, shared.sleeps.fetch_add(1, Ordering::Relaxed)) };
        let waiting = poll_fn(|cx| {
            if at <= self.now() {
                return Poll::Ready(());
            }
            let mut state = shared.state.lock();
            state.sleepers.insert(sleeper.key, cx.waker().clone());
            if state.sleepers.keys().next() == Some(&sleeper.key) {
                shared.changed.notify_one();
            }
            Poll::Pending
        });
        waiting.await;
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.changed.notify_one();
    }
}

/// The entry of a waiting future, which is removed when it is dropped.
struct Sleeper<'a> {
    shared: &'a Shared,
    key: (Instant, u64),
}

impl Drop for Sleeper<'_> {
    fn drop(&mut self) {
        self.shared.state.lock().sleepers.remove(&self.key);
    }
}
