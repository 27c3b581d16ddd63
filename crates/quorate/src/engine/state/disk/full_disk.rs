//! Lets a commit wait for room on a full disk, so that its node keeps running.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Whether the commits of a store wait for room. Only a running node allows that, because a
/// start and a stop must end.
#[derive(Debug, Default)]
pub(crate) struct FullDisk {
    may_wait: AtomicBool,
    is_full: AtomicBool,
}

/// Ends the waiting when it is dropped.
pub(crate) struct WhileRunning<'a>(&'a FullDisk);

impl FullDisk {
    pub(crate) fn allow_waiting(&self) -> WhileRunning<'_> {
        self.may_wait.store(true, Ordering::Relaxed);
        WhileRunning(self)
    }

    /// Returns whether the running commit has found no room.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Pauses after a write that has found no room. Returns whether to repeat that write.
    #[expect(clippy::disallowed_methods, reason = "a simulation never allows waiting")]
    pub(super) fn pause(&self) -> bool {
        if !self.may_wait.load(Ordering::Relaxed) {
            return false;
        }
        self.is_full.store(true, Ordering::Relaxed);
        thread::sleep(RETRY_AFTER);
        true
    }

    pub(super) fn end_commit(&self) {
        self.is_full.store(false, Ordering::Relaxed);
    }
}

impl Drop for WhileRunning<'_> {
    fn drop(&mut self) {
        self.0.may_wait.store(false, Ordering::Relaxed);
    }
}

const RETRY_AFTER: Duration = Duration::from_millis(100);
