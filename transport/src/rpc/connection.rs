//! The task of a client, between its calls and its sockets.
//!
//! ```text
//! no connection --a call waits--> attempt --hellos--> open --goaway--> closing, until its last
//!       ^                            |                 |               request has an outcome
//!       +------ backoff -------------+-----------------+
//! ```

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{BoxFuture, FutureExt as _};
use quorate_core::{Instant, Runtime};

use super::Cause;
use super::client::Shared;
use super::config::NO_NODE;
use super::window::Window;
use crate::alarm::{Alarm, poll_turns};
use crate::backoff::Backoff;
use crate::frame::Greeting;
use crate::socket::{self, End, Socket, report_begin};

/// Dropping the task, as a runtime does when it ends, gives all calls an outcome.
pub(super) struct Task<R: Runtime> {
    runtime: R,
    shared: Arc<Shared>,
    attempt: Option<BoxFuture<'static, Opened<R>>>,
    /// All connections but the last are closing.
    connections: Vec<Connection<R>>,
    /// Whether the last connection gets new calls.
    is_connected: bool,
    last_number: u64,
    backoff: Backoff,
    /// The time from which the next attempt is allowed.
    attempt_at: Instant,
    /// The outcome of calls until then. `None` after a goaway: calls wait for the attempt.
    failure: Option<Cause>,
    alarm: Alarm,
}

type Opened<R> = Result<(Socket<<R as Runtime>::Stream>, Greeting), End>;

