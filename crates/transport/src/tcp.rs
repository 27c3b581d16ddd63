//! One TCP connection for each pair of nodes, on any runtime.
//!
//! ```text
//!   n1 ---- dials ----> n2          the lower id dials, so that two nodes never have two sockets
//!    \                  |
//!     ---- dials --> n3 <---- dials
//!
//!   dialer: connect, exchange hellos, exchange frames; after a failure: wait, dial again
//! ```
//!
//! A node that its peers cannot reach, for example behind a firewall, therefore needs a lower id
//! than theirs. With a [`Gate`], both nodes dial, and the application decides which connections are
//! used. If two processes use the same id, the older one loses its connections without being told
//! why.
//!
//! When the queue for a peer is full, the oldest frame is dropped: protocols retransmit, and their
//! newest messages carry the latest state. When a node's own inbox is full, it stops reading, and
//! that time does not count as silence of its peers.
//!
//! After a renewal of certificates with a domain, the node that has dialed a connection dials its
//! successor, and uses the old one meanwhile. The other node asks for this with a goaway.
//!
//! The time between dials has "decorrelated jitter". It is drawn between the shortest time and
//! three times the last one, and starts again at the shortest after a stable connection.
//!
//! Source: Joshi, "Patterns of Distributed Systems" (2023), "Single-Socket Channel". Jitter:
//! Brooker, "Exponential Backoff and Jitter" (2015).

mod claims;
mod dial;
mod gate;
mod loopback;
mod peer;
mod session;
#[cfg(feature = "serde")]
mod settings;
mod stats;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures::channel::mpsc::{self, UnboundedSender};
use futures::future::{FutureExt as _, select};
use futures::stream::StreamExt as _;
use parking_lot::{Mutex, RwLock};
use quorate_core::{Closed, NodeId, Runtime, Transport};
use thiserror::Error;

use crate::address::AddressText;
use crate::alarm::join_in_turns;
use crate::queue::Queue;
use claims::Claims;
use peer::Peer;

#[cfg(fuzzing)]
#[doc(hidden)]
pub use self::claims::fuzz_claims;
pub use self::loopback::loopback_warning;
pub use crate::address::AddressError;
pub use gate::Gate;
pub use stats::Stats;

/// The configuration of the transport. Make it with [`Config::new`], and change single fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub node: NodeId,
    /// The address at which this node listens. With port 0, the system chooses a free port.
    pub listen: SocketAddr,
    /// The addresses at which the peers listen. This node may be among them.
    pub peers: BTreeMap<NodeId, SocketAddr>,
    /// The number of the cluster. Connections from nodes of other clusters are rejected. Default:
    /// 0.
    pub cluster: u64,
    /// The generation: a number that must increase with every start of this node. Of two
    /// connections from one peer, the one with the greater epoch is kept. A good value is the
    /// milliseconds since 1970, shifted left by 16. Serde takes that value if the key is missing.
    #[doc(alias = "generation")]
    pub epoch: u64,
    /// The length of the longest frame that is sent or received. Default: 8 MiB.
    pub max_frame_bytes: u32,
    /// The number of frames that wait for one peer. Above it, the oldest are dropped. Default:
    /// 65,536.
    pub max_queued_frames: usize,
    /// The size of the frames that wait for one peer. Above it, the oldest are dropped. Default: 64
    /// MiB.
    pub max_queued_bytes: usize,
    /// The number of received frames that wait for this node. Above it, the sockets are not read.
    /// Each connection may add one more. Default: 4096.
    pub max_received_frames: usize,
    /// The size of the received frames that wait for this node. Above it, the sockets are not read.
    /// Default: 64 MiB.
    pub max_received_bytes: usize,
    /// The number of incoming connections. Further ones are closed. Default: 1024.
    pub max_connections: usize,
    /// The time limit for each round trip while a connection is made: one to connect, one for the
    /// hellos, and two for TLS. The lookup of a name may take 30 s besides. On a slow link, a round
    /// trip includes the wait behind the bytes of other connections. Default: 10 s.
    pub handshake_timeout: Duration,
    /// The shortest time between dials. Default: 50 ms.
    pub min_backoff: Duration,
    /// The longest time between dials. Default: 2 s.
    pub max_backoff: Duration,
    /// The time without a sent frame after which a node sends a ping. Default: 5 s. If nothing
    /// arrives from a peer for three times as long, the connection is closed. The first frame of
    /// the peer may take `handshake_timeout` longer, because it may need a round trip.
    pub ping_interval: Duration,
    /// The seed of the jitter. Default: `epoch`; with serde, the default of `epoch`.
    pub seed: u64,
    /// The certificates for mutual TLS. All nodes need it, or none, unless their stages accept both
    /// kinds. The certificate of each peer must be valid for the host in its address, or have the
    /// name of the peer in the domain. Default: none.
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    pub tls: Option<crate::Tls>,
}

