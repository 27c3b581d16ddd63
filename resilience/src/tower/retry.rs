//! Retries, as a layer.

use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pin_project_lite::pin_project;
use quorate_core::Timer;
use tower_layer::Layer;
use tower_service::Service;

use super::alarm::Alarm;
use crate::retry::{Budget, Class, Next, Policy, Retry};
use crate::sync::{AtomicU64, Ordering};
use crate::{Error, Reason, Rejected};

/// Repeats failed calls as [`retry`](crate::retry::retry) does. Each attempt gets a clone of the
/// request.
///
/// A call that an inner layer rejected is not repeated, unless the reason is [`Reason::Injected`].
///
/// If all attempts fail, the error is that of the last attempt that may have run. If none may have
/// run, it is the error of the last attempt that was made.
/// [`is_definite`](quorate_core::Certainty::is_definite) is therefore true only if no attempt can
/// have run.
///
/// An attempt that exceeds [`Config::per_try`](crate::retry::Config::per_try) is dropped. An inner
/// breaker counts it as failed if it has [hung](crate::breaker::Config::hung_after).
#[derive(Clone, Debug)]
pub struct RetryLayer<T, C> {
    timer: T,
    policy: Policy,
    classify: C,
    budget: Option<Arc<Budget>>,
    within: Option<Duration>,
    seeds: Arc<AtomicU64>,
}

/// A service whose failed calls are repeated.
#[derive(Clone, Debug)]
pub struct RetryService<S, T, C> {
    inner: S,
    layer: RetryLayer<T, C>,
}

pin_project! {
    /// A call of a [`RetryService`], with all its attempts.
    #[derive(Debug)]
    pub struct RetryFuture<S, R, T, C>
    where
        S: Service<R>,
    {
        service: S,
        request: R,
        layer: RetryLayer<T, C>,
        tries: Retry,
        alarm: Alarm,
        failure: Option<Failure<S::Error>>,
        #[pin]
        step: Step<S::Future>,
    }
}

pin_project! {
    #[derive(Debug)]
    #[project = StepOf]
    enum Step<F> {
        // Waits for the time of the next attempt.
        Wait,
        Begin,
        // Waits until the service is ready for a further attempt.
        GetReady,
        Call,
        InProgress { #[pin] call: F },
    }
}

/// The error of an attempt.
#[derive(Debug)]
struct Failure<E> {
    class: Class,
    error: E,
}

impl<T, C> RetryLayer<T, C> {
    /// Makes a layer. `classify` is an `Fn(&E) -> Class` for the errors of the service itself.
    /// `seed` decides the jitter of the delays, which differs from call to call.
    pub fn new(timer: T, policy: Policy, classify: C, seed: u64) -> Self {
        let seeds = Arc::new(AtomicU64::new(seed));
        Self { timer, policy, classify, budget: None, within: None, seeds }
    }

    /// Limits the repeated calls to those that `budget` permits.
    #[must_use]
    pub fn with_budget(self, budget: Arc<Budget>) -> Self {
        Self { budget: Some(budget), ..self }
    }

    /// Sets a deadline for each call, `within` after it began. No attempt begins or continues after
    /// the deadline.
    #[must_use]
    pub fn within(self, within: Duration) -> Self {
        Self { within: Some(within), ..self }
    }

    fn failure<E>(&self, error: Error<E>) -> Failure<Error<E>>
    where
        C: Fn(&E) -> Class,
    {
        let class = match &error {
            Error::Rejected(rejected) => Class::from(*rejected),
            Error::TimedOut => Class::Unknown,
            Error::Inner(error) => (self.classify)(error),
        };
        Failure { class, error }
    }
}

impl<S, T: Clone, C: Clone> Layer<S> for RetryLayer<T, C> {
    type Service = RetryService<S, T, C>;

    fn layer(&self, inner: S) -> Self::Service {
        RetryService { inner, layer: self.clone() }
    }
}

impl<R, S, T, C, E> Service<R> for RetryService<S, T, C>
where
    R: Clone,
    S: Service<R, Error = Error<E>> + Clone,
    T: Timer + Clone + 'static,
    C: Fn(&E) -> Class + Clone,
{
    type Response = S::Response;
    type Error = Error<E>;
    type Future = RetryFuture<S, R, T, C>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: R) -> Self::Future {
        // Only `inner` is ready, but not its clone. So the call uses `inner`, and the clone stays.
        let next = self.inner.clone();
        let service = mem::replace(&mut self.inner, next);
        let layer = self.layer.clone();
        let deadline = layer.within.map(|within| layer.timer.now() + within);
        let seed = layer.seeds.fetch_add(1, Ordering::Relaxed);
        let tries = Retry::new(&layer.policy, seed, deadline);
        let alarm = Alarm::new(None);
        RetryFuture { service, request, layer, tries, alarm, failure: None, step: Step::Begin }
    }
}

