//! Free ports on the loopback interface.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use socket2::{Domain, Socket, Type};

use crate::{open_files, wait};

/// Reserved ports on the loopback interface. They are released when this value is dropped.
///
/// The nodes of a cluster need the addresses of all others before the first one starts. Therefore,
/// the system chooses the ports, and sockets stay bound to them without listening. On Linux, a node
/// can still listen at such a port, and the system gives it to no program that asks for any free
/// one.
#[derive(Debug)]
pub struct Ports {
    addresses: Vec<SocketAddr>,
    _sockets: Vec<Socket>,
}

impl Ports {
    /// Reserves `count` ports.
    ///
    /// # Errors
    ///
    /// The error of the system if it has no free port.
    pub fn reserve(count: usize) -> io::Result<Self> {
        let mut addresses = Vec::new();
        let mut sockets = Vec::new();
        for _ in 0..count {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
            socket.set_reuse_address(true)?;
            socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
            addresses.push(socket.local_addr()?.as_socket().ok_or(io::ErrorKind::InvalidData)?);
            sockets.push(socket);
        }

        if !cfg!(target_os = "linux") {
            // On other systems, no program can listen at a port that is bound here.
            sockets.clear();
        }
        Ok(Self { addresses, _sockets: sockets })
    }

    /// Reserves the `count` ports after `first`, for nodes whose stored data has their addresses.
    /// Listens at `first` itself, so that two callers on one machine take turns.
    ///
    /// Ports from 30,000 to 32,767 are neither ephemeral, nor returned by [`free_port`].
    ///
    /// # Errors
    ///
    /// The error of the system if `first` stays in use for five minutes.
    pub fn after(first: u16, count: u16) -> io::Result<Self> {
        let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, first));
        let lock = wait::until(300, || bind().map_err(|error| format!("port {first}: {error}")));
        let lock = lock.map_err(io::Error::other)?;

        let addresses = (first + 1..=first + count).map(|port| (Ipv4Addr::LOCALHOST, port).into());
        Ok(Self { addresses: addresses.collect(), _sockets: vec![lock.into()] })
    }

    /// Reserves `count` ports for nodes that run in the process of a test. Calls
    /// [`open_files::wait_for_room`] first.
    ///
    /// # Panics
    ///
    /// If the system has no free port.
    #[must_use]
    pub fn for_test(count: usize) -> Self {
        open_files::wait_for_room();
        Self::reserve(count).expect("there are free ports")
    }

    /// Returns the addresses of the ports.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

/// Returns a free port without reserving it, for a server that cannot listen at one of [`Ports`].
///
/// The port is below the ephemeral range, so no connection takes it while its server is down.
#[must_use]
#[expect(clippy::missing_panics_doc, reason = "the remainder fits")]
pub fn free_port() -> u16 {
    // A random start keeps concurrent programs apart.
    static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| RandomState::new().hash_one(()).into());
    loop {
        let offset = u16::try_from(NEXT.fetch_add(1, Ordering::Relaxed) % 20_000);
        let port = 10_000 + offset.expect("the remainder is small");
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
}
