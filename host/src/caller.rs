//! The caller of a request that has begun.

use std::fmt;

use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::RequestError;

/// Waits for the outcome of a [request](crate::Running::request). An application keeps it until the
/// core has delivered that outcome. Dropping it answers [`RequestError::Unknown`].
pub struct Caller<T> {
    /// `None` after the answer.
    sender: Option<Sender<T>>,
    /// A request counts as in progress even if its future was dropped.
    _turn: OwnedSemaphorePermit,
}

type Sender<T> = oneshot::Sender<Result<T, RequestError>>;

impl<T> Caller<T> {
    pub(crate) const fn new(sender: Sender<T>, turn: OwnedSemaphorePermit) -> Self {
        Self { sender: Some(sender), _turn: turn }
    }

    /// Ends the request.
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
