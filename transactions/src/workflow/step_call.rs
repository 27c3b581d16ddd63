//! A step as its function sees it: its settings, and the future of its result.

use std::any::TypeId;
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;

use super::pending::Pending;
use super::tape::{Answer, Request};
use super::value::{decode, encode, is_same};
use super::{Cause, Failed, Saga, Step, StepError, Value};
use crate::saga::flow::OperationKind;
use crate::saga::record::End;

/// The future of [`Saga::step`], for a step with the input `I` and the output `O`.
///
/// The settings decide what happens if attempts keep failing, so that the effect is unknown:
///
/// | the step has | it is repeated | and then |
/// |---|---|---|
/// | [`undo`](Self::undo) | `attempts` times, by default 25 | fails, and is compensated |
/// | only [`attempts`](Self::attempts) | so many times | fails, and its effect may stay |
/// | neither | until it is done or refused | |
/// | [`pivot`](Self::pivot), or follows one | without end, or `attempts` times | parks the saga |
///
/// In the first two rows, no further attempt begins after a cancellation, a deadline, or the drop
/// of this future. The compensations wait for a running attempt, up to its timeout; only a command
/// on PostgreSQL drops it. Any other step is always repeated, because its effect could stay.
#[must_use = "a step does nothing unless it is awaited"]
pub struct StepCall<'a, S, I, O> {
    state: &'a Arc<S>,
    pending: Pending<'a>,
    signature: PhantomData<fn(I) -> O>,
}

impl<'a, S: Send + Sync + 'static, I: Value, O: Value> StepCall<'a, S, I, O> {
    pub(super) fn new<F: Future<Output = Result<O, StepError>> + Send + 'static>(
        saga: &'a Saga<S>,
        name: &str,
        act: impl Fn(Step<S>, I) -> F + Send + Sync + 'static,
        input: &I,
    ) -> Self {
        let mut request = Request::new(OperationKind::Persistent, name);
        request.is_same_input = is_same::<I>;
        request.has_output = TypeId::of::<O>() != TypeId::of::<()>();
        match encode(input) {
            Ok(input) => request.input = input,
            Err(error) => {
                let reason = format!("the input of the step {name} cannot be stored: {error}");
                saga.tape.lock().fail(Cause::Function, reason);
            }
        }

        let state = Arc::clone(&saga.state);
        request.code.act = Some(Arc::new(move |task| {
            let input = decode(task.input())?;
            let acting = act(Step { task, state: Arc::clone(&state) }, input);
            Ok(acting.map(|output| encode(&output?).map_err(StepError::unstorable)).boxed())
        }));
        let pending = Pending::new(&saga.tape, request);
        Self { state: &saga.state, pending, signature: PhantomData }
    }

    /// Sets the compensation, which runs if the saga fails. It gets the input of the step, and its
    /// output. The output is `None` if the step has not answered, and may have had no effect.
    ///
    /// A compensation has the timeout and the pauses of the configuration. After `undo_attempts`,
    /// it parks its saga.
    #[doc(alias = "compensate")]
    pub fn undo<F: Future<Output = Result<(), StepError>> + Send + 'static>(
        mut self,
        undo: impl Fn(Step<S>, I, Option<O>) -> F + Send + Sync + 'static,
    ) -> Self {
        let state = Arc::clone(self.state);
        self.pending.adjust(|request| {
            request.code.undo = Some(Arc::new(move |task| {
                let input = decode(task.input())?;
                let output = task.outputs.first().map(|(_, output)| decode(output)).transpose()?;
                let undoing = undo(Step { task, state: Arc::clone(&state) }, input, output);
                Ok(undoing.map(|result| result.map(|()| Bytes::new())).boxed())
            }));
        });
        self
    }

    /// Makes this step the point of no return. Once it has begun, the saga cannot be cancelled.
    /// Once it has succeeded, no earlier success is compensated, and a failure parks the saga.
    ///
    /// No other step may run in parallel, and no later step may have a compensation. If the pivot
    /// is refused, the function may try another one.
    pub fn pivot(mut self) -> Self {
        self.pending.adjust(|request| request.kind = OperationKind::Pivot);
        self
    }

    /// Drops each attempt after `timeout`. Its effect is then unknown. Without this setting, the
    /// limit is 60 s, and doubles after each timeout: see `attempt_timeout` of the configuration.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.pending.adjust(|request| request.policy.timeout = Some(timeout));
        self
    }

    /// Gives the step up after `count` failed attempts. 0 counts as 1. An attempt that a crash has
    /// interrupted is always repeated, so even 1 does not mean "at most once".
    #[doc(alias = "retry")]
    pub fn attempts(mut self, count: u32) -> Self {
        self.pending.adjust(|request| request.policy.attempts = Some(count));
        self
    }

    /// Sets the pauses between attempts. They are random, and their ceiling doubles from `min` up
    /// to `max`. A pause lasts at least 1 ms. Default: that of the configuration, 100 ms to 30 s.
    pub fn backoff(mut self, min: Duration, max: Duration) -> Self {
        self.pending.adjust(|request| {
            request.policy.min_pause = Some(min.max(Duration::from_millis(1)));
            request.policy.max_pause = Some(max);
        });
        self
    }
}

impl<S, I, O: Value> Future for StepCall<'_, S, I, O> {
    type Output = Result<O, Failed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Answer::Step { end, bytes, .. } = ready!(self.pending.poll_unpin(cx)) else {
            unreachable!("a step has no timer, and gets no signal");
        };
        if end == End::Done {
            return self.pending.decode("output of the step", &bytes).map(Ok);
        }

        let step = self.pending.name.to_string();
        let message = String::from_utf8_lossy(&bytes).into_owned();
        Poll::Ready(Err(match end {
            End::Refused | End::RefusedLate => Failed::Refused { step, reason: message },
            End::TooLarge if message.is_empty() => Failed::TooLarge { step },
            End::TooLarge => Failed::Unstorable { step, reason: message },
            _ => Failed::Exhausted { step, last_error: message },
        }))
    }
}

impl<S, I, O> fmt::Debug for StepCall<'_, S, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StepCall").field(&self.pending.name).finish()
    }
}
