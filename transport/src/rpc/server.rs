//! The server: its listener, and the state that its connections share.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use futures::future::{AbortHandle, BoxFuture, FutureExt as _, abortable, select};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::Runtime;

use super::running::Woken;
use super::{Config, Request, Response, Stats, session};
use crate::socket::{self, End};
use crate::tcp::BindError;

/// Answers the requests of clients with a service. The [module](super) has the rules for services.
///
/// Dropping the server frees its port, and closes all connections at once. [`close`](Self::close)
/// lets running requests finish first.
///
/// # Invariants
///
/// - A request starts at most once, and not after its deadline.
/// - A rejected request has not started.
#[must_use = "dropping the server closes it"]
pub struct Server {
    address: SocketAddr,
    shared: Arc<Shared>,
    /// The future that owns the listener. A task polls it, but the server can drop it, so that the
    /// port is free at once.
    accepting: Weak<Mutex<BoxFuture<'static, ()>>>,
    accepting_task: AbortHandle,
    sleep: Box<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>,
}

pub(super) struct Shared {
    pub(super) config: Config,
    pub(super) service: Box<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>,
    pub(super) load: Mutex<Load>,
    pub(super) is_closing: AtomicBool,
    pub(super) is_closed: AtomicBool,
    /// The tasks of the connections, by their numbers.
    connections: Mutex<BTreeMap<u64, Arc<Woken>>>,
    /// Woken when a connection has ended.
    closer: AtomicWaker,
}

/// The requests of all connections.
#[derive(Default)]
pub(super) struct Load {
    pub(super) stats: Stats,
    /// The size of the bodies of running requests.
    pub(super) bytes: usize,
}

/// The entry of one connection in the server. Dropping it makes room for another connection.
pub(super) struct Entry {
    pub(super) server: Arc<Shared>,
    pub(super) woken: Arc<Woken>,
    number: u64,
}

impl Server {
    /// Listens at `address`, and answers each request with `service`. Port 0 takes a free port.
    /// Spawns one task that accepts connections, and one for each connection.
    ///
    /// # Errors
    ///
    /// [`BindError`] if the address is in use, or does not belong to this machine.
    pub fn start<F>(
        runtime: impl Runtime,
        address: SocketAddr,
        service: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Result<Self, BindError>
    where
        F: Future<Output: Into<Response>> + Send + 'static,
    {
        Self::with_config(runtime, address, service, Config::default())
    }

    /// Like [`start`](Self::start), with other limits, another cluster, or TLS.
    ///
    /// # Errors
    ///
    /// [`BindError`] if the address is in use, or does not belong to this machine.
    pub fn with_config<F>(
        runtime: impl Runtime,
        address: SocketAddr,
        service: impl Fn(Request) -> F + Send + Sync + 'static,
        config: Config,
    ) -> Result<Self, BindError>
    where
        F: Future<Output: Into<Response>> + Send + 'static,
    {
        let (listener, address) =
            runtime.listen(address).map_err(|source| BindError { listen: address, source })?;
        let shared = Arc::new(Shared {
            config: config.clamped(),
            service: Box::new(move |request| service(request).map(Into::into).boxed()),
            load: Mutex::default(),
            is_closing: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            connections: Mutex::default(),
            closer: AtomicWaker::new(),
        });
        let future = accept(runtime.clone(), listener, Arc::clone(&shared)).boxed();
        let future = Arc::new(Mutex::new(future));
        let accepting = Arc::downgrade(&future);
        let (task, accepting_task) = abortable(poll_fn(move |cx| future.lock().poll_unpin(cx)));
        runtime.spawn(task.map(drop));
        let sleep = Box::new(move |duration| {
            let runtime = runtime.clone();
            async move { runtime.sleep_until(runtime.now() + duration).await }.boxed()
        });
        Ok(Self { address, shared, accepting, accepting_task, sleep })
    }

    /// Frees the port, lets running requests finish, and waits until all clients have left. After
    /// `within`, closes the remaining connections and drops their requests.
    ///
    /// Clients send their further requests on a new connection, including those that this server
    /// has refused meanwhile. If another server has taken the address by then, no call fails.
    pub async fn close(self, within: Duration) {
        self.stop(&self.shared.is_closing);
        let have_left = || {
            poll_fn(|cx| {
                self.shared.closer.register(cx.waker());
                let is_empty = self.shared.connections.lock().is_empty();
                if is_empty { Poll::Ready(()) } else { Poll::Pending }
            })
        };
        select(have_left(), (self.sleep)(within)).await;
        self.stop(&self.shared.is_closed);
        have_left().await;
    }

    /// Returns the address at which the server listens, with the port that was taken for port 0.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the counters of requests and connections.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.shared.load.lock().stats
    }

    /// Frees the port, sets `flag`, and wakes all connections.
    fn stop(&self, flag: &AtomicBool) {
        if let Some(accepting) = self.accepting.upgrade() {
            // The listener is dropped under the lock, so the port is free when `stop` returns.
            *accepting.lock() = pending().boxed();
        }
        self.accepting_task.abort();
        flag.store(true, Ordering::Release);
        let connections: Vec<_> = self.shared.connections.lock().values().cloned().collect();
        connections.iter().for_each(|woken| woken.task.wake());
    }
}

impl Shared {
    /// Counts and reports the end of a connection.
    pub(super) fn count(&self, end: &End, from: SocketAddr) {
        self.load.lock().stats.count_end(end);
        end.report(SIDE, &from);
    }
}

async fn accept<R: Runtime>(runtime: R, listener: R::Listener, shared: Arc<Shared>) {
    let Config { max_connections, min_backoff, .. } = shared.config;
    for number in 0.. {
        let (stream, from) = socket::accept(&runtime, &listener, min_backoff).await;
        if shared.connections.lock().len() < max_connections {
            let entry = Entry { server: Arc::clone(&shared), woken: Arc::default(), number };
            shared.connections.lock().insert(number, Arc::clone(&entry.woken));
            runtime.spawn(session::run(runtime.clone(), entry, stream, from));
        } else {
            shared.count(&End::TooMany(max_connections), from);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.server.connections.lock().remove(&self.number);
        self.server.closer.wake();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop(&self.shared.is_closed);
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}

pub(super) const SIDE: &str = "server";
