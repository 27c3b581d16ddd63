//! The running requests of one connection: their futures, deadlines and answers.
//!
//! ```text
//! start --> first poll --> running --woken--> poll --> answer
//!                             +-- deadline, cancel, end of the connection --> dropped
//! ```
//!
//! A future is dropped at the moment at which its request ends, so the next request never runs
//! while a cancelled one still holds a lock or memory.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::future::{BoxFuture, FutureExt as _};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::Instant;

use super::error::FAILED;
use super::server::Shared;
use super::{Request, Response, Stats};
use crate::WaitingList;
use crate::frame::Frame;

pub(super) struct Running<'a> {
    server: &'a Shared,
    requests: BTreeMap<u64, Run>,
    /// The ids of the requests that have a deadline.
    deadlines: WaitingList<u64>,
    woken: Arc<Woken>,
    /// Responses and failures, in the order in which they are to be sent.
    pub(super) answers: VecDeque<Frame>,
    max_response_bytes: usize,
}

struct Run {
    future: BoxFuture<'static, Response>,
    signal: Arc<Signal>,
    waker: Waker,
    bytes: usize,
    deadline: Option<u64>,
}

/// The ids of the requests to poll.
struct Woken {
    ids: Mutex<Vec<u64>>,
    task: Arc<AtomicWaker>,
}

/// The waker of one request.
struct Signal {
    id: u64,
    /// Keeps an id from being listed twice.
    is_listed: AtomicBool,
    woken: Arc<Woken>,
}

/// Selects the counter for the way in which a request has ended.
type Counter = fn(&mut Stats) -> &mut u64;

impl<'a> Running<'a> {
    pub(super) fn new(
        server: &'a Shared,
        task: Arc<AtomicWaker>,
        max_response_bytes: usize,
    ) -> Self {
        Self {
            server,
            requests: BTreeMap::new(),
            deadlines: WaitingList::new(usize::MAX),
            woken: Arc::new(Woken { ids: Mutex::default(), task }),
            answers: VecDeque::new(),
            max_response_bytes,
        }
    }

    /// Starts the service. Returns `false` if the server is at its limits.
    pub(super) fn start(&mut self, now: Instant, id: u64, request: Request) -> bool {
        let bytes = request.body.len();
        if !self.reserve(bytes) {
            return false;
        }
        let until = request.context.until;
        let Ok(future) = catch_unwind(AssertUnwindSafe(|| (self.server.service)(request))) else {
            self.answer(id, bytes, None);
            return true;
        };
        let woken = Arc::clone(&self.woken);
        let signal = Arc::new(Signal { id, is_listed: AtomicBool::new(false), woken });
        let waker = Waker::from(Arc::clone(&signal));
        let mut run = Run { future, signal, waker, bytes, deadline: None };
        if let Poll::Ready(response) = run.poll() {
            run.drop_future();
            self.answer(id, bytes, response);
        } else {
            let within = until.map(|until| until.saturating_duration_since(now));
            run.deadline = within.and_then(|within| self.deadlines.insert(now, within, id).ok());
            self.requests.insert(id, run);
        }
        true
    }

    /// Drops the requests whose deadline has passed. Their clients have the same deadline, so they
    /// get no answer.
    pub(super) fn expire(&mut self, now: Instant) {
        let expired: Vec<_> = self.deadlines.expire(now).collect();
        expired.into_iter().for_each(|(_, id)| self.abort(id, |stats| &mut stats.late));
    }

    pub(super) fn cancel(&mut self, id: u64) {
        self.abort(id, |stats| &mut stats.cancelled);
    }

    /// Polls each request that was woken, once.
    pub(super) fn poll_woken(&mut self) {
        let ids = std::mem::take(&mut *self.woken.ids.lock());
        for id in ids {
            if let Some(Poll::Ready(response)) = self.requests.get_mut(&id).map(Run::poll)
                && let Some(bytes) = self.remove(id)
            {
                self.answer(id, bytes, response);
            }
        }
    }

    /// Frees the memory of a burst, if it has ended.
    pub(super) fn shrink(&mut self) {
        if self.requests.is_empty() {
            self.answers.shrink_to_fit();
            self.deadlines = WaitingList::new(usize::MAX);
        }
    }

    pub(super) fn has(&self, id: u64) -> bool {
        self.requests.contains_key(&id)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.poll_timeout()
    }

    fn answer(&mut self, id: u64, bytes: usize, response: Option<Response>) {
        match response.filter(|response| response.body.len() <= self.max_response_bytes) {
            Some(Response { status, body }) => {
                self.release(bytes, |stats| &mut stats.responses);
                self.answers.push_back(Frame::Response { id, status, body });
            }
            None => {
                self.release(bytes, |stats| &mut stats.unknown);
                self.answers.push_back(Frame::Failure { id, reason: FAILED, retry_after_ms: 0 });
            }
        }
    }

    fn abort(&mut self, id: u64, counter: Counter) {
        if let Some(bytes) = self.remove(id) {
            self.release(bytes, counter);
        }
    }

    /// Drops the future of a request, and returns the size of its body.
    fn remove(&mut self, id: u64) -> Option<usize> {
        let run = self.requests.remove(&id)?;
        let bytes = run.bytes;
        if let Some(deadline) = run.deadline {
            self.deadlines.complete(deadline);
        }
        run.drop_future();
        Some(bytes)
    }

    fn reserve(&self, bytes: usize) -> bool {
        let config = &self.server.config;
        let mut load = self.server.load.lock();
        let has_room = load.stats.open < config.max_requests as u64
            && bytes <= config.max_request_bytes - load.bytes;
        if has_room {
            load.stats.open += 1;
            load.bytes += bytes;
        }
        has_room
    }

    fn release(&self, bytes: usize, counter: Counter) {
        let mut load = self.server.load.lock();
        load.stats.open -= 1;
        load.bytes -= bytes;
        *counter(&mut load.stats) += 1;
    }
}

impl Run {
    /// Returns `Ready(None)` if the service has panicked.
    fn poll(&mut self) -> Poll<Option<Response>> {
        // The flag is cleared before the poll, so that no wake-up is lost.
        self.signal.is_listed.swap(false, Ordering::AcqRel);
        let poll = || self.future.poll_unpin(&mut Context::from_waker(&self.waker));
        catch_unwind(AssertUnwindSafe(poll)).map_or(Poll::Ready(None), |polled| polled.map(Some))
    }

    /// A panic in a destructor of the service must not end the other requests.
    fn drop_future(self) {
        _ = catch_unwind(AssertUnwindSafe(|| drop(self.future)));
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_listed.swap(true, Ordering::AcqRel) {
            self.woken.ids.lock().push(self.id);
            self.woken.task.wake();
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        while let Some((id, _)) = self.requests.first_key_value() {
            self.abort(*id, |stats| &mut stats.unknown);
        }
    }
}
