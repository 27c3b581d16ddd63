//! A relay on the loopback interface that throttles TCP connections, and counts their bytes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Returns the number in the environment variable `name`, or `default`.
pub(crate) fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("it is a number"))
}

pub(crate) struct Link {
    /// The speed of each direction of each connection.
    bytes_per_second: u64,
    /// The bytes of all connections, in both directions.
    carried_bytes: AtomicU64,
}

impl Link {
    pub(crate) fn new(bytes_per_second: u64) -> Arc<Self> {
        Arc::new(Self { bytes_per_second, carried_bytes: AtomicU64::new(0) })
    }

    /// Returns an address whose connections are passed on to `target`, one at a time.
    pub(crate) async fn to(self: &Arc<Self>, target: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        tokio::spawn(Arc::clone(self).relay(listener, target));
        address
    }

    /// Returns the bytes that were carried since the last call.
    pub(crate) fn take_carried_bytes(&self) -> u64 {
        self.carried_bytes.swap(0, Ordering::Relaxed)
    }

    async fn relay(self: Arc<Self>, listener: TcpListener, target: SocketAddr) -> io::Result<()> {
        loop {
            let (mut caller, _) = listener.accept().await?;
            let mut callee = TcpStream::connect(target).await?;
            caller.set_nodelay(true)?;
            callee.set_nodelay(true)?;
            let (from_caller, to_caller) = caller.split();
            let (from_callee, to_callee) = callee.split();
            tokio::select! {
                _ = self.copy(from_caller, to_callee) => {}
                _ = self.copy(from_callee, to_caller) => {}
            }
        }
    }

    async fn copy(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = [0; 4096];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 {
                return Ok(());
            }
            self.carried_bytes.fetch_add(length as u64, Ordering::Relaxed);
            sleep(Duration::from_micros(1_000_000 * length as u64 / self.bytes_per_second)).await;
            to.write_all(&buffer[..length]).await?;
        }
    }
}
