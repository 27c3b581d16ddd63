//! A circuit breaker, as a layer.

use std::sync::Arc;

use quorate_core::Timer;
use tower_layer::Layer;

use super::guard::{Gate, GuardService, Judge, is_at_fault};
use crate::breaker::WatchedPermit;
use crate::{CircuitBreaker, Error, Observer, Rejected};

/// Rejects calls while a [`CircuitBreaker`] is open, and reports the results of calls to it.
///
/// A call that timed out, panicked or [hung](crate::breaker::Config::hung_after) counts as failed.
/// A call that an inner layer rejected is not counted.
#[derive(Debug)]
pub struct BreakerLayer<T, F, O: Observer = ()> {
    breaker: Arc<CircuitBreaker<O>>,
    timer: T,
    failed: F,
}

impl<T, F, O: Observer> BreakerLayer<T, F, O> {
    /// Makes a layer. `failed` is an `Fn(&Result<V, Error<E>>) -> bool`, and returns whether the
    /// callee was at fault. An error that the caller caused, such as a request for a missing
    /// object, is not a failure.
    pub const fn new(breaker: Arc<CircuitBreaker<O>>, timer: T, failed: F) -> Self {
        Self { breaker, timer, failed }
    }
}

impl<T: Timer + Clone, F: Clone, O: Observer> Gate for BreakerLayer<T, F, O> {
    type Leave = WatchedPermit<T, O>;

    fn enter(&self, held: Option<Self::Leave>) -> Result<Self::Leave, Rejected> {
        match held {
            Some(permit) => permit.renew(),
            None => WatchedPermit::acquire(&self.breaker, self.timer.clone()),
        }
    }

    fn begin(&self, permit: Self::Leave) -> Result<Self::Leave, Rejected> {
        permit.renew().map(WatchedPermit::begin)
    }

    fn set_suspended(&self, permit: &mut Self::Leave, is_suspended: bool) {
        permit.set_suspended(is_suspended);
    }
}

impl<T, F, O, V, E> Judge<V, E> for BreakerLayer<T, F, O>
where
    T: Timer + Clone,
    F: Fn(&Result<V, Error<E>>) -> bool + Clone,
    O: Observer,
{
    fn end(&self, permit: Self::Leave, result: &Result<V, Error<E>>) {
        permit.end(is_at_fault(result, &self.failed));
    }
}

impl<S, T: Timer + Clone, F: Clone, O: Observer> Layer<S> for BreakerLayer<T, F, O> {
    type Service = GuardService<S, Self>;

    fn layer(&self, inner: S) -> Self::Service {
        GuardService::new(inner, self.clone())
    }
}

impl<T: Clone, F: Clone, O: Observer> Clone for BreakerLayer<T, F, O> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.breaker), self.timer.clone(), self.failed.clone())
    }
}
