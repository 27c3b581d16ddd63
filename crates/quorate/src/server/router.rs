//! Routes the incoming connections of a host to its parts.
//!
//! Each connection begins with a preamble that names a part (see `preamble.rs`). The router reads
//! it, answers, and queues the stream for that part's listener. Callers are not authenticated yet
//! at this point, so their number and their time are limited.
//!
//! A peer reaches a part only if its preamble has the identity of this host's cluster.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable, BoxFuture, pending};
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use parking_lot::Mutex;
use quorate_core::{NodeId, Runtime as _};
use quorate_transport::any_runtime::{AnyListener, AnyRuntime, AnyStream};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{self, OwnedPermit};

use super::bootstrap::Hold;
use super::preamble::{Answer, Channel, Origin, Preamble, Route};
use super::record::Record;

pub(super) struct Router {
    runtime: AnyRuntime,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    routes: BTreeMap<Route, Destination>,
    /// `None` until the host belongs to a cluster.
    identity: Option<u64>,
    record: Record,
    /// The connections that have sent no preamble yet, by their order of arrival.
    unrouted: BTreeMap<u64, AbortHandle>,
    /// The number of connections so far, which provides the keys of `unrouted`.
    arrivals: u64,
    refused: u64,
}

/// The callers that a port or a tunnel admits.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Callers {
    All,
    NoPeers,
}

struct Destination {
    backlog: mpsc::Sender<Incoming>,
    hold: Option<Arc<Hold>>,
}

type Incoming = (AnyStream, SocketAddr);

/// The connections for one route. Dropping it closes the route.
pub(super) struct RouteListener(futures::lock::Mutex<mpsc::Receiver<Incoming>>);

impl Router {
    pub(super) fn new(runtime: AnyRuntime) -> Self {
        Self { runtime, state: Mutex::default() }
    }

    pub(super) fn set_cluster(&self, identity: Option<u64>, record: Record) {
        let mut state = self.state.lock();
        state.identity = identity;
        state.record = record;
    }

    /// Registers a route, replacing any from an earlier run of the part. The route refuses
    /// connections until `hold` is released.
    pub(super) fn listen(&self, route: Route, hold: Option<Arc<Hold>>) -> RouteListener {
        let (backlog, incoming) = mpsc::channel(BACKLOG);
        self.state.lock().routes.insert(route, Destination { backlog, hold });
        RouteListener(incoming.into())
    }

    /// Routes the connections of a port. Never ends.
    pub(super) async fn keep_accepting(
        self: Arc<Self>,
        listener: Box<dyn AnyListener>,
        callers: Callers,
    ) {
        loop {
            match self.runtime.accept(&listener).await {
                Ok((stream, from)) => self.admit(async { Some(stream) }, from, callers),
                // The process may have no free file descriptor.
                Err(_) => self.runtime.sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    /// Routes one connection in a new task. `stream` is a future because a WebSocket must first
    /// complete its upgrade.
    pub(super) fn admit(
        self: &Arc<Self>,
        stream: impl Future<Output = Option<AnyStream>> + Send + 'static,
        from: SocketAddr,
        callers: Callers,
    ) {
        let (abort, registration) = AbortHandle::new_pair();
        let mut state = self.state.lock();
        state.arrivals += 1;
        let arrival = state.arrivals;
        state.unrouted.insert(arrival, abort);

        // At the limit, close the oldest connection, so that idle ones cannot lock the peers out.
        let is_full = state.unrouted.len() > UNROUTED_MAX;
        let oldest = if is_full { state.unrouted.pop_first() } else { None };
        drop(state);
        if let Some((_, connection)) = oldest {
            connection.abort();
        }

        let router = Arc::clone(self);
        self.runtime.spawn(async move {
            let mut is_answered = false;
            let routing =
                async { router.route(stream.await?, from, callers, &mut is_answered).await };
            let routing = router.runtime.within(PREAMBLE_WITHIN, routing);
            _ = Abortable::new(routing, registration).await;

            router.state.lock().unrouted.remove(&arrival);
            if !is_answered {
                router.count_refusal();
            }
        });
    }

    pub(super) fn count_refusal(&self) {
        self.state.lock().refused += 1;
    }

    pub(super) fn refused(&self) -> u64 {
        self.state.lock().refused
    }

    /// Reads and answers the preamble. Returns `None` if the connection has failed.
    ///
    /// Sets `is_answered` once the connection is accepted or counted as refused. This is an out
    /// parameter because the future may be canceled afterwards, while it drains the stream.
    async fn route(
        &self,
        mut stream: AnyStream,
        from: SocketAddr,
        callers: Callers,
        is_answered: &mut bool,
    ) -> Option<Answer> {
        let preamble = Preamble::read(&mut stream).await;
        stream.route_hash = preamble.as_ref().map_or(0, Preamble::hash);
        let slot = preamble
            .ok_or(Answer::Unreadable)
            .and_then(|preamble| self.reserve(&preamble, callers));

        let answer = match &slot {
            Ok(_) => Answer::Accepted,
            Err(refusal) => *refusal,
        };
        stream.write_all(&answer.encode()).await.ok()?;
        stream.flush().await.ok()?;
        *is_answered = true;

        if let Ok(slot) = slot {
            slot.send((stream, from));
        } else {
            self.count_refusal();
            // Closing a socket with unread bytes resets it, and the dialer would lose the answer.
            stream.close().await.ok()?;
            _ = futures::io::copy(stream.take(DRAIN_BYTES_MAX), &mut futures::io::sink()).await;
        }
        Some(answer)
    }

    /// Reserves a slot in the backlog of a route, or returns the refusal to send.
    fn reserve(
        &self,
        preamble: &Preamble,
        callers: Callers,
    ) -> Result<OwnedPermit<Incoming>, Answer> {
        let state = self.state.lock();
        if preamble.route.channel == Channel::Peers {
            if callers == Callers::NoPeers {
                return Err(Answer::NoPeers);
            }
            let Origin { identity, node, incarnation } = preamble.origin;
            if state.identity.ok_or(Answer::NotReady)? != identity {
                return Err(Answer::OtherCluster);
            }
            if state.record.supersedes(&preamble.route.part, NodeId(node), incarnation) {
                return Err(Answer::Superseded);
            }
        }

        let route = state.routes.get(&preamble.route).ok_or(Answer::NoSuchPart)?;
        if route.hold.as_ref().is_some_and(|hold| hold.is_held()) {
            return Err(Answer::NotReady);
        }
        route.backlog.clone().try_reserve_owned().map_err(|error| match error {
            TrySendError::Full(_) => Answer::NotReady,
            TrySendError::Closed(_) => Answer::NoSuchPart,
        })
    }
}

impl AnyListener for RouteListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<Incoming>> {
        Box::pin(async {
            match self.0.lock().await.recv().await {
                Some(incoming) => Ok(incoming),
                // The part was reopened, and its new listener has taken over the route.
                None => pending().await,
            }
        })
    }
}

/// A placeholder for the address of a host without a port.
pub(crate) const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The timeout for a preamble and its answer. It matches that of each step of a handshake.
pub(super) const PREAMBLE_WITHIN: Duration = Duration::from_secs(10);

/// The limit for connections without a preamble: a quarter of the usual file descriptor limit.
const UNROUTED_MAX: usize = 256;

/// How many connections may wait for one part, for example while it replays its log.
const BACKLOG: usize = 128;

/// How much to drain from a refused connection. Enough for the first message of any handshake.
const DRAIN_BYTES_MAX: u64 = 16 << 10;

const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
