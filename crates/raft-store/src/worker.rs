//! The thread that reads and removes records, and saves the mark.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::channel::oneshot;
use quorate_core::{StorageError, system};

/// A handle of the thread, whose jobs use a `T`. Dropping the handle ends the thread.
#[derive(Debug)]
pub(crate) struct Worker<T> {
    /// The queue is short, because Raft has at most one pending query per follower, and one for
    /// itself.
    jobs: Option<Sender<Job<T>>>,
    thread: Option<JoinHandle<()>>,
}

enum Job<T> {
    Once(Box<dyn FnOnce(&T) + Send>),
    Repeated(fn(&T)),
}

impl<T: Send + Sync + 'static> Worker<T> {
    pub(crate) fn start(shared: Arc<T>) -> io::Result<Self> {
        let (jobs, queue) = channel::<Job<T>>();
        let builder = thread::Builder::new().name("raft-store".into());
        let thread = builder.spawn(move || run(&*shared, &queue))?;
        Ok(Self { jobs: Some(jobs), thread: Some(thread) })
    }

    /// Runs `job` after all earlier ones, and returns its result.
    pub(crate) async fn call<R: Send + 'static>(
        &self,
        job: impl FnOnce(&T) -> Result<R, StorageError> + Send + 'static,
    ) -> Result<R, StorageError> {
        let (sender, result) = oneshot::channel();
        // The driver may have stopped.
        self.send(move |shared| _ = sender.send(job(shared)));
        result.await.unwrap_or_else(|_| Err(StorageError::failed("the worker has stopped")))
    }

    pub(crate) fn send(&self, job: impl FnOnce(&T) + Send + 'static) {
        if let Some(jobs) = &self.jobs {
            _ = jobs.send(Job::Once(Box::new(job)));
        }
    }

    /// Runs `job` once a second, and before the thread ends.
    pub(crate) fn repeat(&self, job: fn(&T)) {
        if let Some(jobs) = &self.jobs {
            _ = jobs.send(Job::Repeated(job));
        }
    }
}

impl<T> Drop for Worker<T> {
    /// Waits for the thread, so that the log is closed afterwards and can be opened again.
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            _ = thread.join();
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a simulation has no worker")]
fn run<T>(shared: &T, queue: &Receiver<Job<T>>) {
    let mut repeated: fn(&T) = |_| {};
    let mut repeat_at = system::now() + REPEAT_INTERVAL;
    loop {
        match queue.recv_timeout(repeat_at.saturating_duration_since(system::now())) {
            Ok(Job::Once(job)) => job(shared),
            Ok(Job::Repeated(job)) => repeated = job,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return repeated(shared),
        }
        if system::now() >= repeat_at {
            repeated(shared);
            repeat_at = system::now() + REPEAT_INTERVAL;
        }
    }
}

/// The interval that `Storage::save_mark` asks for.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
