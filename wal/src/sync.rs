//! Locks, condition variables and atomic numbers, which a test can replace by a model.
//!
//! ```text
//! normal builds  parking_lot and std
//! --cfg loom     the types of loom: `tests/loom.rs` then tries every interleaving
//! ```
//!
//! Only data that leaders and waiting threads share uses these types. For the model, an operation
//! of a disk is one step.

use std::time::Duration;

#[cfg(not(loom))]
pub(crate) use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
};
#[cfg(not(loom))]
pub(crate) use std::thread::{Builder, JoinHandle, current, yield_now};

#[cfg(not(loom))]
pub(crate) use parking_lot::{Condvar, Mutex, MutexGuard};

#[cfg(loom)]
pub(crate) use loom::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
#[cfg(loom)]
pub(crate) use loom::thread::{Builder, JoinHandle, current, yield_now};

#[cfg(loom)]
pub(crate) use model::{Condvar, Mutex, MutexGuard, OnceLock};

/// WebAssembly has no clock for a timeout, and no second thread that could end a wait.
pub(crate) const CAN_WAIT: bool = !cfg!(all(target_family = "wasm", target_os = "unknown"));

/// The time when a thread stops waiting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Option<std::time::Instant>);

impl Deadline {
    /// Returns the deadline after `timeout`. If that is too long for the clock, it never comes.
    #[expect(clippy::disallowed_methods, reason = "a timeout needs the clock of the system")]
    pub(crate) fn after(timeout: Duration) -> Self {
        Self(std::time::Instant::now().checked_add(timeout))
    }

    /// Returns the time until the deadline.
    #[expect(clippy::disallowed_methods, reason = "a timeout needs the clock of the system")]
    pub(crate) fn left(self) -> Duration {
        let left = |at: std::time::Instant| at.saturating_duration_since(std::time::Instant::now());
        self.0.map_or(Duration::MAX, left)
    }
}

/// A wake-up that a test leaves out, to show that the model detects it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(not(loom), expect(unreachable_pub, reason = "exported for the model only"))]
pub enum WakeUp {
    /// Of the next leader.
    NextLeader,
    /// Of the threads that wait for a settled group.
    Threads,
    /// Of the tasks that wait for a settled group.
    Tasks,
    /// Of all threads and tasks, when the disk panics.
    Panic,
    /// Of the threads and tasks that wait when an I/O thread ends.
    LeftBehind,
}

/// Returns whether a test leaves out `wake_up`.
#[cfg(not(loom))]
pub(crate) const fn is_left_out(_wake_up: WakeUp) -> bool {
    false
}

/// Returns whether a test leaves out `wake_up`.
#[cfg(loom)]
pub(crate) fn is_left_out(wake_up: WakeUp) -> bool {
    model::FORGOTTEN.get() == Some(wake_up)
}

/// Leaves out `wake_up` in all models of this thread.
#[cfg(loom)]
pub fn forget(wake_up: WakeUp) {
    model::FORGOTTEN.set(Some(wake_up));
}

/// The types of loom, with the interface of `parking_lot`.
#[cfg(loom)]
mod model {
    use std::cell::Cell;
    use std::ops::{Deref, DerefMut};
    use std::time::Duration;

    use super::{AtomicBool, Ordering, WakeUp};

    thread_local! {
        /// The wake-up to leave out. All threads of a model run on the thread of its test.
        pub(super) static FORGOTTEN: Cell<Option<WakeUp>> = const { Cell::new(None) };
    }

    #[derive(Debug, Default)]
    pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) fn new(value: T) -> Self {
            Self(loom::sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
            MutexGuard { mutex: self, guard: Some(self.acquire()) }
        }

        fn acquire(&self) -> loom::sync::MutexGuard<'_, T> {
            self.0.lock().expect("no thread panics while it holds the lock")
        }
    }

    #[derive(Debug)]
    pub(crate) struct MutexGuard<'a, T> {
        mutex: &'a Mutex<T>,
        /// `None` only while the lock is released.
        guard: Option<loom::sync::MutexGuard<'a, T>>,
    }

    impl<T> MutexGuard<'_, T> {
        /// Runs `work` without the lock, and takes the lock again even if `work` panics.
        pub(crate) fn unlocked<U>(guard: &mut Self, work: impl FnOnce() -> U) -> U {
            struct Relock<'a, 'b, T>(&'a mut MutexGuard<'b, T>);
            impl<T> Drop for Relock<'_, '_, T> {
                fn drop(&mut self) {
                    self.0.guard = Some(self.0.mutex.acquire());
                }
            }
            guard.guard = None;
            let _relock = Relock(guard);
            work()
        }
    }

    impl<T> Deref for MutexGuard<'_, T> {
        type Target = T;

        fn deref(&self) -> &T {
            self.guard.as_ref().expect("the lock is held")
        }
    }

    impl<T> DerefMut for MutexGuard<'_, T> {
        fn deref_mut(&mut self) -> &mut T {
            self.guard.as_mut().expect("the lock is held")
        }
    }

    #[derive(Debug, Default)]
    pub(crate) struct Condvar(loom::sync::Condvar);

    impl Condvar {
        pub(crate) fn new() -> Self {
            Self::default()
        }

        pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
            let inner = guard.guard.take().expect("the lock is held");
            let inner = self.0.wait(inner).expect("no thread panics while it holds the lock");
            guard.guard = Some(inner);
        }

        /// A model has no clock. The timeout ends at once, but other threads may run before.
        pub(crate) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, _timeout: Duration) {
            MutexGuard::unlocked(guard, super::yield_now);
        }

        /// A model has no clock, so this wait never times out.
        pub(crate) fn wait_while_for<T>(
            &self,
            guard: &mut MutexGuard<'_, T>,
            mut condition: impl FnMut(&mut T) -> bool,
            _timeout: Duration,
        ) -> TimedOut {
            while condition(guard) {
                self.wait(guard);
            }
            TimedOut
        }

        pub(crate) fn notify_one(&self) {
            self.0.notify_one();
        }

        /// Returns 0, because loom does not count the woken threads.
        pub(crate) fn notify_all(&self) -> usize {
            self.0.notify_all();
            0
        }
    }

    pub(crate) struct TimedOut;

    impl TimedOut {
        pub(crate) const fn timed_out(&self) -> bool {
            false
        }
    }

    /// Loom has no such type. The flag has the same ordering as that of std, and is set after the
    /// value.
    #[derive(Debug)]
    pub(crate) struct OnceLock<T> {
        is_set: AtomicBool,
        value: std::sync::OnceLock<T>,
    }

    impl<T> OnceLock<T> {
        pub(crate) fn get(&self) -> Option<&T> {
            if self.is_set.load(Ordering::Acquire) { self.value.get() } else { None }
        }

        pub(crate) fn set(&self, value: T) -> Result<(), T> {
            self.value.set(value)?;
            self.is_set.store(true, Ordering::Release);
            Ok(())
        }
    }

    impl<T> Default for OnceLock<T> {
        fn default() -> Self {
            Self { is_set: AtomicBool::new(false), value: std::sync::OnceLock::new() }
        }
    }
}