impl<S, R, T, C, E> Future for RetryFuture<S, R, T, C>
where
    R: Clone,
    S: Service<R, Error = Error<E>>,
    T: Timer + Clone + 'static,
    C: Fn(&E) -> Class,
{
    type Output = Result<S::Response, Error<E>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            let failure = match ready!(self.as_mut().poll_try(cx)) {
                Ok(response) => return Poll::Ready(Ok(response)),
                Err(failure) => failure,
            };
            let mut this = self.as_mut().project();
            // Drop the failed call, so that it holds no resources during the delay.
            this.step.set(Step::Wait);
            let class = failure.class;
            let failure = match this.failure.take() {
                Some(earlier) if earlier.takes_precedence_over(&failure) => earlier,
                _ => failure,
            };
            let budget = this.layer.budget.as_deref();
            match this.tries.after(this.layer.timer.now(), class, budget) {
                Next::At(at) => *this.alarm = Alarm::new(Some(at)),
                Next::GiveUp(_) => return Poll::Ready(Err(failure.error)),
            }
            *this.failure = Some(failure);
        }
    }
}

impl<S, R, T, C, E> RetryFuture<S, R, T, C>
where
    R: Clone,
    S: Service<R, Error = Error<E>>,
    T: Timer + Clone + 'static,
    C: Fn(&E) -> Class,
{
    /// Waits until the next attempt is due, and makes it.
    fn poll_try(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<S::Response, Failure<Error<E>>>> {
        let mut this = self.project();
        let layer = &*this.layer;
        let alarm = this.alarm;
        loop {
            match this.step.as_mut().project() {
                StepOf::Wait => {
                    ready!(alarm.poll(&layer.timer, cx));
                    this.step.set(Step::Begin);
                }
                StepOf::Begin => {
                    let now = layer.timer.now();
                    let Ok(attempt) = this.tries.begin(now) else {
                        return Poll::Ready(Err(Failure::not_made(NO_TIME_LEFT.into())));
                    };
                    if let (1, Some(budget)) = (attempt.number, &layer.budget) {
                        budget.deposit(now);
                    }
                    *alarm = Alarm::new(attempt.until);
                    // The service is already ready for the first attempt.
                    this.step.set(if attempt.number == 1 { Step::Call } else { Step::GetReady });
                }
                StepOf::GetReady => match this.service.poll_ready(cx) {
                    Poll::Ready(Ok(())) => this.step.set(Step::Call),
                    // The service is broken, and must not be called.
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(Failure::not_made(error))),
                    Poll::Pending => {
                        ready!(alarm.poll(&layer.timer, cx));
                        return Poll::Ready(Err(Failure::not_made(NO_TIME_LEFT.into())));
                    }
                },
                StepOf::Call => {
                    let call = this.service.call(this.request.clone());
                    this.step.set(Step::InProgress { call });
                }
                StepOf::InProgress { call } => {
                    if let Poll::Ready(result) = call.poll(cx) {
                        return Poll::Ready(result.map_err(|error| layer.failure(error)));
                    }
                    ready!(alarm.poll(&layer.timer, cx));
                    return Poll::Ready(Err(layer.failure(Error::TimedOut)));
                }
            }
        }
    }
}

impl<E> Failure<Error<E>> {
    /// Makes the failure of an attempt for which the service was not ready. There are no further
    /// attempts.
    const fn not_made(error: Error<E>) -> Self {
        Self { class: Class::Permanent, error }
    }

    /// Returns whether the caller should get this error and not the `later` one.
    fn takes_precedence_over(&self, later: &Self) -> bool {
        let may_have_run = self.class == Class::Unknown && later.class != Class::Unknown;
        may_have_run || matches!(later.error, Error::Rejected(_))
    }
}

/// The service was not ready in time.
const NO_TIME_LEFT: Rejected = Rejected::new(Reason::TimedOut, None);
