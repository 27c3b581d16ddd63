//! A timer that needs no runtime: one thread wakes all waiting futures.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::task::{Poll, Waker};
use std::{io, thread};

use parking_lot::Mutex;
use quorate_core::{Instant, Timer};

use crate::WaitingList;
use crate::alarm::NEVER;
use crate::clock::Clock;

/// A timer with its own thread, which ends when the last clone is dropped.
///
/// Use it for drivers on plain threads, each in a `block_on`.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use futures::executor::block_on;
/// use quorate_transport::{ThreadTimer, Timer};
///
/// let timer = ThreadTimer::start()?;
/// let deadline = timer.now() + Duration::from_millis(5);
/// block_on(timer.sleep_until(deadline));
/// assert!(timer.now() >= deadline);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct ThreadTimer {
    clock: Clock,
    sleepers: Arc<Mutex<Sleepers>>,
    /// Tells the thread about an earlier deadline. The thread ends when the last sender is dropped.
    changed: SyncSender<()>,
}

#[derive(Debug)]
struct Sleepers {
    list: WaitingList<Waker>,
    /// When the thread looks at the list at the latest. Later sleeps need not wake it.
    checked_at: Instant,
}

impl ThreadTimer {
    /// Starts the thread. The time of the timer starts now.
    ///
    /// **Make one timer, and share it.** Each new timer starts at 0, so the times of two timers
    /// cannot be compared. With a new timer for each call, a circuit breaker never closes, and a
    /// rate limit never refills. `Breaker` and `RateLimiter` of `quorate-resilience` need no timer.
    ///
    /// # Errors
    ///
    /// The error of the system if it cannot start another thread.
    pub fn start() -> io::Result<Self> {
        let clock = Clock::start();
        let sleepers = Sleepers { list: WaitingList::new(usize::MAX), checked_at: NEVER };
        let sleepers = Arc::new(Mutex::new(sleepers));
        let (changed, changes) = mpsc::sync_channel(1);
        let timer = Self { clock, sleepers: Arc::clone(&sleepers), changed };
        let run = move || wake_sleepers(clock, &sleepers, &changes);
        thread::Builder::new().name("quorate-timer".into()).spawn(run)?;
        Ok(timer)
    }
}

impl Timer for ThreadTimer {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    async fn sleep_until(&self, at: Instant) {
        // Dropping this future removes its entry. No entry has the id 0.
        let mut id = scopeguard::guard(0, |id| _ = self.sleepers.lock().list.complete(id));
        let waiting = poll_fn(|cx| {
            let now = self.now();
            if at <= now {
                return Poll::Ready(());
            }
            let mut sleepers = self.sleepers.lock();
            sleepers.list.complete(*id);
            let within = at.saturating_duration_since(now);
            let entry = sleepers.list.insert(now, within, cx.waker().clone());
            *id = entry.expect("the list has room for 2^32 sleepers");
            if at < sleepers.checked_at {
                sleepers.checked_at = at;
                // If the channel is full, the thread will look at the list anyway.
                _ = self.changed.try_send(());
            }
            Poll::Pending
        });
        waiting.await;
    }
}

fn wake_sleepers(clock: Clock, sleepers: &Mutex<Sleepers>, changes: &Receiver<()>) {
    loop {
        let mut locked = sleepers.lock();
        let now = clock.now();
        let due: Vec<_> = locked.list.expire(now).collect();
        // The time of a dropped sleep stays, so that many dropped sleeps wake the thread once.
        if locked.checked_at <= now {
            locked.checked_at = locked.list.poll_timeout().unwrap_or(NEVER);
        }
        let next = locked.checked_at;
        // A waker may run any code, so wake after the lock is released.
        drop(locked);
        for (_, waker) in due {
            waker.wake();
        }
        let wait = next.saturating_duration_since(clock.now());
        if changes.recv_timeout(wait) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}
