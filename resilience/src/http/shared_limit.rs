//! A rate limit for all instances of a server of HTTP or gRPC, as a layer.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, mem};

use http::request::Parts;
use http::{Request, Response};
use quorate_core::Timer;
use tower_layer::Layer;
use tower_service::Service;

use super::tariff::Tariff;
use super::{BoxFuture, ResponseBody, ResponseFuture};
use crate::rate::Remaining;
use crate::{Quota, Rejected, SharedLimiter};

/// Answers like [`RateLimitLayer`](super::RateLimitLayer), with the quotas of a [`SharedLimiter`].
///
/// | check | HTTP | gRPC |
/// |---|---|---|
/// | above the quota | 429 with `Retry-After` | `RESOURCE_EXHAUSTED` |
/// | refused because of the store | 503 | `UNAVAILABLE` |
/// | a key above 256 bytes | 400 | `INVALID_ARGUMENT` |
///
/// # Examples
///
/// ```
/// use quorate_resilience::http::SharedLimitLayer;
/// use quorate_resilience::rate::shared::MemoryStore;
/// use quorate_resilience::{Quota, SharedLimiter};
///
/// let limiter = SharedLimiter::new("api", MemoryStore::new(), Quota::per_second(10))?;
/// let limit = SharedLimitLayer::new(limiter, |request| request.headers.get("x-tenant").cloned());
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[derive(Clone)]
pub struct SharedLimitLayer {
    check: Arc<Check>,
    tariff: Tariff,
}

type Check = dyn Fn(&Parts, Quota, u32) -> BoxFuture<Result<Remaining, Rejected>> + Send + Sync;

/// A service under a [`SharedLimitLayer`].
#[derive(Clone, Debug)]
pub struct SharedLimitService<S> {
    inner: S,
    layer: SharedLimitLayer,
}

impl SharedLimitLayer {
    /// Makes a layer. `key` returns an owned key for the head of a request. All requests without a
    /// key share the quota of the empty key.
    ///
    /// Choose a key that clients cannot change at will: each new key has a full burst, and costs a
    /// request to the store.
    pub fn new<K: AsRef<[u8]>>(
        limiter: SharedLimiter<impl Timer + 'static>,
        key: impl Fn(&Parts) -> Option<K> + Send + Sync + 'static,
    ) -> Self {
        let tariff = Tariff::new(limiter.quota());
        let check = move |head: &Parts, quota, cost| -> BoxFuture<_> {
            let key = key(head).map_or_else(Vec::new, |key| key.as_ref().to_vec());
            let limiter = limiter.clone();
            Box::pin(async move { Ok(limiter.check_with(key, quota, cost).await?) })
        };
        Self { check: Arc::new(check), tariff }
    }

    /// Like [`RateLimitLayer::quota`](super::RateLimitLayer::quota).
    #[must_use]
    pub fn quota(mut self, quota: impl Fn(&Parts) -> Quota + Send + Sync + 'static) -> Self {
        self.tariff.quota = Arc::new(quota);
        self
    }

    /// Like [`RateLimitLayer::cost`](super::RateLimitLayer::cost).
    #[must_use]
    pub fn cost(mut self, cost: impl Fn(&Parts) -> u32 + Send + Sync + 'static) -> Self {
        self.tariff.cost = Arc::new(cost);
        self
    }

    /// Like [`RateLimitLayer::with_headers`](super::RateLimitLayer::with_headers).
    #[must_use]
    pub const fn with_headers(mut self) -> Self {
        self.tariff.has_headers = true;
        self
    }
}

impl<S> Layer<S> for SharedLimitLayer {
    type Service = SharedLimitService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        SharedLimitService { inner, layer: self.clone() }
    }
}

impl fmt::Debug for SharedLimitLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedLimitLayer").finish_non_exhaustive()
    }
}

impl<S, B, R> Service<Request<B>> for SharedLimitService<S>
where
    S: Service<Request<B>, Response = Response<R>, Future: Send> + Clone + Send + 'static,
    B: Send + 'static,
{
    type Response = Response<ResponseBody<R>>;
    type Error = S::Error;
    type Future = BoxFuture<Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (head, body) = request.into_parts();
        let tariff = self.layer.tariff.clone();
        let quota = (tariff.quota)(&head);
        let checking = (self.layer.check)(&head, quota, (tariff.cost)(&head));

        // A clone lacks the capacity that `poll_ready` has reserved.
        let clone = self.inner.clone();
        let mut ready = mem::replace(&mut self.inner, clone);

        Box::pin(async move {
            let checked = checking.await;
            let response = match checked {
                Ok(_) => {
                    ResponseFuture::admitted(ready.call(Request::from_parts(head, body)), None)
                }
                Err(rejected) => ResponseFuture::rejected(rejected, &head.headers),
            };
            response.with_quota(tariff.headers(quota, &checked)).await
        })
    }
}
