//! The error of a call through a `Breaker`.

use std::any::Any;
use std::error::Error;
use std::time::Duration;
use std::{fmt, io};

use quorate_core::Certainty;

use crate::Rejected;

/// Why a call through a [`Breaker`](super::Breaker) did not succeed.
///
/// This type is an [`Error`] for every printable `E`. So `?` accepts it even if `E` is a boxed
/// error, an `anyhow::Error` or a `String`, which do not implement that trait.
///
/// In return, [`Error::source`] knows only the causes of boxed errors and of [`io::Error`].
/// [`flatten`](Self::flatten) keeps the causes of any error.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a call is made or not")]
pub enum BreakerError<E> {
    /// The call was not made. Use a fallback, or try again after [`Rejected::retry_after`].
    Rejected(Rejected),
    /// The call was made, and returned this error.
    Inner(E),
}

impl<E> BreakerError<E> {
    /// Returns the error of the call, or `None` if it was rejected.
    pub const fn inner(&self) -> Option<&E> {
        match self {
            Self::Rejected(_) => None,
            Self::Inner(error) => Some(error),
        }
    }

    /// Converts either variant to `T`, such as `anyhow::Error`. The error of the call keeps its
    /// causes, and callers can downcast to it.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_resilience::{Breaker, BreakerError};
    ///
    /// fn parse(breaker: &Breaker) -> Result<u8, Box<dyn std::error::Error>> {
    ///     breaker.call_blocking(|| "x".parse::<u8>()).map_err(BreakerError::flatten)
    /// }
    /// assert!(parse(&Breaker::default()).unwrap_err().is::<std::num::ParseIntError>());
    /// ```
    pub fn flatten<T: From<E> + From<Rejected>>(self) -> T {
        match self {
            Self::Rejected(rejected) => rejected.into(),
            Self::Inner(error) => error.into(),
        }
    }
}

impl<E> From<Rejected> for BreakerError<E> {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

impl<E: Certainty> Certainty for BreakerError<E> {
    fn is_definite(&self) -> bool {
        self.inner().is_none_or(E::is_definite)
    }

    fn is_permanent(&self) -> bool {
        self.inner().is_some_and(E::is_permanent)
    }

    fn requested_delay(&self) -> Option<Duration> {
        self.inner().and_then(E::requested_delay)
    }
}

impl<E: fmt::Debug + fmt::Display + 'static> Error for BreakerError<E> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        // A second implementation for `E: Error` would overlap with this one.
        let inner: &dyn Any = self.inner()?;
        if let Some(error) = inner.downcast_ref::<Box<dyn Error + Send + Sync>>() {
            return error.source();
        }
        if let Some(error) = inner.downcast_ref::<Box<dyn Error>>() {
            return error.source();
        }
        inner.downcast_ref::<io::Error>()?.source()
    }
}

impl<E: fmt::Display> fmt::Display for BreakerError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejected) => rejected.fmt(f),
            Self::Inner(error) => error.fmt(f),
        }
    }
}
