//! The parts that the background tasks of sagas and relays share.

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

/// Tells a background task to stop. The task drops it at its end.
pub(crate) struct Stop {
    is_requested: watch::Receiver<bool>,
    pool: PgPool,
}

/// A failed call of a function of the user.
pub(crate) struct Failed {
    pub(crate) failure: Failure,
    pub(crate) text: String,
}

impl Worker {
    /// Starts the task that `prepare` returns. It has a thread and a connection of its own, so that
    /// it renews its leases even while the user's functions block all threads of their runtime.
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
            match async { prepare(Link::open(&database).await?, stop).await }.await {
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

/// Runs `work` on a new thread, until it ends or the present runtime does.
async fn spawn_thread(work: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    // A runtime drops its tasks at its end. No function of the user could run afterwards.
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
    failure.await.map_or(Ok(()), Err)
}

/// Returns the time after which a call counts as blocked, because its `timeout` has not ended it.
/// The call may first wait for a thread, which gets as much time again.
pub(crate) const fn blocking_limit(timeout: Duration, lease: Duration) -> Duration {
    timeout.saturating_mul(2).saturating_add(lease)
}

/// Returns a salt, or the number by which a background task recognizes its own leases.
#[expect(clippy::disallowed_methods, reason = "the number must differ between processes")]
pub(crate) fn random_number() -> i64 {
    quorate_core::system::random().cast_signed()
}

/// Awaits a call of a function of the user, which may fail, panic or hang.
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

/// The first pause between polls after some work. It doubles up to `poll_interval`.
pub(crate) const POLL_PAUSE_MIN: Duration = Duration::from_millis(1);

/// The first pause after an error. It doubles with each further one.
pub(crate) const ERROR_PAUSE_MIN: Duration = Duration::from_millis(20);
