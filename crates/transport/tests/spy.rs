//! A runtime that counts and disturbs the connections of another one.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;
use quorate_core::{Instant, Runtime, Timer};

#[derive(Clone)]
pub(crate) struct Spy<R> {
    inner: R,
    pub(crate) state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The arguments of `connect`.
    pub(crate) dialed: Vec<String>,
    /// The address that `connect` uses in place of its argument.
    pub(crate) target: Option<SocketAddr>,
    /// The time that each `connect` waits first.
    pub(crate) lookup: Duration,
    /// The number of calls of `accept` that will fail.
    pub(crate) failing_accepts: u32,
    pub(crate) written_bytes: u64,
    /// The most that one write takes. Simulated links deliver each write in one piece.
    pub(crate) max_write_bytes: Option<usize>,
    /// The time for which a full stream takes nothing. Real sockets report room only in large
    /// portions, while the writes to a simulated one would shrink to single bytes.
    pub(crate) pause_when_full: Option<Duration>,
    /// Whether each read of a dialed stream uses up the budget that tokio gives a task.
    pub(crate) dialed_streams_are_busy: bool,
}

pub(crate) struct Stream<R: Runtime> {
    inner: R::Stream,
    spy: Box<Spy<R>>,
    pause: Option<BoxFuture<'static, ()>>,
    is_dialed: bool,
}

impl<R> Spy<R> {
    pub(crate) fn new(inner: R) -> Self {
        Self { inner, state: Arc::default() }
    }
}

impl<R: Runtime> Timer for Spy<R> {
    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.inner.sleep_until(at)
    }
}

impl<R: Runtime> Runtime for Spy<R> {
    type Stream = Stream<R>;
    type Listener = R::Listener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.spawn(task);
    }

    async fn connect(&self, address: &str) -> io::Result<Self::Stream> {
        self.state.lock().dialed.push(address.to_owned());
        let found_at = self.now() + self.state.lock().lookup;
        self.sleep_until(found_at).await;
        let target = self.state.lock().target.map(|target| target.to_string());
        let inner = self.inner.connect(target.as_deref().unwrap_or(address)).await?;
        Ok(Stream { inner, spy: Box::new(self.clone()), pause: None, is_dialed: true })
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        self.inner.listen(address)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(Self::Stream, SocketAddr)> {
        let failing = self.state.lock().failing_accepts;
        if failing > 0 {
            self.state.lock().failing_accepts = failing - 1;
            return Err(io::Error::other("too many open files"));
        }
        let (inner, from) = self.inner.accept(listener).await?;
        Ok((Stream { inner, spy: Box::new(self.clone()), pause: None, is_dialed: false }, from))
    }
}

impl<R: Runtime> AsyncRead for Stream<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        while self.is_dialed && self.spy.state.lock().dialed_streams_are_busy {
            ready!(tokio::task::coop::poll_proceed(cx)).made_progress();
        }
        Pin::new(&mut self.inner).poll_read(cx, into)
    }
}

impl<R: Runtime> AsyncWrite for Stream<R> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            self.pause = None;
        }
        let max_bytes = self.spy.state.lock().max_write_bytes.unwrap_or(usize::MAX);
        let polled = Pin::new(&mut self.inner).poll_write(cx, &from[..from.len().min(max_bytes)]);
        let pause = self.spy.state.lock().pause_when_full;
        if let (Poll::Pending, Some(pause)) = (&polled, pause) {
            let spy = self.spy.clone();
            let until = spy.now() + pause;
            self.pause = Some(async move { spy.sleep_until(until).await }.boxed());
        }
        let count = ready!(polled)?;
        self.spy.state.lock().written_bytes += count as u64;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}
