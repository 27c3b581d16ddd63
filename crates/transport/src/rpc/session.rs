//! The task of one connection of a server. The documentation of `Server` has the diagram.
//!
//! All frames of one read are decoded before the first request starts. After a pause of the server,
//! a request may have waited in the socket beyond its deadline, and only its cancel shows that.
//!
//! While the socket does not take the answers, the session starts nothing. Requests that run
//! already may have large responses too, so `Running` stops polling them while many bytes wait.
//!
//! Such a session still reads, because only the pings of the client tell a slow link from a broken
//! one. At first it reads a little. But the pings come after all requests that the client may send,
//! so it reads all of these once the socket has taken nothing for a ping interval.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, FutureExt as _, TryFutureExt as _, select};
use futures::stream::{FuturesUnordered, StreamExt as _};
use quorate_core::{Instant, Runtime};

use super::config::max_body_bytes;
use super::error::{DRAINING, LATE, OVERLOADED};
use super::running::{Ending, Running};
use super::server::{Grace, SIDE, Shared, Ticket};
use super::{Context, Request};
use crate::alarm::{AT_ONCE, NEVER, take_turns};
use crate::frame::{Frame, FrameError, KIND_REQUEST};
use crate::socket::{self, End, Socket, report_begin};

/// Runs a connection until it ends, or until the server is closed.
pub(super) async fn run<R: Runtime>(
    runtime: R,
    server: Arc<Shared>,
    stream: R::Stream,
    from: SocketAddr,
    _ticket: Ticket,
) {
    let serve = async {
        let config = &server.config;
        let settings = config.settings(config.max_requests, config.max_request_bytes);
        let (mut socket, client) = socket::open(&runtime, stream, None, settings).await?;
        // A client always reads, so its pings do not excuse it if it takes no answers.
        socket.peer_may_pause = false;
        server.load.lock().stats.connections += 1;
        report_begin(SIDE, &from);
        let mut session = Session {
            runtime: &runtime,
            server: &server,
            socket,
            from,
            arrived: VecDeque::new(),
            cancelled: BTreeSet::new(),
            arrived_bytes: 0,
            running: Running::new(max_body_bytes(&client).min(config.max_body_bytes)),
            has_sent_goaway: false,
        };
        let end = take_turns(&runtime, |cx| session.turn(cx)).await;
        Err::<Infallible, _>(end)
    };
    // `closed` completes when the server is dropped, or when its grace period ends. The start of
    // that period also wakes this task, which then sends its goaway.
    let grace = |Grace { until, dropped }: Grace| {
        select(dropped, runtime.sleep_until(until).boxed()).map(Ok)
    };
    let closed = server.closing.clone().and_then(grace);
    // Each poll of `closed` locks the server. `FuturesUnordered` polls it only after a wake.
    let closed = FuturesUnordered::from_iter([closed]).into_future();
    match select(closed, pin!(serve)).await {
        // The server has stopped first.
        Either::Left(_) => server.count(&End::Stopped, from),
        // The connection has ended first.
        Either::Right((Err(end), _)) => server.count(&end, from),
    }
}

struct Session<'a, R: Runtime> {
    runtime: &'a R,
    server: &'a Shared,
    socket: Socket,
    from: SocketAddr,
    /// The requests that have not started yet.
    arrived: VecDeque<(u64, Request)>,
    /// The ids in the cancels of the last read that may concern `arrived`.
    cancelled: BTreeSet<u64>,
    /// The size of the bodies in `arrived`.
    arrived_bytes: usize,
    running: Running<'a>,
    has_sent_goaway: bool,
}

