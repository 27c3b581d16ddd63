//! Starts whose future was dropped, for example by a timeout.
//!
//! The thread of such a start keeps the directory locked until it has replayed the log. The drop
//! must not wait for that, so the next start on the same path does.

use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::StartError;

/// The thread of a core. It returns an error only if the start fails.
pub(super) type CoreThread = JoinHandle<Result<(), StartError>>;

/// The thread of a start, while its caller waits. Dropping this value abandons the start.
pub(super) struct Starting(Option<(PathBuf, CoreThread)>);

impl Starting {
    pub(super) const fn new(path: PathBuf, thread: CoreThread) -> Self {
        Self(Some((path, thread)))
    }

    pub(super) fn finish(mut self) -> CoreThread {
        let (_, thread) = self.0.take().expect("only this method and the drop take the thread");
        thread
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        let mut abandoned = ABANDONED.lock();
        abandoned.retain(|(_, thread)| !thread.is_finished());
        abandoned.extend(self.0.take());
    }
}

/// Removes and returns the threads of the abandoned starts on `path`.
pub(super) fn take(path: &Path) -> Vec<CoreThread> {
    let mut abandoned = ABANDONED.lock();
    abandoned.extract_if(.., |(other, _)| other == path).map(|(_, thread)| thread).collect()
}

static ABANDONED: Mutex<Vec<(PathBuf, CoreThread)>> = Mutex::new(Vec::new());
