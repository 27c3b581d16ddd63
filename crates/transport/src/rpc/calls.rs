//! The calls of a client that have no outcome yet. This file performs no I/O.
//!
//! ```text
//! begin --> queue --> a window of a connection --> end
//!             ^          |
//!             +----------+ no byte was taken, or a closing server has refused it
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::channel::oneshot;
use quorate_core::Instant;

use super::{Cause, Config, Context, RequestError, Response, Stats};
use crate::WaitingList;
use crate::alarm::NEVER;
use crate::home::Home;

pub(super) type Outcome = Result<Response, RequestError>;

/// The state that the callers share with the task of their client.
///
/// # Invariants
///
/// - Each call is in the queue or in one window.
/// - A call without a place was not sent, or was refused. Between the writes of the task, a socket
///   has taken a byte of each call that has a place.
pub(super) struct Calls {
    /// All calls, by their ids.
    waiting: WaitingList<Call>,
    /// The calls that wait for a window, oldest first: the id for each `Call::number`.
    queue: BTreeMap<u64, u64>,
    /// The size of the bodies of all calls.
    bytes: usize,
    last_number: u64,
    /// The places of calls that ended without an answer. The task frees them.
    pub(super) abandoned: Vec<Place>,
    /// Calls whose callers are woken after the lock is released.
    pub(super) settled: Vec<(Call, Outcome)>,
    pub(super) stats: Stats,
    /// The runtime of the task, while there is one.
    pub(super) task_home: Option<Home>,
    /// Whether the last clone of the client was dropped.
    pub(super) is_closed: bool,
}

pub(super) struct Call {
    pub(super) body: Bytes,
    pub(super) context: Context,
    pub(super) caller: oneshot::Sender<Outcome>,
    /// `None` while the call is in the queue.
    pub(super) place: Option<Place>,
    /// Ascends in the order in which the calls began. `Calls::begin` sets it.
    pub(super) number: u64,
}

/// The place of a call in the window of a connection.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// The number of the window.
    pub(super) window: u64,
    /// The id in the frames of this connection.
    pub(super) request: u64,
}

impl Calls {
    pub(super) fn new(max_calls: usize) -> Self {
        Self {
            waiting: WaitingList::new(max_calls),
            queue: BTreeMap::new(),
            bytes: 0,
            last_number: 0,
            abandoned: Vec::new(),
            settled: Vec::new(),
            stats: Stats::default(),
            task_home: None,
            is_closed: false,
        }
    }

    /// Adds a call, and returns its id. Above a limit, settles the call and returns `None`.
    pub(super) fn begin(&mut self, config: &Config, now: Instant, mut call: Call) -> Option<u64> {
        self.last_number += 1;
        call.number = self.last_number;
        if let Err(cause) = self.check_limits(config, now, &call) {
            self.settle(call, Err(RequestError::NotSent(cause)));
            return None;
        }
        let bytes = call.body.len();
        let within = call.context.until.unwrap_or(NEVER).saturating_duration_since(now);
        let id = match self.waiting.insert(now, within, call) {
            Ok(id) => id,
            // The client has `max_calls` open calls.
            Err(call) => {
                self.settle(call, Err(RequestError::NotSent(Cause::Full)));
                return None;
            }
        };
        self.bytes += bytes;
        self.queue.insert(self.last_number, id);
        Some(id)
    }

    /// Removes a call whose future was dropped.
    pub(super) fn cancel(&mut self, id: u64) -> Option<Call> {
        let call = self.waiting.complete(id)?;
        self.release(&call);
        self.abandon(&call);
        self.stats.cancelled += 1;
        Some(call)
    }

    /// Returns the oldest call in the queue.
    pub(super) fn first(&mut self) -> Option<(u64, &mut Call)> {
        let id = *self.queue.values().next()?;
        Some((id, self.waiting.get_mut(id)?))
    }

    /// Removes the call that [`first`](Self::first) has returned from the queue.
    pub(super) fn pop_first(&mut self) {
        self.queue.pop_first();
    }

    /// Returns a call to the queue. Its request must not have run.
    pub(super) fn put_back(&mut self, id: u64) {
        let Some(call) = self.waiting.get_mut(id) else { return };
        call.place = None;
        self.queue.insert(call.number, id);
    }

    /// Gives a call its outcome. Its place must be free.
    pub(super) fn end(&mut self, id: u64, outcome: Outcome) {
        if let Some(call) = self.waiting.complete(id) {
            self.release(&call);
            self.settle(call, outcome);
        }
    }

    /// Ends all calls in the queue as not sent.
    pub(super) fn refuse_queue(&mut self, cause: &Cause) {
        while let Some((_, id)) = self.queue.pop_first() {
            self.end(id, Err(RequestError::NotSent(cause.clone())));
        }
    }

    /// Ends the calls whose deadline is `until` or earlier. Returns the next deadline.
    pub(super) fn expire(&mut self, until: Instant, cause: &Cause) -> Instant {
        let expired: Vec<_> = self.waiting.expire(until).collect();
        for (_, call) in expired {
            self.give_up(call, cause.clone());
        }
        self.waiting.poll_timeout().unwrap_or(NEVER)
    }

    /// Ends a call whose caller has seen its deadline pass, unless it has ended already.
    pub(super) fn time_out(&mut self, id: u64) {
        if let Some(call) = self.waiting.complete(id) {
            self.give_up(call, Cause::Deadline);
        }
    }

    pub(super) const fn stats(&self) -> Stats {
        Stats { open: self.waiting.len() as u64, ..self.stats }
    }

    /// Checks that `call` has time left, and that its body fits.
    fn check_limits(&self, config: &Config, now: Instant, call: &Call) -> Result<(), Cause> {
        let bytes = call.body.len();
        let max = config.max_body_bytes.min(config.max_call_bytes);
        if bytes > max {
            return Err(Cause::TooLarge { bytes, max });
        }
        if call.context.until.unwrap_or(NEVER) <= now {
            return Err(Cause::Deadline);
        }
        if bytes > config.max_call_bytes - self.bytes {
            return Err(Cause::Full);
        }
        Ok(())
    }

    /// Settles a call that has left the waiting list without an answer.
    fn give_up(&mut self, call: Call, cause: Cause) {
        self.release(&call);
        self.abandon(&call);
        let error = match call.place {
            // A socket has taken a byte of the request, so the server may run it.
            Some(_) => RequestError::Unknown(cause),
            None => RequestError::NotSent(cause),
        };
        self.settle(call, Err(error));
    }

    /// Leaves the place of a call to the task, which frees it and sends a cancel.
    fn abandon(&mut self, call: &Call) {
        if let Some(place) = call.place {
            self.abandoned.push(place);
        }
    }

    /// Frees the bytes of a call that has left the waiting list, and removes it from the queue.
    fn release(&mut self, call: &Call) {
        self.bytes -= call.body.len();
        self.queue.remove(&call.number);
    }

    /// Counts an outcome, and keeps it for the caller until the lock is released.
    fn settle(&mut self, call: Call, outcome: Outcome) {
        match outcome {
            Ok(_) => self.stats.responses += 1,
            Err(RequestError::NotSent(_)) => self.stats.not_sent += 1,
            Err(RequestError::Rejected { .. }) => self.stats.rejected += 1,
            Err(RequestError::Unknown(_)) => self.stats.unknown += 1,
        }
        self.settled.push((call, outcome));
    }
}
