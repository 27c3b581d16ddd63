//! Retries of HTTP and gRPC requests, as a layer.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::request::Parts;
use http::{Request, Response};
use http_body::Body;
use quorate_core::Timer;
use tower_layer::Layer;
use tower_service::Service;

use super::rules::Rules;
use super::{BoxError, BoxFuture, ReplayBody};
use crate::Backoff;
use crate::any_timer::AnyTimer;
use crate::retry::Budget;

/// Repeats failed HTTP and gRPC requests. The caller gets the last response or error.
///
/// A request is repeated only if all of these hold:
///
/// - **It is idempotent:** by its method, such as GET, PUT or DELETE, or by an `Idempotency-Key`.
///   All gRPC calls are POST, so name the safe ones with [`idempotent_if`](Self::idempotent_if).
/// - **Its body is [short](Self::max_body_bytes).** The layer never waits for a body: it records a
///   stream as it is sent. A stream that the client still sends after the pause is not repeated.
/// - **The failure may pass:** any error of the service, one of the [statuses](Self::statuses), or
///   one of the [gRPC codes](Self::grpc_codes). A code in trailers is not retried, because the
///   caller has the response by then. Neither is the rejection of a breaker.
/// - **Attempts and time are left.** `Retry-After` and `grpc-retry-pushback-ms` lengthen the pause,
///   up to a [limit](Self::max_retry_after). `grpc-timeout` covers all attempts together.
///
/// `B` is the type of the bodies that the inner service takes: see [`map_body`](Self::map_body).
///
/// # Examples
///
/// ```
/// use quorate_resilience::Backoff;
/// use quorate_resilience::http::RetryLayer;
///
/// let retries = RetryLayer::new(Backoff::default().max_attempts(5))
///     .idempotent_if(|request| request.uri.path().starts_with("/shop.Catalog/"));
/// ```
#[derive(Debug)]
pub struct RetryLayer<B = ReplayBody> {
    pub(super) rules: Arc<Rules>,
    map_body: fn(ReplayBody) -> B,
}

/// A service under a [`RetryLayer`].
#[derive(Debug)]
pub struct RetryService<S, B = ReplayBody> {
    inner: S,
    layer: RetryLayer<B>,
}

impl RetryLayer {
    /// Makes a layer with the delays and attempts of `backoff`.
    #[must_use]
    pub fn new(backoff: Backoff) -> Self {
        Self { rules: Arc::new(Rules::new(backoff)), map_body: std::convert::identity }
    }

    /// Converts each body for a service that takes only its own type. For a channel of tonic, pass
    /// `tonic::body::Body::new`.
    #[must_use]
    pub fn map_body<B>(self, map_body: fn(ReplayBody) -> B) -> RetryLayer<B> {
        RetryLayer { rules: self.rules, map_body }
    }
}

impl<B> RetryLayer<B> {
    /// Replaces the test for requests that may run twice without harm.
    #[must_use]
    pub fn idempotent_if(mut self, test: impl Fn(&Parts) -> bool + Send + Sync + 'static) -> Self {
        Arc::make_mut(&mut self.rules).is_idempotent = Arc::new(test);
        self
    }

    /// Sets the HTTP statuses that are retried. Default: 408, 429, 500, 502, 503 and 504. A 409
    /// with `Retry-After` is also retried whenever the request has an `Idempotency-Key`.
    #[must_use]
    pub fn statuses(mut self, statuses: impl IntoIterator<Item = u16>) -> Self {
        Arc::make_mut(&mut self.rules).statuses = statuses.into_iter().collect();
        self
    }

    /// Sets the gRPC codes that are retried. Default: `UNAVAILABLE`. `RESOURCE_EXHAUSTED` is also
    /// retried whenever the server names a delay.
    #[must_use]
    pub fn grpc_codes(mut self, codes: impl IntoIterator<Item: Into<i32>>) -> Self {
        Arc::make_mut(&mut self.rules).grpc_codes = codes.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the size of the longest body that is kept for retries, in at most 4,096 frames. Each
    /// call in progress may hold that much memory, and one more frame. Default: 1 MiB.
    #[must_use]
    pub fn max_body_bytes(mut self, bytes: usize) -> Self {
        Arc::make_mut(&mut self.rules).max_body_bytes = bytes;
        self
    }

    /// Sets the longest delay that a server may ask for. If it asks for more, the caller gets that
    /// response at once. Default: 30 s.
    #[must_use]
    pub fn max_retry_after(mut self, delay: Duration) -> Self {
        Arc::make_mut(&mut self.rules).max_retry_after = delay;
        self
    }

    /// Limits the retries to those that `budget` permits. Its other users must take their times
    /// from the same timer. Default: no budget.
    #[must_use]
    pub fn with_budget(mut self, budget: Arc<Budget>) -> Self {
        Arc::make_mut(&mut self.rules).budget = Some(budget);
        self
    }

    /// Pauses on `timer`, such as that of a test with virtual time. Default:
    /// [`SystemTimer`](crate::SystemTimer).
    #[must_use]
    pub fn with_timer(mut self, timer: impl Timer + 'static) -> Self {
        Arc::make_mut(&mut self.rules).timer = AnyTimer::new(timer);
        self
    }
}

impl Default for RetryLayer {
    fn default() -> Self {
        Self::new(Backoff::default())
    }
}

impl<B> Clone for RetryLayer<B> {
    fn clone(&self) -> Self {
        Self { rules: Arc::clone(&self.rules), map_body: self.map_body }
    }
}

impl<S, B> Layer<S> for RetryLayer<B> {
    type Service = RetryService<S, B>;

    fn layer(&self, inner: S) -> Self::Service {
        RetryService { inner, layer: self.clone() }
    }
}

impl<S: Clone, B> Clone for RetryService<S, B> {
    fn clone(&self) -> Self {
        self.layer.layer(self.inner.clone())
    }
}

impl<S, B, Original, R> Service<Request<Original>> for RetryService<S, B>
where
    S: Service<Request<B>, Response = Response<R>> + Clone + Send + 'static,
    S::Error: Send,
    S::Future: Send,
    B: Send + 'static,
    Original: Body<Error: Into<BoxError>> + Send + 'static,
    R: Send + 'static,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = BoxFuture<Result<Response<R>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Original>) -> Self::Future {
        // Only `inner` is ready, but not its clone. So the call uses `inner`, and the clone stays.
        let next = self.inner.clone();
        let service = std::mem::replace(&mut self.inner, next);

        let RetryLayer { rules, map_body } = self.layer.clone();
        let request = request.map(|body| ReplayBody::read_ahead(body, rules.max_body_bytes));
        Box::pin(rules.send(service, request, map_body))
    }
}
