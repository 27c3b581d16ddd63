//! The runtime of smol, and its timer.

use std::io;
use std::net::SocketAddr;

use futures::future::{BoxFuture, FutureExt as _};
use quorate_core::{Instant, Runtime, Timer};
use smol::net::{TcpListener, TcpStream};

use super::listener::Listener;
use super::{CLOCK, connect_by_name, parse};
use crate::address::Address;
use crate::clock::Clock;

/// The global executor of smol.
///
/// It has threads of its own, so it also serves programs without an async runtime: any `block_on`
/// can wait for a call. The variable `SMOL_THREADS` sets their number; the default is 1. All values
/// of `Smol` and `Tokio` in a process have the same clock.
///
/// # Examples
///
/// A call from a program without an async runtime:
///
/// ```
/// use std::time::Duration;
///
/// use futures::executor::block_on;
/// use quorate_transport::Smol;
/// use quorate_transport::rpc::{Client, Request, Server};
///
/// let echo = |request: Request| async move { request.body };
/// let server = Server::start(Smol, "127.0.0.1:0".parse()?, echo)?;
/// let client = Client::new(Smol, server.address());
/// let response = block_on(client.call("hello", Duration::from_secs(5)))?;
/// assert_eq!(response.body, "hello");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Smol;

/// A timer on smol. Its time starts when it is created.
#[derive(Clone, Copy, Debug)]
pub struct SmolTimer {
    clock: Clock,
}

impl SmolTimer {
    /// Makes a timer whose time starts now.
    ///
    /// **Make one timer, and share it.** Each new timer starts at 0, so the times of two timers
    /// cannot be compared. With a new timer for each call, a circuit breaker never closes, and a
    /// rate limit never refills. `Breaker` and `RateLimiter` of `quorate-resilience` need no timer.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "the time of its creation matters")]
    pub fn new() -> Self {
        Self { clock: Clock::start() }
    }
}

impl Timer for SmolTimer {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    async fn sleep_until(&self, at: Instant) {
        smol::Timer::at(self.clock.to_std(at)).await;
    }
}

impl Timer for Smol {
    fn now(&self) -> Instant {
        CLOCK.now()
    }

    async fn sleep_until(&self, at: Instant) {
        SmolTimer { clock: *CLOCK }.sleep_until(at).await;
    }
}

impl Runtime for Smol {
    type Stream = TcpStream;
    type Listener = Listener<TcpListener>;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        smol::spawn(task).detach();
    }

    async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let Some(address) = parse(address)?.to_socket() else {
            return connect_by_name(self, address).boxed().await;
        };
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(socket)
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        Listener::bind(address, TcpListener::try_from)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(TcpStream, SocketAddr)> {
        let (socket, from) = listener.socket.accept().await?;
        socket.set_nodelay(true)?;
        Ok((socket, from))
    }
}

pub(crate) fn lookup(address: Address) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
    smol::net::resolve((address.host, address.port)).boxed()
}
