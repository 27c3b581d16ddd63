//! Shows other threads whether one call of `apply` hangs.
//!
//! A probe in the queue of the state would also wait for a replay, a snapshot or a backlog. A
//! supervisor would then restart a node that makes progress, and that work would begin again.

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::system::run_replicated;

/// Counts the beginnings and the ends of commands, so the count is odd while one runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pulse(Arc<AtomicU64>);

/// Counts the end of a command when it is dropped, and so also after a panic.
struct Applying;

impl Pulse {
    /// Counts the commands of the calling thread from now on.
    pub(crate) fn watch_this_thread(&self) {
        OF_THREAD.with(|pulse| _ = pulse.set(self.clone()));
    }

    /// Returns a number that identifies the running command.
    pub(crate) fn running_command(&self) -> Option<u64> {
        let count = self.0.load(Ordering::Relaxed);
        (count % 2 == 1).then_some(count)
    }
}

/// Runs one call of the user's `apply`.
pub(crate) fn run_command<T>(apply: impl FnOnce() -> T) -> T {
    beat();
    let _applying = Applying;
    run_replicated(apply)
}

impl Drop for Applying {
    fn drop(&mut self) {
        beat();
    }
}

fn beat() {
    OF_THREAD.with(|pulse| {
        if let Some(Pulse(count)) = pulse.get() {
            // Only this thread writes, so the addition need not be atomic.
            count.store(count.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        }
    });
}

thread_local! {
    static OF_THREAD: OnceCell<Pulse> = const { OnceCell::new() };
}
