//! The argument and the error of the code of a step.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use quorate_transport::TraceContext;

use crate::saga::message::{describe, shortened};
use crate::saga::{Failure, Task};

/// One attempt of a step or of its compensation, with the state `S` of the program.
///
/// Both may run more than once. A compensation also runs for a step that may never have reached its
/// service, and that request may even arrive later. Send [`key`](Self::key) or
/// [`barrier_key`](Self::barrier_key) with each request, so that the service can tell.
pub struct Step<S = ()> {
    pub(super) task: Task,
    pub(super) state: Arc<S>,
}

/// Why an attempt has not succeeded.
///
/// `?` and `into` convert any error or text. The effect then counts as unknown, and the attempt is
/// repeated. Only [`refused`](Self::refused) ends a step.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StepError(pub(super) Failure);

impl<S> Step<S> {
    /// Returns the value that [`Functions::with_state`](super::Functions::with_state) has got.
    #[must_use]
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Returns the id of the saga.
    #[must_use]
    pub fn saga_id(&self) -> &str {
        self.task.start().map_or("", |start| &start.id)
    }

    /// Returns the name of the step.
    #[must_use]
    pub fn name(&self) -> &str {
        self.task.step()
    }

    /// Returns the number of the attempt, from 1. It may repeat after a restart.
    #[must_use]
    pub const fn attempt(&self) -> u32 {
        self.task.attempt()
    }

    /// Returns the idempotency key of this request: 32 hexadecimal digits that are equal for all
    /// attempts. Each round of a loop has its own key, and so has each compensation.
    #[must_use]
    pub fn key(&self) -> String {
        self.task.key()
    }

    /// Returns the key for a [`Barrier`](crate::Barrier), which a step shares with its
    /// compensation. For TCC, let the try return it, and pass it to the confirm.
    #[must_use]
    pub fn barrier_key(&self) -> String {
        self.task.barrier_key()
    }

    /// Returns the W3C trace in which the saga was started, also after a restart.
    #[must_use]
    pub fn trace(&self) -> Option<TraceContext> {
        let start = self.task.start()?;
        let headers = [("traceparent", &*start.traceparent), ("tracestate", &start.tracestate)];
        TraceContext::from_headers(headers.into_iter())
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn task(&self) -> &Task {
        &self.task
    }
}

impl StepError {
    /// Reports that the service has refused the step, and has done nothing. The function gets
    /// [`Failed::Refused`](super::Failed::Refused). A refused compensation is repeated.
    ///
    /// If the step has no compensation, its service must also refuse each late copy of the request.
    pub fn refused(reason: impl ToString) -> Self {
        Self(Failure::Refused(reason.to_string().into()))
    }

    #[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
    pub(super) fn unstorable(error: super::Error) -> Self {
        Self(Failure::Unstorable(shortened(&error.to_string())))
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for StepError {
    fn from(error: E) -> Self {
        Self(Failure::Error(shortened(&describe(&*error.into()))))
    }
}

impl<S> fmt::Debug for Step<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Step").field(&self.task).finish()
    }
}

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
