//! The handle of one connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};

use super::Shared;
use super::connection::Connection;
use super::endpoint::Key;

/// One end of a connection of [`Streams`](super::Streams).
#[derive(Debug)]
#[expect(unnameable_types, reason = "it is named as `Runtime::Stream`")]
pub struct Stream {
    pub(super) shared: Arc<Shared>,
    pub(super) key: Key,
}

/// Two tasks may wait for one stream.
#[derive(Clone, Copy)]
pub(super) enum Half {
    Read,
    Write,
}

impl Stream {
    pub(super) fn poll<T>(
        &self,
        cx: &Context<'_>,
        half: Half,
        step: impl FnOnce(&mut Connection) -> Poll<T>,
    ) -> Poll<T> {
        let mut state = self.shared.state.lock();
        let polled = step(state.endpoint.connection(self.key));
        if polled.is_pending() {
            state.waiting.entry(self.key).or_default()[half as usize] = Some(cx.waker().clone());
        } else {
            drop(state);
            self.shared.sender.wake();
        }
        polled
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(cx, Half::Read, |connection| connection.read(into))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(cx, Half::Write, |connection| connection.write(from))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, Half::Write, |connection| {
            connection.is_closing = true;
            Poll::Ready(Ok(()))
        })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let _wakers = self.shared.state.lock().waiting.remove(&self.key);
        self.shared.change(|endpoint| endpoint.connection(self.key).release());
        self.shared.sender.wake();
    }
}
