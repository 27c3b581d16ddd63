//! A circuit breaker that owns its clock and its seed.

use std::fmt;
use std::num::NonZeroU16;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::Timer;

use super::watch::Call;
use super::{BreakerError, CircuitBreaker, Config, Mode, Snapshot, State, Ticket, Window};
use crate::any_timer::AnyTimer;
use crate::clock::Clock;
use crate::system_timer::random_seed;
use crate::{ConfigError, Observer, Rejected};

/// Stops calls to a callee that keeps failing: a [`CircuitBreaker`] on the system clock. Clones
/// share one state.
///
/// A call that panics counts as failed. So does one that is dropped after 250 ms, such as by a
/// timeout around it, unless another call has succeeded meanwhile: see [`Config::hung_after`].
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::{Breaker, BreakerError};
///
/// let breaker = Breaker::new(1, Duration::from_secs(3_600));
/// let query = || Err::<u32, _>("unreachable");
/// assert_eq!(breaker.call_blocking(query), Err(BreakerError::Inner("unreachable")));
/// assert!(matches!(breaker.call_blocking(query), Err(BreakerError::Rejected(_))));
/// ```
#[derive(Clone)]
pub struct Breaker {
    pub(crate) core: Arc<CircuitBreaker<AnyObserver>>,
    pub(crate) clock: Clock,
    config: Arc<Config>,
}

pub(crate) type AnyObserver = Arc<dyn Observer + Send + Sync>;

impl Breaker {
    /// Makes a breaker that opens after `failures` consecutive failures, and then rejects calls for
    /// `open_for`.
    ///
    /// The next call is a probe. Its success closes the breaker. If it fails, or takes longer than
    /// both a minute and `open_for`, the breaker opens again.
    ///
    /// # Panics
    ///
    /// If an argument is 0. [`with_config`](Self::with_config) returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn new(failures: u16, open_for: Duration) -> Self {
        let failures = NonZeroU16::new(failures).expect("`failures` must not be 0");
        let config = Config {
            window: Window::Consecutive(failures),
            half_open_calls: 1,
            half_open_for: open_for.max(MIN_PROBE_TIME),
            open_for,
            open_for_max: open_for,
            jitter_percent: 0,
            ..Config::default()
        };
        Self::with_config(config).expect("`open_for` must not be 0")
    }

    /// Makes a breaker with any settings, such as a failure rate. A random seed replaces
    /// [`Config::seed`].
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is out of range.
    pub fn with_config(config: Config) -> Result<Self, ConfigError> {
        Self::with_observer(config, ())
    }

    /// Like [`with_config`](Self::with_config), and reports changes and rejections to `observer`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is out of range.
    pub fn with_observer(
        config: Config,
        observer: impl Observer + Send + Sync + 'static,
    ) -> Result<Self, ConfigError> {
        Self::assemble(config, Arc::new(observer), AnyTimer::default())
    }

    /// Returns a new, closed breaker with these settings, which takes its times from `timer`, such
    /// as that of a test with virtual time.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "the settings were valid before")]
    pub fn with_timer(self, timer: impl Timer + 'static) -> Self {
        let observer = Arc::clone(&self.core.observer);
        Self::assemble(*self.config, observer, AnyTimer::new(timer)).expect("they are checked")
    }

    /// Awaits `call` unless the breaker is open. Every error counts as a failure.
    ///
    /// # Errors
    ///
    /// The error of the call, or [`BreakerError::Rejected`] if it was never polled.
    #[inline]
    pub fn call<V, E>(
        &self,
        call: impl Future<Output = Result<V, E>>,
    ) -> impl Future<Output = Result<V, BreakerError<E>>> {
        self.call_with(call, Result::is_err)
    }

    /// Like [`call`](Self::call), but `is_failure` decides which results count against the callee.
    /// For example, a response with the status 503 should count, and the error "not found" not.
    ///
    /// # Errors
    ///
    /// The error of the call, or [`BreakerError::Rejected`] if it was never polled.
    pub async fn call_with<V, E>(
        &self,
        call: impl Future<Output = Result<V, E>>,
        is_failure: impl FnOnce(&Result<V, E>) -> bool,
    ) -> Result<V, BreakerError<E>> {
        let mut admitted = Call::new(&self.core, self.admit()?, || self.clock.timer.now());
        let result = admitted.wait_for(pin!(call)).await;
        admitted.end(is_failure(&result));
        result.map_err(BreakerError::Inner)
    }

    /// Runs `call` unless the breaker is open. Every error counts as a failure.
    ///
    /// # Errors
    ///
    /// The error of the call, or [`BreakerError::Rejected`] if it did not run.
    #[inline]
    pub fn call_blocking<V, E>(
        &self,
        call: impl FnOnce() -> Result<V, E>,
    ) -> Result<V, BreakerError<E>> {
        self.call_blocking_with(call, Result::is_err)
    }

    /// Like [`call_with`](Self::call_with), for a blocking call.
    ///
    /// # Errors
    ///
    /// The error of the call, or [`BreakerError::Rejected`] if it did not run.
    #[inline]
    pub fn call_blocking_with<V, E>(
        &self,
        call: impl FnOnce() -> Result<V, E>,
        is_failure: impl FnOnce(&Result<V, E>) -> bool,
    ) -> Result<V, BreakerError<E>> {
        let admitted = Call::new(&self.core, self.admit()?, || self.clock.timer.now());
        let result = call();
        admitted.end(is_failure(&result));
        result.map_err(BreakerError::Inner)
    }

    /// Returns whether the breaker is open. A half-open breaker is not.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.snapshot().state, State::Open { .. })
    }

    /// Returns the state and the counters. By default, times are those of `SystemTimer`.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        self.core.snapshot(self.clock.timer.now())
    }

    /// Sets the mode: see [`CircuitBreaker::set_mode`].
    pub fn set_mode(&self, mode: Mode) {
        self.core.set_mode(self.clock.timer.now(), mode);
    }

    /// Forgets all calls: see [`CircuitBreaker::reset`].
    pub fn reset(&self) {
        self.core.reset(self.clock.timer.now());
    }

    fn assemble(
        config: Config,
        observer: AnyObserver,
        timer: AnyTimer,
    ) -> Result<Self, ConfigError> {
        let core = CircuitBreaker::new(Config { seed: random_seed(), ..config }, observer)?;
        Ok(Self { core: Arc::new(core), clock: Clock::new(timer), config: Arc::new(config) })
    }

    #[inline(always)]
    fn admit(&self) -> Result<Ticket, Rejected> {
        self.core.admit(|| self.clock.now())
    }
}

/// A breaker with the default [`Config`].
impl Default for Breaker {
    fn default() -> Self {
        Self::with_config(Config::default()).expect("the default configuration is valid")
    }
}

impl fmt::Debug for Breaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Breaker").field("stage", &self.core.word().stage()).finish_non_exhaustive()
    }
}

/// Longer than the usual timeouts of calls, so that a slow success still closes the breaker.
const MIN_PROBE_TIME: Duration = Duration::from_secs(60);
