//! Reserves free ports on this machine for the nodes of a cluster.
//!
//! The nodes need the addresses of all others before the first one starts. Therefore, the system
//! chooses the ports, and sockets stay bound to them without listening. On Linux, a node can still
//! listen at such a port, and the system gives the port to no program that asks for any free one.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Reserved ports on the loopback interface. They are released when this value is dropped.
#[derive(Debug)]
pub struct Ports {
    addresses: Vec<SocketAddr>,
    _sockets: Vec<TcpSocket>,
}

impl Ports {
    /// Reserves `count` ports.
    ///
    /// # Errors
    ///
    /// The error of the system if it has no free port.
    pub fn reserve(count: usize) -> io::Result<Self> {
        let bind = |_| {
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            Ok(socket)
        };
        let mut sockets = (0..count).map(bind).collect::<io::Result<Vec<_>>>()?;
        let addresses = sockets.iter().map(TcpSocket::local_addr).collect::<io::Result<_>>()?;
        if !cfg!(target_os = "linux") {
            // On other systems, no program can listen at a port that is bound here.
            sockets.clear();
        }
        Ok(Self { addresses, _sockets: sockets })
    }

    /// Returns the addresses of the ports.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}
