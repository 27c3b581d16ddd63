//! The running requests of one connection: their futures, deadlines and answers.
//!
//! ```text
//! start --> first poll --> running --woken--> poll --> answer
//!                             +-- deadline, cancel, end of the connection --> dropped
//! ```
//!
//! A future is dropped at the moment at which its request ends, so the next request never runs
//! while a cancelled one still holds a lock or memory.
//!
//! The size of a response is unknown until its future is ready. While the answers are above their
//! limit, woken requests are therefore deferred: they are not polled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::future::{BoxFuture, FutureExt as _, pending};
use futures::task::{ArcWake, AtomicWaker, waker};
use parking_lot::Mutex;
use quorate_core::Instant;

use super::error::FAILED;
use super::server::Shared;
use super::{Request, Response};
use crate::alarm::NEVER;
use crate::frame::Frame;

#[derive(Default)]
pub(super) struct Running<'a> {
    requests: BTreeMap<u64, Started<'a>>,
    /// The deadline and the id of each request. `Deadlines` would cost a second map for each call.
    deadlines: BTreeSet<(Instant, u64)>,
    woken: Arc<Woken>,
    /// Responses and failures, in the order in which they are to be sent.
    answers: VecDeque<Frame>,
    /// The size of the bodies in `answers`.
    answer_bytes: usize,
    /// Whether `woken` has requests that were not polled because of `answer_bytes`.
    pub(super) has_deferred: bool,
    max_response_bytes: usize,
    /// The greatest value of `Started::turn`.
    last_turn: u64,
}

/// The task of a connection, and the ids of the requests that it has to poll.
#[derive(Default)]
struct Woken {
    task: AtomicWaker,
    ids: Mutex<BTreeSet<u64>>,
}

/// A request with a place in the server. Dropping it frees the place.
struct Started<'a> {
    server: &'a Shared,
    future: BoxFuture<'static, Response>,
    waker: Waker,
    bytes: usize,
    until: Instant,
    /// The place in the line for being polled first. Lower numbers have waited longer.
    turn: u64,
    /// The way in which the request is counted when it is dropped.
    ending: Ending,
}

/// The waker of one request.
struct RequestWaker {
    id: u64,
    woken: Arc<Woken>,
}

/// The way in which a request has ended.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    /// The service has returned a response.
    Responded,
    /// The deadline has passed.
    Late,
    /// The client has sent a cancel.
    Cancelled,
    /// The service has failed, or the connection has ended.
    Unknown,
}

impl<'a> Running<'a> {
    pub(super) fn new(max_response_bytes: usize) -> Self {
        Self { max_response_bytes, ..Self::default() }
    }

    /// Starts the service. Returns `false` if the server is at its limits.
    pub(super) fn start(&mut self, server: &'a Shared, id: u64, request: Request) -> bool {
        let bytes = request.body.len();
        let mut load = server.load.lock();
        let is_full = load.stats.open >= server.config.max_requests as u64;
        if is_full || bytes > server.config.max_request_bytes - load.bytes {
            return false;
        }
        load.stats.open += 1;
        load.bytes += bytes;
        drop(load);
        let until = request.context.until.unwrap_or(NEVER);
        // A panic of the service before it returns a future counts as one in the first poll.
        let future = catch_unwind(AssertUnwindSafe(|| (server.service)(request)));
        let future = future.unwrap_or_else(|panic| async { resume_unwind(panic) }.boxed());
        let waker = waker(Arc::new(RequestWaker { id, woken: Arc::clone(&self.woken) }));
        self.last_turn += 1;
        let turn = self.last_turn;
        let ending = Ending::Unknown;
        let mut run = Started { server, future, waker, bytes, until, turn, ending };
        // A request that ends in its first poll never enters the maps.
        if let Some(answer) = run.poll(id, self.max_response_bytes) {
            self.push_answer(answer);
        } else {
            self.deadlines.insert((until, id));
            self.requests.insert(id, run);
        }
        true
    }

