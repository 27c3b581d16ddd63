//! The requests of a client on one connection. This file performs no I/O.
//!
//! ```text
//!              taken by the socket | refused by it
//! frames    [request 7] [batch 8 9 | 10] [request 11] [batch 12 13]
//! calls     sent        sent             back in the queue
//! ```
//!
//! Each write is `fill`, the write itself, and `handle_write`. Requests whose frames the socket
//! has not begun to take return to the queue. Their budgets are therefore computed again for the
//! next write, and a call that ends in the queue is never sent. With TLS, bytes count as taken when
//! rustls has accepted them.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::Instant;

use super::calls::{Calls, Outcome, Place};
use super::config::max_body_bytes;
use super::error::{DRAINING, LATE, OVERLOADED};
use super::{Cause, Reason, RequestError, Response};
use crate::frame::{BATCH_BYTES_MAX, BATCH_ITEM_BYTES, Frame, FrameError, Greeting, KIND_RESPONSE};
use crate::{BatchConfig, Batcher, Order, Pipeline, TraceContext};

/// The open requests of one connection, within the limits of its server.
pub(super) struct Window {
    /// Counts the connections of the client, from 1.
    pub(super) number: u64,
    /// The ids of the calls, by the ids of their requests.
    pub(super) open: Pipeline<u64>,
    /// The requests of the present write, in order.
    encoded: Vec<Encoded>,
    max_request_bytes: usize,
    max_response_bytes: usize,
    /// Whether the server wants no further requests on this connection.
    pub(super) is_closing: bool,
    /// Whether the server has sent any response on this connection.
    pub(super) has_response: bool,
}

/// A request in the buffer of the socket.
struct Encoded {
    id: u64,
    /// The offset of its frame in the buffer. The requests of a batch share one.
    offset: usize,
}

/// A request on its way into a frame.
struct Outgoing {
    id: u64,
    budget_ms: u32,
    trace: Option<TraceContext>,
    body: Bytes,
}

impl Window {
    pub(super) fn new(number: u64, server: &Greeting, max_response_bytes: usize) -> Self {
        let window_bytes = match server.window_bytes {
            // In a hello, 0 means no limit.
            0 => usize::MAX,
            bytes => bytes as usize,
        };
        Self {
            number,
            open: Pipeline::new(server.max_requests as usize, window_bytes, Order::Any),
            encoded: Vec::new(),
            max_request_bytes: max_body_bytes(server),
            max_response_bytes,
            is_closing: false,
            has_response: false,
        }
    }

    /// Appends the frames that are due to `out`: cancels, and then requests from the queue. Returns
    /// whether further requests may follow once the socket has taken `out`.
    pub(super) fn fill(&mut self, calls: &mut Calls, out: &mut BytesMut, now: Instant) -> bool {
        let is_busy = !out.is_empty();
        for place in calls.abandoned.extract_if(.., |place| place.window == self.number) {
            if self.open.remove(place.request).is_some() {
                Frame::Cancel { id: place.request }.encode(out);
            }
        }
        if self.is_closing {
            return false;
        }
        // New requests wait in the queue until the socket has taken the previous write.
        if is_busy {
            return true;
        }
        // Batches leave when they are full or flushed, so no time passes in the batcher.
        let mut batcher = Batcher::new(BatchConfig {
            max_bytes: BATCH_BYTES_MAX.min(self.max_request_bytes),
            linger: Duration::MAX,
            depth: usize::MAX,
            ..BatchConfig::default()
        });
        let mut bytes = 0;
        while bytes < FILL_BYTES
            && let Some(request) = self.admit(calls, now)
        {
            let size = request.body.len() + BATCH_ITEM_BYTES;
            let trace_bytes = request.trace.as_ref().map_or(0, |trace| trace.state().len());
            bytes += size + trace_bytes;
            // A batch has no room for a trace, so such a request counts as too large for one.
            let size = if request.trace.is_some() { usize::MAX } else { size };
            if let Some(batch) = batcher.push(now, request, size) {
                self.encode(batch, out);
            }
        }
        while let Some(batch) = batcher.flush() {
            self.encode(batch, out);
        }
        bytes >= FILL_BYTES
    }

    /// Puts each request back into the queue if the socket has not begun its frame. Call after the
    /// socket has taken `taken` bytes, which are already removed from `out`.
    pub(super) fn handle_write(&mut self, calls: &mut Calls, out: &mut BytesMut, taken: usize) {
        // Last to first, because only the newest request of a window can be taken back.
        for Encoded { id, offset } in self.encoded.drain(..).rev() {
            // `offset` is from before the write, so the frame begins at `offset - taken` in `out`.
            if taken <= offset
                && let Some(call) = self.open.take_back(id)
            {
                out.truncate(offset - taken);
                calls.put_back(call);
            }
        }
    }

