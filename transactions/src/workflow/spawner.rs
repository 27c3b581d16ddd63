//! Runs the turns and the steps of functions as tasks.

use std::future::pending;
use std::sync::Arc;

use futures::channel::oneshot;
use futures::future::{Either, select};
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::AnyRuntime;

use super::internal::Registry;
use crate::saga::flow::Reply;
use crate::saga::{Failure, Task};

/// Runs each task on the runtime of the user. Timeouts run on the own one, which no step can block.
pub(crate) struct Spawner {
    pub(crate) registry: Arc<Registry>,
    pub(crate) own: AnyRuntime,
    pub(crate) of_user: AnyRuntime,
}

impl Spawner {
    pub(crate) async fn perform(&self, task: Task) -> Reply {
        let timeout = (!task.is_turn()).then(|| task.timeout());
        let registry = Arc::clone(&self.registry);
        let (mut sender, reply) = oneshot::channel();

        self.of_user.spawn(async move {
            #[cfg(feature = "tracing")]
            let span = span_of(&task);
            let work = registry.perform(task);
            #[cfg(feature = "tracing")]
            let work = tracing::Instrument::instrument(work, span);

            // A timeout or a stop drops the receiver, which ends the attempt.
            let work = std::pin::pin!(work);
            if let Either::Right((reply, _)) = select(sender.cancellation(), work).await {
                _ = sender.send(reply);
            }
        });

        let reply = match timeout {
            Some(timeout) => self.own.within(timeout, reply).await,
            None => Some(reply.await),
        };
        match reply {
            Some(Ok(reply)) => reply,
            // The runtime of the user has ended. That is a crash, and no failure of the step.
            Some(Err(oneshot::Canceled)) => pending().await,
            None => Reply::Attempt(Err(Failure::TimedOut)),
        }
    }
}

#[cfg(feature = "tracing")]
fn span_of(task: &Task) -> tracing::Span {
    let Some(start) = task.start().filter(|_| !task.is_turn()) else {
        return tracing::Span::none();
    };
    tracing::info_span!(
        "attempt",
        saga = start.id,
        definition = task.definition(),
        step = task.step(),
        is_undo = task.is_undo(),
        attempt = task.attempt(),
        trace_id = start.trace_id(),
        parent_span_id = start.parent_span_id(),
    )
}
