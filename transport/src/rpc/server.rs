//! The server: its listener, and the state that its connections share.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, select};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::Runtime;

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
    accepting: Accepting,
    sleep: Box<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>,
}

pub(super) struct Shared {
    pub(super) config: Config,
    pub(super) service: Box<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>,
    pub(super) load: Mutex<Load>,
    pub(super) is_closing: AtomicBool,
    pub(super) is_closed: AtomicBool,
    /// The tasks of the connections, by their numbers.
    connections: Mutex<BTreeMap<u64, Arc<AtomicWaker>>>,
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
    pub(super) waker: Arc<AtomicWaker>,
    number: u64,
}

/// The future that owns the listener. A task polls it, but the server can drop it, so that the port
/// is free at once. Both have a clone, and dropping either one drops the future.
#[derive(Clone)]
struct Accepting {
    future: Arc<Mutex<Option<BoxFuture<'static, ()>>>>,
    task: Arc<AtomicWaker>,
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
        let accepting =
            Accepting { future: Arc::new(Mutex::new(Some(future))), task: Arc::default() };
        runtime.spawn(accepting.clone().run());
        let sleep = Box::new(move |duration| {
            let runtime = runtime.clone();
            async move { runtime.sleep_until(runtime.now() + duration).await }.boxed()
        });
        Ok(Self { address, shared, accepting, sleep })
    }

    /// Frees the port, lets running requests finish, and waits until all clients have left. After
    /// `within`, closes the remaining connections and drops their requests.
    ///
    /// Clients send their further requests on a new connection, including those that this server
    /// has refused meanwhile. If another server has taken the address by then, no call fails.
    pub async fn close(self, within: Duration) {
        self.accepting.stop();
        self.shared.signal(&self.shared.is_closing);
        let have_left = || {
            poll_fn(|cx| {
                self.shared.closer.register(cx.waker());
                let is_empty = self.shared.connections.lock().is_empty();
                if is_empty { Poll::Ready(()) } else { Poll::Pending }
            })
        };
        select(have_left(), (self.sleep)(within)).await;
        self.shared.signal(&self.shared.is_closed);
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
}

impl Shared {
    /// Counts and reports the end of a connection.
    pub(super) fn count(&self, end: &End, from: SocketAddr) {
        self.load.lock().stats.count_end(end);
        end.report(SIDE, &from);
    }

    /// Sets `flag`, and wakes all connections.
    fn signal(&self, flag: &AtomicBool) {
        flag.store(true, Ordering::Release);
        let tasks: Vec<_> = self.connections.lock().values().cloned().collect();
        tasks.iter().for_each(|task| task.wake());
    }
}

impl Accepting {
    async fn run(self) {
        let poll = poll_fn(|cx| {
            self.task.register(cx.waker());
            self.future.lock().as_mut().map_or(Poll::Ready(()), |future| future.poll_unpin(cx))
        });
        poll.await;
    }

    fn stop(&self) {
        // The listener is dropped under the lock, so the port is free when `stop` returns.
        *self.future.lock() = None;
        self.task.wake();
    }
}

async fn accept<R: Runtime>(runtime: R, listener: R::Listener, shared: Arc<Shared>) {
    let Config { max_connections, min_backoff, .. } = shared.config;
    for number in 0.. {
        let (stream, from) = socket::accept(&runtime, &listener, min_backoff).await;
        if shared.connections.lock().len() < max_connections {
            let waker = Arc::<AtomicWaker>::default();
            shared.connections.lock().insert(number, Arc::clone(&waker));
            let entry = Entry { server: Arc::clone(&shared), waker, number };
            runtime.spawn(session::run(runtime.clone(), entry, stream, from));
        } else {
            shared.count(&End::TooMany(max_connections), from);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let waker = self.server.connections.lock().remove(&self.number);
        drop(waker);
        self.server.closer.wake();
    }
}

impl Drop for Accepting {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.accepting.stop();
        self.shared.signal(&self.shared.is_closed);
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}

pub(super) const SIDE: &str = "server";
