//! The task of a client, between its calls and its sockets.
//!
//! ```text
//! no connection --a call waits--> attempt --hellos--> open --goaway--> closing, until its last
//!       ^                            |                 |               request has an outcome
//!       +------ backoff -------------+-----------------+
//! ```

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{BoxFuture, FutureExt as _};
use quorate_core::{Instant, Runtime};

use super::Cause;
use super::client::Shared;
use super::config::NO_NODE;
use super::window::Window;
use crate::alarm::{AT_ONCE, NEVER, take_turns};
use crate::backoff::Backoff;
use crate::frame::Greeting;
use crate::socket::{self, End, Socket, report_begin};

/// Dropping the task, as a runtime does when it ends, gives all calls an outcome.
pub(super) struct Task<R: Runtime> {
    runtime: R,
    shared: Arc<Shared>,
    attempt: Option<BoxFuture<'static, Opened>>,
    /// The connection that gets new calls.
    current: Option<Connection>,
    /// Earlier connections, which wait for their last answers.
    closing: Vec<Connection>,
    backoff: Backoff,
    /// The time from which the next attempt is allowed.
    attempt_at: Instant,
    /// The outcome of calls until then. `None` after a goaway: calls wait for the attempt.
    failure: Option<Cause>,
}

type Opened = Result<(Socket, Greeting), End>;

struct Connection {
    socket: Socket,
    window: Window,
    began_at: Instant,
    end: Option<End>,
}

impl<R: Runtime> Task<R> {
    pub(super) fn new(runtime: R, shared: Arc<Shared>) -> Self {
        // Clients that have lost the same server must not dial it in step.
        let seed = runtime.now().as_nanos() ^ u64::from(crc32fast::hash(shared.address.as_bytes()));
        Self {
            backoff: Backoff::new(shared.config.min_backoff, shared.config.max_backoff, seed),
            runtime,
            shared,
            attempt: None,
            current: None,
            closing: Vec::new(),
            attempt_at: Instant::default(),
            failure: None,
        }
    }

    /// Runs until the client is dropped.
    pub(super) async fn run(mut self) {
        take_turns(&self.runtime.clone(), |cx| self.turn(cx)).await;
    }

    /// Returns the time of the next turn.
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<Instant, End> {
        self.shared.task.register(cx.waker());
        // The task ends only here, where no write is half done.
        if self.shared.with(|calls| calls.is_closed) {
            return Err(End::Stopped);
        }
        if let Some(Poll::Ready(opened)) = self.attempt.as_mut().map(|it| it.poll_unpin(cx)) {
            self.handle_attempt(opened);
        }
        let mut has_progress = false;
        let now = self.runtime.now();
        // Reading comes first, so that no request is written to a connection known to be closed.
        for connection in self.closing.iter_mut().chain(&mut self.current) {
            match connection.receive(cx, &self.shared, now) {
                Ok(has_read) => has_progress |= has_read,
                Err(end) => connection.end = Some(end),
            }
        }
        let mut deadline = self.shared.with(|calls| {
            calls.expire(now, &Cause::Deadline);
            calls.poll_timeout().unwrap_or(NEVER)
        });
        for connection in self.closing.iter_mut().chain(&mut self.current) {
            deadline = deadline.min(connection.send(cx, &self.shared, now));
        }
        self.remove_ended(now);
        if self.current.is_none() && self.attempt.is_none() {
            deadline = deadline.min(self.connect(now));
        }
        Ok(if has_progress { AT_ONCE } else { deadline })
    }

    /// Begins an attempt if calls wait and it is due. Returns the time of the next turn.
    fn connect(&mut self, now: Instant) -> Instant {
        let failure = self.failure.as_ref().filter(|_| now < self.attempt_at);
        let has_calls = self.shared.with(|calls| {
            failure.inspect(|cause| calls.refuse_queue(cause));
            calls.first().is_some()
        });
        if !has_calls {
            NEVER
        } else if now < self.attempt_at {
            self.attempt_at
        } else {
            self.attempt = Some(open(self.runtime.clone(), Arc::clone(&self.shared)).boxed());
            AT_ONCE
        }
    }

