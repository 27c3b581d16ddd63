#![doc = include_str!("../README.md")]
//!
//! [`Attempt::until`]: crate::retry::Attempt::until
//! [`Budget`]: crate::retry::Budget

// Start reading at `breaker`. Each pattern has a thread-safe core that takes the time as an
// argument. `Breaker`, `RateLimiter` and `Retrier` combine a core with `system_timer`, and `tower`
// and `http` wrap the cores in layers. Only `health/probe` implements `Protocol`.
//
// All modules keep these invariants:
//
// - A guard or future that is dropped at any point releases everything that it held.
// - The caller's code never runs while a lock is held.
// - No background task is spawned.

pub mod adaptive;
mod any_timer;
pub mod balance;
pub mod breaker;
pub mod bulkhead;
mod clock;
mod config;
mod deadline;
mod fallback;
mod flight;
pub mod health;
pub mod hedge;
#[cfg(feature = "http")]
pub mod http;
mod observe;
pub mod rate;
mod rejected;
pub mod retry;
#[cfg(feature = "serde")]
mod settings;
pub mod shed;
mod sync;
mod system_timer;
#[cfg(feature = "tower")]
pub mod tower;
pub mod traffic;

pub use adaptive::AdaptiveLimiter;
pub use balance::{Balancer, Endpoint, Endpoints, Outcome, Pick};
#[doc(inline)]
pub use breaker::Breaker;
pub use breaker::{BreakerError, CircuitBreaker};
#[doc(inline)]
pub use bulkhead::Bulkhead;
pub use config::ConfigError;
pub use deadline::Deadline;
pub use fallback::{Answer, Fallback};
pub use flight::{Flight, LeaderPanicked};
pub use hedge::{Hedge, Idempotent};
pub use observe::Observer;
#[cfg(feature = "tracing")]
pub use observe::TracingObserver;
#[doc(inline)]
pub use rate::shared::SharedLimiter;
pub use rate::{Gcra, Quota, SlidingWindow};
#[doc(inline)]
pub use rate::{KeyedRateLimiter, RateLimiter};
pub use rejected::{Error, Reason, Rejected};
#[doc(inline)]
pub use retry::Backoff;
pub use shed::{Codel, Shedder};
pub use system_timer::SystemTimer;

#[doc(no_inline)]
pub use quorate_core::{self, Certainty, Instant};