struct Connection<R: Runtime> {
    socket: Socket<R::Stream>,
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
            connections: Vec::new(),
            is_connected: false,
            last_number: 0,
            attempt_at: Instant::default(),
            failure: None,
            alarm: Alarm::default(),
        }
    }

    /// Runs until the client is dropped.
    pub(super) async fn run(mut self) {
        poll_fn(|cx| poll_turns(cx, |cx| self.turn(cx))).await;
    }

    /// Returns whether another turn may make progress.
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<bool, End> {
        // The task ends only here, where no write is half done.
        self.shared.with(|calls| {
            calls.waker = Some(cx.waker().clone());
            if calls.is_closed { Err(End::Stopped) } else { Ok(()) }
        })?;
        let mut has_progress = self.poll_attempt(cx);
        let now = self.runtime.now();
        // Reading comes first, so that no request is written to a connection known to be closed.
        for connection in &mut self.connections {
            has_progress |= connection.receive(cx, &self.shared, now);
        }
        let (has_more, mut deadline) = self.shared.with(|calls| {
            calls.expire(now, &Cause::Deadline);
            let mut has_more = false;
            for Connection { socket, window, .. } in &mut self.connections {
                has_more |= window.fill(calls, &mut socket.out, now);
            }
            calls.abandoned.clear();
            (has_more, calls.poll_timeout().unwrap_or(NEVER))
        });
        for connection in &mut self.connections {
            connection.send(cx, &self.shared, now);
            has_progress |=
                has_more && !connection.window.is_closing && !connection.socket.is_blocked;
            deadline = deadline.min(connection.socket.deadline());
        }
        self.remove_ended(now);
        if !self.is_connected && self.attempt.is_none() {
            deadline = deadline.min(self.connect(now));
            has_progress |= self.attempt.is_some();
        }
        Ok(has_progress || deadline < NEVER && self.alarm.has_rung(cx, &self.runtime, deadline))
    }

    /// Begins an attempt if calls wait and it is due. Returns when to call this method again.
    fn connect(&mut self, now: Instant) -> Instant {
        let failure = self.failure.as_ref().filter(|_| now < self.attempt_at);
        let has_calls = self.shared.with(|calls| {
            failure.inspect(|cause| calls.refuse_queue(cause));
            calls.first().is_some()
        });
        if has_calls && self.attempt_at <= now {
            self.attempt = Some(open(self.runtime.clone(), Arc::clone(&self.shared)).boxed());
        } else if has_calls {
            return self.attempt_at;
        }
        NEVER
    }

    /// Returns whether the attempt has ended.
    fn poll_attempt(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(Poll::Ready(opened)) = self.attempt.as_mut().map(|it| it.poll_unpin(cx)) else {
            return false;
        };
        self.attempt = None;
        let now = self.runtime.now();
        match opened {
            Ok((socket, server)) => {
                report_begin(SIDE, &self.shared.address);
                self.shared.with(|calls| calls.stats.connections += 1);
                self.last_number += 1;
                self.is_connected = true;
                let window =
                    Window::new(self.last_number, &server, self.shared.config.max_body_bytes);
                self.connections.push(Connection { socket, window, began_at: now, end: None });
            }
            Err(end) => {
                self.count(&end);
                let cause = Cause::Unreachable(Arc::new(end.into()));
                self.shared.with(|calls| calls.refuse_queue(&cause));
                self.attempt_at = now + self.backoff.next_wait();
                self.failure = Some(cause);
            }
        }
        true
    }

    /// Plans the next attempt if the current connection is closing or has ended, and removes the
    /// connections that have ended.
    fn remove_ended(&mut self, now: Instant) {
        let is_over = |it: &&Connection<R>| it.window.is_closing || it.end.is_some();
        let last = self.connections.last().filter(is_over);
        if let Some(last) = last.filter(|_| self.is_connected) {
            self.is_connected = false;
            self.failure = None;
            // A hello does not count: a server may crash at each request.
            if last.window.has_response {
                self.backoff.reset();
                self.attempt_at = now;
            } else {
                self.attempt_at = last.began_at + self.backoff.next_wait();
            }
        }
        let has_ended = |it: &mut Connection<R>| {
            it.end.is_some() || (it.window.is_closing && it.window.is_empty())
        };
        let ended: Vec<_> = self.connections.extract_if(.., has_ended).collect();
        for Connection { mut window, end, .. } in ended {
            let end = end.unwrap_or(End::Replaced);
            self.count(&end);
            // A connection that was not closing was the last one.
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

impl<R: Runtime> Connection<R> {
    /// Returns whether bytes have arrived.
    fn receive(&mut self, cx: &mut Context<'_>, shared: &Shared, now: Instant) -> bool {
        let mut receive = || {
            let has_read = self.socket.read(cx, now)?;
            // Frames may have arrived with the hello.
            shared.with(|calls| {
                while let Some((frame, _)) = self.socket.take_frame()? {
                    self.window.handle_frame(calls, frame)?;
                }
                Ok(has_read)
            })
        };
        receive().unwrap_or_else(|end| {
            self.end = Some(end);
            false
        })
    }

    fn send(&mut self, cx: &mut Context<'_>, shared: &Shared, now: Instant) {
        let waiting = self.socket.out.len();
        if self.end.is_none() {
            self.end = self.socket.write(cx, now).err();
        }
        let taken = waiting.saturating_sub(self.socket.out.len());
        shared.with(|calls| self.window.handle_write(calls, &mut self.socket.out, taken));
    }
}

impl<R: Runtime> Drop for Task<R> {
    fn drop(&mut self) {
        self.connections.iter().for_each(|_| End::Stopped.report(SIDE, &self.shared.address));
        let waker = self.shared.with(|calls| {
            calls.expire(NEVER, &Cause::Disconnected);
            calls.abandoned.clear();
            calls.has_task = false;
            calls.waker.take()
        });
        // Dropping a waker may run any code, so it happens without the lock.
        drop(waker);
    }
}

async fn open<R: Runtime>(runtime: R, shared: Arc<Shared>) -> Opened<R> {
    let opened = socket::dial(&runtime, &shared.address, &shared.config.client_settings()).await?;
    opened.1.hello.expect(NO_NODE)?;
    Ok(opened)
}

const NEVER: Instant = Instant::from_nanos(u64::MAX);
const SIDE: &str = "client";
