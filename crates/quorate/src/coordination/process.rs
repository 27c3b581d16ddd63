//! The state that all handles of one process share, whether it is a member or a client.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{FutureExt as _, Shared};
use parking_lot::Mutex;
use quorate_core::Timer;

use crate::WriteError;
use crate::coordination::link::Link;
use crate::coordination::task::{Request, Task};
use crate::coordination::{Command, Done, Failed, Keys, Lock, Txn};

/// The state that the clones of a handle share. Locks, leases and watches do not keep it alive.
pub(crate) struct Process {
    pub(crate) link: Link,
    /// Needs no bound: each request has a caller that waits for it, and the task limits the leases.
    requests: mpsc::UnboundedSender<Request>,
    /// Tells the task to stop. The first call of `stop` takes it.
    stop: Mutex<Option<oneshot::Sender<()>>>,
    /// Ends with the task.
    pub(crate) ended: Shared<oneshot::Receiver<Infallible>>,
}

impl Process {
    /// Returns the shared state, and the task that must be polled until it ends.
    pub(crate) fn new(
        link: Link,
        timer: impl Timer,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let (requests, queue) = mpsc::unbounded();
        let (stop_sender, stop) = oneshot::channel();
        let (running, ended) = oneshot::channel();
        let process = Arc::new(Self {
            link: link.clone(),
            requests,
            stop: Mutex::new(Some(stop_sender)),
            ended: ended.shared(),
        });
        let task = Task {
            link,
            timer,
            process: Arc::downgrade(&process),
            stop: stop.shared(),
            trusted: Mutex::default(),
        };
        let run = async move {
            task.run(queue).await;
            // This ends `Process::ended`.
            drop(running);
        };
        (process, run)
    }

    /// Deletes `keys`, and returns how many of them existed.
    pub(crate) async fn delete(&self, keys: Keys) -> Result<usize, Failed> {
        let applied = self.link.write(Command::Txn(Txn::new().delete(keys))).await?;
        Ok(if let [Done::Deleted(count)] = applied.results[..] { count } else { 0 })
    }

    /// Asks the task for a lease. With an `entry`, which is the name of a lock and a value, it also
    /// waits for that lock. Without one, only the lease of the result has a meaning.
    pub(crate) async fn request(
        &self,
        ttl: Duration,
        entry: Option<(Bytes, Bytes)>,
    ) -> Result<Lock, Failed> {
        let (caller, lock) = oneshot::channel();
        // If the task has ended, the request is dropped with its sender.
        _ = self.requests.unbounded_send(Request { ttl, entry, caller });
        lock.await.map_err(|_| WriteError::Stopped)?
    }

    /// Ends the locks, the leases and the task.
    pub(crate) async fn stop(&self) {
        self.requests.close_channel();
        let stop = self.stop.lock().take();
        if let Some(stop) = stop {
            _ = stop.send(());
        }
        _ = self.ended.clone().await;
    }
}

/// The default ttl.
pub(crate) const TTL: Duration = Duration::from_secs(10);
