//! Retries that own their clock and their seed.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use quorate_core::{Instant, Timer};

use super::{Backoff, Retry};
use crate::SystemTimer;
use crate::system_timer::sleep_blocking;

/// A [`Backoff`] with functions that look at errors of the type `E`. `T` is its timer, and the
/// other type parameters are these functions. The first closure of a chain must name the type of
/// the error.
///
/// # Examples
///
/// ```
/// use std::io::{Error, ErrorKind};
///
/// use quorate_resilience::Backoff;
///
/// let directory = Backoff::default()
///     .when(|error: &Error| error.kind() == ErrorKind::TimedOut)
///     .notify(|error, delay| eprintln!("{error}; next attempt in {delay:?}"))
///     .retry_blocking(std::env::current_dir)?;
/// # Ok::<(), Error>(())
/// ```
#[must_use = "call `retry` or `retry_blocking`"]
pub struct Retrier<E, W = When<E>, N = Notify<E>, D = RetryAfter<E>, T = SystemTimer> {
    backoff: Backoff,
    when: W,
    notify: N,
    retry_after: D,
    timer: T,
    errors: PhantomData<fn(&E)>,
}

type When<E> = fn(&E) -> bool;
type Notify<E> = fn(&E, Duration);
type RetryAfter<E> = fn(&E) -> Option<Duration>;

impl Backoff {
    /// Awaits `call`, and repeats it after each error until no attempts are left.
    ///
    /// The call must be safe to run twice. Otherwise, select the errors with [`when`](Self::when).
    /// The pauses work on any runtime. A first attempt that succeeds reads no clock, and allocates
    /// nothing. [`retry`](super::retry) adds deadlines and a budget.
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    #[inline]
    pub fn retry<V, E, C, F>(&self, call: C) -> impl Future<Output = Result<V, E>> + use<V, E, C, F>
    where
        C: FnMut() -> F,
        F: Future<Output = Result<V, E>>,
    {
        self.retrier().retry(call)
    }

    /// Like [`retry`](Self::retry), for a call that needs a `&mut` reference. A closure cannot lend
    /// one to its future, so each attempt takes `state`, and returns it after its result.
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    ///
    /// # Examples
    ///
    /// ```
    /// # struct Connection;
    /// # impl Connection {
    /// #     async fn query(&mut self, _: &str) -> std::io::Result<u64> { Ok(1) }
    /// # }
    /// use quorate_resilience::Backoff;
    ///
    /// async fn count(db: &mut Connection, sql: &str) -> std::io::Result<u64> {
    ///     Backoff::default().retry_with(db, |db| async { (db.query(sql).await, db) }).await
    /// }
    /// ```
    pub fn retry_with<S, V, E, C, F>(
        &self,
        state: S,
        call: C,
    ) -> impl Future<Output = Result<V, E>> + use<S, V, E, C, F>
    where
        C: FnMut(S) -> F,
        F: Future<Output = (Result<V, E>, S)>,
    {
        self.retrier().retry_with(state, call)
    }

    /// Like [`retry`](Self::retry), for a blocking call. The thread sleeps between attempts.
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    #[inline]
    pub fn retry_blocking<V, E>(&self, call: impl FnMut() -> Result<V, E>) -> Result<V, E> {
        self.retrier().retry_blocking(call)
    }

    /// Retries only some errors: see [`Retrier::when`].
    pub fn when<E, F: FnMut(&E) -> bool>(&self, when: F) -> Retrier<E, F> {
        self.retrier().when(when)
    }

    /// Reports each retry: see [`Retrier::notify`].
    pub fn notify<E, F: FnMut(&E, Duration)>(&self, notify: F) -> Retrier<E, When<E>, F> {
        self.retrier().notify(notify)
    }

    /// Lets errors dictate the pause: see [`Retrier::retry_after`].
    pub fn retry_after<E, F>(&self, retry_after: F) -> Retrier<E, When<E>, Notify<E>, F>
    where
        F: FnMut(&E) -> Option<Duration>,
    {
        self.retrier().retry_after(retry_after)
    }

    /// Pauses on `timer`: see [`Retrier::with_timer`].
    pub fn with_timer<E, T: Timer>(
        &self,
        timer: T,
    ) -> Retrier<E, When<E>, Notify<E>, RetryAfter<E>, T> {
        self.retrier().with_timer(timer)
    }

    #[inline]
    fn retrier<E>(&self) -> Retrier<E> {
        Retrier::new(self.clone(), |_| true, |_, _| {}, |_| None, SystemTimer)
    }
}

impl<E, W, N, D, T> Retrier<E, W, N, D, T> {
    const fn new(backoff: Backoff, when: W, notify: N, retry_after: D, timer: T) -> Self {
        Self { backoff, when, notify, retry_after, timer, errors: PhantomData }
    }