    fn handle_attempt(&mut self, opened: Opened) {
        self.attempt = None;
        let now = self.runtime.now();
        match opened {
            Ok((socket, server)) => {
                report_begin(SIDE, &self.shared.address);
                let window = self.shared.with(|calls| {
                    calls.stats.connections += 1;
                    Window::new(calls.stats.connections, &server, self.shared.config.max_body_bytes)
                });
                self.current = Some(Connection { socket, window, began_at: now, end: None });
            }
            Err(end) => {
                self.count(&end);
                let cause = Cause::Unreachable(Arc::new(end.into()));
                self.shared.with(|calls| calls.refuse_queue(&cause));
                self.attempt_at = now + self.backoff.next_wait();
                self.failure = Some(cause);
            }
        }
    }

    /// Plans the next attempt if the current connection is closing or has ended, and removes the
    /// connections that have ended.
    fn remove_ended(&mut self, now: Instant) {
        if let Some(last) = self.current.take_if(|it| it.window.is_closing || it.end.is_some()) {
            self.failure = None;
            // A hello does not count: a server may crash at each request.
            if last.window.has_response {
                self.backoff.reset();
                self.attempt_at = now;
            } else {
                self.attempt_at = last.began_at + self.backoff.next_wait();
            }
            self.closing.push(last);
        }
        let has_ended = |it: &mut Connection| it.end.is_some() || it.window.is_empty();
        let ended: Vec<_> = self.closing.extract_if(.., has_ended).collect();
        for Connection { mut window, end, .. } in ended {
            let end = end.unwrap_or(End::Replaced);
            self.count(&end);
            // A connection that was not closing was the current one.
            let must_wait = !window.is_closing && now < self.attempt_at;
            self.shared.with(|calls| {
                window.close(calls);
                if must_wait {
                    calls.refuse_queue(&Cause::Disconnected);
                }
            });
            if must_wait {
                self.failure = Some(Cause::Unreachable(Arc::new(end.into())));
            }
        }
    }

    fn count(&self, end: &End) {
        self.shared.with(|calls| calls.stats.count_end(end));
        end.report(SIDE, &self.shared.address);
    }
}

impl Connection {
    /// Returns whether bytes have arrived.
    fn receive(
        &mut self,
        cx: &mut Context<'_>,
        shared: &Shared,
        now: Instant,
    ) -> Result<bool, End> {
        let has_read = self.socket.read(cx, now)?;
        // Frames may have arrived with the hello.
        shared.with(|calls| {
            while let Some((frame, _)) = self.socket.take_frame()? {
                self.window.handle_frame(calls, frame)?;
            }
            Ok(has_read)
        })
    }

    /// Returns the time of the next turn.
    fn send(&mut self, cx: &mut Context<'_>, shared: &Shared, now: Instant) -> Instant {
        let has_more = shared.with(|calls| self.window.fill(calls, &mut self.socket.out, now));
        let waiting = self.socket.out.len();
        if self.end.is_none() {
            self.end = self.socket.write(cx, now).err();
        }
        let taken = waiting.saturating_sub(self.socket.out.len());
        shared.with(|calls| self.window.handle_write(calls, &mut self.socket.out, taken));
        if has_more && !self.socket.is_blocked { AT_ONCE } else { self.socket.deadline() }
    }
}

impl<R: Runtime> Drop for Task<R> {
    fn drop(&mut self) {
        for _ in self.closing.iter().chain(&self.current) {
            End::Stopped.report(SIDE, &self.shared.address);
        }
        // The waker would keep the memory of this task for as long as the client exists.
        self.shared.task.take();
        self.shared.with(|calls| {
            calls.expire(NEVER, &Cause::Disconnected);
            calls.abandoned.clear();
            calls.has_task = false;
        });
    }
}

async fn open(runtime: impl Runtime, shared: Arc<Shared>) -> Opened {
    let opened = socket::dial(&runtime, &shared.address, &shared.config.client_settings()).await?;
    opened.1.hello.expect(NO_NODE)?;
    Ok(opened)
}

const SIDE: &str = "client";
