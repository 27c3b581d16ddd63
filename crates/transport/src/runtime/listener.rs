//! A listening socket, for both runtimes.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener};

use socket2::{Domain, SockRef, Socket, Type};

/// A listening socket that stops listening when it is dropped, even if a child process still has a
/// copy of it. `T` is the socket of a runtime.
#[derive(Debug)]
#[expect(unnameable_types, reason = "users name it as `Runtime::Listener`")]
pub struct Listener<T> {
    pub(super) socket: T,
    /// The same socket.
    copy: TcpListener,
    /// The process that listens.
    owner: u32,
}

impl<T> Listener<T> {
    /// Listens at `address`, and passes the socket to a runtime with `register`.
    pub(super) fn bind(
        address: SocketAddr,
        register: impl FnOnce(TcpListener) -> io::Result<T>,
    ) -> io::Result<(Self, SocketAddr)> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // A restarted node must not wait until the connections of its last run have timed out.
        // Windows has no such wait, and there the option would let two processes listen on one
        // port.
        socket.set_reuse_address(cfg!(unix))?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        let copy = TcpListener::from(socket);
        let address = copy.local_addr()?;
        let socket = register(copy.try_clone()?)?;
        Ok((Self { socket, copy, owner: std::process::id() }, address))
    }
}

impl<T> Drop for Listener<T> {
    fn drop(&mut self) {
        // In a forked child process, this is only a copy of the socket of the parent.
        if self.owner == std::process::id() {
            // Only Linux supports this for a listening socket. On other systems, the socket is open
            // until the last copy is closed.
            _ = SockRef::from(&self.copy).shutdown(Shutdown::Both);
        }
    }
}

/// The number of connections that the system queues until they are accepted.
const BACKLOG: i32 = 1024;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// A forked child process has a copy of the listening socket until it starts another program.
    #[test]
    fn dropping_a_listener_frees_its_port_despite_a_copy_of_the_socket() {
        let any = "127.0.0.1:0".parse().expect("the text is an address");
        let (listener, address) = Listener::bind(any, Ok).expect("there are ports");
        let copy = listener.socket.try_clone().expect("there are descriptors");
        assert!(Listener::bind(address, Ok).is_err(), "the port is in use");
        drop(listener);
        let again = Listener::bind(address, Ok).expect("the listener was dropped");
        drop(copy);
        assert!(Listener::bind(address, Ok).is_err(), "{again:?} listens");
    }
}
