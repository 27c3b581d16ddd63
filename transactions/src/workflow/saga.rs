//! The argument through which a function reaches its history.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use futures::FutureExt as _;

use super::history::system_time;
use super::pending::Pending;
use super::tape::{Answer, Request, SharedTape};
use super::{Failed, Step, StepCall, StepError, Value};
use crate::saga::flow::{OperationKind, Start};

/// The first argument of a saga's function. `S` is the state that its steps get.
///
/// The function runs again after each crash and each wait, and then gets the recorded results. So
/// it may await only the futures of this type, and leaves all I/O, random numbers and clocks to
/// its steps. The [module](super) has the rules, and an example.
pub struct Saga<S = ()> {
    pub(super) tape: SharedTape,
    pub(super) start: Arc<Start>,
    pub(super) state: Arc<S>,
}

/// The future of [`Saga::signal`]. If it is dropped, the signal stays for a later wait.
#[must_use = "a wait does nothing unless it is awaited"]
pub struct SignalWait<'a, T> {
    pending: Pending<'a>,
    value: PhantomData<fn() -> T>,
}

impl<S: Send + Sync + 'static> Saga<S> {
    /// Runs `act` with a copy of `input` until it has a result, and records that result.
    ///
    /// The methods of [`StepCall`] add a compensation, a timeout and a retry policy. A `name` has 1
    /// to 256 bytes without control characters, and may occur repeatedly.
    #[doc(alias = "activity")]
    pub fn step<I: Value, O: Value, F>(
        &self,
        name: &str,
        act: impl Fn(Step<S>, I) -> F + Send + Sync + 'static,
        input: &I,
    ) -> StepCall<'_, S, I, O>
    where
        F: Future<Output = Result<O, StepError>> + Send + 'static,
    {
        StepCall::new(self, name, act, input)
    }

    /// Waits for `duration`, by the wall clock. The timer continues while no process runs.
    #[doc(alias = "timer")]
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + Unpin + '_ {
        let mut request = Request::new(OperationKind::Sleep, "sleep");
        request.duration = Some(duration);
        Pending::new(&self.tape, request).map(drop)
    }

    /// Waits for the next signal with this name, which may have arrived already. A signal whose
    /// value is no `T` parks the saga.
    pub fn signal<T: Value>(&self, name: &str) -> SignalWait<'_, T> {
        let pending = Pending::new(&self.tape, Request::new(OperationKind::Signal, name));
        SignalWait { pending, value: PhantomData }
    }

    /// Cancels the saga after `duration`, unless it has ended or begun its pivot by then. It then
    /// fails as [`Failed::Expired`]. A later call replaces the deadline.
    pub fn set_deadline(&self, duration: Duration) {
        let mut request = Request::new(OperationKind::Deadline, "deadline");
        request.duration = Some(duration);
        self.tape.lock().register(request);
    }

    /// Returns `false` if this saga has passed this point before the call was added, and otherwise
    /// `true`. Put a change of the function under this condition while sagas are open.
    #[doc(alias("version", "upgrade"))]
    #[must_use]
    pub fn is_patched(&self, name: &str) -> bool {
        self.tape.lock().patch(OperationKind::Patch, name)
    }

    /// Takes the place of [`is_patched`](Self::is_patched) once no open saga needs the old code.
    /// Remove this call, too, once the sagas from before it have ended.
    pub fn retire_patch(&self, name: &str) {
        self.tape.lock().patch(OperationKind::RetiredPatch, name);
    }

    /// Returns the id of the saga.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.start.id
    }

    /// Returns the time at which the saga has first reached this point. It never goes back.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        system_time(self.tape.lock().now)
    }
}

impl<T> SignalWait<'_, T> {
    /// Fails as [`Failed::TimedOut`] unless the signal is stored within `duration`.
    #[doc(alias = "timeout")]
    pub fn within(mut self, duration: Duration) -> Self {
        self.pending.adjust(|request| request.duration = Some(duration));
        self
    }
}

impl<T: Value> Future for SignalWait<'_, T> {
    type Output = Result<T, Failed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match ready!(self.pending.poll_unpin(cx)) {
            Answer::Signal(signal) => self.pending.decode("signal", &signal.value).map(Ok),
            _ => Poll::Ready(Err(Failed::TimedOut { signal: self.pending.name.to_string() })),
        }
    }
}

impl<S> fmt::Debug for Saga<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Saga").field("id", &self.start.id).finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for SignalWait<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SignalWait").field(&self.pending.name).finish()
    }
}

/// Returns `count` times 24 hours.
#[must_use]
pub const fn days(count: u64) -> Duration {
    Duration::from_secs(count.saturating_mul(24 * 60 * 60))
}