    /// Retries only the errors for which `when` returns `true`. Others are returned at once.
    pub fn when<F: FnMut(&E) -> bool>(self, when: F) -> Retrier<E, F, N, D, T> {
        Retrier::new(self.backoff, when, self.notify, self.retry_after, self.timer)
    }

    /// Calls `notify` before each pause, with the error and the length of the pause.
    pub fn notify<F: FnMut(&E, Duration)>(self, notify: F) -> Retrier<E, W, F, D, T> {
        Retrier::new(self.backoff, self.when, notify, self.retry_after, self.timer)
    }

    /// Waits at least as long as `retry_after` returns for an error, such as the `Retry-After` of a
    /// response. The usual delay is added, so that callers do not all return at the same time. To
    /// give up in place of a long pause, use [`when`](Self::when).
    #[doc(alias = "adjust")]
    pub fn retry_after<F>(self, retry_after: F) -> Retrier<E, W, N, F, T>
    where
        F: FnMut(&E) -> Option<Duration>,
    {
        Retrier::new(self.backoff, self.when, self.notify, retry_after, self.timer)
    }

    /// Pauses on `timer`, such as that of a test with virtual time. Blocking calls still sleep.
    #[doc(alias = "sleep")]
    pub fn with_timer<U: Timer>(self, timer: U) -> Retrier<E, W, N, D, U> {
        Retrier::new(self.backoff, self.when, self.notify, self.retry_after, timer)
    }

    /// Limits the attempts: see [`Backoff::max_attempts`].
    pub fn max_attempts(self, attempts: u32) -> Self {
        Self { backoff: self.backoff.max_attempts(attempts), ..self }
    }
}

impl<E, W, N, D, T> Retrier<E, W, N, D, T>
where
    W: FnMut(&E) -> bool,
    N: FnMut(&E, Duration),
    D: FnMut(&E) -> Option<Duration>,
    T: Timer,
{
    /// Repeats an async call: see [`Backoff::retry`].
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    #[inline]
    #[expect(clippy::manual_async_fn, reason = "an async fn would copy `self` once more")]
    pub fn retry<V, F>(mut self, mut call: impl FnMut() -> F) -> impl Future<Output = Result<V, E>>
    where
        F: Future<Output = Result<V, E>>,
    {
        async move {
            let mut tries = None;
            loop {
                let pause = match call().await {
                    Ok(value) => return Ok(value),
                    Err(error) => self.pause_after(&mut tries, error)?,
                };
                self.timer.sleep_until(self.timer.now() + pause).await;
            }
        }
    }

    /// Repeats an async call that needs a `&mut` reference: see [`Backoff::retry_with`].
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    pub async fn retry_with<S, V, F>(
        mut self,
        mut state: S,
        mut call: impl FnMut(S) -> F,
    ) -> Result<V, E>
    where
        F: Future<Output = (Result<V, E>, S)>,
    {
        let mut tries = None;
        loop {
            let pause = match call(state).await {
                (Ok(value), _) => return Ok(value),
                (Err(error), returned) => {
                    state = returned;
                    self.pause_after(&mut tries, error)?
                }
            };
            self.timer.sleep_until(self.timer.now() + pause).await;
        }
    }

    /// Repeats a blocking call: see [`Backoff::retry_blocking`].
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    #[inline]
    pub fn retry_blocking<V>(mut self, mut call: impl FnMut() -> Result<V, E>) -> Result<V, E> {
        let mut tries = None;
        loop {
            match call() {
                Ok(value) => return Ok(value),
                Err(error) => sleep_blocking(self.pause_after(&mut tries, error)?),
            }
        }
    }

    /// Returns the pause before the next attempt, or `error` if there is no further attempt. The
    /// error is dropped before the pause, so it need not be `Send`.
    #[inline]
    fn pause_after(&mut self, tries: &mut Option<Retry>, error: E) -> Result<Duration, E> {
        if !(self.when)(&error) {
            return Err(error);
        }

        let tries = tries.get_or_insert_with(|| Retry::with_backoff(&self.backoff, None));
        let requested = (self.retry_after)(&error);
        // Without a deadline and a budget, the pause does not depend on the time.
        let Some(pause) = tries.pause_after(Instant::default(), requested, None) else {
            return Err(error);
        };

        (self.notify)(&error, pause);
        Ok(pause)
    }
}

impl<E, W: Clone, N: Clone, D: Clone, T: Clone> Clone for Retrier<E, W, N, D, T> {
    fn clone(&self) -> Self {
        let Self { backoff, when, notify, retry_after, timer, .. } = self;
        Self::new(backoff.clone(), when.clone(), notify.clone(), retry_after.clone(), timer.clone())
    }
}

impl<E, W, N, D, T> fmt::Debug for Retrier<E, W, N, D, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retrier").field("backoff", &self.backoff).finish_non_exhaustive()
    }
}
