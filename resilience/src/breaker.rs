//! A circuit breaker: stops calls to a callee that keeps failing, and probes it until it has
//! recovered.
//!
//! ```text
//!            too many of the last calls failed or were slow
//!   Closed -------------------------------------------------> Open { until } <-----------+
//!     ^                                                          | at `until`            |
//!     |  enough probes succeeded                                 v                       |
//!     +------------------------------------------------------ HalfOpen { free } ---------+
//!                                              too many probes failed, or one did not end in time
//! ```
//!
//! Each change of state begins a new generation. A permit belongs to the generation in which it was
//! acquired. If its call ends in a later generation, the result is ignored.
//!
//! Source: Nygard, "Release It!", 2nd ed. (2018), chapter 5, "Circuit Breaker".

mod clocked;
mod config;
mod error;
mod permit;
mod state;
mod window;

use std::cell::LazyCell;
use std::ops::Deref;
use std::sync::Arc;

use quorate_core::{Certainty, Instant, Timer};

#[cfg(feature = "http")]
pub(crate) use self::clocked::AnyObserver;
pub use self::clocked::Breaker;
pub use self::config::{Config, Mode, ProbeRule, Snapshot, State, Window};
pub use self::error::BreakerError;

use self::permit::Ticket;
pub use self::permit::{OwnedPermit, Permit};
use self::state::{Probes, Rules, Stage, Word};
pub use self::window::Counts;
use self::window::{CallResult, Calls};
use crate::config::END_OF_TIME;
use crate::retry::within;
use crate::sync::{AtomicU64, Mutex, Ordering};
use crate::{ConfigError, Error, Observer, Reason, Rejected};

/// Rejects calls while the callee fails. All callers of a callee share one breaker.
///
/// All times must come from one clock: with a new timer for each call, an open breaker never
/// closes. [`Breaker`] reads the clock itself.
///
/// While the breaker is closed and all of the last calls succeeded, a call costs a few atomic
/// loads. Otherwise its end costs a compare-exchange. With a window of time, or of more than 48
/// calls, each end of a call locks a mutex.
///
/// # Examples
///
/// ```
/// use quorate_core::Instant;
/// use quorate_resilience::{CircuitBreaker, Reason, breaker};
///
/// let now = Instant::default(); // of your clock
/// let breaker = CircuitBreaker::new(breaker::Config::default(), ())?;
/// for _ in 0..10 {
///     breaker.acquire(now)?.failure(now);
/// }
/// let rejected = breaker.acquire(now).unwrap_err();
/// assert_eq!(rejected.reason, Reason::Open);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct CircuitBreaker<O = ()> {
    rules: Rules,
    word: AtomicU64,
    /// When an open breaker becomes half-open, in nanoseconds.
    open_until: AtomicU64,
    calls: Calls,
    probes: Mutex<Probes>,
    rejected: AtomicU64,
    stale: AtomicU64,
    observer: O,
}

/// Returns whether a result counts against the callee: any error that is not
/// [permanent](Certainty::is_permanent). Pass it as `failed` to [`CircuitBreaker::call`], or to a
/// layer. A permanent error therefore counts as a success, also as the probe of a half-open
/// breaker. A [`Permit`] that is dropped counts as neither.
pub fn is_failure<V, E: Certainty>(result: &Result<V, E>) -> bool {
    result.as_ref().is_err_and(|error| !error.is_permanent())
}

impl<O: Observer> CircuitBreaker<O> {
    /// Makes a closed breaker. The `observer` receives its changes of state and rejected calls;
    /// `()` ignores them.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is out of range.
    pub fn new(config: Config, observer: O) -> Result<Self, ConfigError> {
        config.check()?;
        Ok(Self {
            rules: Rules::new(&config),
            word: AtomicU64::new(0),
            open_until: AtomicU64::new(0),
            calls: Calls::new(config.window, config.slow_after.is_some()),
            probes: Mutex::new(Probes::new(config.seed)),
            rejected: AtomicU64::new(0),
            stale: AtomicU64::new(0),
            observer,
        })
    }