    /// Drops the requests whose deadline has passed, without an answer.
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&(until, id)) = self.deadlines.first()
            && until <= now
        {
            self.end(id, Ending::Late);
        }
    }

    /// Drops a request, and counts it.
    pub(super) fn end(&mut self, id: u64, ending: Ending) {
        let Some(mut run) = self.requests.remove(&id) else { return };
        self.deadlines.remove(&(run.until, id));
        run.ending = ending;
    }

    /// Polls each request that was woken, once, for as long as the answers have room.
    ///
    /// The requests take turns at being the first. On tokio, they share the budget of one task, and
    /// once a busy request has used it up, the timers and channels of all others return `Pending`.
    pub(super) fn poll_woken(&mut self, cx: &Context<'_>) {
        self.woken.task.register(cx.waker());
        if !self.has_room() {
            self.has_deferred = !self.woken.ids.lock().is_empty();
            return;
        }
        self.has_deferred = false;
        let ids = std::mem::take(&mut *self.woken.ids.lock());
        if ids.is_empty() {
            return;
        }
        // The request that has waited longest is polled first, and then goes to the back.
        let turns = ids.iter().filter_map(|id| Some((self.requests.get(id)?.turn, *id)));
        let Some((_, first)) = turns.min() else { return };
        self.poll(first);
        if let Some(run) = self.requests.get_mut(&first) {
            self.last_turn += 1;
            run.turn = self.last_turn;
        }
        for id in ids.into_iter().filter(|id| *id != first) {
            if self.has_room() {
                self.poll(id);
            } else {
                self.woken.ids.lock().insert(id);
                self.has_deferred = true;
            }
        }
    }

    fn poll(&mut self, id: u64) {
        let Some(run) = self.requests.get_mut(&id) else { return };
        let Some(answer) = run.poll(id, self.max_response_bytes) else { return };
        let ending = run.ending;
        self.end(id, ending);
        self.push_answer(answer);
    }

    fn push_answer(&mut self, answer: Frame) {
        self.answer_bytes += body_bytes(&answer);
        self.answers.push_back(answer);
    }

    /// Removes the oldest answer.
    pub(super) fn pop_answer(&mut self) -> Option<Frame> {
        let answer = self.answers.pop_front()?;
        self.answer_bytes -= body_bytes(&answer);
        Some(answer)
    }

    /// Drops the deferred requests, and answers each with a failure.
    pub(super) fn fail_deferred(&mut self) {
        self.has_deferred = false;
        let ids = std::mem::take(&mut *self.woken.ids.lock());
        for id in ids {
            if self.has(id) {
                self.end(id, Ending::Unknown);
                self.push_answer(Frame::Failure { id, reason: FAILED, retry_after_ms: 0 });
            }
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.answers.shrink_to_fit();
    }

    /// Returns whether there are deferred requests, and room for their answers.
    pub(super) const fn can_resume(&self) -> bool {
        self.has_deferred && self.has_room()
    }

    const fn has_room(&self) -> bool {
        self.answer_bytes < ANSWER_BYTES_MAX
    }

    pub(super) fn has(&self, id: u64) -> bool {
        self.requests.contains_key(&id)
    }

    /// Returns the earliest deadline, which may be [`NEVER`].
    pub(super) fn deadline(&self) -> Instant {
        self.deadlines.first().map_or(NEVER, |(at, _)| *at)
    }
}

fn body_bytes(answer: &Frame) -> usize {
    match answer {
        Frame::Response { body, .. } => body.len(),
        _ => 0,
    }
}

impl Started<'_> {
    /// Polls the service. Returns the answer to the request `id` once the service has ended.
    fn poll(&mut self, id: u64, max_response_bytes: usize) -> Option<Frame> {
        let poll = || self.future.poll_unpin(&mut Context::from_waker(&self.waker));
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Poll::Pending) => None,
            Ok(Poll::Ready(Response { status, body })) if body.len() <= max_response_bytes => {
                self.ending = Ending::Responded;
                Some(Frame::Response { id, status, body })
            }
            // The service has panicked, or its response is too long.
            _ => Some(Frame::Failure { id, reason: FAILED, retry_after_ms: 0 }),
        }
    }
}

impl ArcWake for RequestWaker {
    fn wake_by_ref(request: &Arc<Self>) {
        request.woken.ids.lock().insert(request.id);
        request.woken.task.wake();
    }
}

impl Drop for Started<'_> {
    /// Drops the future, and then frees its place in the server.
    fn drop(&mut self) {
        // A panic in a destructor of the service must not end the other requests.
        _ = catch_unwind(AssertUnwindSafe(|| self.future = pending().boxed()));
        let mut load = self.server.load.lock();
        load.stats.open -= 1;
        load.bytes -= self.bytes;
        match self.ending {
            Ending::Responded => load.stats.responses += 1,
            Ending::Late => load.stats.late += 1,
            Ending::Cancelled => load.stats.cancelled += 1,
            Ending::Unknown => load.stats.unknown += 1,
        }
    }
}

/// The size of the unsent responses of a connection at which its requests are deferred.
const ANSWER_BYTES_MAX: usize = 8 << 20;
