//! The parts that the background tasks of sagas and relays share.

use std::hash::{BuildHasher as _, RandomState};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_transactions::saga::Failure;
use sqlx::PgPool;
use tokio::sync::watch;

use crate::error::describe;
use crate::{BoxError, Database};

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
    pub(crate) fn new(database: &Database) -> (Self, Stop) {
        let (sender, is_requested) = watch::channel(false);
        (Self(sender), Stop { is_requested, pool: database.pool().clone() })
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

/// Returns the number by which a background task recognizes its own leases.
pub(crate) fn new_owner() -> i64 {
    RandomState::new().hash_one(std::process::id()).cast_signed()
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
            Ok(Err(panic)) => {
                let message = panic.downcast_ref::<String>().map(String::as_str);
                let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
                (Failure::Panicked, format!("panicked: {}", message.unwrap_or("no message")))
            }
            Err(_elapsed) => (Failure::TimedOut, format!("timed out after {timeout:?}")),
        };
    Err(Failed { failure, text: text.chars().take(ERROR_CHARS_MAX).collect() })
}

/// The first pause between polls after some work. It doubles up to `poll_interval`.
pub(crate) const POLL_PAUSE_MIN: Duration = Duration::from_millis(1);

/// The first pause after an error. It doubles with each further one.
pub(crate) const ERROR_PAUSE_MIN: Duration = Duration::from_millis(20);

/// The length to which the text of an error is cut.
const ERROR_CHARS_MAX: usize = 512;
