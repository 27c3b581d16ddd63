//! Permits for single calls, which report the results to the breaker.

use std::fmt;
use std::mem::ManuallyDrop;
use std::sync::Arc;

use quorate_core::Instant;

use super::CircuitBreaker;
use crate::Observer;

/// The generation in which a call began, and the time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    pub(super) generation: u64,
    pub(super) started: Instant,
}

/// Permission to make one call. Report the result with [`success`](Self::success) or
/// [`failure`](Self::failure). If the permit is dropped instead, for example because the caller
/// gave up, the call is not counted.
#[must_use = "a call is not counted if its permit is dropped"]
pub struct Permit<'a, O: Observer = ()> {
    breaker: &'a CircuitBreaker<O>,
    ticket: Ticket,
}

/// A [`Permit`] that owns its breaker, so that it can be moved to another thread or task.
#[must_use = "a call is not counted if its permit is dropped"]
pub struct OwnedPermit<O: Observer = ()> {
    pub(super) breaker: Arc<CircuitBreaker<O>>,
    pub(super) ticket: Option<Ticket>,
}

impl<'a, O: Observer> Permit<'a, O> {
    pub(super) const fn new(breaker: &'a CircuitBreaker<O>, ticket: Ticket) -> Self {
        Self { breaker, ticket }
    }

    /// Reports at `now` that the callee answered. An error that the caller caused, such as an
    /// invalid request, is a success too.
    #[inline]
    pub fn success(self, now: Instant) {
        self.end(|| now, false);
    }

    /// Reports at `now` that the callee did not answer in time, or could not serve the call.
    #[inline]
    pub fn failure(self, now: Instant) {
        self.end(|| now, true);
    }

    #[inline]
    fn end(self, now: impl FnOnce() -> Instant, failed: bool) {
        let this = ManuallyDrop::new(self);
        this.breaker.finish(this.ticket, now, Some(failed));
    }
}

impl<O: Observer> OwnedPermit<O> {
    pub(super) const fn new(breaker: Arc<CircuitBreaker<O>>, ticket: Ticket) -> Self {
        Self { breaker, ticket: Some(ticket) }
    }

    /// Reports that the callee answered: see [`Permit::success`].
    pub fn success(mut self, now: Instant) {
        self.end(now, Some(false));
    }

    /// Reports that the callee failed: see [`Permit::failure`].
    pub fn failure(mut self, now: Instant) {
        self.end(now, Some(true));
    }

    pub(super) fn end(&mut self, now: Instant, failed: Option<bool>) {
        if let Some(ticket) = self.ticket.take() {
            self.breaker.finish(ticket, || now, failed);
        }
    }
}

impl<O: Observer> Drop for Permit<'_, O> {
    fn drop(&mut self) {
        // The time is unknown here, but a call without a result does not need it.
        self.breaker.finish(self.ticket, Instant::default, None);
    }
}

impl<O: Observer> Drop for OwnedPermit<O> {
    fn drop(&mut self) {
        self.end(Instant::default(), None);
    }
}

impl<O: Observer> fmt::Debug for Permit<'_, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}

impl<O: Observer> fmt::Debug for OwnedPermit<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnedPermit").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}
