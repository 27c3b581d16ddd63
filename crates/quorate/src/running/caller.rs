//! The handle through which an application answers a request.

use std::fmt;

use quorate_core::RequestError;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// The reply handle of a [request](crate::Running::request).
///
/// The application keeps it until the core has delivered the outcome, and then calls
/// [`answer`](Self::answer). If it is dropped first, the request fails with
/// [`RequestError::Unknown`].
pub struct Caller<T> {
    /// `None` after the answer.
    sender: Option<Sender<T>>,
    /// Counts the request toward `max_requests` until it is answered, even if its future is
    /// dropped.
    _permit: OwnedSemaphorePermit,
}

type Sender<T> = oneshot::Sender<Result<T, RequestError>>;

impl<T> Caller<T> {
    pub(crate) const fn new(sender: Sender<T>, permit: OwnedSemaphorePermit) -> Self {
        Self { sender: Some(sender), _permit: permit }
    }

    /// Completes the request with `outcome`.
    pub fn answer(mut self, outcome: Result<T, RequestError>) {
        if let Some(sender) = self.sender.take() {
            // The caller may have dropped its future.
            _ = sender.send(outcome);
        }
    }
}

impl<T> Drop for Caller<T> {
    fn drop(&mut self) {
        if let Some(sender) = self.sender.take() {
            _ = sender.send(Err(RequestError::unknown("the node has stopped during the request")));
        }
    }
}

impl<T> fmt::Debug for Caller<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").finish_non_exhaustive()
    }
}
