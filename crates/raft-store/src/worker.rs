//! The thread that reads and removes records, and saves the mark.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use futures::channel::oneshot;
use quorate_core::StorageError;

/// A handle of the thread, whose jobs use a `T`. Dropping the handle ends the thread.
#[derive(Debug)]
pub(crate) struct Worker<T> {
    /// The queue is short, because Raft has at most one pending query per follower, and one for
    /// itself.
    jobs: Option<Sender<Job<T>>>,
    thread: Option<JoinHandle<()>>,
}

type Job<T> = Box<dyn FnOnce(&T) + Send>;

impl<T: Send + Sync + 'static> Worker<T> {
    pub(crate) fn start(shared: Arc<T>) -> io::Result<Self> {
        let (jobs, queue) = channel::<Job<T>>();
        let thread = thread::Builder::new().name("raft-store".into()).spawn(move || {
            for job in queue {
                job(&shared);
            }
        })?;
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
            _ = jobs.send(Box::new(job));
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
