//! Adapts a message-based tunnel (WebSocket or gRPC) to `AsyncRead` and `AsyncWrite`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::{AsyncRead, AsyncWrite, Sink, SinkExt as _, Stream, StreamExt as _};

pub(super) struct MessageStream<R, W> {
    incoming: R,
    outgoing: W,
    /// The rest of the last incoming message.
    unread: Bytes,
    /// Whether `outgoing` has failed. A failed sink may panic if it is used again.
    is_broken: bool,
}

impl<R, W> MessageStream<R, W> {
    pub(super) const fn new(incoming: R, outgoing: W) -> Self {
        Self { incoming, outgoing, unread: Bytes::new(), is_broken: false }
    }

    /// Polls `outgoing`, unless it has failed before. TLS writes and flushes again after an error.
    fn poll_outgoing(
        &mut self,
        poll: impl FnOnce(&mut W) -> Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        if self.is_broken {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }

        let outcome = ready!(poll(&mut self.outgoing));
        self.is_broken = outcome.is_err();
        Poll::Ready(outcome)
    }
}

impl<R: Stream<Item = io::Result<Bytes>> + Unpin, W: Unpin> AsyncRead for MessageStream<R, W> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.unread.is_empty() {
            let Some(message) = ready!(self.incoming.poll_next_unpin(cx)) else {
                return Poll::Ready(Ok(0));
            };
            self.unread = message?;
        }
        if self.unread.is_empty() {
            // Returning 0 would mean the end of the stream. Yield instead of looping, so that a
            // flood of empty messages cannot starve the task's timeouts.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }

        let count = into.len().min(self.unread.len());
        into[..count].copy_from_slice(&self.unread.split_to(count));
        Poll::Ready(Ok(count))
    }
}

impl<R: Unpin, W: Sink<Bytes, Error = io::Error> + Unpin> AsyncWrite for MessageStream<R, W> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(from)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_outgoing(|sink| sink.poll_ready_unpin(cx)))?;

        let mut message = Vec::new();
        for slice in from {
            let room = MESSAGE_BYTES_MAX - message.len();
            message.extend_from_slice(&slice[..slice.len().min(room)]);
        }
        let count = message.len();

        // The tunnel may have sent these bytes before failing. A write error means "not sent", so a
        // client would retry a request that may have run. Report success, and fail the next call.
        self.is_broken = self.outgoing.start_send_unpin(message.into()).is_err();
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_outgoing(|sink| sink.poll_flush_unpin(cx))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_outgoing(|sink| sink.poll_close_unpin(cx))
    }
}

/// The maximum message size, which is part of the wire format. A message is delivered only when it
/// is complete. At 64 kbit/s that takes 4 s, well within the idle timeout of 15 s.
pub(super) const MESSAGE_BYTES_MAX: usize = 32 << 10;

#[cfg(test)]
mod tests {
    use futures::AsyncWriteExt as _;
    use futures::executor::block_on;

    use super::*;

    /// A tunnel that fails after it has sent the message.
    struct Failing(Vec<Bytes>);

    impl Sink<Bytes> for Failing {
        type Error = io::Error;

        fn start_send(mut self: Pin<&mut Self>, message: Bytes) -> io::Result<()> {
            self.0.push(message);
            Err(io::ErrorKind::ConnectionReset.into())
        }

        fn poll_ready(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.poll_ready(cx)
        }

        fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.poll_ready(cx)
        }
    }

    #[test]
    fn a_write_fails_only_if_none_of_its_bytes_can_have_left() {
        let mut stream = MessageStream::new((), Failing(Vec::new()));
        assert_eq!(block_on(stream.write(b"sent")).unwrap(), 4);
        assert!(block_on(stream.flush()).is_err());
        assert!(block_on(stream.write(b"unsent")).is_err());
        assert_eq!(stream.outgoing.0, ["sent"]);
    }

    #[test]
    fn a_failed_tunnel_fails_each_later_call() {
        let (sender, _) = futures::channel::mpsc::channel::<Bytes>(1);
        let mut stream = MessageStream::new((), sender.sink_map_err(io::Error::other));
        for _ in 0..2 {
            assert!(block_on(stream.write(b"lost")).is_err());
        }
        assert!(block_on(stream.flush()).is_err());
        assert!(block_on(stream.close()).is_err());
    }
}
