//! The requests of a client on one connection. This file performs no I/O.
//!
//! ```text
//!              taken by the socket | refused by it
//! frames    [request 7] [batch 8 9 | 10] [request 11] [batch 12 13]
//! calls     sent        sent             back in the queue
//! ```
//!
//! Each write is `fill`, the write itself, and `handle_write`. Only the rest of a frame that has
//! begun stays in `out`. So no budget ages there, and a call that ends in the queue never leaves.
//! With TLS, bytes count as taken when rustls has accepted them.

use std::num::NonZero;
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
    pub(super) number: u64,
    /// The ids of the calls, by the ids of their requests.
    pub(super) open: Pipeline<u64>,
    /// The ids of the requests of the present write, and the offsets of their frames in `out`.
    encoded: Vec<(u64, usize)>,
    max_request_bytes: usize,
    max_response_bytes: usize,
    /// Whether the server wants no further requests on this connection.
    pub(super) is_closing: bool,
    pub(super) has_response: bool,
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
        let window_bytes =
            NonZero::new(server.window_bytes as usize).map_or(usize::MAX, NonZero::get);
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
        if self.is_closing || is_busy {
            return !self.is_closing;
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
            bytes += size + request.trace.as_ref().map_or(0, |trace| trace.state().len());
            // A batch has no room for a trace, so such a request counts as too large for one.
            let size = if request.trace.is_some() { usize::MAX } else { size };
            if let Some(batch) = batcher.push(now, request, size) {
                self.encode(batch, out);
            }
        }
        while let Some(batch) = batcher.flush() {
            self.encode(batch, out);
        }
        FILL_BYTES <= bytes
    }

    /// Notes that the socket has taken the first `taken` bytes of `out`, which has the rest.
    /// Removes the requests whose frames have not begun.
    pub(super) fn handle_write(&mut self, calls: &mut Calls, out: &mut BytesMut, taken: usize) {
        for (id, offset) in self.encoded.drain(..).rev() {
            if taken <= offset
                && let Some(call) = self.open.take_back(id)
            {
                out.truncate(offset - taken);
                calls.put_back(call);
            }
        }
    }

    pub(super) fn handle_frame(
        &mut self,
        calls: &mut Calls,
        frame: Frame,
    ) -> Result<(), FrameError> {
        match frame {
            Frame::Response { body, .. } if self.max_response_bytes < body.len() => {
                return Err(FrameError::Body { kind: KIND_RESPONSE });
            }
            Frame::Response { id, status, body } => {
                self.has_response = true;
                self.finish(calls, id, Some(Ok(Response { status, body })));
            }
            Frame::Failure { id, reason, retry_after_ms } => {
                self.is_closing |= reason == DRAINING;
                self.finish(calls, id, error(reason, retry_after_ms).map(Err));
            }
            Frame::Goaway { .. } => self.is_closing = true,
            Frame::Credit { bytes, requests } => self.open.widen(requests as usize, bytes as usize),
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

    /// Moves the oldest call of the queue into the window, if there is room.
    fn admit(&mut self, calls: &mut Calls, now: Instant) -> Option<Outgoing> {
        loop {
            let (call_id, call) = calls.first()?;
            let bytes = call.body.len();
            let max = self.max_request_bytes.min(self.open.max_bytes);
            let cause = match budget_ms(call.context.until, now) {
                _ if max < bytes => Cause::TooLarge { bytes, max },
                None => Cause::Deadline,
                Some(budget_ms) => {
                    let id = self.open.start(call_id, bytes).ok()?;
                    call.place = Some(Place { window: self.number, request: id });
                    let trace = call.context.trace.clone().filter(TraceContext::is_valid);
                    let body = call.body.clone();
                    calls.pop_first();
                    return Some(Outgoing { id, budget_ms, trace, body });
                }
            };
            calls.end(call_id, Err(RequestError::NotSent(cause)));
        }
    }

    fn encode(&mut self, batch: Vec<Outgoing>, out: &mut BytesMut) {
        let offset = out.len();
        self.encoded.extend(batch.iter().map(|it| (it.id, offset)));
        let frame = match <[Outgoing; 1]>::try_from(batch) {
            Ok([Outgoing { id, budget_ms, trace, body }]) => match trace {
                Some(trace) => Frame::TracedRequest { id, budget_ms, trace, body },
                None => Frame::Request { id, budget_ms, body },
            },
            Err(all) => {
                Frame::Batch(all.into_iter().map(|it| (it.id, it.budget_ms, it.body)).collect())
            }
        };
        frame.encode(out);
    }

    /// Frees the place of an answered request. Without an outcome, its call returns to the queue.
    fn finish(&mut self, calls: &mut Calls, id: u64, outcome: Option<Outcome>) {
        match (self.open.remove(id), outcome) {
            (Some(call), Some(outcome)) => calls.end(call, outcome),
            (Some(call), None) => calls.put_back(call),
            (None, _) => calls.stats.late += 1,
        }
    }
}

/// Returns the budget for a frame, or `None` if less than a millisecond is left.
fn budget_ms(until: Option<Instant>, now: Instant) -> Option<u32> {
    let Some(until) = until else { return Some(NO_LIMIT) };
    let left = until.saturating_duration_since(now);
    // After more than 49 days, the cancel of the client ends the request.
    (Duration::from_millis(1) <= left).then(|| u32::try_from(left.as_millis()).unwrap_or(NO_LIMIT))
}

/// Returns the error for a failure frame, or `None` if the request is to be sent again.
fn error(reason: u8, retry_after_ms: u32) -> Option<RequestError> {
    let retry_after = (0 < retry_after_ms).then(|| Duration::from_millis(retry_after_ms.into()));
    match reason {
        DRAINING => None,
        OVERLOADED => Some(RequestError::Rejected { reason: Reason::Overloaded, retry_after }),
        LATE => Some(RequestError::Rejected { reason: Reason::Late, retry_after }),
        _ => Some(RequestError::Unknown(Cause::Failed)),
    }
}

const NO_LIMIT: u32 = 0;

/// The size of the requests for one write.
const FILL_BYTES: usize = 256 << 10;
