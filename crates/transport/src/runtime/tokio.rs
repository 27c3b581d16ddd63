//! The runtime of tokio, and its timer.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::{BoxFuture, FutureExt as _};
use futures::io::{AsyncRead, AsyncWrite};
use quorate_core::{Instant, Runtime, Timer};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream, lookup_host};

use super::listener::Listener;
use super::{CLOCK, connect_by_name, parse};
use crate::address::Address;
use crate::clock::Clock;

/// The current tokio runtime, which needs `net` and `time` enabled.
///
/// All values of `Tokio` and `Smol` in a process have the same clock. As the functions of tokio do,
/// all methods but `now` panic outside of a tokio runtime.
///
/// In a runtime whose clock is paused, `Tokio` follows that clock, as [`TokioTimer`] does.
///
/// [`Client`](crate::rpc::Client) and [`drive`](crate::drive) have examples with this runtime.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tokio;

/// A socket of tokio, with the traits of `futures-io`.
#[derive(Debug)]
#[expect(unnameable_types, reason = "users name it as `Runtime::Stream`")]
pub struct Stream(TcpStream);

/// A timer on tokio. Its time starts when it is created.
///
/// Its futures must be polled in a tokio runtime with time enabled.
///
/// The timer follows the clock of tokio, also when a test pauses or advances it. Use it only within
/// that runtime then, because other threads see the real time. Tokio advances a paused clock
/// whenever no task can run, even while bytes are in a socket or a thread writes to a disk. Time
/// limits around real I/O then pass at once: use a [`Network`](crate::Network) in memory.
#[derive(Clone, Copy, Debug)]
pub struct TokioTimer {
    clock: Clock,
}

impl TokioTimer {
    /// Makes a timer whose time starts now.
    ///
    /// **Make one timer, and share it.** Each new timer starts at 0, so the times of two timers
    /// cannot be compared. With a new timer for each call, a circuit breaker never closes, and a
    /// rate limit never refills. `Breaker` and `RateLimiter` of `quorate-resilience` need no timer.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "the time of its creation matters")]
    pub fn new() -> Self {
        Self { clock: Clock::starting_at(std_now()) }
    }
}

impl Timer for TokioTimer {
    fn now(&self) -> Instant {
        self.clock.time_at(std_now())
    }

    async fn sleep_until(&self, at: Instant) {
        // Tokio's `sleep_until` yields to the runtime even if the time has passed.
        if self.now() < at {
            tokio::time::sleep_until(self.clock.to_std(at).into()).await;
        }
    }
}

impl Timer for Tokio {
    fn now(&self) -> Instant {
        CLOCK.time_at(std_now())
    }

    async fn sleep_until(&self, at: Instant) {
        TokioTimer { clock: *CLOCK }.sleep_until(at).await;
    }
}

impl Runtime for Tokio {
    type Stream = Stream;
    type Listener = Listener<TcpListener>;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(task);
    }

    async fn connect(&self, address: &str) -> io::Result<Stream> {
        let Some(address) = parse(address)?.to_socket() else {
            return connect_by_name(self, address).boxed().await;
        };
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Stream(socket))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        Listener::bind(address, TcpListener::from_std)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(Stream, SocketAddr)> {
        let (socket, from) = listener.socket.accept().await?;
        socket.set_nodelay(true)?;
        Ok((Stream(socket), from))
    }
}

/// Returns the time of the current runtime, which is that of the system unless it was paused.
pub(super) fn std_now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}

pub(crate) fn lookup(address: Address) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    async move { Ok(lookup_host((address.host, address.port)).await?.collect()) }.boxed()
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut into = ReadBuf::new(into);
        Pin::new(&mut self.0).poll_read(cx, &mut into).map_ok(|()| into.filled().len())
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, from)
    }

    // The default would make one system call for each record of TLS.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, from)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// The system reads this address itself, without a name server.
    #[tokio::test]
    async fn the_name_of_a_zone_becomes_the_number_of_its_interface() {
        let address = parse("[fe80::1%lo]:7100").expect("the address is well-formed");
        let found = lookup(address).await.expect("each machine has this interface");
        assert_eq!(found, ["[fe80::1%1]:7100".parse().expect("the text is an address")]);
    }
}
