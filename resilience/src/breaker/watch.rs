//! Calls that end without a result: they panic, or are dropped while the callee hangs.
//!
//! A caller may drop a call for reasons of its own. A dropped call therefore counts as a failure
//! only if it has waited for `Config::hung_after`, and no other call has succeeded meanwhile.

use std::future::poll_fn;
use std::pin::Pin;
use std::{mem, thread};

use quorate_core::Instant;

use super::{CircuitBreaker, Ticket};
use crate::Observer;
use crate::sync::{AtomicU64, Ordering};

/// The start of the wait for a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Watch {
    since: Instant,
    /// The value of `SuccessEpoch` at that time.
    epoch: u64,
}

/// Tells whether a call has succeeded since a watch began. The number is odd while a call is
/// watched, and the next success makes it even. Later successes therefore need no write.
#[derive(Debug)]
pub(super) struct SuccessEpoch(AtomicU64);

/// An admitted call. It reads the clock only if it has to wait.
pub(super) struct Call<'a, O: Observer, N: Copy + Fn() -> Instant> {
    breaker: &'a CircuitBreaker<O>,
    ticket: Ticket,
    now: N,
    watch: Option<Watch>,
    /// True between two polls. A panic at that time is not the callee's.
    is_suspended: bool,
}

impl SuccessEpoch {
    pub(super) fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    #[inline]
    pub(super) fn note_success(&self) {
        let current = self.0.load(Ordering::Relaxed);
        if current % 2 == 1 {
            self.end(current);
        }
    }

    #[cold]
    fn end(&self, epoch: u64) {
        // If this fails, another success has changed the number.
        _ = self.0.compare_exchange(epoch, epoch + 1, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Returns the current epoch, which the next success will end.
    fn begin_watch(&self) -> u64 {
        self.0.fetch_or(1, Ordering::Relaxed) | 1
    }

    fn has_ended(&self, epoch: u64) -> bool {
        self.0.load(Ordering::Relaxed) != epoch
    }
}

impl<O: Observer> CircuitBreaker<O> {
    pub(super) fn watch(&self, now: Instant) -> Watch {
        Watch { since: now, epoch: self.successes.begin_watch() }
    }

    /// Records the end of a call without a result.
    #[cold]
    pub(super) fn finish_dropped(
        &self,
        ticket: Ticket,
        watch: Option<Watch>,
        has_panicked: bool,
        now: impl Fn() -> Instant,
    ) {
        let has_hung = watch.is_some_and(|watch| {
            let has_succeeded = self.successes.has_ended(watch.epoch);
            !has_succeeded && now().saturating_duration_since(watch.since) >= self.rules.hung_after
        });

        // With `None`, the call counts neither as a failure nor as a success.
        let has_failed = if has_hung || has_panicked { Some(true) } else { None };
        self.finish(ticket, now, has_failed);
    }
}

impl<'a, O: Observer, N: Copy + Fn() -> Instant> Call<'a, O, N> {
    #[inline]
    pub(super) const fn new(breaker: &'a CircuitBreaker<O>, ticket: Ticket, now: N) -> Self {
        Self { breaker, ticket, now, watch: None, is_suspended: false }
    }

    /// Awaits `call`, and begins a watch when it first has to wait.
    #[inline]
    pub(super) fn wait_for<F: Future>(
        &mut self,
        mut call: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| {
            self.is_suspended = false;
            let polled = call.as_mut().poll(cx);
            self.is_suspended = polled.is_pending();
            if polled.is_pending() && self.watch.is_none() {
                self.watch = Some(self.breaker.watch((self.now)()));
            }
            polled
        })
    }

    /// Records the result.
    #[inline(always)]
    pub(super) fn end(self, failed: bool) {
        // Skip `Drop`, which would record the call again.
        let this = mem::ManuallyDrop::new(self);
        this.breaker.finish(this.ticket, this.now, Some(failed));
    }
}

impl<O: Observer, N: Copy + Fn() -> Instant> Drop for Call<'_, O, N> {
    #[inline]
    fn drop(&mut self) {
        let has_panicked = thread::panicking() && !self.is_suspended;
        self.breaker.finish_dropped(self.ticket, self.watch, has_panicked, self.now);
    }
}
