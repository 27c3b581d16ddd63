//! An async runtime: time, byte streams and tasks.

use std::io;
use std::net::SocketAddr;

use futures_io::{AsyncRead, AsyncWrite};

use crate::Timer;

/// The clock, the sockets and the tasks of a process.
///
/// Code that is generic over this trait runs on tokio, on smol, and under simulated faults. Clones
/// are the same runtime, with the same clock. `quorate_sim::kit::runtime` checks implementations.
pub trait Runtime: Timer + Clone + 'static {
    /// One end of a connection. Written bytes leave without a delay, as with `TCP_NODELAY`.
    /// Dropping the stream closes the connection.
    ///
    /// A write that fails or waits must have sent none of its bytes: clients report them as not
    /// sent. TLS streams do not keep this rule, so add TLS above the runtime.
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// A listening socket. Dropping it frees its port.
    type Listener: Send + Sync + 'static;

    /// Starts `task` in the background, and returns without polling it. The task runs until it
    /// ends, or until the runtime does.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Connects to `address`, which has the form `host:port`. Each call resolves the host again.
    ///
    /// # Errors
    ///
    /// The error of the system if the host has no address, or if no process listens there.
    fn connect(&self, address: &str) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Listens at `address`. Also returns the address with its real port: port 0 takes a free one.
    ///
    /// # Errors
    ///
    /// The error of the system if the address is in use, or belongs to another machine.
    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)>;

    /// Waits for the next connection, and returns it with the address of the peer. Dropping the
    /// future loses no connection.
    ///
    /// # Errors
    ///
    /// The error of the system, for example if no file descriptor is free. The listener stays
    /// usable: wait a moment, and try again.
    fn accept(
        &self,
        listener: &Self::Listener,
    ) -> impl Future<Output = io::Result<(Self::Stream, SocketAddr)>> + Send;

    /// Returns the next random number of a simulation, or `None` in real time, which is the
    /// default. A host on a simulated runtime starts no thread, and takes all its times and random
    /// numbers from the runtime, so that a run can be repeated.
    fn simulated_random(&self) -> Option<u64> {
        None
    }
}
