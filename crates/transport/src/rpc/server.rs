//! The server: its listener, and the state that its connections share.

use std::fmt;
use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::channel::oneshot::{self, Receiver, Sender};
use futures::future::{self, BoxFuture, FutureExt as _, select};
use parking_lot::Mutex;
use quorate_core::{Instant, Runtime};

use super::{Config, Request, Response, Stats, session};
use crate::home::{Home, within_real_time};
use crate::socket::{self, End};
use crate::tcp::BindError;

/// Answers the requests of clients with a service. The [module](super) has the rules for services.
///
/// ```text
/// frame --> requests that have arrived --> closing, late or overloaded: failure --> socket
///                                      +-> running ---------------------> answer --> socket
/// ```
///
/// Dropping the server frees its port, and closes all connections at once. [`close`](Self::close)
/// lets running requests finish first.
///
/// A request's remaining time is counted, in whole milliseconds, from when the server reads it.
/// Time in transit and in socket buffers is not subtracted, but the client cancels the request when
/// its own deadline passes.
///
/// The server spawns one task to accept connections and one for each connection, all on the runtime
/// that you pass. After `ping_interval` without calls, a connection without TLS uses less than 16
/// KiB besides its socket buffers.
///
/// # Slow clients
///
/// Socket and proxy buffers can hide the progress of a slow link for minutes. The server therefore
/// waits up to 10 minutes for a client to read its responses, as long as the client's pings arrive.
/// Pings queue behind requests, so once writes have stalled for a ping interval, the server buffers
/// up to `max_request_bytes` of requests to reach them. A dead link is closed after about four ping
/// intervals.
///
/// While 8 MiB of responses are unread, the server stops polling the connection's other requests.
/// Such a request may hold a lock, so it is dropped once writes have stalled for three ping
/// intervals plus `handshake_timeout`. Its outcome is then unknown.
///
/// # Invariants
///
/// - A request starts at most once, and not after its deadline.
/// - A rejected request has not started.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_transport::Tokio;
/// use quorate_transport::rpc::{Client, Request, Response, Server};
///
/// async fn look_up(request: Request) -> Response {
///     if request.body == "tea" {
///         Response { status: 0, body: "3 boxes".into() }
///     } else {
///         Response { status: 404, body: "unknown item".into() }
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let server = Server::start(Tokio, "127.0.0.1:0".parse()?, look_up)?;
///
///     let client = Client::new(Tokio, server.address());
///     let within = Duration::from_secs(5);
///     assert_eq!(client.call("tea", within).await?.body, "3 boxes");
///     assert_eq!(client.call("milk", within).await?.status, 404);
///
///     // Running requests get this time to finish.
///     server.close(within).await;
///     Ok(())
/// }
/// ```
#[must_use = "dropping the server closes it"]
pub struct Server {
    address: SocketAddr,
    shared: Arc<Shared>,
    /// This field must be dropped before `closing`. Otherwise the task may still be dropping the
    /// listener on another thread, and the port is not free at once.
    accepting: Accepting,
    /// Sending on this channel, or dropping it, completes `Shared::closing`.
    closing: Sender<Grace>,
    /// Completes when the listener and all connections have dropped their [`Ticket`].
    have_left: Receiver<()>,
    now: Box<dyn Fn() -> Instant + Send + Sync>,
    /// The runtime of the tasks.
    home: Home,
}

