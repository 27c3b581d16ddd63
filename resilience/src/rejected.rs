//! The errors of guarded calls.

use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_core::Certainty;
use thiserror::Error;

/// A guard, such as a breaker, a rate limit or a bulkhead, rejected the call, so it was not made.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("the call was not made: {}{}", self.reason.cause(), Again(self.retry_after))]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Rejected {
    /// Why the guard rejected the call.
    pub reason: Reason,
    /// The time after which another call may be admitted. `None` if it is unknown.
    #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
    pub retry_after: Option<Duration>,
}

/// Why a guarded call did not succeed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a call is made or not, and answered or not")]
pub enum Error<E> {
    /// The call was not made.
    #[error(transparent)]
    Rejected(Rejected),
    /// The call was made, and failed.
    #[error(transparent)]
    Inner(E),
    /// The call was made, but there was no answer in time. It may have run.
    #[error("there was no answer in time")]
    TimedOut,
}

/// Why a guard rejected a call.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Reason {
    /// The circuit breaker is open: too many calls failed.
    Open,
    /// The circuit breaker is half-open, and has admitted all of its probes.
    HalfOpen,
    /// The circuit breaker is in [`Mode::ForcedOpen`](crate::breaker::Mode::ForcedOpen).
    ForcedOpen,
    /// The rate limit has not enough cells now.
    RateLimited,
    /// All slots of the bulkhead are in use, and its queue is full.
    BulkheadFull,
    /// The call could not begin in time: no slot was free, or the service was not ready.
    TimedOut,
    /// As many calls are in progress as the adaptive limit allows.
    OverLimit,
    /// No route matches the call, or its target has no service.
    NoRoute,
    /// Fault injection has aborted the call, in place of a failure of the callee.
    Injected,
    /// The store of a shared rate limit is down or misconfigured.
    StoreFailed,
    /// The key is too long for a shared rate limit.
    KeyTooLarge,
    /// The call costs more cells than the rate limit ever has at once.
    TooCostly,
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> Error<E> {
    /// Returns the boxed error that the layers of tower itself, hyper and tonic take.
    ///
    /// If `E` is such a box already, this type is no [`std::error::Error`], and neither `?` nor
    /// those layers accept it. Add `.map_err(Error::boxed)` outside the guards. An inner error
    /// stays as it is, and the others become an `Error<Infallible>`, to which callers can downcast.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::convert::Infallible;
    ///
    /// use quorate_resilience::Error;
    ///
    /// type BoxError = Box<dyn std::error::Error + Send + Sync>;
    ///
    /// let failed = Error::<BoxError>::Inner(std::fmt::Error.into());
    /// assert!(failed.boxed().is::<std::fmt::Error>());
    /// let late = Error::<BoxError>::TimedOut.boxed();
    /// assert_eq!(late.downcast_ref(), Some(&Error::<Infallible>::TimedOut));
    /// ```
    #[must_use]
    pub fn boxed(self) -> Box<dyn std::error::Error + Send + Sync> {
        match self {
            Self::Inner(error) => error.into(),
            Self::Rejected(rejected) => Box::new(Error::<Infallible>::Rejected(rejected)),
            Self::TimedOut => Box::new(Error::<Infallible>::TimedOut),
        }
    }
}

impl Rejected {
    /// Makes a rejection. Use it in your own guards.
    #[must_use]
    pub const fn new(reason: Reason, retry_after: Option<Duration>) -> Self {
        Self { reason, retry_after }
    }
}

/// The end of the error message: when to try again, if that is known.
struct Again(Option<Duration>);

impl fmt::Display for Again {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |after| write!(f, "; try again in {after:?}"))
    }
}

impl Certainty for Rejected {
    fn is_definite(&self) -> bool {
        true
    }

    /// Returns the delay of a rate limit. An open breaker has none, so that its callers fail fast.
    fn requested_delay(&self) -> Option<Duration> {
        self.retry_after.filter(|_| self.reason == Reason::RateLimited)
    }
}

impl<E: Certainty> Certainty for Error<E> {
    fn is_definite(&self) -> bool {
        match self {
            Self::Rejected(_) => true,
            Self::Inner(error) => error.is_definite(),
            Self::TimedOut => false,
        }
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Inner(error) if error.is_permanent())
    }

    fn requested_delay(&self) -> Option<Duration> {
        match self {
            Self::Rejected(rejected) => rejected.requested_delay(),
            Self::Inner(error) => error.requested_delay(),
            Self::TimedOut => None,
        }
    }
}

impl<E> From<Rejected> for Error<E> {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

impl Reason {
    /// Returns the name of the reason, for logs and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::HalfOpen => "half-open",
            Self::ForcedOpen => "forced-open",
            Self::RateLimited => "rate-limited",
            Self::BulkheadFull => "bulkhead-full",
            Self::TimedOut => "timed-out",
            Self::OverLimit => "over-limit",
            Self::NoRoute => "no-route",
            Self::Injected => "injected",
            Self::StoreFailed => "store-failed",
            Self::KeyTooLarge => "key-too-large",
            Self::TooCostly => "too-costly",
        }
    }

    /// Returns the cause, for an error message.
    pub(crate) const fn cause(self) -> &'static str {
        match self {
            Self::Open => "the circuit breaker is open",
            Self::HalfOpen => "the circuit breaker is half-open, and its probes are in progress",
            Self::ForcedOpen => "the circuit breaker is forced open",
            Self::RateLimited => "the rate limit is exceeded",
            Self::BulkheadFull => "the bulkhead is full",
            Self::TimedOut => "it could not begin in time",
            Self::OverLimit => "the adaptive limit is reached",
            Self::NoRoute => "no route leads to a service",
            Self::Injected => "a fault was injected",
            Self::StoreFailed => "the store of the rate limit has failed",
            Self::KeyTooLarge => "the key of the rate limit is too long",
            Self::TooCostly => "it costs more than the whole quota, so split it",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
