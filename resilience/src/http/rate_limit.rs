//! A rate limit by key for HTTP and gRPC, as a layer.

use std::fmt;
use std::hash::Hash;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::request::Parts;
use http::{Request, Response};
use tower_layer::Layer;
use tower_service::Service;

use super::tariff::Tariff;
use super::{ResponseBody, ResponseFuture};
use crate::rate::Remaining;
use crate::{KeyedRateLimiter, Quota, Rejected};

/// Answers 429 with `Retry-After` to requests above the quota of their key. gRPC calls get
/// `RESOURCE_EXHAUSTED` with `grpc-retry-pushback-ms`.
///
/// All routes and connections under one layer share the quotas. The [module](super) has an example.
#[derive(Clone)]
pub struct RateLimitLayer {
    check: Arc<Check>,
    tariff: Tariff,
}

type Check = dyn Fn(&Parts, Quota, u32) -> Result<Remaining, Rejected> + Send + Sync;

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
    /// Choose a key that clients cannot change at will, such as an authenticated user, or the
    /// address that [`Proxies::client`](super::Proxies::client) finds.
    pub fn new<K: Hash>(
        limiter: KeyedRateLimiter,
        key: impl Fn(&Parts) -> K + Send + Sync + 'static,
    ) -> Self {
        let tariff = Tariff::new(limiter.quota());
        let check = move |head: &Parts, quota, cost| limiter.check_with(key(head), quota, cost);
        Self { check: Arc::new(check), tariff }
    }

    /// Takes the quota of each request from `quota`, for example from the plan of its user. It may
    /// change as [`KeyedRateLimiter::check_with`] describes. Default: that of the limiter.
    #[must_use]
    pub fn quota(mut self, quota: impl Fn(&Parts) -> Quota + Send + Sync + 'static) -> Self {
        self.tariff.quota = Arc::new(quota);
        self
    }

    /// Lets each request take `cost` cells. One that costs more than the burst is rejected at once,
    /// without `Retry-After`. Default: 1.
    #[must_use]
    pub fn cost(mut self, cost: impl Fn(&Parts) -> u32 + Send + Sync + 'static) -> Self {
        self.tariff.cost = Arc::new(cost);
        self
    }

    /// Adds headers to each response: `RateLimit-Limit` is the burst, `RateLimit-Remaining` what is
    /// left of it, and `RateLimit-Reset` the seconds until it is whole again. A rejection has 0
    /// left, and `Retry-After` in place of the last header. Of nested layers, the one with the
    /// fewest cells left reports. A request that costs more than the burst gets none.
    #[must_use]
    pub const fn with_headers(mut self) -> Self {
        self.tariff.has_headers = true;
        self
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
        let RateLimitLayer { check, tariff } = &self.layer;
        let quota = (tariff.quota)(&head);
        let checked = check(&head, quota, (tariff.cost)(&head));
        let headers = tariff.headers(quota, &checked);

        if let Err(rejected) = checked {
            // Releases the capacity that `poll_ready` has reserved.
            self.inner = self.inner.clone();
            return ResponseFuture::rejected(rejected, &head.headers).with_quota(headers);
        }
        let call = self.inner.call(Request::from_parts(head, body));
        ResponseFuture::admitted(call, None).with_quota(headers)
    }
}
