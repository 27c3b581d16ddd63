//! Starts and stops the background threads of sagas and relays, and supervises calls of user code.
//!
//! # Invariants
//!
//! Steps and send functions run on the user's runtime, never on a thread that renews leases.

use std::panic::AssertUnwindSafe;
use std::time::Duration;
use std::{io, thread};

use futures::{FutureExt as _, future};
use quorate_transactions::saga::Failure;
use quorate_transactions::saga::message::{describe, describe_panic, shortened};
use sqlx::PgPool;
use tokio::runtime;
use tokio::sync::{oneshot, watch};

use crate::link::Link;
use crate::{BoxError, Database, Error};

/// The handle of a background task. The task stops when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Worker(watch::Sender<bool>);

/// The task's side of a [`Worker`]. It signals a stop request, and dropping it tells
/// [`Worker::stop`] that the task has ended.
pub(crate) struct Stop {
    is_requested: watch::Receiver<bool>,
    pool: PgPool,
}

/// An error, panic or timeout in user code.
pub(crate) struct Failed {
    pub(crate) failure: Failure,
    pub(crate) text: String,
}

impl Worker {
    /// Runs `prepare` and then the task that it returns. Returns once `prepare` has finished.
    ///
    /// The task gets its own thread and connection, so that it can renew leases even while user
    /// code blocks every thread of the user's runtime.
    pub(crate) async fn start<P, T>(
        database: &Database,
        prepare: impl FnOnce(Link, Stop) -> P + Send + 'static,
    ) -> Result<Self, Error>
    where
        P: Future<Output = Result<T, Error>> + Send,
        T: Future<Output = ()> + Send,
    {
        let (sender, is_requested) = watch::channel(false);
        let stop = Stop { is_requested, pool: database.pool().clone() };
        let database = database.clone();
        let (report, started) = oneshot::channel();

        let work = async move {
            let prepared = async { prepare(Link::open(&database).await?, stop).await };
            match prepared.await {
                Ok(task) => {
                    _ = report.send(Ok(()));
                    task.await;
                }
                Err(error) => _ = report.send(Err(error)),
            }
        };
        spawn_thread(work).await.map_err(sqlx::Error::Io)?;

        started.await.map_err(|_| Error::Stopped)??;
        Ok(Self(sender))
    }

    /// Asks the task to stop, and waits for its end.
    pub(crate) async fn stop(&self) {
        self.0.send_replace(true);
        self.0.closed().await;
    }
}

impl Stop {
    /// Returns whether `stop` was called, all handles were dropped, or the pool was closed.
    pub(crate) fn is_requested(&self) -> bool {
        let is_dropped = self.is_requested.has_changed().is_err();
        *self.is_requested.borrow() || is_dropped || self.pool.is_closed()
    }

    /// Waits until [`is_requested`](Self::is_requested) is true.
    pub(crate) async fn requested(&mut self) {
        tokio::select! {
            _ = self.is_requested.wait_for(|is_requested| *is_requested) => {}
            () = self.pool.close_event() => {}
        }
    }
}

/// Runs `work` on a new thread, until it finishes or the caller's runtime shuts down.
async fn spawn_thread(work: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    // User code cannot run once the caller's runtime is gone, so the thread must end with it. A
    // runtime drops its tasks on shutdown, which drops `sentinel` and resolves `runtime_ended`.
    let (mut sentinel, runtime_ended) = oneshot::channel::<()>();
    tokio::spawn(async move { sentinel.closed().await });

    let (report, failure) = oneshot::channel();
    let run = move || match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            drop(report);
            runtime.block_on(future::select(Box::pin(work), runtime_ended).map(drop));
        }
        Err(error) => _ = report.send(error),
    };
    thread::Builder::new().name("quorate-leases".to_owned()).spawn(run)?;

    match failure.await {
        Ok(error) => Err(error),
        // The thread dropped the sender, so its runtime has started.
        Err(_) => Ok(()),
    }
}

/// Returns how long a call of user code may take before we assume that it blocks its thread.
///
/// A call that yields is ended by `timeout`. We allow the same time again for it to be scheduled,
/// and one lease as a margin.
pub(crate) const fn blocking_limit(timeout: Duration, lease: Duration) -> Duration {
    timeout.saturating_mul(2).saturating_add(lease)
}

/// Returns a random number, for a saga's salt or the id of a background task.
#[expect(clippy::disallowed_methods, reason = "the number must differ between processes")]
pub(crate) fn random_number() -> i64 {
    quorate_core::system::random().cast_signed()
}

/// Runs user code, and converts an error, a panic or a timeout to [`Failed`].
pub(crate) async fn supervise<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, BoxError>>,
) -> Result<T, Failed> {
    let call = call.map(|result| result.map_err(|error| describe(&*error)));
    let (failure, text) =
        match tokio::time::timeout(timeout, AssertUnwindSafe(call).catch_unwind()).await {
            Ok(Ok(Ok(value))) => return Ok(value),
            Ok(Ok(Err(text))) => (Failure::Unknown, text),
            Ok(Err(panic)) => (Failure::Panicked, describe_panic(&*panic)),
            Err(_elapsed) => (Failure::TimedOut, format!("timed out after {timeout:?}")),
        };
    Err(Failed { failure, text: shortened(&text) })
}

/// The first polling pause after some work. It doubles while idle, up to `poll_interval`.
pub(crate) const POLL_PAUSE_MIN: Duration = Duration::from_millis(1);

/// The first pause after an error. It doubles with each further one.
pub(crate) const ERROR_PAUSE_MIN: Duration = Duration::from_millis(20);
