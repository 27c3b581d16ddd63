//! The ports for clients and for probes.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};

use crate::Failure;

/// Serves each connection in a task. Never ends; dropping the future closes all connections.
///
/// Above the limit of the process, a connection is closed at once, so that its client tries
/// another node.
pub async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    serve: impl Fn(TcpStream) -> F,
) {
    let mut connections = JoinSet::new();
    loop {
        let stream = next_connection(&listener).await;
        while connections.try_join_next().is_some() {}
        let Ok(place) = PLACES.try_acquire() else { continue };
        let serving = Box::pin(serve(stream));
        connections.spawn(async move {
            serving.await;
            drop(place);
        });
    }
}

/// Like [`accept`], for the port of probes, whose connections do not count towards the limit.
///
/// Neither clients nor idle connections may lock a probe out, because its supervisor would kill the
/// node. So the oldest connection gives way.
pub async fn accept_probes<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    serve: impl Fn(TcpStream) -> F,
) {
    let mut tasks = JoinSet::new();
    let mut connections: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let stream = next_connection(&listener).await;
        while tasks.try_join_next().is_some() {}
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= PROBES_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        connections.push_back(tasks.spawn(serve(stream)));
    }
}

async fn next_connection(listener: &TcpListener) -> TcpStream {
    loop {
        if let Ok((stream, _)) = listener.accept().await {
            _ = stream.set_nodelay(true);
            return stream;
        }
        // The machine may have too many open files.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Opens a port.
///
/// # Errors
///
/// If the address is in use, or is not one of this machine.
pub fn bind(address: SocketAddr) -> Result<TcpListener, Failure> {
    let bind = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        // Connections inherit this, and so end after the machine of their client has failed.
        socket.set_keepalive(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    Ok(bind().map_err(|error| format!("cannot listen at {address}: {error}"))?)
}

/// A quarter of the file descriptors stays free for the logs and the peers.
static PLACES: LazyLock<Semaphore> = LazyLock::new(|| {
    let files = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
    Semaphore::new(files.map_or(CONNECTIONS_MAX, |files| CONNECTIONS_MAX.min(files / 4 * 3)))
});

const CONNECTIONS_MAX: usize = 32_768;
const PROBES_MAX: usize = 64;

/// After a failure of another node, all its clients arrive at once.
const BACKLOG: u32 = 4096;