impl Config {
    /// Makes the default configuration for `node`, which listens at `listen`.
    #[must_use]
    pub const fn new(
        node: NodeId,
        listen: SocketAddr,
        peers: BTreeMap<NodeId, SocketAddr>,
        epoch: u64,
    ) -> Self {
        Self {
            node,
            listen,
            peers,
            cluster: 0,
            epoch,
            max_frame_bytes: 8 << 20,
            max_queued_frames: 65_536,
            max_queued_bytes: 64 << 20,
            max_received_frames: 4096,
            max_received_bytes: 64 << 20,
            max_connections: 1024,
            handshake_timeout: Duration::from_secs(10),
            min_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(2),
            ping_interval: Duration::from_secs(5),
            seed: epoch,
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            tls: None,
        }
    }
}

/// The error for an address at which the node cannot listen.
#[derive(Debug, Error)]
#[error("cannot listen at {listen}")]
pub struct BindError {
    /// The address.
    pub listen: SocketAddr,
    /// The error of the system.
    pub source: io::Error,
}

/// A [`Transport`] over TCP. Cheap to clone.
///
/// The [module](self) shows which node dials. Pass a `Tcp` to [`drive`](crate::drive), or send
/// frames yourself.
///
/// # Examples
///
/// ```
/// use std::collections::BTreeMap;
///
/// use quorate_transport::tcp::{Config, Tcp};
/// use quorate_transport::{NodeId, Tokio, Transport};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     // Real nodes have fixed ports, and list their peers in the configuration.
///     let listen = "127.0.0.1:0".parse()?;
///     let generation = 1;
///     let config = |id| Config::new(NodeId(id), listen, BTreeMap::new(), generation);
///     let first = Tcp::start(Tokio, config(1))?;
///     let second = Tcp::start(Tokio, config(2))?;
///     second.set_peer(NodeId(1), first.local_address());
///     first.set_peer(NodeId(2), second.local_address());
///
///     // The frame waits until the connection is made.
///     first.send(NodeId(2), "hello".into()).await;
///     let (from, frame) = second.recv().await?;
///     assert_eq!(from, NodeId(1));
///     assert_eq!(frame, "hello");
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Tcp {
    shared: Arc<Shared>,
    /// The task of [`Tcp::start`] ends when this channel is closed, or has no sender.
    alive: UnboundedSender<()>,
}

/// The state that all sockets of a node share.
struct Shared {
    config: Config,
    local_address: SocketAddr,
    inbox: Queue<(NodeId, Bytes)>,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Passes each new peer that this node dials to the future of its sockets.
    to_dial: UnboundedSender<Arc<Peer>>,
    stats: Mutex<Stats>,
    /// The epoch of the last dial.
    epoch: AtomicU64,
    gate: Option<Arc<dyn Gate>>,
    /// How often all sessions were ended, as by [`Tcp::reconnect`].
    round: AtomicU64,
    claims: Mutex<Claims>,
}

