//! The streams below and above rustls.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use futures_rustls::TlsStream;

use crate::socket::{End, Stream};

/// The stream above rustls. Dropping it sends `close_notify` (RFC 8446, section 6.1), if the socket
/// has room for it.
pub(super) struct Encrypted(pub(super) TlsStream<Watched>);

/// The stream below rustls. It notes the arrival of bytes, which rustls shows only once a record of
/// up to 16 KiB is complete. On a slow link, that may take longer than the allowed silence.
///
/// It also reads ahead, because rustls would make one system call for each 4 KiB.
pub(super) struct Watched {
    stream: Stream,
    activity: Activity,
    /// The bytes that were taken from `stream`, and that the next reads return.
    ahead: Bytes,
}

/// Says whether bytes have arrived at a [`Watched`] stream.
#[derive(Clone, Default)]
pub(crate) struct Activity(Arc<AtomicBool>);

/// Waits for the first byte of `stream`. Returns that byte, and a stream that still begins with it.
pub(crate) async fn peek(mut stream: Stream) -> Result<(u8, Stream), End> {
    let mut first = [0];
    if stream.read(&mut first).await? == 0 {
        return Err(End::Closed);
    }
    let ahead = Bytes::copy_from_slice(&first);
    let stream = Watched { stream, activity: Activity::default(), ahead };
    Ok((first[0], Box::new(stream)))
}

impl Watched {
    pub(super) const fn new(stream: Stream, activity: Activity) -> Self {
        Self { stream, activity, ahead: Bytes::new() }
    }

    fn poll_stream(&mut self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_read(cx, into);
        if let Poll::Ready(Ok(1..)) = polled {
            self.activity.0.store(true, Ordering::Relaxed);
        }
        polled
    }

    /// Fills `ahead`, which stays empty at the end of the stream.
    fn poll_ahead(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut scratch = SCRATCH.take();
        scratch.resize(AHEAD_BYTES, 0);
        let polled = self.poll_stream(cx, &mut scratch);
        let filled = polled.map_ok(|count| self.ahead = Bytes::copy_from_slice(&scratch[..count]));
        SCRATCH.set(scratch);
        filled
    }
}

impl Activity {
    /// Returns whether bytes have arrived since the last call.
    pub(crate) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Drop for Encrypted {
    fn drop(&mut self) {
        let closing = poll_fn(|cx| Pin::new(&mut self.0).poll_close(cx));
        // Tokio refuses all writes of a task that has used up its budget.
        #[cfg(feature = "tokio")]
        let closing = tokio::task::coop::unconstrained(closing);
        // A connection that is broken or blocked ends without the alert.
        _ = closing.now_or_never();
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, from)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_close(cx)
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.ahead.is_empty() {
            if into.len() >= AHEAD_BYTES {
                return self.poll_stream(cx, into);
            }
            ready!(self.poll_ahead(cx))?;
        }
        let count = into.len().min(self.ahead.len());
        into[..count].copy_from_slice(&self.ahead.split_to(count));
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, from)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, from)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

thread_local! {
    /// All connections of a thread share this buffer, so that an idle one needs none.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The length of the shortest read of a connection without TLS, which therefore makes no copy.
const AHEAD_BYTES: usize = 32 << 10;
