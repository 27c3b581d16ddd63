//! A circuit breaker stops calls to a callee that keeps failing, so that callers fail fast and the
//! callee can recover.
//!
//! A *closed* breaker lets calls through, and counts their results in a sliding window. After too
//! many failures it *opens*, and rejects all calls for a while. It then becomes *half-open*, and
//! admits a few test calls, the *probes*, whose results decide whether it closes or opens again.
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
//! Each state change begins a new *generation*. A call that began in an earlier generation is
//! *stale*, and its result is ignored. A slow call from before an outage can therefore neither
//! close the breaker nor open it again.
//!
//! Source: Nygard, "Release It!", 2nd ed. (2018), chapter 5, "Circuit Breaker".

mod clocked;
mod config;
mod error;
mod permit;
mod state;
mod watch;
#[cfg(feature = "tower")]
mod watched_permit;
mod window;

use std::cell::LazyCell;
use std::ops::Deref;
use std::pin::pin;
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
use self::watch::{Call, SuccessEpoch};
#[cfg(feature = "tower")]
pub use self::watched_permit::WatchedPermit;
pub use self::window::Counts;
use self::window::{CallResult, Calls};
use crate::config::END_OF_TIME;
use crate::retry::within;
use crate::sync::{AtomicU64, Mutex, Ordering};
use crate::{ConfigError, Error, Observer, Reason, Rejected};

/// Rejects calls while the callee is failing. All callers of a callee should share one breaker.
///
/// All times must come from the same clock. If each call creates a new timer, time never advances
/// and an open breaker never closes. [`Breaker`] reads the clock itself.
///
/// While the breaker is closed and all recent calls have succeeded, a call costs a few atomic
/// loads. Otherwise, recording a result costs a compare-exchange, or a mutex if the window is
/// time-based or larger than 48 calls. A rejection reads the clock to report how long to wait.
///
/// # Invariants
///
/// - A result counts only in the generation in which its call began.
/// - The observer is never called while a lock is held.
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
    /// The thresholds and durations from the `Config`.
    rules: Rules,
    /// A `Word`: the stage (closed, open or half-open), the mode and the generation, packed so that
    /// one load reads all three. It is written only while `probes` is locked.
    word: AtomicU64,
    /// When an open breaker becomes half-open, in nanoseconds.
    open_until: AtomicU64,
    /// The sliding window of recent results.
    calls: Calls,
    /// The probes of the half-open state. This mutex also serializes all state changes.
    probes: Mutex<Probes>,
    /// Tells a dropped call whether another one has succeeded meanwhile.
    successes: SuccessEpoch,
    /// The number of rejected calls.
    rejected: AtomicU64,
    /// The number of results that were ignored as stale.
    stale: AtomicU64,
    observer: O,
}

