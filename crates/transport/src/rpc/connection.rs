//! The task of a client, between its calls and its sockets. The documentation of `Client` has the
//! diagram of its states.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::Context;

use futures::{FutureExt as _, select_biased};
use quorate_core::{Instant, Runtime};

use super::Cause;
use super::client::Shared;
use super::window::Window;
use crate::alarm::{AT_ONCE, NEVER, take_turns};
use crate::backoff::Backoff;
use crate::frame::Greeting;
use crate::socket::{Dial, End, Opened, Socket, report_begin};

/// Dropping the task, as a runtime does when it ends, gives all calls an outcome.
pub(super) struct Task<R: Runtime> {
    runtime: R,
    shared: Arc<Shared>,
    /// Earlier connections, which wait for their last answers.
    closing: Vec<Connection>,
}

/// A connection to the server, with its open requests.
struct Connection {
    shared: Arc<Shared>,
    socket: Socket,
    window: Window,
    has_ended: bool,
}

/// The last clone of the client was dropped, so its task ends.
struct ClientDropped;

/// The result of one turn in a state of the task.
enum Step<T> {
    /// The task stays in the state. Its next turn is at this time, or when it is woken.
    WaitUntil(Instant),
    /// The task leaves the state.
    Done(T),
}

impl<R: Runtime> Task<R> {
    pub(super) fn spawn(runtime: &R, shared: Arc<Shared>) {
        let task = Self { runtime: runtime.clone(), shared, closing: Vec::new() };
        runtime.spawn(task.run().map(drop));
    }

    /// Makes one connection after the other, until the client is dropped.
    async fn run(mut self) -> Result<Infallible, ClientDropped> {
        let runtime = self.runtime.clone();
        let shared = Arc::clone(&self.shared);
        let Shared { address, config, .. } = &*shared;
        // Clients that have lost the same server must not dial it in step.
        let seed = runtime.now().as_nanos() ^ u64::from(crc32fast::hash(address.0.as_bytes()));
        let mut backoff = Backoff::new(config.min_backoff, config.max_backoff, seed);
        loop {
            self.wait_for_call().await?;

            // During the attempt, calls still expire, and closing connections are still served.
            let mut attempt = connect(&runtime, &shared).boxed().fuse();
            let opened = select_biased! {
                opened = attempt => opened,
                _ = self.repeat::<()>(|_, _| Step::WaitUntil(NEVER)).fuse() => {
                    return Err(ClientDropped);
                }
            };

            let mut next_attempt_at = runtime.now() + backoff.next_wait();
            let failure = match opened {
                // The connection takes calls until it fails, or its server sends a goaway.
                Ok((socket, server)) => {
                    let mut connection = Connection::new(&shared, socket, &server);
                    let end = self.repeat(|cx, now| connection.turn_while_open(cx, now)).await?;
                    // Only a response resets the backoff, not a hello: a server may crash at each
                    // request.
                    if connection.window.has_response {
                        backoff.reset();
                        next_attempt_at = AT_ONCE;
                    }
                    self.retire(connection, end, next_attempt_at)
                }
                // The server is unreachable, so the waiting calls end as not sent.
                Err(end) => {
                    let cause = Cause::Unreachable(Arc::new(end.into()));
                    shared.with(|calls| calls.refuse_queue(&cause));
                    Some(cause)
                }
            };
            self.back_off(next_attempt_at, failure).await?;
        }
    }

    /// Waits until the queue has a call. An idle client does not connect.
    async fn wait_for_call(&mut self) -> Result<(), ClientDropped> {
        let shared = Arc::clone(&self.shared);
        let waiting = self.repeat(|_, _| {
            let has_call = shared.with(|calls| calls.first().is_some());
            if has_call { Step::Done(()) } else { Step::WaitUntil(NEVER) }
        });
        waiting.await
    }

    /// Takes a connection out of use. Returns the cause with which calls end until the next
    /// attempt, or `None` after a goaway: calls then wait for the next connection.
    fn retire(
        &mut self,
        connection: Connection,
        end: End,
        next_attempt_at: Instant,
    ) -> Option<Cause> {
        let failure = if connection.window.is_closing {
            None
        } else {
            // The waiting calls stay only if the next attempt is due at once.
            if self.runtime.now() < next_attempt_at {
                self.shared.with(|calls| calls.refuse_queue(&Cause::Disconnected));
            }
            Some(Cause::Unreachable(Arc::new(end.into())))
        };
        if !connection.has_ended {
            self.closing.push(connection);
        }
        failure
    }

    /// Waits for the time of the next attempt. With a `failure`, new calls end at once meanwhile.
    async fn back_off(
        &mut self,
        until: Instant,
        failure: Option<Cause>,
    ) -> Result<(), ClientDropped> {
        let shared = Arc::clone(&self.shared);
        let waiting = self.repeat(|_, now| {
            if now >= until {
                return Step::Done(());
            }
            if let Some(cause) = &failure {
                shared.with(|calls| calls.refuse_queue(cause));
            }
            Step::WaitUntil(until)
        });
        waiting.await
    }

