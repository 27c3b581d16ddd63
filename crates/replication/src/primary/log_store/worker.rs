//! The thread that does the blocking I/O of a `LogStore`.
//!
//! Besides running jobs in order, it *flushes*: it writes the latest commit to the file `COMMIT`.
//! Flushes are rate-limited, so that they do not compete with the syncs of the log.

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
    /// Starts the thread, which calls `finish` before it exits. `flush` returns `false` if it must
    /// be retried.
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

    /// Runs `job` on the thread. Returns `None` if the thread has ended.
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

    /// Requests a flush, which happens as soon as the pause after the previous one is over.
    pub(super) fn request_flush(&self) {
        // A thread that has ended has saved everything.
        _ = self.jobs.send(Job::Flush);
    }

    /// Ends the thread after the queued jobs, and waits for that.
    pub(super) fn stop(&self) {
        _ = self.jobs.send(Job::Stop);
        let mut running = self.thread.lock();
        // The thread must not join itself. It gets here if it drops a waker that owns the last
        // handle of the store.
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
            // Back off under sustained load, and return to the shortest pause when the load stops.
            pause = if was_postponed { FLUSH_PAUSE_MAX.min(2 * pause) } else { FLUSH_PAUSE_MIN };
            next_flush_at = Instant::now() + pause;
        }
    }
}

/// The longest pause between flushes. A killed process may forget the commits of this period.
const FLUSH_PAUSE_MAX: Duration = Duration::from_secs(1);
const FLUSH_PAUSE_MIN: Duration = Duration::from_millis(20);