    /// Handles a frame of the server. An error ends the connection.
    pub(super) fn handle_frame(
        &mut self,
        calls: &mut Calls,
        frame: Frame,
    ) -> Result<(), FrameError> {
        match frame {
            // The server has broken the limit in the hello of this client.
            Frame::Response { body, .. } if body.len() > self.max_response_bytes => {
                return Err(FrameError::Body { kind: KIND_RESPONSE });
            }
            Frame::Response { id, status, body } => {
                self.has_response = true;
                self.finish(calls, id, Ok(Response { status, body }));
            }
            // A closing server has not started the request, so the next connection may send it.
            Frame::Failure { id, reason: DRAINING, .. } => {
                self.is_closing = true;
                self.requeue(calls, id);
            }
            // The server has rejected the request, or its service has failed.
            Frame::Failure { id, reason, retry_after_ms } => {
                self.finish(calls, id, Err(error(reason, retry_after_ms)));
            }
            // The server still answers the open requests, but wants no new ones.
            Frame::Goaway { .. } => self.is_closing = true,
            // The server has raised its limits.
            Frame::Credit { bytes, requests } => self.open.widen(requests as usize, bytes as usize),
            // Pings, and frames that are not meant for a client.
            _ => {}
        }
        Ok(())
    }

    /// Ends all requests, because the connection has ended.
    pub(super) fn close(&mut self, calls: &mut Calls) {
        for call in self.open.remove_from(0) {
            calls.end(call, Err(RequestError::Unknown(Cause::Disconnected)));
        }
        calls.abandoned.retain(|place| place.window != self.number);
    }

    /// Moves the oldest call of the queue into the window, if there is room. Calls that can never
    /// be sent end on the way.
    fn admit(&mut self, calls: &mut Calls, now: Instant) -> Option<Outgoing> {
        loop {
            let (call_id, call) = calls.first()?;
            let bytes = call.body.len();
            let max = self.max_request_bytes.min(self.open.max_bytes);
            if bytes > max {
                calls.end(call_id, Err(RequestError::NotSent(Cause::TooLarge { bytes, max })));
                continue;
            }
            let Some(budget_ms) = budget_ms(call.context.until, now) else {
                calls.end(call_id, Err(RequestError::NotSent(Cause::Deadline)));
                continue;
            };
            // If the window is full, the call stays first in the queue.
            let id = self.open.start(call_id, bytes).ok()?;
            debug_assert!(call.place.is_none(), "call {call_id} is in the queue and in a window");
            call.place = Some(Place { window: self.number, request: id });
            let trace = call.context.trace.clone().filter(TraceContext::is_valid);
            let body = call.body.clone();
            calls.pop_first();
            return Some(Outgoing { id, budget_ms, trace, body });
        }
    }

    /// Appends one frame with the requests of `batch` to `out`.
    fn encode(&mut self, batch: Vec<Outgoing>, out: &mut BytesMut) {
        let offset = out.len();
        self.encoded.extend(batch.iter().map(|request| Encoded { id: request.id, offset }));
        let frame = match <[Outgoing; 1]>::try_from(batch) {
            // A single request needs no batch frame.
            Ok([Outgoing { id, budget_ms, trace, body }]) => match trace {
                Some(trace) => Frame::TracedRequest { id, budget_ms, trace, body },
                None => Frame::Request { id, budget_ms, body },
            },
            Err(several) => {
                let items = several.into_iter().map(|it| (it.id, it.budget_ms, it.body));
                Frame::Batch(items.collect())
            }
        };
        frame.encode(out);
    }

    /// Frees the place of an answered request, and gives its call the outcome.
    fn finish(&mut self, calls: &mut Calls, id: u64, outcome: Outcome) {
        match self.open.remove(id) {
            Some(call) => calls.end(call, outcome),
            // The call has expired, or was cancelled.
            None => calls.stats.late += 1,
        }
    }

    /// Frees the place of a refused request, and returns its call to the queue.
    fn requeue(&mut self, calls: &mut Calls, id: u64) {
        match self.open.remove(id) {
            Some(call) => calls.put_back(call),
            None => calls.stats.late += 1,
        }
    }
}

/// Returns the budget for a frame, or `None` if less than a millisecond is left.
fn budget_ms(until: Option<Instant>, now: Instant) -> Option<u32> {
    let Some(until) = until else { return Some(NO_LIMIT) };
    let left = until.saturating_duration_since(now);
    if left < Duration::from_millis(1) {
        return None;
    }
    // More than 49 days do not fit a frame. The cancel of the client then ends the request.
    Some(u32::try_from(left.as_millis()).unwrap_or(NO_LIMIT))
}

/// Returns the error for a failure frame.
fn error(reason: u8, retry_after_ms: u32) -> RequestError {
    let retry_after = match retry_after_ms {
        0 => None,
        millis => Some(Duration::from_millis(millis.into())),
    };
    match reason {
        OVERLOADED => RequestError::Rejected { reason: Reason::Overloaded, retry_after },
        LATE => RequestError::Rejected { reason: Reason::Late, retry_after },
        // With any other reason, the service may have started.
        _ => RequestError::Unknown(Cause::Failed),
    }
}

/// The budget of a request without a deadline.
const NO_LIMIT: u32 = 0;

/// The size of the requests for one write.
const FILL_BYTES: usize = 256 << 10;
