//! Callers that wait for a state of the replicator, such as that a peer has their write.
//!
//! Waiters hold none of the `max_requests` turns, so a silent peer delays no other request.

use std::time::Duration;

use futures::channel::oneshot;
use quorate_core::{Instant, RequestError};
use quorate_crdt::Timestamp;

use super::service::{self, Core, Node, Service};

/// A state to wait for.
pub(super) struct Wait {
    condition: Condition,
    limit: Option<Duration>,
}

pub(super) struct Waiter {
    condition: Condition,
    deadline: Option<Instant>,
    /// Gets whether the condition holds.
    sender: oneshot::Sender<bool>,
}

type Condition = Box<dyn FnMut(&Core, &Service) -> bool + Send>;

/// The outcome of [`write_and_copy`].
pub(super) struct Copied<R> {
    pub(super) result: R,
    pub(super) is_copied: bool,
}

/// Runs `begin` on the thread of the node, and waits for the state that it returns. Returns `false`
/// if the limit has passed first.
pub(super) async fn wait(
    node: &Node,
    begin: impl FnOnce(&mut Core, &Service, Instant) -> Wait + Send + 'static,
) -> Result<bool, RequestError> {
    node.released().await?;

    let (sender, outcome) = oneshot::channel();
    node.post(|core, service, now| {
        let Wait { condition, limit } = begin(core, service, now);
        let deadline = limit.map(|limit| now + limit);
        service.waiters.push(Waiter { condition, deadline, sender });
    })?;
    outcome.await.map_err(|_| RequestError::Stopped)
}

/// Runs `change`, and waits until it is durable here. If a peer is connected, then waits up to
/// `copy_timeout` until a peer has stored it.
pub(super) async fn write_and_copy<R: Send + 'static>(
    node: &Node,
    change: impl FnOnce(&mut Core, Instant, Timestamp) -> Result<R, RequestError> + Send + 'static,
) -> Result<Copied<R>, RequestError> {
    // A write without a change waits too: its result may depend on an earlier one.
    let written = service::write(node, |core, now, time| {
        let result = change(core, now, time)?;
        Ok((result, core.seen()))
    });
    let (result, seen) = written.await?;
    if !node.environment().has_connected_peer() {
        return Ok(Copied { result, is_copied: false });
    }

    let copied = wait(node, |core, service, now| {
        core.flush(now);
        Wait::until(move |core, _| core.has_peer_with(&seen)).at_most(service.copy_timeout)
    });
    // The write is durable, so it has succeeded even if the node stops now.
    Ok(Copied { result, is_copied: copied.await == Ok(true) })
}

impl Wait {
    pub(super) fn until(condition: impl FnMut(&Core, &Service) -> bool + Send + 'static) -> Self {
        Self { condition: Box::new(condition), limit: None }
    }

    pub(super) fn at_most(self, limit: Duration) -> Self {
        Self { limit: Some(limit), ..self }
    }
}

impl Service {
    /// Ends the waits that are over. Returns the earliest deadline of the others.
    pub(super) fn wake_waiters(&mut self, core: &Core, now: Instant) -> Option<Instant> {
        for mut waiter in std::mem::take(&mut self.waiters) {
            let holds = (waiter.condition)(core, self);
            if holds || waiter.deadline.is_some_and(|deadline| deadline <= now) {
                // The caller may have dropped its future.
                _ = waiter.sender.send(holds);
            } else if !waiter.sender.is_canceled() {
                self.waiters.push(waiter);
            }
        }
        self.waiters.iter().filter_map(|waiter| waiter.deadline).min()
    }
}
