//! The permit of a call through a layer.

use std::fmt;
use std::sync::Arc;

use quorate_core::Timer;

use super::watch::Watch;
use super::{CircuitBreaker, OwnedPermit};
use crate::{Observer, Rejected};

/// An [`OwnedPermit`] with its timer. Once its call has begun, dropping it counts as a failure if
/// the call has panicked or [hung](super::Config::hung_after).
pub struct WatchedPermit<T: Timer, O: Observer = ()> {
    permit: OwnedPermit<O>,
    timer: T,
    /// `None` while the callee owes no answer.
    watch: Option<Watch>,
    /// True between two polls of the call. A panic at that time is not the callee's.
    is_suspended: bool,
}

impl<T: Timer, O: Observer> WatchedPermit<T, O> {
    pub(crate) fn acquire(breaker: &Arc<CircuitBreaker<O>>, timer: T) -> Result<Self, Rejected> {
        let permit = breaker.acquire_owned(timer.now())?;
        Ok(Self { permit, timer, watch: None, is_suspended: false })
    }

    /// Measures the call from now on, and not from when the permit was acquired. If the state has
    /// changed since, this acquires a new permit.
    pub(crate) fn renew(mut self) -> Result<Self, Rejected> {
        let now = self.timer.now();
        let generation = self.permit.breaker.word().generation();
        match &mut self.permit.ticket {
            Some(ticket) if ticket.generation == generation => ticket.started = now,
            _ => self.permit = self.permit.breaker.acquire_owned(now)?,
        }
        Ok(self)
    }

    /// Notes that the callee has got the call.
    pub(crate) fn begin(mut self) -> Self {
        self.watch = Some(self.permit.breaker.watch(self.timer.now()));
        self
    }

    pub(crate) const fn set_suspended(&mut self, is_suspended: bool) {
        self.is_suspended = is_suspended;
    }

    /// Records whether the call has failed. `None` means that it says nothing about the callee.
    pub(crate) fn end(mut self, failed: Option<bool>) {
        self.permit.end(self.timer.now(), failed);
    }

    /// Notes that the callee has begun to answer, so that the call does not hang.
    #[cfg(feature = "http")]
    pub(crate) const fn note_answer(&mut self) {
        self.watch = None;
    }

    /// Reports the success of a probe whose call goes on, and returns a permit for the rest of the
    /// call if that closes the breaker. A permit that is no probe is returned unchanged.
    #[cfg(feature = "http")]
    pub(crate) fn pass_probe(mut self) -> Option<Self> {
        use super::Stage;

        let word = self.permit.breaker.word();
        if word.stage() != Stage::HalfOpen || word.generation() != self.permit.ticket?.generation {
            return Some(self);
        }

        let now = self.timer.now();
        self.permit.end(now, Some(false));
        if self.permit.breaker.word().stage() != Stage::Closed {
            return None;
        }
        self.permit = self.permit.breaker.acquire_owned(now).ok()?;
        Some(self)
    }
}

impl<T: Timer, O: Observer> Drop for WatchedPermit<T, O> {
    fn drop(&mut self) {
        if self.watch.is_some()
            && let Some(ticket) = self.permit.ticket.take()
        {
            let has_panicked = std::thread::panicking() && !self.is_suspended;
            self.permit
                .breaker
                .finish_dropped(ticket, self.watch, has_panicked, || self.timer.now());
        }
    }
}

impl<T: Timer, O: Observer> fmt::Debug for WatchedPermit<T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchedPermit").field("permit", &self.permit).finish_non_exhaustive()
    }
}
