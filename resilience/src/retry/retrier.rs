//! Retries that own their clock and their seed.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use quorate_core::Instant;

use super::{Backoff, Retry};
use crate::system_timer::{sleep, sleep_blocking};

/// A [`Backoff`] with functions that look at errors of the type `E`. The other type parameters are
/// these functions. The first closure of a chain must name the type of the error.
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
pub struct Retrier<E, W = When<E>, N = Notify<E>> {
    backoff: Backoff,
    when: W,
    notify: N,
    errors: PhantomData<fn(&E)>,
}

type When<E> = fn(&E) -> bool;
type Notify<E> = fn(&E, Duration);

impl Backoff {
    /// Awaits `call`, and repeats it after each error until no attempts are left.
    ///
    /// The call must be safe to run twice. Otherwise, select the errors with [`when`](Self::when).
    /// The pauses work on any runtime. A first attempt that succeeds reads no clock, and allocates
    /// nothing. [`retry`](super::retry) adds deadlines, a budget, and delays that errors ask for.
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

    #[inline]
    fn retrier<E>(&self) -> Retrier<E> {
        Retrier::new(self.clone(), |_| true, |_, _| {})
    }
}

impl<E, W, N> Retrier<E, W, N> {
    const fn new(backoff: Backoff, when: W, notify: N) -> Self {
        Self { backoff, when, notify, errors: PhantomData }
    }

    /// Retries only the errors for which `when` returns `true`. Others are returned at once.
    pub fn when<F: FnMut(&E) -> bool>(self, when: F) -> Retrier<E, F, N> {
        Retrier::new(self.backoff, when, self.notify)
    }

    /// Calls `notify` before each pause, with the error and the length of the pause.
    pub fn notify<F: FnMut(&E, Duration)>(self, notify: F) -> Retrier<E, W, F> {
        Retrier::new(self.backoff, self.when, notify)
    }

    /// Limits the attempts: see [`Backoff::max_attempts`].
    pub fn max_attempts(self, attempts: u32) -> Self {
        Self { backoff: self.backoff.max_attempts(attempts), ..self }
    }
}

impl<E, W, N> Retrier<E, W, N>
where
    W: FnMut(&E) -> bool,
    N: FnMut(&E, Duration),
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
                sleep(pause).await;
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
            sleep(pause).await;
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
        // Without a deadline and a budget, the pause does not depend on the time.
        let Some(pause) = tries.pause_after(Instant::default(), None, None) else {
            return Err(error);
        };

        (self.notify)(&error, pause);
        Ok(pause)
    }
}

impl<E, W: Clone, N: Clone> Clone for Retrier<E, W, N> {
    fn clone(&self) -> Self {
        let Self { backoff, when, notify, .. } = self;
        Self::new(backoff.clone(), when.clone(), notify.clone())
    }
}

impl<E, W, N> fmt::Debug for Retrier<E, W, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retrier").field("backoff", &self.backoff).finish_non_exhaustive()
    }
}
