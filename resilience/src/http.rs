//! Layers of tower for HTTP and gRPC. They work on any runtime. For virtual time, call `with_timer`
//! on the [`RetryLayer`], the breaker or the limiter.
//!
//! | layer | job | usual side |
//! |---|---|---|
//! | [`RetryLayer`] | retries idempotent requests, with their bodies | client |
//! | [`BreakerLayer`] | answers 503 or `UNAVAILABLE` while the callee keeps failing | client |
//! | [`RateLimitLayer`] | answers 429 or `RESOURCE_EXHAUSTED` above the quota of a key | server |
//! | [`SharedLimitLayer`] | does the same with one quota for all instances | server |
//!
//! The layers wrap any service from `http::Request` to `http::Response`, such as those of hyper,
//! tonic and axum. reqwest has types of its own, and uses [`RetryClient`]. Put the retries outside
//! the breaker, and a timeout for each attempt inside the retries.
//!
//! No layer changes the error type of its service. A rejection is a response with an empty body,
//! which has the [`Rejected`](crate::Rejected) among its extensions.
//!
//! # Examples
//!
//! ```
//! use std::time::Duration;
//!
//! use quorate_resilience::http::{BreakerLayer, Layer, RateLimitLayer, RetryLayer};
//! use quorate_resilience::{Breaker, KeyedRateLimiter};
//!
//! # let client = ();
//! let breaker = Breaker::new(5, Duration::from_secs(30));
//! let client = (RetryLayer::default(), BreakerLayer::new(breaker)).layer(client);
//!
//! // For `Router::layer` of axum, or `Server::layer` of tonic.
//! let limiter = KeyedRateLimiter::per_second(10);
//! let limit = RateLimitLayer::new(limiter, |request| request.headers.get("x-tenant").cloned());
//! ```
//!
//! The following fragments show the setup for each library:
//!
//! ```text
//! // reqwest
//! let client = reqwest::Client::builder().timeout(Duration::from_secs(5)).build()?;
//! let wrap = reqwest::Body::wrap;
//! let guarded = RetryClient::new(client.clone(), wrap, |r| (r.status(), r.headers()))
//!     .permanent_if(|error| error.is_builder() || error.is_redirect())
//!     .with_breaker(breaker);
//! let response = guarded.execute(client.get(url).build()?).await?;
//!
//! // hyper
//! let client = Client::builder(TokioExecutor::new()).build_http();
//! let client = tower::timeout::Timeout::new(client, Duration::from_secs(5));
//! let client = (RetryLayer::default(), BreakerLayer::new(breaker)).layer(client);
//!
//! // tonic, for a service whose methods may all run twice
//! let retries = RetryLayer::default().idempotent_if(|_| true).map_body(tonic::body::Body::new);
//! let client = HealthClient::new((retries, BreakerLayer::new(breaker)).layer(channel));
//! ```
//!
//! The directory `examples/resilience/http` of the repository has a program for each library.

mod breaker;
mod grpc;
mod kept_body;
mod proxies;
mod quota_headers;
mod rate_limit;
mod replay_body;
mod response;
mod retry;
mod retry_client;
mod rules;
mod shared_limit;
mod tariff;

pub use tower_layer::Layer;
pub use tower_service::Service;

pub use self::breaker::{BreakerLayer, BreakerService};
pub use self::proxies::{ParseProxiesError, Proxies};
pub use self::rate_limit::{RateLimitLayer, RateLimitService};
pub use self::replay_body::ReplayBody;
pub use self::response::{ResponseBody, ResponseFuture};
pub use self::retry::{RetryLayer, RetryService};
pub use self::retry_client::RetryClient;
pub use self::shared_limit::{SharedLimitLayer, SharedLimitService};

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type BoxFuture<T> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;
