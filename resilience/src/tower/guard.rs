//! The service of all guards that admit or reject a call.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project_lite::pin_project;
use tower_service::Service;

use crate::{Error, Reason, Rejected};

/// Admits or rejects calls. Each layer with a [`GuardService`] is a gate. Implement this trait for
/// your own guards, for example for one with a limit for each user.
///
/// Clones of a gate must share one state.
pub trait Gate: Clone {
    /// Permission to make one call. Dropping it without a call must undo all effects of
    /// [`enter`](Self::enter).
    type Leave: fmt::Debug;

    /// Admits a call. If a leave is already `held`, this checks whether it is still valid.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if the call must not be made. A held leave is released.
    fn enter(&self, held: Option<Self::Leave>) -> Result<Self::Leave, Rejected>;

    /// Called when the call begins, which may be some time after `enter`.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if the call must not be made any more. The leave is released.
    fn begin(&self, leave: Self::Leave) -> Result<Self::Leave, Rejected> {
        self.enter(Some(leave))
    }

    /// Called with `false` before each poll of the call, and with `true` while the call waits. If
    /// the leave is dropped by a panic, this tells whether the call itself has panicked.
    fn set_suspended(&self, leave: &mut Self::Leave, is_suspended: bool) {
        _ = (leave, is_suspended);
    }
}

/// A [`Gate`] that receives the results of its calls. Implement this trait for each gate; the
/// default method ignores the result.
pub trait Judge<V, E>: Gate {
    /// Called with the result when a call has ended.
    fn end(&self, leave: Self::Leave, result: &Result<V, Error<E>>) {
        _ = (leave, result);
    }
}

/// A service that makes only the calls that a [`Gate`] admits.
///
/// A ready inner service may hold resources for the next call, such as a permit. If that call is
/// rejected, the inner service is replaced by a clone of itself, so that the resources are
/// released.
///
/// A [leave](Gate::Leave) is the permission of the gate to make one call.
///
/// ```text
///   poll_ready --> enter --> Rejected --------------------> call --> Rejected
///                    |
///                    v leave
///                  inner poll_ready --> Pending: the leave is released
///                    |
///                    v ready
///                  poll_ready returns ---> call --> begin --> inner call --> end
///                    |                                          |
///                    v dropped: the leave is released           v dropped: the leave is released
/// ```
///
/// No leave is held while the inner service is not ready. Otherwise waiting services would use up a
/// limit without making calls.
///
/// tower requires that a service which was ready stays ready until `call`. A rejection in
/// `poll_ready` is therefore kept for the next `call`, even if the gate would admit the call by
/// then: the inner service may not be ready.
#[derive(Debug)]
pub struct GuardService<S, G: Gate> {
    inner: S,
    /// Whether `inner` was polled for readiness, and may hold resources for a call.
    is_reserved: bool,
    gate: G,
    /// The answer of the gate in `poll_ready`, for the next `call`.
    leave: Option<Result<G::Leave, Rejected>>,
}

pin_project! {
    /// A call of a [`GuardService`].
    #[derive(Debug)]
    pub struct GuardFuture<F, G>
    where
        G: Gate,
    {
        #[pin]
        state: State<F, G>,
    }
}

pin_project! {
    #[derive(Debug)]
    #[project = StateOf]
    enum State<F, G>
    where
        G: Gate,
    {
        Refused { rejected: Rejected },
        Begun { #[pin] call: F, gate: G, leave: Option<G::Leave> },
    }
}

impl<S, G: Gate> GuardService<S, G> {
    /// Puts `gate` in front of a service.
    pub const fn new(inner: S, gate: G) -> Self {
        Self { inner, is_reserved: false, gate, leave: None }
    }
}

impl<S: Clone, G: Gate> GuardService<S, G> {
    /// Releases what the inner service holds for a call that will not be made.
    fn release_inner(&mut self) {
        if std::mem::take(&mut self.is_reserved) {
            self.inner = self.inner.clone();
        }
    }
}

impl<S: Clone, G: Gate> Clone for GuardService<S, G> {
    /// Returns a service that shares the state of the gate, but has no leave.
    fn clone(&self) -> Self {
        Self::new(self.inner.clone(), self.gate.clone())
    }
}

impl<R, S, G, E> Service<R> for GuardService<S, G>
where
    S: Service<R, Error = Error<E>> + Clone,
    G: Judge<S::Response, E>,
{
    type Response = S::Response;
    type Error = Error<E>;
    type Future = GuardFuture<S::Future, G>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        let was_ready = self.leave.is_some();
        let leave = match self.leave.take() {
            Some(Err(rejected)) => Err(rejected),
            Some(Ok(held)) => self.gate.enter(Some(held)),
            None => self.gate.enter(None),
        };
        if leave.is_err() {
            self.release_inner();
        } else if !was_ready {
            self.is_reserved = true;
            ready!(self.inner.poll_ready(cx))?;
        }
        self.leave = Some(leave);
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Self::Future {
        let entered = self.leave.take().unwrap_or_else(|| self.gate.enter(None));
        let state = match entered.and_then(|leave| self.gate.begin(leave)) {
            Ok(mut leave) => {
                self.is_reserved = false;
                let call = self.inner.call(request);
                self.gate.set_suspended(&mut leave, true);
                State::Begun { call, gate: self.gate.clone(), leave: Some(leave) }
            }
            Err(rejected) => {
                self.release_inner();
                State::Refused { rejected }
            }
        };
        GuardFuture { state }
    }
}

impl<F, G, V, E> Future for GuardFuture<F, G>
where
    F: Future<Output = Result<V, Error<E>>>,
    G: Judge<V, E>,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project().state.project() {
            StateOf::Refused { rejected } => Poll::Ready(Err(Error::Rejected(*rejected))),
            StateOf::Begun { call, gate, leave } => {
                // If the call panics, the leave is dropped while the thread unwinds.
                let Some(mut held) = leave.take() else { return call.poll(cx) };
                gate.set_suspended(&mut held, false);
                let Poll::Ready(result) = call.poll(cx) else {
                    gate.set_suspended(&mut held, true);
                    *leave = Some(held);
                    return Poll::Pending;
                };
                gate.end(held, &result);
                Poll::Ready(result)
            }
        }
    }
}

/// Returns whether the callee was at fault, or `None` if it was not called.
pub(super) fn is_at_fault<V, E>(
    result: &Result<V, Error<E>>,
    judge: impl Fn(&Result<V, Error<E>>) -> bool,
) -> Option<bool> {
    match result {
        // An injected fault must have the effects of a real one, or it would test nothing.
        Err(Error::Rejected(it)) if it.reason == Reason::Injected => Some(judge(result)),
        Err(Error::Rejected(_)) => None,
        Err(Error::TimedOut) => Some(true),
        Ok(_) | Err(Error::Inner(_)) => Some(judge(result)),
    }
}
