//! The thread that does the blocking work of a store.

use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use futures::channel::oneshot;
use parking_lot::Mutex;

pub(super) struct Worker {
    jobs: Sender<Job>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

enum Job {
    Run(Box<dyn FnOnce() + Send>),
    Flush,
    Stop,
}

impl Worker {
    /// Starts a thread whose last act is `finish`. `flush` returns `false` to be called again.
    pub(super) fn start(
        flush: impl Fn() -> bool + Send + 'static,
        finish: impl FnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let thread = thread::Builder::new().name("quorate-log".to_owned()).spawn(move || {
            work(&queue, flush);
            finish();
        })?;
        Ok(Self { jobs, thread: Mutex::new(Some(thread)) })
    }

    /// Returns `None` if the thread has ended.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        // The caller may drop its future.
        let job = move || _ = sender.send(job());
        self.jobs.send(Job::Run(Box::new(job))).ok()?;
        result.await.ok()
    }

    /// Makes the thread flush: at once after a quiet time, and else at the end of its pause.
    pub(super) fn request_flush(&self) {
        // A thread that has ended has saved everything.
        _ = self.jobs.send(Job::Flush);
    }

    /// Ends the thread after the queued jobs, and waits for that.
    pub(super) fn stop(&self) {
        _ = self.jobs.send(Job::Stop);
        let mut running = self.thread.lock();
        // A waker that the thread drops may own the last handle of the store.
        if let Some(thread) = running.take()
            && thread.thread().id() != thread::current().id()
        {
            _ = thread.join();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
    }
}

#[expect(clippy::disallowed_methods, reason = "this thread runs in real time")]
fn work(queue: &Receiver<Job>, flush: impl Fn() -> bool) {
    let mut needs_flush = false;
    let mut next_flush_at = Instant::now();
    let mut pause = FLUSH_PAUSE_MIN;
    loop {
        let was_postponed = needs_flush;
        let job = if needs_flush {
            queue.recv_timeout(next_flush_at.saturating_duration_since(Instant::now()))
        } else {
            queue.recv().map_err(RecvTimeoutError::from)
        };
        match job {
            Ok(Job::Run(job)) => job(),
            Ok(Job::Flush) | Err(RecvTimeoutError::Timeout) => needs_flush = true,
            Ok(Job::Stop) | Err(RecvTimeoutError::Disconnected) => return,
        }

        if needs_flush && Instant::now() >= next_flush_at {
            needs_flush = !flush();
            // Under constant load, frequent flushes would slow the syncs of the log down.
            pause = if was_postponed { FLUSH_PAUSE_MAX.min(2 * pause) } else { FLUSH_PAUSE_MIN };
            next_flush_at = Instant::now() + pause;
        }
    }
}

/// A killed process may forget that the entries of this time were committed.
const FLUSH_PAUSE_MAX: Duration = Duration::from_secs(1);
const FLUSH_PAUSE_MIN: Duration = Duration::from_millis(20);