impl Shared {
    /// Returns the peer `node`. An unknown one is added without an address.
    fn peer_or_insert(&self, node: NodeId) -> Arc<Peer> {
        let mut peers = self.peers.write();
        Arc::clone(
            peers.entry(node).or_insert_with(|| self.start_peer(node, AddressText::default())),
        )
    }

    /// Makes a peer, and starts its dials.
    fn start_peer(&self, node: NodeId, address: AddressText) -> Arc<Peer> {
        let peer = Arc::new(Peer::new(node, address, &self.config));
        if self.gate.is_some() || self.config.node < node {
            // The receiver is gone if the sockets of this node are closed.
            _ = self.to_dial.unbounded_send(Arc::clone(&peer));
        }
        peer
    }
}

/// The output leaves out the gate, whose credentials may be secret.
impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared")
            .field("config", &self.config)
            .field("local_address", &self.local_address)
            .field("peers", &self.peers)
            .field("stats", &self.stats)
            .finish_non_exhaustive()
    }
}

/// Starts to listen. Returns the transport, and a future that runs its sockets. Poll that future
/// for as long as the transport is used: it never completes, and no task is spawned.
///
/// Call this function, and poll the future, in a tokio runtime with net and time enabled.
///
/// # Errors
///
/// [`BindError`] if the address is in use, or does not belong to this machine.
#[cfg(feature = "tokio")]
pub fn tcp(config: Config) -> Result<(Tcp, impl Future<Output = ()> + Send), BindError> {
    Tcp::listen(crate::Tokio, config, None, mpsc::unbounded().0)
}

/// Like `tcp`, on any runtime, and with a [`Gate`] that decides which connections are used.
///
/// # Errors
///
/// [`BindError`] if the address is in use, or does not belong to this machine.
pub fn gated<R: Runtime>(
    runtime: R,
    config: Config,
    gate: Arc<dyn Gate>,
) -> Result<(Tcp, impl Future<Output = ()> + Send), BindError> {
    Tcp::listen(runtime, config, Some(gate), mpsc::unbounded().0)
}

impl Tcp {
    /// Starts to listen, and spawns one task that runs all sockets. The task ends with
    /// [`close`](Self::close), or when the last clone is dropped.
    ///
    /// # Errors
    ///
    /// [`BindError`] if the address is in use, or does not belong to this machine.
    pub fn start(runtime: impl Runtime, config: Config) -> Result<Self, BindError> {
        let (alive, ended) = mpsc::unbounded();
        let (tcp, running) = Self::listen(runtime.clone(), config, None, alive)?;
        runtime.spawn(select(ended.into_future(), running.boxed()).map(drop));
        Ok(tcp)
    }

    fn listen<R: Runtime>(
        runtime: R,
        config: Config,
        gate: Option<Arc<dyn Gate>>,
        alive: UnboundedSender<()>,
    ) -> Result<(Self, impl Future<Output = ()> + Send), BindError> {
        let listen = config.listen;
        let (listener, local_address) =
            runtime.listen(listen).map_err(|source| BindError { listen, source })?;
        let (to_dial, dialed) = mpsc::unbounded();
        let shared = Arc::new(Shared {
            local_address,
            inbox: Queue::new(config.max_received_frames, config.max_received_bytes),
            peers: RwLock::default(),
            to_dial,
            stats: Mutex::default(),
            epoch: AtomicU64::new(config.epoch),
            gate,
            round: AtomicU64::new(0),
            claims: Mutex::default(),
            config,
        });
        let tcp = Self { shared: Arc::clone(&shared), alive };
        for (node, address) in &shared.config.peers {
            tcp.set_peer(*node, address);
        }
        let running = async move {
            let dial = |peer| Arc::clone(&shared).keep_dialing(runtime.clone(), peer);
            let accepting = shared.keep_accepting(&runtime, &listener);
            join_in_turns(dialed.for_each_concurrent(None, dial), accepting).await;
        };
        Ok((tcp, running))
    }

