//! The running requests of one connection: their futures, deadlines and answers.
//!
//! ```text
//! start --> first poll --> running --woken--> poll --> answer
//!                             +-- deadline, cancel, end of the connection --> dropped
//! ```
//!
//! A future is dropped at the moment at which its request ends, so the next request never runs
//! while a cancelled one still holds a lock or memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::future::{BoxFuture, FutureExt as _};
use futures::task::{ArcWake, AtomicWaker, waker};
use parking_lot::Mutex;
use quorate_core::Instant;

use super::error::FAILED;
use super::server::Shared;
use super::{Request, Response, Stats};
use crate::alarm::NEVER;
use crate::frame::Frame;

pub(super) struct Running<'a> {
    server: &'a Shared,
    requests: BTreeMap<u64, Run>,
    /// The deadline and the id of each request.
    deadlines: BTreeSet<(Instant, u64)>,
    woken: &'a Arc<Woken>,
    /// Responses and failures, in the order in which they are to be sent.
    pub(super) answers: VecDeque<Frame>,
    max_response_bytes: usize,
}

/// The task of a connection, and the ids of the requests that it has to poll.
#[derive(Default)]
pub(super) struct Woken {
    pub(super) task: AtomicWaker,
    ids: Mutex<BTreeSet<u64>>,
}

struct Run {
    future: BoxFuture<'static, Response>,
    waker: Waker,
    bytes: usize,
    until: Instant,
}

/// The waker of one request.
struct Signal {
    id: u64,
    woken: Arc<Woken>,
}

/// Selects the counter for the way in which a request has ended.
type Counter = fn(&mut Stats) -> &mut u64;

impl<'a> Running<'a> {
    pub(super) fn new(
        server: &'a Shared,
        woken: &'a Arc<Woken>,
        max_response_bytes: usize,
    ) -> Self {
        Self {
            server,
            requests: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            woken,
            answers: VecDeque::new(),
            max_response_bytes,
        }
    }

    /// Starts the service. Returns `false` if the server is at its limits.
    pub(super) fn start(&mut self, id: u64, request: Request) -> bool {
        let bytes = request.body.len();
        if !self.reserve(bytes) {
            return false;
        }
        let until = request.context.until.unwrap_or(NEVER);
        // A panic of the service before it returns a future counts as one in the first poll.
        let future = catch_unwind(AssertUnwindSafe(|| (self.server.service)(request)));
        let future = future.unwrap_or_else(|panic| async { resume_unwind(panic) }.boxed());
        let waker = waker(Arc::new(Signal { id, woken: Arc::clone(self.woken) }));
        let mut run = Run { future, waker, bytes, until };
        if let Poll::Ready(response) = run.poll() {
            self.answer(id, run, response);
        } else {
            self.deadlines.insert((until, id));
            self.requests.insert(id, run);
        }
        true
    }

    /// Drops the requests whose deadline is `until` or earlier, without an answer.
    pub(super) fn expire(&mut self, until: Instant, counter: Counter) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= until) {
            self.abort(id, counter);
        }
    }

    /// Drops a request without an answer.
    pub(super) fn abort(&mut self, id: u64, counter: Counter) {
        if let Some(run) = self.remove(id) {
            self.release(run, counter);
        }
    }

    /// Polls each request that was woken, once.
    pub(super) fn poll_woken(&mut self) {
        let ids = std::mem::take(&mut *self.woken.ids.lock());
        for id in ids {
            if let Some(Poll::Ready(response)) = self.requests.get_mut(&id).map(Run::poll)
                && let Some(run) = self.remove(id)
            {
                self.answer(id, run, response);
            }
        }
    }

    pub(super) fn has(&self, id: u64) -> bool {
        self.requests.contains_key(&id)
    }

    /// Returns the earliest deadline, which may be [`NEVER`].
    pub(super) fn deadline(&self) -> Instant {
        self.deadlines.first().map_or(NEVER, |(at, _)| *at)
    }

    fn answer(&mut self, id: u64, run: Run, response: Option<Response>) {
        match response.filter(|response| response.body.len() <= self.max_response_bytes) {
            Some(Response { status, body }) => {
                self.release(run, |stats| &mut stats.responses);
                self.answers.push_back(Frame::Response { id, status, body });
            }
            None => {
                self.release(run, |stats| &mut stats.unknown);
                self.answers.push_back(Frame::Failure { id, reason: FAILED, retry_after_ms: 0 });
            }
        }
    }

    fn remove(&mut self, id: u64) -> Option<Run> {
        let run = self.requests.remove(&id)?;
        self.deadlines.remove(&(run.until, id));
        Some(run)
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

    /// Drops the future of a request, and then frees its place in the server.
    fn release(&self, run: Run, counter: Counter) {
        let Run { future, bytes, .. } = run;
        // A panic in a destructor of the service must not end the other requests.
        _ = catch_unwind(AssertUnwindSafe(|| drop(future)));
        let mut load = self.server.load.lock();
        load.stats.open -= 1;
        load.bytes -= bytes;
        *counter(&mut load.stats) += 1;
    }
}

impl Run {
    /// Returns `Ready(None)` if the service has panicked.
    fn poll(&mut self) -> Poll<Option<Response>> {
        let poll = || self.future.poll_unpin(&mut Context::from_waker(&self.waker));
        catch_unwind(AssertUnwindSafe(poll)).map_or(Poll::Ready(None), |polled| polled.map(Some))
    }
}

impl ArcWake for Signal {
    fn wake_by_ref(signal: &Arc<Self>) {
        signal.woken.ids.lock().insert(signal.id);
        signal.woken.task.wake();
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.expire(NEVER, |stats| &mut stats.unknown);
    }
}