/// Returns whether a result counts against the callee, which is true of any error that is not
/// [permanent](Certainty::is_permanent). Pass this function as `failed` to [`CircuitBreaker::call`]
/// or to a layer.
///
/// A permanent error counts as a success, even for a probe. To count a call as neither, drop its
/// [`Permit`].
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
            successes: SuccessEpoch::new(),
            rejected: AtomicU64::new(0),
            stale: AtomicU64::new(0),
            observer,
        })
    }

    /// Returns a permit for a call that begins at `now`.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if the call must not be made. The error says when to try again.
    #[inline]
    pub fn acquire(&self, now: Instant) -> Result<Permit<'_, O>, Rejected> {
        self.admit(|| now).map(|ticket| Permit::new(self, ticket))
    }

    /// Returns a permit for a call that begins at `now`. The permit can be moved to another thread
    /// or task.
    ///
    /// # Errors
    ///
    /// [`Rejected`] if the call must not be made. The error says when to try again.
    pub fn acquire_owned(self: &Arc<Self>, now: Instant) -> Result<OwnedPermit<O>, Rejected> {
        self.admit(|| now).map(|ticket| OwnedPermit::new(Arc::clone(self), ticket))
    }

    /// Makes a call if the breaker permits it, and records its result.
    ///
    /// `failed` returns whether the callee was at fault: it did not answer, or reported that it
    /// could not serve the call. An error that the caller caused, such as a request for a missing
    /// object, is not a failure. [`is_failure`] decides this for errors with [`Certainty`].
    ///
    /// A panic is a failure. A call whose future is dropped counts only if it has
    /// [hung](Config::hung_after).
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
        let mut admitted = Call::new(self, self.admit(now).map_err(Error::Rejected)?, now);

        let result = admitted.wait_for(pin!(within(timer, until, call))).await;
        // `None` is a timeout, which always counts as a failure.
        admitted.end(result.as_ref().is_none_or(failed));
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
        let admitted = Call::new(self, self.admit(&now).map_err(Error::Rejected)?, &now);
        let result = call();
        admitted.end(failed(&result));
        result.map_err(Error::Inner)
    }

    /// Returns the state at `now`.
    pub fn state(&self, now: Instant) -> State {
        self.snapshot(now).state
    }

    /// Returns the state and the counters at `now`. If the time for the probes has passed, this
    /// first ends the half-open state.
    pub fn snapshot(&self, now: Instant) -> Snapshot {
        self.expire_half_open(now);
        let probes = self.probes.lock();
        let word = self.word();

        let state = match self.public_state(word, &probes) {
            // The stored stage stays open until the next call. Report what that call would find.
            State::Open { until } if until <= now && word.mode() == Mode::Automatic => {
                State::HalfOpen { free: self.rules.half_open_calls }
            }
            state => state,
        };
        let counts = match word.stage() {
            Stage::HalfOpen => probes.counts(),
            Stage::Closed | Stage::Open => self.calls.counts(now),
        };
        let rejected = self.rejected.load(Ordering::Relaxed);
        let stale = self.stale.load(Ordering::Relaxed);
        Snapshot { state, counts, rejected, stale }
    }

    /// Sets the mode. Changing it clears the window and closes the breaker, except that
    /// [`Mode::ForcedOpen`] opens it.
    pub fn set_mode(&self, now: Instant, mode: Mode) {
        self.transition(now, |this, probes, current| {
            if current.mode() == mode {
                return None;
            }
            Some(this.restart(probes, now, current.with_mode(mode)))
        });
    }

    /// Forgets all calls, sets the counters to 0, and closes the breaker. The mode stays the same,
    /// so a breaker in [`Mode::ForcedOpen`] stays open.
    pub fn reset(&self, now: Instant) {
        self.transition(now, |this, probes, current| Some(this.restart(probes, now, current)));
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
    /// called only if it is needed. Without inlining, a closed breaker costs twice as much.
    #[inline(always)]
    fn admit(&self, now: impl FnOnce() -> Instant) -> Result<Ticket, Rejected> {
        let word = self.word();
        if word.stage() == Stage::Closed {
            // The start time is only needed to detect slow calls.
            let started = if self.rules.has_slow_calls() { now() } else { Instant::default() };
            return Ok(Ticket { generation: word.generation(), started });
        }

        let now = now();
        self.admit_probe(now, word).inspect_err(|rejected| {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            self.observer.rejected(now, rejected.reason);
        })
    }

    /// Handles a call that finds the breaker open or half-open. It can only be admitted as a probe.
    #[inline(always)]
    fn admit_probe(&self, now: Instant, word: Word) -> Result<Ticket, Rejected> {
        if word.mode() == Mode::ForcedOpen {
            return Err(Rejected::new(Reason::ForcedOpen, None));
        }
        let until = self.open_until();
        if word.stage() == Stage::Open && now < until {
            return Err(Rejected::new(Reason::Open, Some(until.saturating_duration_since(now))));
        }
        self.begin_probe(now)
    }

    /// The slow path of `admit_probe`.
    #[inline(never)]
    fn begin_probe(&self, now: Instant) -> Result<Ticket, Rejected> {
        // No timer drives the breaker, so apply the timeouts that have passed since the last call.
        self.expire_half_open(now);
        self.transition(now, |this, probes, current| {
            let is_open = current.stage() == Stage::Open && current.mode() == Mode::Automatic;
            if !is_open || !this.is_half_open_due(now) {
                return None;
            }
            Some(this.enter(probes, now, current, Stage::HalfOpen))
        });
        self.take_slot(now)
    }

    fn is_half_open_due(&self, now: Instant) -> bool {
        let until = self.open_until();
        until <= now
    }

    /// Takes one of the slots for probes. The state is read again under the lock, because another
    /// thread may have changed it.
    fn take_slot(&self, now: Instant) -> Result<Ticket, Rejected> {
        let mut probes = self.probes.lock();
        let word = self.word();
        let ticket = Ticket { generation: word.generation(), started: now };

        let (reason, until) = match word.stage() {
            Stage::Closed => return Ok(ticket),
            Stage::Open if word.mode() == Mode::ForcedOpen => {
                return Err(Rejected::new(Reason::ForcedOpen, None));
            }
            Stage::Open => (Reason::Open, self.open_until()),
            Stage::HalfOpen => {
                let has_slot = probes.take(&self.rules);
                if has_slot {
                    return Ok(ticket);
                }
                (Reason::HalfOpen, probes.until(&self.rules))
            }
        };
        Err(Rejected::new(reason, Some(until.saturating_duration_since(now))))
    }

    /// Records that a call has ended. `failed` is `None` if the permit was dropped without a
    /// result.
    #[inline(always)]
    fn finish(&self, ticket: Ticket, now: impl FnOnce() -> Instant, failed: Option<bool>) {
        if failed == Some(false) {
            self.successes.note_success();
            // The fast path: in a window full of successes, one more changes nothing.
            if self.calls.has_only_successes(ticket.generation) {
                return;
            }
        }
        self.record_result(ticket, &LazyCell::new(now), failed);
    }

    /// The slow path of `finish`. Most results can be counted without the time, so `now` is lazy:
    /// the first `**now` reads the clock.
    #[inline(never)]
    fn record_result(
        &self,
        ticket: Ticket,
        now: &impl Deref<Target = Instant>,
        failed: Option<bool>,
    ) {
        let word = self.word();
        let slow = self.rules.has_slow_calls() && self.rules.is_slow(ticket.started, **now);
        let result = failed.map(|failed| CallResult { failed, slow });

        if word.generation() != ticket.generation {
            if result.is_some() {
                self.stale.fetch_add(1, Ordering::Relaxed);
            }
        } else if word.stage() == Stage::HalfOpen {
            self.finish_probe(word.generation(), **now, result);
        } else if let Some(result) = result
            && word.mode() != Mode::Disabled
        {
            self.count_in_window(word, now, result);
        }
    }

    /// Adds a result to the window of a closed breaker, and opens it if a threshold is reached.
    #[inline]
    fn count_in_window(&self, word: Word, now: &impl Deref<Target = Instant>, result: CallResult) {
        // The window refuses the result if it has been cleared for a new generation.
        let Some(counts) = self.calls.record(word.generation(), || **now, result) else {
            self.stale.fetch_add(1, Ordering::Relaxed);
            return;
        };

        if word.mode() == Mode::Automatic && self.rules.must_open(counts) {
            // The clock is the caller's code, which must not run under the lock.
            let now = **now;
            self.transition(now, |this, probes, current| {
                if current != word {
                    // Another thread has changed the state in the meantime.
                    return None;
                }
                Some(this.open(probes, now, current))
            });
        }
    }

    /// Records the end of a probe, and closes or reopens the breaker once enough results are in.
    fn finish_probe(&self, generation: u64, now: Instant, result: Option<CallResult>) {
        self.expire_half_open(now);
        self.transition(now, |this, probes, current| {
            if current.generation() != generation {
                if result.is_some() {
                    this.stale.fetch_add(1, Ordering::Relaxed);
                }
                return None;
            }

            let has_recovered = probes.finish(&this.rules, result)?;
            Some(if has_recovered {
                this.restart(probes, now, current)
            } else {
                this.open(probes, now, current)
            })
        });
    }

    /// Ends the half-open state if the time for the probes has passed. The new state begins when
    /// that time ended, and not at `now`.
    ///
    /// The breaker closes if all probes that began have ended, and enough of them succeeded.
    /// Otherwise it opens again.
    fn expire_half_open(&self, now: Instant) {
        self.transition(now, |this, probes, current| {
            let until = probes.until(&this.rules);
            let is_due = current.stage() == Stage::HalfOpen && until <= now;
            if !is_due {
                return None;
            }

            if probes.have_succeeded(&this.rules) {
                Some(this.restart(probes, until, current))
            } else {
                Some(this.open(probes, until, current))
            }
        });
    }

    /// Runs `decide` under the lock, passing it the current word. `decide` either changes the state
    /// and returns the new one, or returns `None`.
    ///
    /// The observer may call back into this breaker, so it is notified after the lock is released.
    fn transition(
        &self,
        now: Instant,
        decide: impl FnOnce(&Self, &mut Probes, Word) -> Option<State>,
    ) {
        let mut probes = self.probes.lock();
        let current = self.word();
        let from = self.public_state(current, &probes);
        let to = decide(self, &mut probes, current);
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

    /// Opens the breaker. The deadline is stored before the word, so a thread that sees the open
    /// stage also sees when it ends.
    fn open(&self, probes: &mut Probes, now: Instant, old: Word) -> State {
        let until = now + probes.next_open_time(&self.rules);
        self.open_until.store(until.as_nanos(), Ordering::Release);
        self.enter(probes, now, old, Stage::Open)
    }

    /// Moves to `stage` in a new generation. The caller holds the lock, so a plain store is safe.
    fn enter(&self, probes: &mut Probes, now: Instant, old: Word, stage: Stage) -> State {
        let word = old.next(stage);
        if stage == Stage::HalfOpen {
            probes.begin(now);
        }
        self.word.store(word.0, Ordering::Release);
        self.public_state(word, probes)
    }

    fn public_state(&self, word: Word, probes: &Probes) -> State {
        match word.stage() {
            Stage::Closed => State::Closed,
            Stage::Open if word.mode() == Mode::ForcedOpen => State::Open { until: END_OF_TIME },
            Stage::Open => State::Open { until: self.open_until() },
            Stage::HalfOpen => State::HalfOpen { free: probes.free(&self.rules) },
        }
    }
}
