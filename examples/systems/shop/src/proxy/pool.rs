//! The connections to one server.
//!
//! Under overload, many requests time out. If each of them closed its connection, each next one
//! would begin with a handshake of TLS, and that work alone would keep the overload alive. So an
//! abandoned exchange or handshake goes on for a moment, and only a few handshakes run at a time.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body_util::Full;
use hyper::Request;
use parking_lot::Mutex;
use quorate_core::{Instant, Timer as _};
use quorate_transport::Tokio;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

use super::connection::{CallError, Connection};
use super::tls::Connector;
use crate::http::{CLIENT_IDLE_MAX, IDLE_CONNECTIONS_MAX, Response};

pub(super) struct Pool {
    address: SocketAddr,
    tls: Option<Connector>,
    /// The last used connection is last, so that the others can expire.
    idle: Mutex<Vec<Idle>>,
    released: Notify,
    handshakes: Arc<Semaphore>,
    abandoned: Arc<Semaphore>,
}

struct Idle {
    connection: Connection,
    since: Instant,
}

/// Work that ends with a usable connection. If it is dropped, a task finishes it for the pool.
struct Salvaged<'a, T: Send + 'static> {
    pool: &'a Arc<Pool>,
    work: Option<BoxFuture<'static, Result<(Connection, T), CallError>>>,
}

impl Pool {
    pub(super) fn new(address: SocketAddr, tls: Option<Connector>) -> Arc<Self> {
        Arc::new(Self {
            address,
            tls,
            idle: Mutex::default(),
            released: Notify::new(),
            handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            abandoned: Arc::new(Semaphore::new(ABANDONED_MAX)),
        })
    }

    /// A request that is dropped before it has a connection is never sent.
    pub(super) async fn exchange(
        self: &Arc<Self>,
        request: Request<Full<Bytes>>,
    ) -> Result<Response, CallError> {
        let connection = match self.take_idle() {
            Some(connection) => connection,
            // This rare case has a large state, which would otherwise be part of each request.
            None => Box::pin(self.wait_for_connection()).await?,
        };
        let work = Some(connection.exchange(request).boxed());
        let (connection, response) = Salvaged { pool: self, work }.finish().await?;
        self.release(connection);
        Ok(response)
    }

    pub(super) fn close_expired(&self, now: Instant) {
        self.idle.lock().retain(|idle| now.saturating_duration_since(idle.since) < CLIENT_IDLE_MAX);
    }

    fn take_idle(&self) -> Option<Connection> {
        loop {
            let mut connection = self.idle.lock().pop()?.connection;
            if connection.is_usable() {
                return Some(connection);
            }
        }
    }

    async fn wait_for_connection(self: &Arc<Self>) -> Result<Connection, CallError> {
        let mut turn = std::pin::pin!(Arc::clone(&self.handshakes).acquire_owned());
        let turn = loop {
            tokio::select! {
                turn = &mut turn => break turn,
                () = self.released.notified() => {
                    if let Some(connection) = self.take_idle() {
                        return Ok(connection);
                    }
                }
            }
        };
        let pool = Arc::clone(self);
        let connect = async move {
            let _turn = turn;
            Ok((pool.connect().await?, ()))
        };
        let (connection, ()) =
            Salvaged { pool: self, work: Some(connect.boxed()) }.finish().await?;
        Ok(connection)
    }

    async fn connect(&self) -> io::Result<Connection> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some(tls) => Connection::over(tls.connect(stream).await?).await,
            None => Connection::over(stream).await,
        }
    }

    fn release(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push(Idle { connection, since: Tokio.now() });
            self.released.notify_one();
        }
    }
}

impl<T: Send + 'static> Salvaged<'_, T> {
    async fn finish(mut self) -> Result<(Connection, T), CallError> {
        let result = self.work.as_mut().expect("only this method takes the work").await;
        self.work = None;
        result
    }
}

impl<T: Send + 'static> Drop for Salvaged<'_, T> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take()
            && let Ok(place) = Arc::clone(&self.pool.abandoned).try_acquire_owned()
            && let Ok(runtime) = Handle::try_current()
        {
            let pool = Arc::clone(self.pool);
            runtime.spawn(async move {
                if let Ok(Ok((connection, _))) = timeout(SALVAGE_WITHIN, work).await {
                    pool.release(connection);
                }
                drop(place);
            });
        }
    }
}

const HANDSHAKES_MAX: usize = 8;
const ABANDONED_MAX: usize = 256;
const SALVAGE_WITHIN: Duration = Duration::from_secs(2);