    /// Returns the address at which this node listens, with the port that the system chose if the
    /// configured one is 0.
    #[must_use]
    pub fn local_address(&self) -> SocketAddr {
        self.shared.local_address
    }

    /// Returns the counters of sent, received and dropped frames, and of connections.
    #[must_use]
    pub fn stats(&self) -> Stats {
        *self.shared.stats.lock()
    }

    /// Returns whether this node has a connection with `node`.
    #[must_use]
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.shared.peers.read().get(&node).is_some_and(|peer| peer.is_connected())
    }

    /// Adds `node` to the peers, or changes its address: `10.0.0.7:7100`, `[2001:db8::7]:7100`, or
    /// a name such as `db-2.internal:7100`. Has no effect for this node itself.
    ///
    /// Names are resolved at every attempt to connect. An open connection continues, and the next
    /// one goes to the new address. Several addresses, separated by commas, are tried in turn.
    /// A peer with an empty address is not dialed. With a [`Gate`], frames do not wait for it.
    ///
    /// A malformed address is only reported to a [`Gate`] and by the feature `tracing`. For a text
    /// that a person has written, use [`try_set_peer`](Self::try_set_peer).
    pub fn set_peer(&self, node: NodeId, address: impl ToString) {
        let address = AddressText(address.to_string());
        let mut peers = self.shared.peers.write();
        if let Some(peer) = peers.get(&node) {
            peer.set_address(address);
        } else if node != self.shared.config.node {
            peers.insert(node, self.shared.start_peer(node, address));
        }
    }

    /// Like [`set_peer`](Self::set_peer), but checks the form of each address first.
    ///
    /// # Errors
    ///
    /// [`AddressError`] if there is no address, or if one is not of the form `host:port`. Nothing
    /// has changed then.
    pub fn try_set_peer(&self, node: NodeId, address: impl ToString) -> Result<(), AddressError> {
        let address = address.to_string();
        AddressError::check(&address)?;
        self.set_peer(node, address);
        Ok(())
    }

    /// Closes all connections, and makes them again. Frames that wait for a peer stay.
    pub fn reconnect(&self) {
        self.shared.round.fetch_add(1, Ordering::SeqCst);
        let peers: Vec<Arc<Peer>> = self.shared.peers.read().values().cloned().collect();
        for peer in peers {
            peer.disconnect();
        }
    }

    /// Removes `node` from the peers: closes its connection, drops the frames that wait for it, and
    /// refuses it from now on. Has no effect for an unknown node.
    pub fn remove_peer(&self, node: NodeId) {
        let Some(peer) = self.shared.peers.write().remove(&node) else { return };
        peer.close();
    }

    /// Closes the transport: [`recv`](Transport::recv) returns [`Closed`].
    pub fn close(&self) {
        self.shared.inbox.close();
        self.alive.close_channel();
    }
}

impl Transport for Tcp {
    async fn send(&self, to: NodeId, frame: Bytes) {
        let bytes = frame.len();
        // The peer would close the connection for a long frame, and other frames would be lost too.
        let fits = !is_too_long(&frame, self.shared.config.max_frame_bytes);
        let peer = self.shared.peers.read().get(&to).cloned().filter(|_| fits);
        let dropped = peer.map_or(1, |peer| peer.outbox.push_dropping_oldest(frame, bytes));
        self.shared.stats.lock().dropped += dropped;
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        self.shared.inbox.pop().await.ok_or(Closed)
    }
}

/// Returns whether a message is too long for frames of `max_frame_bytes`.
const fn is_too_long(body: &Bytes, max_frame_bytes: u32) -> bool {
    (max_frame_bytes as usize) < body.len() + crate::frame::FRAME_BYTES_MIN as usize
}
