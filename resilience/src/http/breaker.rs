//! A circuit breaker for HTTP and gRPC, as a layer.

use std::task::{Context, Poll};

use http::{Request, Response};
use quorate_core::Timer as _;
use tower_layer::Layer;
use tower_service::Service;

use super::response::admit;
use super::{ResponseBody, ResponseFuture};
use crate::{Breaker, Rejected};

/// Answers 503 with `Retry-After`, or `UNAVAILABLE` for gRPC, while a [`Breaker`] is open.
///
/// Failures are errors of the service, the statuses 5xx, and the gRPC codes `UNKNOWN`,
/// `DEADLINE_EXCEEDED`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`. So are undefined codes, and
/// `CANCELLED`, with which a server of tonic answers its own timeout.
///
/// An HTTP response counts when its head arrives. A gRPC response counts when its status is read,
/// usually from the trailers, and fails if it ends without one. As the probe of a half-open
/// breaker, it succeeds with its first message. A call that is dropped before its head arrives
/// counts only if it has [hung](crate::breaker::Config::hung_after).
///
/// The breaker covers all requests of the service, so use one for each callee. The
/// [module](super) has an example.
#[derive(Clone, Debug)]
pub struct BreakerLayer {
    breaker: Breaker,
}

/// A service under a [`BreakerLayer`].
#[derive(Debug)]
pub struct BreakerService<S> {
    inner: S,
    breaker: Breaker,
    /// The answer to the next call, if `poll_ready` has not waited for the inner service.
    rejected: Option<Rejected>,
}

impl BreakerLayer {
    /// Makes a layer. Keep a clone of `breaker` to read its state.
    #[must_use]
    pub const fn new(breaker: Breaker) -> Self {
        Self { breaker }
    }
}

impl<S> Layer<S> for BreakerLayer {
    type Service = BreakerService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        BreakerService { inner, breaker: self.breaker.clone(), rejected: None }
    }
}

impl<S: Clone> Clone for BreakerService<S> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), breaker: self.breaker.clone(), rejected: None }
    }
}

impl<S, B, R> Service<Request<B>> for BreakerService<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone,
{
    type Response = Response<ResponseBody<R>>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        if self.rejected.is_some() {
            return Poll::Ready(Ok(()));
        }
        if let Poll::Ready(result) = self.inner.poll_ready(cx) {
            return Poll::Ready(result);
        }

        // An open breaker fails fast, even if the inner service is stuck.
        self.rejected = self.breaker.core.acquire(self.breaker.clock.timer.now()).err();
        if self.rejected.is_some() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let permit = match self.rejected.take() {
            Some(rejected) => Err(rejected),
            None => admit(&self.breaker),
        };

        match permit {
            Ok(permit) => ResponseFuture::admitted(self.inner.call(request), Some(permit)),
            Err(rejected) => {
                // Releases the capacity that `poll_ready` has reserved.
                self.inner = self.inner.clone();
                ResponseFuture::rejected(rejected, request.headers())
            }
        }
    }
}
