//! A rate limit by key for HTTP and gRPC, as a layer.

use std::fmt;
use std::hash::Hash;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::request::Parts;
use http::{Request, Response};
use tower_layer::Layer;
use tower_service::Service;

use super::{ResponseBody, ResponseFuture};
use crate::{KeyedRateLimiter, Rejected};

/// Answers 429 with `Retry-After` to requests above the quota of their key. gRPC calls get
/// `RESOURCE_EXHAUSTED` with `grpc-retry-pushback-ms`.
///
/// All routes and connections under one layer share the quotas. The [module](super) has an example.
#[derive(Clone)]
pub struct RateLimitLayer {
    check: Arc<Check>,
}

type Check = dyn Fn(&Parts) -> Result<(), Rejected> + Send + Sync;

/// A service under a [`RateLimitLayer`].
#[derive(Clone, Debug)]
pub struct RateLimitService<S> {
    inner: S,
    layer: RateLimitLayer,
}

impl RateLimitLayer {
    /// Makes a layer. `key` returns an owned key for the head of a request. If it is an `Option`,
    /// all requests without a key share one quota. `|_| ()` gives one limit for all requests.
    ///
    /// Choose a key that clients cannot change at will, such as an authenticated user or the IP
    /// address of the peer without its port.
    pub fn new<K: Hash>(
        limiter: KeyedRateLimiter,
        key: impl Fn(&Parts) -> K + Send + Sync + 'static,
    ) -> Self {
        Self { check: Arc::new(move |head| limiter.check(key(head))) }
    }
}

impl<S> Layer<S> for RateLimitLayer {
    type Service = RateLimitService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        RateLimitService { inner, layer: self.clone() }
    }
}

impl fmt::Debug for RateLimitLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RateLimitLayer").finish_non_exhaustive()
    }
}

impl<S, B, R> Service<Request<B>> for RateLimitService<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone,
{
    type Response = Response<ResponseBody<R>>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (head, body) = request.into_parts();
        if let Err(rejected) = (self.layer.check)(&head) {
            // Releases the capacity that `poll_ready` has reserved.
            self.inner = self.inner.clone();
            return ResponseFuture::rejected(rejected, &head.headers);
        }
        ResponseFuture::admitted(self.inner.call(Request::from_parts(head, body)), None)
    }
}
