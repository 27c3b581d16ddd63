//! A request body whose first frames are in memory, so that they can be sent again.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf as _, Bytes};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use super::BoxError;

/// The body of the requests that a [`RetryLayer`](super::RetryLayer) sends. It has the data,
/// trailers, errors and length of the original.
pub struct ReplayBody {
    /// The frames that were read ahead, and not sent yet.
    frames: VecDeque<Frame<Bytes>>,
    rest: Rest,
    /// The bytes left to send, if the original knew its length. HTTP/1.1 sends trailers only
    /// without a length, so a copy must not know more.
    length: Option<u64>,
}

/// The part of a body after the frames that were read ahead.
enum Rest {
    Ended,
    Failed(BoxError),
    /// The mutex makes the body `Sync`, which reqwest requires.
    Unread(Mutex<Pin<Box<dyn Body<Data = Bytes, Error = BoxError> + Send>>>),
}

impl ReplayBody {
    /// Takes the frames that `body` has ready, until they exceed `max_bytes`. This never waits:
    /// the next frame of a bidirectional stream may depend on the response.
    pub(super) fn read_ahead<B>(body: B, max_bytes: usize) -> Self
    where
        B: Body<Error: Into<BoxError>> + Send + 'static,
    {
        let length = body.size_hint().exact();
        let mut body = Box::pin(Erased { body });
        let mut frames = VecDeque::new();
        let mut bytes = 0_usize;

        // The client polls an unread rest again, and registers its own waker then.
        let mut cx = Context::from_waker(Waker::noop());
        let rest = loop {
            if body.is_end_stream() {
                break Rest::Ended;
            }
            if bytes > max_bytes || frames.len() > MAX_FRAMES {
                break Rest::Unread(Mutex::new(body));
            }

            match body.as_mut().poll_frame(&mut cx) {
                Poll::Pending => break Rest::Unread(Mutex::new(body)),
                Poll::Ready(None) => break Rest::Ended,
                Poll::Ready(Some(Err(error))) => break Rest::Failed(error),
                Poll::Ready(Some(Ok(frame))) => {
                    bytes = bytes.saturating_add(frame.data_ref().map_or(0, Bytes::len));
                    frames.push_back(frame);
                }
            }
        };
        Self { frames, rest, length }
    }

    /// Wraps `body`, which has `length` bytes if that is known.
    pub(super) fn unread(
        body: impl Body<Data = Bytes, Error = BoxError> + Send + 'static,
        length: Option<u64>,
    ) -> Self {
        Self { frames: VecDeque::new(), rest: Rest::Unread(Mutex::new(Box::pin(body))), length }
    }

    /// Puts the frames that were taken from this body in front of it again.
    pub(super) fn put_back(&mut self, taken: Vec<Frame<Bytes>>) {
        for frame in taken.into_iter().rev() {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            self.length = self.length.map(|length| length + bytes as u64);
            self.frames.push_front(frame);
        }
    }

    /// Returns `false` if the body has failed, or is known to have more than `max_bytes`.
    pub(super) fn may_be_repeated(&self, max_bytes: usize) -> bool {
        let known_bytes = self.buffered_bytes().max(self.length.unwrap_or(0));
        !matches!(self.rest, Rest::Failed(_)) && known_bytes <= max_bytes as u64
    }

    /// Returns a copy if the whole body is in memory. The copy shares its data.
    pub(super) fn copy_if_complete(&self) -> Option<Self> {
        if !matches!(self.rest, Rest::Ended) {
            return None;
        }
        let frames = self.frames.iter().filter_map(copy_of).collect();
        Some(Self { frames, rest: Rest::Ended, length: self.length })
    }

    /// Returns the whole body if it is one piece of data with a known length.
    pub(super) fn to_bytes(&self) -> Option<Bytes> {
        if !matches!(self.rest, Rest::Ended) || self.length.is_none() || self.frames.len() > 1 {
            return None;
        }
        match self.frames.front() {
            Some(frame) => frame.data_ref().cloned(),
            None => Some(Bytes::new()),
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(frame) = self.frames.pop_front() {
            return Poll::Ready(Some(Ok(frame)));
        }
        if let Rest::Unread(body) = &mut self.rest
            && let Some(next) = ready!(body.get_mut().as_mut().poll_frame(cx))
        {
            return Poll::Ready(Some(next));
        }

        // A stream may panic if it is polled after its end.
        match std::mem::replace(&mut self.rest, Rest::Ended) {
            Rest::Failed(error) => Poll::Ready(Some(Err(error))),
            Rest::Ended | Rest::Unread(_) => Poll::Ready(None),
        }
    }

    fn buffered_bytes(&self) -> u64 {
        self.frames.iter().filter_map(Frame::data_ref).map(|data| data.len() as u64).sum()
    }
}

impl Body for ReplayBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let next = ready!(self.poll_next(cx));
        if let Some(Ok(frame)) = &next
            && let Some(data) = frame.data_ref()
        {
            self.length = self.length.map(|length| length.saturating_sub(data.len() as u64));
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        match &self.rest {
            Rest::Ended => self.frames.is_empty(),
            Rest::Failed(_) => false,
            Rest::Unread(body) => self.frames.is_empty() && body.lock().is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map(SizeHint::with_exact).unwrap_or_default()
    }
}

/// Leaves out the data, which may be secret.
impl fmt::Debug for ReplayBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplayBody").finish_non_exhaustive()
    }
}

/// Returns a copy of data or trailers.
pub(super) fn copy_of(frame: &Frame<Bytes>) -> Option<Frame<Bytes>> {
    match frame.data_ref() {
        Some(data) => Some(Frame::data(data.clone())),
        None => frame.trailers_ref().cloned().map(Frame::trailers),
    }
}

pin_project_lite::pin_project! {
    /// Converts the data and the errors of any body.
    struct Erased<B> {
        #[pin]
        body: B,
    }
}

impl<B: Body<Error: Into<BoxError>>> Body for Erased<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let to_bytes = |mut data: B::Data| data.copy_to_bytes(data.remaining());
        let polled = self.project().body.poll_frame(cx);
        polled.map_ok(|frame| frame.map_data(to_bytes)).map_err(Into::into)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// Ends the reading of an endless stream of empty frames.
pub(super) const MAX_FRAMES: usize = 4_096;
