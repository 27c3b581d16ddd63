//! The guards of this crate as layers and services of tower, for any runtime.
//!
//! Pass [`SystemTimer`](crate::SystemTimer) to the layers that take a timer. For HTTP and gRPC, use
//! the module `http`, behind the feature of that name: the layers here take a response with the
//! status 503 for a success, and retry only requests that are `Clone`.
//!
//! Use the layers that you need, in this order. The first layer is the outermost one, both in a
//! tuple of layers and in tower's `ServiceBuilder`.
//!
//! | layer | reason for its place |
//! |---|---|
//! | [`TimeoutLayer`], as the deadline | limits the total time, whatever happens inside |
//! | [`FallbackLayer`] | answers if everything inside fails before the deadline |
//! | [`HedgeLayer`] | the second call has all guards and retries too |
//! | [`RetryLayer`] | each attempt passes all layers below |
//! | [`ObserveLayer`] | reports the rejections of the layers below, for each attempt |
//! | [`RateLayer`] | each attempt is a request to the callee |
//! | [`BulkheadLayer`] or [`AdaptiveLayer`] | a call holds no slot while it waits for a retry |
//! | [`BreakerLayer`] | counts only calls that are really made |
//! | [`TimeoutLayer`], for each attempt | the breaker counts slow calls as failed |
//! | [`RouteLayer`] or [`FaultLayer`] | each attempt gets its own target and its own faults |
//! | a balancer | can choose another endpoint for each attempt |
//! | [`CallLayer`] | converts the errors of the service to [`Error::Inner`] |
//!
//! All layers except the last have the same error type, [`Error`], so they can be combined in any
//! order and number. Clones of a layer or of a service share one state. No tasks are spawned. A
//! service or future that is dropped releases the permits that it holds.
//! [`Error::boxed`] converts the error for the layers of tower itself.
//!
//! The inner service must implement `Clone`. If yours does not, put it behind a buffer.
//!
//! If a guard rejects a call, the future of `call` returns the error at once. `poll_ready` does
//! not, because an error there means that the service is broken. It is pending only while the inner
//! service is.
//!
//! Futures have named types and are not boxed. The exceptions are sleeps, because the futures of a
//! [`Timer`] have no names, and borrow it. A call that ends before it has to wait allocates no
//! sleep.
//!
//! [`Error`]: crate::Error
//! [`Error::boxed`]: crate::Error::boxed
//! [`Error::Inner`]: crate::Error::Inner
//! [`Timer`]: quorate_core::Timer
//!
//! # Examples
//!
//! ```
//! use std::future::{Ready, poll_fn, ready};
//! use std::sync::Arc;
//! use std::task::{Context, Poll};
//! use std::time::Duration;
//!
//! use quorate_resilience::retry::{Class, Policy};
//! use quorate_resilience::tower::{
//!     BreakerLayer, BulkheadLayer, CallLayer, Layer, RetryLayer, Service, TimeoutLayer,
//! };
//! use quorate_resilience::{Bulkhead, CircuitBreaker, breaker};
//!
//! #[derive(Clone)]
//! struct Greeter;
//!
//! impl Service<&'static str> for Greeter {
//!     type Response = String;
//!     type Error = &'static str;
//!     type Future = Ready<Result<String, &'static str>>;
//!
//!     fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), &'static str>> {
//!         Poll::Ready(Ok(()))
//!     }
//!
//!     fn call(&mut self, name: &'static str) -> Self::Future {
//!         ready(Ok(format!("hello {name}")))
//!     }
//! }
//!
//! let time = quorate_sim::VirtualTime::new();
//! let timer = time.timer(); // or `SystemTimer`
//! let breaker = CircuitBreaker::new(breaker::Config::default(), ())?;
//! let stack = (
//!     RetryLayer::new(timer.clone(), Policy::default(), |_: &&str| Class::Transient, 0x5eed),
//!     BulkheadLayer::new(Arc::new(Bulkhead::new(10, 0)?)),
//!     BreakerLayer::new(Arc::new(breaker), timer.clone(), Result::is_err),
//!     TimeoutLayer::new(timer, Duration::from_secs(1)),
//!     CallLayer,
//! );
//! let mut greeter = stack.layer(Greeter);
//! let answer = time.run(async {
//!     poll_fn(|cx| greeter.poll_ready(cx)).await?;
//!     greeter.call("world").await
//! });
//! assert_eq!(answer, Ok("hello world".to_owned()));
//! # Ok::<(), quorate_resilience::ConfigError>(())
//! ```

mod adaptive;
mod alarm;
mod breaker;
mod bulkhead;
mod call;
mod fallback;
mod fault;
mod guard;
mod hedge;
mod observe;
mod rate;
mod retry;
mod route;
mod timeout;

pub use tower_layer::Layer;
pub use tower_service::Service;

pub use self::adaptive::AdaptiveLayer;
pub use self::breaker::BreakerLayer;
pub use self::bulkhead::BulkheadLayer;
pub use self::call::{CallFuture, CallLayer, CallService};
pub use self::fallback::{FallbackFuture, FallbackLayer, FallbackService};
pub use self::fault::{FaultFuture, FaultLayer, FaultService};
pub use self::guard::{Gate, GuardFuture, GuardService, Judge};
pub use self::hedge::{HedgeFuture, HedgeLayer, HedgeService};
pub use self::observe::ObserveLayer;
pub use self::rate::RateLayer;
pub use self::retry::{RetryFuture, RetryLayer, RetryService};
pub use self::route::{RouteLayer, RouteService};
pub use self::timeout::{TimeoutFuture, TimeoutLayer, TimeoutService};
