//! Keeps the body of a request between its attempts.
//!
//! If the body is in memory, each attempt gets a copy. A stream cannot be copied, so one attempt
//! at a time borrows it. The loan records the frames that it sends, and returns the stream with
//! these frames in front.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame};
use parking_lot::Mutex;

use super::replay_body::{MAX_FRAMES, copy_of};
use super::{BoxError, ReplayBody};

/// The body of a request that may be repeated.
pub(super) struct KeptBody {
    slot: Arc<Slot>,
    max_bytes: usize,
}

/// Empty while an attempt has the stream, and for good once the stream cannot be repeated.
type Slot = Mutex<Option<ReplayBody>>;

impl KeptBody {
    pub(super) fn new(body: ReplayBody, max_bytes: usize) -> Self {
        Self { slot: Arc::new(Mutex::new(Some(body))), max_bytes }
    }

    /// Returns the body for the next attempt, or `None` if the last attempt has not returned it.
    pub(super) fn for_attempt(&self) -> Option<ReplayBody> {
        let mut slot = self.slot.lock();
        if let Some(copy) = slot.as_ref()?.copy_if_complete() {
            return Some(copy);
        }

        let stream = slot.take()?;
        let length = stream.size_hint().exact();
        let loan = Loan {
            stream: Some(stream),
            sent: Vec::new(),
            room_bytes: self.max_bytes,
            slot: Arc::downgrade(&self.slot),
        };
        Some(ReplayBody::unread(loan, length))
    }

    /// Returns whether the stream will never return, so that a pause would be in vain.
    pub(super) fn is_lost(&self) -> bool {
        // Only loans hold weak references. The count is read first, because a loan refills the slot
        // before it drops its reference.
        Arc::weak_count(&self.slot) == 0 && self.slot.lock().is_none()
    }
}

/// A stream in the hands of one attempt.
struct Loan {
    /// `None` once the stream has ended.
    stream: Option<ReplayBody>,
    sent: Vec<Frame<Bytes>>,
    /// The data that `sent` may still take.
    room_bytes: usize,
    /// Dangling if there will be no further attempt.
    slot: Weak<Slot>,
}

impl Loan {
    fn record(&mut self, frame: &Frame<Bytes>) {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        let fits = bytes <= self.room_bytes && self.sent.len() < MAX_FRAMES;
        if !fits || self.slot.strong_count() == 0 {
            self.stop_recording();
            return;
        }

        self.room_bytes -= bytes;
        self.sent.extend(copy_of(frame));
    }

    fn stop_recording(&mut self) {
        self.slot = Weak::new();
        self.sent = Vec::new();
    }

    fn give_back(&mut self) {
        let Some(mut stream) = self.stream.take() else { return };
        let Some(slot) = self.slot.upgrade() else { return };

        stream.put_back(std::mem::take(&mut self.sent));
        *slot.lock() = Some(stream);
    }
}

impl Body for Loan {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(stream) = &mut self.stream else { return Poll::Ready(None) };

        let next = ready!(Pin::new(stream).poll_frame(cx));
        match &next {
            Some(Ok(frame)) => self.record(frame),
            // An error cannot be replayed, so a retry would send a truncated body as a whole one.
            Some(Err(_)) => self.stop_recording(),
            None => self.give_back(),
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.stream.as_ref().is_none_or(Body::is_end_stream)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.give_back();
    }
}
