//! The thread that reads and removes records, and saves the mark.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use futures::channel::oneshot;
use quorate_consensus::raft::{Answer, Query};
use quorate_core::{Disk, StorageError};

use crate::store::Shared;

/// A handle of the thread. Dropping the handle ends the thread.
#[derive(Debug)]
pub(crate) struct Worker {
    /// The queue is short, because Raft has at most one pending query per follower, and one for
    /// itself.
    jobs: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

enum Job {
    Read(Query, oneshot::Sender<Result<Answer, StorageError>>),
    Free(quorate_wal::Index),
    SaveMark(oneshot::Sender<Result<(), StorageError>>),
}

impl Worker {
    pub(crate) fn start<D: Disk + 'static>(shared: Arc<Shared<D>>) -> io::Result<Self> {
        let (jobs, queue) = channel::<Job>();
        let thread = thread::Builder::new().name("raft-store".into()).spawn(move || {
            for job in queue {
                match job {
                    // The driver may have stopped.
                    Job::Read(query, answer) => _ = answer.send(shared.read(&query)),
                    // After an error, the next snapshot tries again, and the next sync reports a
                    // broken disk.
                    Job::Free(limit) => _ = shared.free(limit),
                    Job::SaveMark(done) => _ = done.send(shared.save_mark()),
                }
            }
        })?;
        Ok(Self { jobs: Some(jobs), thread: Some(thread) })
    }

    pub(crate) async fn read(&self, query: Query) -> Result<Answer, StorageError> {
        let (sender, answer) = oneshot::channel();
        self.send(Job::Read(query, sender));
        answer.await.unwrap_or_else(|_| Err(StorageError::failed("the worker has stopped")))
    }

    pub(crate) async fn save_mark(&self) -> Result<(), StorageError> {
        let (sender, done) = oneshot::channel();
        self.send(Job::SaveMark(sender));
        done.await.unwrap_or_else(|_| Err(StorageError::failed("the worker has stopped")))
    }

    pub(crate) fn free(&self, limit: quorate_wal::Index) {
        self.send(Job::Free(limit));
    }

    fn send(&self, job: Job) {
        if let Some(jobs) = &self.jobs {
            _ = jobs.send(job);
        }
    }
}

impl Drop for Worker {
    /// Waits for the thread, so that the log is closed afterwards and can be opened again.
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            _ = thread.join();
        }
    }
}