impl<R: Runtime> Session<'_, R> {
    /// Returns the time of the next turn.
    fn turn(&mut self, cx: &mut task::Context<'_>) -> Result<Instant, End> {
        let now = self.runtime.now();
        self.socket.check_peer(cx, now)?;
        let is_closing = self.server.closing.peek().is_some_and(Result::is_ok);
        let is_replaced = self.socket.is_retiring || self.socket.is_outdated;
        if !self.has_sent_goaway && (is_closing || is_replaced) {
            // The client closes the connection, because only it knows that no request is under way.
            Frame::Goaway { reason: DRAINING, epoch: 0, text: String::new() }
                .encode(&mut self.socket.out);
            self.has_sent_goaway = true;
        }
        // The client has the same deadline, so late requests get no answer.
        self.running.expire(now);
        if self.socket.is_idle(now) {
            self.arrived.shrink_to_fit();
            self.running.shrink_to_fit();
        }
        // The socket comes before the services. On tokio, a busy service uses up the budget of
        // this task, and the socket then waits until the next poll.
        self.socket.write(cx, now)?;
        let mut is_drained = false;
        if self.can_read(now) {
            let has_read = self.socket.read(cx, now)?;
            is_drained = !has_read;
        } else {
            // The client is not silent just because this session does not read.
            self.socket.reset_silence(now);
        }
        while let Some((frame, arrived_at)) = self.socket.take_frame()? {
            self.handle_frame(frame, arrived_at);
        }
        self.drop_cancelled();
        self.running.poll_woken(cx);
        if now >= self.drops_deferred_at() {
            self.running.fail_deferred();
        }
        self.answer_and_start()?;
        let has_new_room = self.socket.write(cx, now)?;
        if has_new_room || self.running.can_resume() {
            return Ok(AT_ONCE);
        }
        // One more read costs less than one more turn, and usually finds nothing.
        if !is_drained && self.can_read(now) {
            let has_read = self.socket.read(cx, self.runtime.now())?;
            if has_read {
                return Ok(AT_ONCE);
            }
        }
        Ok(self.deadline(now))
    }

    /// Returns the time of the next turn, if nothing wakes the task before.
    fn deadline(&self, now: Instant) -> Instant {
        let at = self.socket.deadline().min(self.running.deadline()).min(self.drops_deferred_at());
        let suspect_at = self.socket.suspect_at();
        if now < suspect_at { at.min(suspect_at) } else { at }
    }

    /// Returns when to drop the requests that wait for room for their responses. They may hold
    /// locks for which the requests of other clients wait.
    fn drops_deferred_at(&self) -> Instant {
        if self.running.has_deferred { self.socket.stuck_at() } else { NEVER }
    }

    /// Returns whether the session has room for further frames of the client.
    fn can_read(&self, now: Instant) -> bool {
        if self.arrived.is_empty() {
            return true;
        }

        let requests = self.arrived.len();
        let has_few = self.arrived_bytes + requests * FRAME_COST_BYTES < READ_AHEAD_BYTES;

        // A correct client stays within the limits of the hello, so its pings are always reached.
        let config = &self.server.config;
        let is_within_limits =
            requests <= config.max_requests && self.arrived_bytes <= config.max_request_bytes;
        let needs_sign_of_life = now >= self.socket.suspect_at();

        self.socket.is_blocked && (has_few || (needs_sign_of_life && is_within_limits))
    }

    fn handle_frame(&mut self, frame: Frame, arrived_at: Instant) {
        let mut push = |id, budget_ms: u32, body: Bytes, trace| {
            self.arrived_bytes += body.len();
            let until = match budget_ms {
                // In a frame, 0 means no limit.
                0 => None,
                _ => Some(arrived_at + Duration::from_millis(budget_ms.into())),
            };
            let context = Context { until, trace };
            let certificate = self.socket.certificate.clone();
            let names = Arc::clone(&self.socket.names);
            let request = Request { body, context, from: self.from, certificate, names };
            self.arrived.push_back((id, request));
        };
        match frame {
            Frame::Request { id, budget_ms, body } => push(id, budget_ms, body, None),
            Frame::TracedRequest { id, budget_ms, trace, body } => {
                push(id, budget_ms, body, Some(trace));
            }
            Frame::Batch(requests) => {
                for (id, budget_ms, body) in requests {
                    push(id, budget_ms, body, None);
                }
            }
            // The request is running: drop its future.
            Frame::Cancel { id } if self.running.has(id) => {
                self.running.end(id, Ending::Cancelled);
            }
            // The request may be waiting in `arrived`: `drop_cancelled` will remove it.
            Frame::Cancel { id } if !self.arrived.is_empty() => {
                self.cancelled.insert(id);
            }
            // Pings, and the cancels of requests that have ended.
            _ => {}
        }
    }

    /// Removes the cancelled requests from `arrived`. The client fills their places with others.
    fn drop_cancelled(&mut self) {
        if self.cancelled.is_empty() {
            return;
        }

        let waiting = self.arrived.len();
        self.arrived.retain(|(id, _)| !self.cancelled.contains(id));
        self.cancelled.clear();

        self.arrived_bytes = self.arrived.iter().map(|(_, request)| request.body.len()).sum();
        self.server.load.lock().stats.cancelled += (waiting - self.arrived.len()) as u64;
    }

    /// Encodes answers and starts requests, until there are none or the socket has no room.
    fn answer_and_start(&mut self) -> Result<(), FrameError> {
        while self.socket.has_room() {
            if let Some(answer) = self.running.pop_answer() {
                answer.encode(&mut self.socket.out);
            } else if let Some((id, request)) = self.arrived.pop_front() {
                self.arrived_bytes -= request.body.len();
                self.start(id, request)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Starts a request, or refuses it. An error ends the connection.
    fn start(&mut self, id: u64, request: Request) -> Result<(), FrameError> {
        // A correct client neither reuses the id of a running request nor exceeds the limit.
        if self.running.has(id) || request.body.len() > self.server.config.max_body_bytes {
            return Err(FrameError::Body { kind: KIND_REQUEST });
        }
        let is_late = request.context.until.is_some_and(|until| until <= self.runtime.now());
        if self.has_sent_goaway {
            // The request has crossed the goaway. The client sends it again on a new connection.
            self.refuse(id, DRAINING, 0);
        } else if is_late {
            self.refuse(id, LATE, 0);
        } else {
            let has_started = self.running.start(self.server, id, request);
            if !has_started {
                self.refuse(id, OVERLOADED, RETRY_AFTER_MS);
            }
        }
        Ok(())
    }

    /// Counts a request that will not start, and tells the client the reason.
    fn refuse(&mut self, id: u64, reason: u8, retry_after_ms: u32) {
        if reason == LATE {
            self.server.load.lock().stats.late += 1;
        } else {
            self.server.load.lock().stats.rejected += 1;
        }
        Frame::Failure { id, reason, retry_after_ms }.encode(&mut self.socket.out);
    }
}

/// The size of the requests that are read as soon as the socket takes no answers.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The memory that a waiting frame needs besides its body, with a reserve.
const FRAME_COST_BYTES: usize = 1 << 10;

/// The time for which an overloaded server asks its callers to wait.
const RETRY_AFTER_MS: u32 = 100;