    /// Returns a permit for a call that begins at `now`.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if the call must not be made. It has the time after which to try again.
    #[inline]
    pub fn acquire(&self, now: Instant) -> Result<Permit<'_, O>, Rejected> {
        self.admit(|| now).map(|ticket| Permit::new(self, ticket))
    }

    /// Returns a permit for a call that begins at `now`. The permit can be moved to another thread
    /// or task.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if the call must not be made. It has the time after which to try again.
    pub fn acquire_owned(self: &Arc<Self>, now: Instant) -> Result<OwnedPermit<O>, Rejected> {
        self.admit(|| now).map(|ticket| OwnedPermit::new(Arc::clone(self), ticket))
    }

    /// Makes a call if the breaker permits it, and records its result.
    ///
    /// `failed` returns whether the callee was at fault: it did not answer, or reported that it
    /// could not serve the call. An error that the caller caused, such as a request for a missing
    /// object, is not a failure. [`is_failure`] decides this for errors with [`Certainty`].
    ///
    /// If the future is dropped before the call has ended, the call is not counted. To drop calls
    /// that take too long, use [`call_until`](Self::call_until), which counts them as failed.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the call was not made, and [`Error::Inner`] with the error of the
    /// call.
    pub async fn call<T: Timer, V, E>(
        &self,
        timer: &T,
        failed: impl FnOnce(&Result<V, E>) -> bool,
        call: impl Future<Output = Result<V, E>>,
    ) -> Result<V, Error<E>> {
        self.call_until(timer, None, failed, call).await
    }

    /// Makes a call as [`call`](Self::call) does. If there is no answer at `until`, the call is
    /// dropped and counted as failed. Within [`retry`](crate::retry::retry), pass
    /// [`Attempt::until`](crate::retry::Attempt::until). With `None` there is no time limit.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the call was not made, [`Error::TimedOut`] if there was no answer at
    /// `until`, and [`Error::Inner`] with the error of the call.
    pub async fn call_until<T: Timer, V, E>(
        &self,
        timer: &T,
        until: Option<Instant>,
        failed: impl FnOnce(&Result<V, E>) -> bool,
        call: impl Future<Output = Result<V, E>>,
    ) -> Result<V, Error<E>> {
        let now = || timer.now();
        let permit = Permit::new(self, self.admit(now).map_err(Error::Rejected)?);
        let result = within(timer, until, call).await;
        permit.end(now, result.as_ref().is_none_or(failed));
        result.ok_or(Error::TimedOut)?.map_err(Error::Inner)
    }

    /// Makes a blocking call as [`call`](Self::call) does. `now` reads the clock. It is called only
    /// if the result depends on the time, which is rare while the breaker is closed.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the call was not made, and [`Error::Inner`] with the error of the
    /// call.
    pub fn call_blocking<V, E>(
        &self,
        now: impl Fn() -> Instant,
        failed: impl FnOnce(&Result<V, E>) -> bool,
        call: impl FnOnce() -> Result<V, E>,
    ) -> Result<V, Error<E>> {
        let permit = Permit::new(self, self.admit(&now).map_err(Error::Rejected)?);
        let result = call();
        permit.end(now, failed(&result));
        result.map_err(Error::Inner)
    }

    /// Returns the state at `now`.
    pub fn state(&self, now: Instant) -> State {
        self.snapshot(now).state
    }

    /// Returns the state and the counters at `now`. If the time for the probes has passed, this
    /// first ends the half-open state.
    pub fn snapshot(&self, now: Instant) -> Snapshot {
        self.expire(now);
        let probes = self.probes.lock();
        let word = self.word();
        let state = match self.described(word, &probes) {
            State::Open { until } if until <= now && word.mode() == Mode::Automatic => {
                State::HalfOpen { free: self.rules.half_open_calls }
            }
            state => state,
        };
        let counts = match word.stage() {
            Stage::HalfOpen => probes.counts(),
            Stage::Closed | Stage::Open => self.calls.counts(now),
        };
        let [rejected, stale] = [&self.rejected, &self.stale].map(|it| it.load(Ordering::Relaxed));
        Snapshot { state, counts, rejected, stale }
    }

    /// Sets the mode. If it differs from the current one, the breaker forgets all calls, and is
    /// closed, or open with [`Mode::ForcedOpen`].
    pub fn set_mode(&self, now: Instant, mode: Mode) {
        self.change(now, |this, probes, found| {
            (found.mode() != mode).then(|| this.restart(probes, now, found.with_mode(mode)))
        });
    }

    /// Forgets all calls, sets the counters to 0, and closes the breaker. The mode stays the same,
    /// so a breaker in [`Mode::ForcedOpen`] stays open.
    pub fn reset(&self, now: Instant) {
        self.change(now, |this, probes, found| Some(this.restart(probes, now, found)));
        self.rejected.store(0, Ordering::Relaxed);
        self.stale.store(0, Ordering::Relaxed);
    }

    fn word(&self) -> Word {
        Word(self.word.load(Ordering::Acquire))
    }

    fn open_until(&self) -> Instant {
        Instant::from_nanos(self.open_until.load(Ordering::Acquire))
    }

    /// Admits a call. Reading the clock costs more than all other steps together, so `now` is
    /// called only if it is needed.
    #[inline]
    fn admit(&self, now: impl FnOnce() -> Instant) -> Result<Ticket, Rejected> {
        let word = self.word();
        if word.stage() == Stage::Closed {
            let started = if self.rules.has_slow_calls() { now() } else { Instant::default() };
            return Ok(Ticket { generation: word.generation(), started });
        }
        let now = now();
        self.admit_probe(now, word).inspect_err(|rejected| {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            self.observer.rejected(now, rejected.reason);
        })
    }

    fn admit_probe(&self, now: Instant, word: Word) -> Result<Ticket, Rejected> {
        if word.mode() == Mode::ForcedOpen {
            return Err(Rejected::new(Reason::ForcedOpen, None));
        }
        let until = self.open_until();
        if word.stage() == Stage::Open && now < until {
            return Err(Rejected::new(Reason::Open, Some(until.saturating_duration_since(now))));
        }
        self.expire(now);
        self.change(now, |this, probes, found| {
            let is_open = found.stage() == Stage::Open && found.mode() == Mode::Automatic;
            (is_open && this.is_half_open_due(now))
                .then(|| this.enter(probes, now, found, Stage::HalfOpen))
        });
        self.take_slot(now)
    }

    fn is_half_open_due(&self, now: Instant) -> bool {
        let until = self.open_until();
        until <= now
    }

    /// Takes the slot of a probe. Other threads may have changed the state since it was last read.
    fn take_slot(&self, now: Instant) -> Result<Ticket, Rejected> {
        let mut probes = self.probes.lock();
        let word = self.word();
        let (reason, until) = match word.stage() {
            Stage::Open if word.mode() == Mode::ForcedOpen => {
                return Err(Rejected::new(Reason::ForcedOpen, None));
            }
            Stage::Open => (Reason::Open, self.open_until()),
            Stage::HalfOpen if !probes.take(&self.rules) => {
                (Reason::HalfOpen, probes.until(&self.rules))
            }
            Stage::Closed | Stage::HalfOpen => {
                return Ok(Ticket { generation: word.generation(), started: now });
            }
        };
        Err(Rejected::new(reason, Some(until.saturating_duration_since(now))))
    }

    /// Records that a call has ended. `failed` is `None` if its result is unknown.
    #[inline]
    fn finish(&self, ticket: Ticket, now: impl FnOnce() -> Instant, failed: Option<bool>) {
        // The fast path: in a window full of successes, one more changes nothing.
        if failed != Some(false) || !self.calls.has_only_successes(ticket.generation) {
            self.finish_at(ticket, &LazyCell::new(now), failed);
        }
    }

    /// `now` reads the clock at its first use. Most results are counted without it.
    fn finish_at(&self, ticket: Ticket, now: &impl Deref<Target = Instant>, failed: Option<bool>) {
        let word = self.word();
        let slow = self.rules.has_slow_calls() && self.rules.is_slow(ticket.started, **now);
        let result = failed.map(|failed| CallResult { failed, slow });
        if word.generation() != ticket.generation {
            self.stale.fetch_add(u64::from(result.is_some()), Ordering::Relaxed);
        } else if word.stage() == Stage::HalfOpen {
            self.finish_probe(word.generation(), **now, result);
        } else if let Some(result) = result
            && word.mode() != Mode::Disabled
        {
            self.count(word, now, result);
        }
    }

    #[inline]
    fn count(&self, word: Word, now: &impl Deref<Target = Instant>, result: CallResult) {
        let Some(counts) = self.calls.record(word.generation(), || **now, result) else {
            self.stale.fetch_add(1, Ordering::Relaxed);
            return;
        };
        if word.mode() == Mode::Automatic && self.rules.must_open(counts) {
            // The clock is code of the caller, so it is read before the lock is taken.
            let now = **now;
            self.change(now, |this, probes, found| {
                (found == word).then(|| this.open(probes, now, found))
            });
        }
    }

    /// Records that a probe has ended. If the probes are now decisive, the state changes.
    fn finish_probe(&self, generation: u64, now: Instant, result: Option<CallResult>) {
        self.expire(now);
        self.change(now, |this, probes, found| {
            if found.generation() != generation {
                this.stale.fetch_add(u64::from(result.is_some()), Ordering::Relaxed);
                return None;
            }
            let has_recovered = probes.finish(&this.rules, result)?;
            Some(if has_recovered {
                this.restart(probes, now, found)
            } else {
                this.open(probes, now, found)
            })
        });
    }

    /// Ends the half-open state if the time for the probes has passed. The new state begins when
    /// that time ended, and not at `now`.
    ///
    /// The breaker closes if all probes that began have ended, and enough of them succeeded.
    /// Otherwise it opens again.
    fn expire(&self, now: Instant) {
        self.change(now, |this, probes, found| {
            let until = probes.until(&this.rules);
            let is_due = found.stage() == Stage::HalfOpen && until <= now;
            is_due.then(|| {
                if probes.have_succeeded(&this.rules) {
                    this.restart(probes, until, found)
                } else {
                    this.open(probes, until, found)
                }
            })
        });
    }

    /// Runs `enter` with the probes locked. If it has changed the state, the observer is called
    /// after the lock is released, because it may call this breaker.
    fn change(&self, now: Instant, enter: impl FnOnce(&Self, &mut Probes, Word) -> Option<State>) {
        let mut probes = self.probes.lock();
        let found = self.word();
        let from = self.described(found, &probes);
        let to = enter(self, &mut probes, found);
        drop(probes);
        // A reset of a closed breaker changes the generation, but not the state.
        if let Some(to) = to
            && to != from
        {
            self.observer.changed(now, from, to);
        }
    }

    /// Forgets all calls, and closes the breaker unless it is forced open.
    fn restart(&self, probes: &mut Probes, now: Instant, old: Word) -> State {
        let stage = if old.mode() == Mode::ForcedOpen { Stage::Open } else { Stage::Closed };
        probes.reopened = 0;
        self.calls.clear(old.next(stage).generation());
        self.enter(probes, now, old, stage)
    }

    fn open(&self, probes: &mut Probes, now: Instant, old: Word) -> State {
        let until = now + probes.next_open_time(&self.rules);
        self.open_until.store(until.as_nanos(), Ordering::Release);
        self.enter(probes, now, old, Stage::Open)
    }

    /// Begins a generation. The caller holds the lock of the probes, so that no other thread writes
    /// the word.
    fn enter(&self, probes: &mut Probes, now: Instant, old: Word, stage: Stage) -> State {
        let word = old.next(stage);
        if stage == Stage::HalfOpen {
            probes.begin(now);
        }
        self.word.store(word.0, Ordering::Release);
        self.described(word, probes)
    }

    fn described(&self, word: Word, probes: &Probes) -> State {
        match word.stage() {
            Stage::Closed => State::Closed,
            Stage::Open if word.mode() == Mode::ForcedOpen => State::Open { until: END_OF_TIME },
            Stage::Open => State::Open { until: self.open_until() },
            Stage::HalfOpen => State::HalfOpen { free: probes.free(&self.rules) },
        }
    }
}