/// The future that owns the listener. A task polls it, but the server drops it, so that the port is
/// free at once.
struct Accepting(Weak<Mutex<BoxFuture<'static, ()>>>);

pub(super) struct Shared {
    pub(super) config: Config,
    pub(super) service: Box<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>,
    pub(super) load: Mutex<Load>,
    /// Completes with `Ok` when the server begins to close, and with `Err` if it is dropped.
    pub(super) closing: future::Shared<Receiver<Grace>>,
}

/// The time in which the connections of a closing server may finish their requests.
#[derive(Clone)]
pub(super) struct Grace {
    pub(super) until: Instant,
    /// Ends the time early. It completes when the caller drops the future of `close`.
    pub(super) dropped: future::Shared<Receiver<()>>,
}

/// The requests of all connections.
#[derive(Default)]
pub(super) struct Load {
    pub(super) stats: Stats,
    /// The size of the bodies of running requests.
    pub(super) bytes: usize,
}

/// The listener and each connection hold a clone, so the number of clones counts the connections.
pub(super) type Ticket = Arc<Sender<()>>;

impl Server {
    /// Listens at `address`, and answers each request with `service`. Port 0 takes a free port.
    /// Spawns one task that accepts connections, and one for each connection.
    ///
    /// # Errors
    ///
    /// [`BindError`] if the address is in use, or does not belong to this machine.
    pub fn start<F: Future<Output: Into<Response>> + Send + 'static>(
        runtime: impl Runtime,
        address: SocketAddr,
        service: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Result<Self, BindError> {
        Self::with_config(runtime, address, service, Config::default())
    }

    /// Like [`start`](Self::start), with other limits, another cluster, or TLS.
    ///
    /// # Errors
    ///
    /// [`BindError`] if the address is in use, or does not belong to this machine.
    pub fn with_config<F: Future<Output: Into<Response>> + Send + 'static>(
        runtime: impl Runtime,
        address: SocketAddr,
        service: impl Fn(Request) -> F + Send + Sync + 'static,
        config: Config,
    ) -> Result<Self, BindError> {
        let (listener, address) =
            runtime.listen(address).map_err(|source| BindError { listen: address, source })?;
        let (closing, receiver) = oneshot::channel();
        let (ticket, have_left) = oneshot::channel();
        let shared = Arc::new(Shared {
            config: config.clamped(),
            service: Box::new(move |request| service(request).map(Into::into).boxed()),
            load: Mutex::default(),
            closing: receiver.shared(),
        });
        // The task polls the listener through a lock, so that `Accepting` can drop it at any time.
        let future = accept(runtime.clone(), listener, Arc::clone(&shared), ticket.into());
        let future = Arc::new(Mutex::new(future.boxed()));
        let accepting = Accepting(Arc::downgrade(&future));
        let task = poll_fn(move |cx| future.lock().poll_unpin(cx));
        runtime.spawn(select(shared.closing.clone(), task).map(drop));
        let now = Box::new(move || runtime.now());
        Ok(Self { address, shared, accepting, closing, have_left, now, home: Home::current() })
    }

    /// Frees the port, lets running requests finish, and waits until all clients have left. After
    /// `within`, or when this future is dropped, closes the remaining connections and drops their
    /// requests.
    ///
    /// Clients send their further requests on a new connection, including those that this server
    /// has refused meanwhile. If another server has taken the address by then, no call fails.
    pub async fn close(self, within: Duration) {
        drop(self.accepting);
        // Dropping this future closes the connections at once, as dropping the server does.
        let (_waiting, dropped) = oneshot::channel();
        let until = (self.now)() + within;
        _ = self.closing.send(Grace { until, dropped: dropped.shared() });
        // The tasks of an idle runtime cannot end their connections, so the caller needs a limit.
        if self.home.may_be_idle() {
            within_real_time(within, self.have_left).await;
        } else {
            _ = self.have_left.await;
        }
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
}

async fn accept<R: Runtime>(runtime: R, socket: R::Listener, shared: Arc<Shared>, ticket: Ticket) {
    let Config { max_connections, min_backoff, .. } = shared.config;
    loop {
        let count_error = || shared.load.lock().stats.accept_errors += 1;
        let (stream, from) = socket::accept(&runtime, &socket, min_backoff, count_error).await;
        // The count includes the ticket of the listener, which stands for the new connection.
        if Arc::strong_count(&ticket) <= max_connections {
            let server = Arc::clone(&shared);
            runtime.spawn(session::run(runtime.clone(), server, stream, from, Arc::clone(&ticket)));
        } else {
            shared.count(&End::TooMany(max_connections), from);
        }
    }
}

impl Drop for Accepting {
    fn drop(&mut self) {
        if let Some(future) = self.0.upgrade() {
            // The listener is dropped under the lock, so the port is free when this returns.
            *future.lock() = pending().boxed();
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The name of this side in the events of the feature `tracing`.
pub(super) const SIDE: &str = "server";
