//! The runtime of smol.

use std::io;
use std::net::SocketAddr;

use quorate_core::{Instant, Runtime, Timer};
use smol::net::{TcpListener, TcpStream};

use super::CLOCK;
use super::listener::Listener;
use crate::timer::smol::sleep_until;

/// The global executor of smol.
///
/// It has threads of its own, so it also serves programs without an async runtime: any `block_on`
/// can wait for a call. The variable `SMOL_THREADS` sets their number; the default is 1. All values
/// of `Smol` and `Tokio` in a process have the same clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Smol;

impl Timer for Smol {
    fn now(&self) -> Instant {
        CLOCK.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        sleep_until(*CLOCK, at)
    }
}

impl Runtime for Smol {
    type Stream = TcpStream;
    type Listener = Listener<TcpListener>;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        smol::spawn(task).detach();
    }

    async fn connect(&self, address: &str) -> io::Result<TcpStream> {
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