    /// Calls `turn` until it is done. Meanwhile, does the work that every state shares: serves the
    /// closing connections, and ends the calls that expire.
    async fn repeat<T>(
        &mut self,
        mut turn: impl FnMut(&mut Context<'_>, Instant) -> Step<T>,
    ) -> Result<T, ClientDropped> {
        // `take_turns` ends at the first `Err`, whose content is the result of this function.
        let turns = take_turns(&self.runtime, |cx| {
            self.shared.task.register(cx.waker());
            // The task ends only here, where no write is half done.
            if self.shared.with(|calls| calls.is_closed) {
                return Err(Err(ClientDropped));
            }
            let now = self.runtime.now();
            let mut next_turn_at = NEVER;
            for connection in &mut self.closing {
                if let Ok(at) = connection.turn(cx, now) {
                    next_turn_at = next_turn_at.min(at);
                }
            }
            self.closing.retain(|connection| !connection.has_ended);
            match turn(cx, now) {
                Step::WaitUntil(at) => next_turn_at = next_turn_at.min(at),
                Step::Done(result) => return Err(Ok(result)),
            }
            let next_deadline = self.shared.with(|calls| calls.expire(now, &Cause::Deadline));
            Ok(next_turn_at.min(next_deadline))
        });
        turns.await
    }
}

impl Connection {
    fn new(shared: &Arc<Shared>, socket: Socket, server: &Greeting) -> Self {
        report_begin(SIDE, &shared.address);
        let window = shared.with(|calls| {
            calls.stats.connections += 1;
            Window::new(calls.stats.connections, server, shared.config.max_body_bytes)
        });
        Self { shared: Arc::clone(shared), socket, window, has_ended: false }
    }

    /// Takes a turn, and is done once the connection accepts no further requests.
    fn turn_while_open(&mut self, cx: &mut Context<'_>, now: Instant) -> Step<End> {
        match self.turn(cx, now) {
            Err(end) => Step::Done(end),
            Ok(_) if self.window.is_closing => Step::Done(End::Replaced),
            Ok(next_turn_at) => Step::WaitUntil(next_turn_at),
        }
    }

    /// Returns the time of the next turn. After an error, all requests have an outcome.
    fn turn(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<Instant, End> {
        let result = self.exchange(cx, now);
        if let Err(end) = &result {
            self.has_ended = true;
            count(&self.shared, end);
            self.shared.with(|calls| self.window.close(calls));
        }
        result
    }

    /// Reads answers, and writes requests. Returns the time of the next turn.
    fn exchange(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<Instant, End> {
        let Self { shared, socket, window, .. } = self;
        socket.check_peer(cx, now)?;
        // A connection whose certificates expire or were renewed closes as it does after a goaway.
        if socket.is_retiring || socket.is_outdated {
            window.is_closing = true;
        }

        // Reading comes first, so that no request is written to a connection known to be closed.
        let has_read = socket.read(cx, now)?;
        let has_more_requests = shared.with(|calls| {
            calls.stats.received_bytes += std::mem::take(&mut socket.read_bytes);
            // Frames may have arrived with the hello.
            while let Some((frame, _)) = socket.take_frame()? {
                window.handle_frame(calls, frame)?;
            }
            calls.expire(now, &Cause::Deadline);
            Ok::<_, End>(window.fill(calls, &mut socket.out, now))
        })?;

        // Even a failed write may have taken bytes, so the window learns of them before the error.
        let waiting = socket.out.len();
        let written = socket.write(cx, now);
        let taken = waiting.saturating_sub(socket.out.len());
        shared.with(|calls| window.handle_write(calls, &mut socket.out, taken));
        written?;

        // A closing connection ends with its last answer.
        if window.is_closing && window.open.is_empty() {
            return Err(End::Replaced);
        }
        // One more read costs less than one more turn, and usually finds nothing.
        if has_read {
            let has_read_more = socket.read(cx, now)?;
            if has_read_more {
                return Ok(AT_ONCE);
            }
        }
        if has_more_requests && !socket.is_blocked {
            return Ok(AT_ONCE);
        }
        Ok(socket.deadline())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if !self.has_ended {
            End::Stopped.report(SIDE, &self.shared.address);
        }
    }
}

impl<R: Runtime> Drop for Task<R> {
    fn drop(&mut self) {
        // The waker would keep the memory of this task for as long as the client exists.
        self.shared.task.take();
        self.shared.with(|calls| {
            calls.expire(NEVER, &Cause::Disconnected);
            calls.abandoned.clear();
            calls.task_home = None;
        });
    }
}

/// Returns a connection to the first IP address of the server that answers, or the last failure.
async fn connect(runtime: &impl Runtime, shared: &Shared) -> Opened {
    let Shared { address, config, .. } = shared;
    let mut dial = Dial::new(runtime, [address.0.as_str()], config.handshake_timeout);
    let mut failure = End::NoHello;
    while let Some((_, opened)) = dial.next(config.settings(0, 0)).await {
        match opened {
            Ok(opened) => return Ok(opened),
            Err(end) => {
                count(shared, &end);
                failure = end;
            }
        }
    }
    Err(failure)
}

/// Counts and reports the end of a connection.
fn count(shared: &Shared, end: &End) {
    shared.with(|calls| calls.stats.count_end(end));
    end.report(SIDE, &shared.address);
}

/// The name of this side in the events of the feature `tracing`.
const SIDE: &str = "client";
