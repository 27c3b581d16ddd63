//! For a call to one certain member, the Go client 3.4 opens a connection and sends the whole URL
//! as `:authority`. hyper refuses such a call, so the first headers of a connection are repaired.

mod repair;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use self::repair::{Step, examine};

/// A stream that holds back unfinished frames, until the first headers have passed.
pub(super) struct Repaired<S> {
    stream: S,
    held: Vec<u8>,
    /// The bytes at the front of `held` that may pass.
    released: usize,
    is_at_start: bool,
    is_done: bool,
}

impl<S> Repaired<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, held: Vec::new(), released: 0, is_at_start: true, is_done: false }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Repaired<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while !this.is_done && this.released == 0 {
            match examine(&mut this.held, this.is_at_start) {
                Step::Done => this.is_done = true,
                Step::Pass(bytes) => {
                    this.released = bytes;
                    this.is_at_start = false;
                }
                Step::Wait => {
                    let mut piece = [0; 512];
                    let mut piece = ReadBuf::new(&mut piece);
                    ready!(Pin::new(&mut this.stream).poll_read(context, &mut piece))?;
                    this.is_done = piece.filled().is_empty();
                    this.held.extend(piece.filled());
                }
            }
        }
        if this.held.is_empty() {
            return Pin::new(&mut this.stream).poll_read(context, out);
        }
        if this.is_done {
            this.released = this.held.len();
        }
        let bytes = this.released.min(out.remaining());
        out.put_slice(this.held.drain(..bytes).as_slice());
        this.released -= bytes;
        Poll::Ready(Ok(()))
    }
}

// Not vectored on purpose: h2 would then write each answer above 256 bytes by itself.
impl<S: AsyncWrite + Unpin> AsyncWrite for Repaired<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
