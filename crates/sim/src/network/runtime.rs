//! Simulated processes, for code that is generic over a [`Runtime`].

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::StreamExt as _;
use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Runtime, SplitMix64, Timer};

use super::{ByteStream, Network, bytes};
use crate::time::VirtualTime;

/// The [`Runtime`] of one node in a [`Network`]. [`VirtualTime::run`] polls its tasks.
///
/// Node n has the IP address `10.0.(n / 256).(n % 256)`. A loopback address and `0.0.0.0` stand
/// for the node itself. There are no host names. Connections are [`ByteStream`]s, with the faults
/// of the network.
///
/// A task that never ends keeps its network in memory, until [`crash`](Self::crash) drops it.
///
/// ```text
/// spawn, wake   an event at the present time, which polls the task
/// connect       link --> the listener gets its end --> link --> the caller gets the other end
/// crash         connections break, ports are free, tasks are dropped
/// ```
///
/// # Examples
///
/// ```
/// use futures::{AsyncReadExt as _, AsyncWriteExt as _};
/// use quorate_sim::quorate_core::{NodeId, Runtime as _};
/// use quorate_sim::{Knobs, Network, VirtualTime};
///
/// let time = VirtualTime::new();
/// let network = Network::new(&time, 2, 42, &Knobs::calm());
/// let [client, server] = [1, 2].map(|n| network.runtime(NodeId(n)));
/// let (listener, address) = server.listen("0.0.0.0:80".parse()?)?;
/// assert_eq!(address.to_string(), "10.0.0.2:80");
/// server.clone().spawn(async move {
///     while let Ok((mut stream, _)) = server.accept(&listener).await {
///         _ = stream.write_all(b"hello").await;
///     }
/// });
///
/// let mut text = String::new();
/// time.run(async { client.connect("10.0.0.2:80").await?.read_to_string(&mut text).await })?;
/// assert_eq!(text, "hello");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct VirtualRuntime {
    network: Network,
    node: usize,
}

/// The listening socket of a [`VirtualRuntime`].
#[derive(Debug)]
#[expect(unnameable_types, reason = "users name it as `Runtime::Listener`")]
pub struct VirtualListener(futures::lock::Mutex<UnboundedReceiver<Incoming>>);

/// A connection, and the address of the node that made it.
type Incoming = (ByteStream, SocketAddr);

/// The tasks and the ports of one node.
#[derive(Default)]
pub(super) struct Process {
    /// A task is `None` while it is polled.
    tasks: BTreeMap<u64, Option<BoxFuture<'static, ()>>>,
    last_task: u64,
    /// The random numbers that were drawn, also before crashes.
    draws: u64,
    ports: BTreeMap<u16, UnboundedSender<Incoming>>,
}

impl Network {
    /// Returns the runtime of `node`. All runtimes of one node are the same process.
    ///
    /// # Panics
    ///
    /// If the network has no such node.
    #[must_use]
    pub fn runtime(&self, node: NodeId) -> VirtualRuntime {
        VirtualRuntime { network: self.clone(), node: self.index(node) }
    }
}

impl VirtualRuntime {
    /// Ends the process as `kill -9` would: drops its tasks, closes its listeners, and breaks its
    /// connections. Bytes in transit are lost. The runtime can then start the next process.
    pub fn crash(&self) {
        let shared = &self.network.shared;
        let state = shared.state.lock();
        let connections = state.connections.iter().filter_map(std::sync::Weak::upgrade);
        for connection in connections.filter(|it| it.lock().nodes.contains(&self.node)) {
            bytes::break_off(shared, &state, &connection);
        }
        drop(state);
        // Dropping a task may run any code, including `spawn`, so it happens without the lock.
        let ports = std::mem::take(&mut self.process().ports);
        let tasks = std::mem::take(&mut self.process().tasks);
        drop((ports, tasks));
    }

    pub(crate) fn time(&self) -> &VirtualTime {
        &self.network.shared.time
    }

    fn process(&self) -> parking_lot::MutexGuard<'_, Process> {
        self.network.shared.processes[self.node].lock()
    }

    fn ip(&self) -> IpAddr {
        let [.., high, low] = (self.node + 1).to_be_bytes();
        IpAddr::from([10, 0, high, low])
    }

    /// Returns the runtime of the node that has the address `ip`.
    fn find(&self, ip: IpAddr) -> io::Result<Self> {
        let node = match ip {
            _ if ip.is_loopback() || ip.is_unspecified() => Some(self.node),
            IpAddr::V4(ip) if ip.octets().starts_with(&[10, 0]) => {
                self.network.find(NodeId((ip.to_bits() & 0xffff).into()))
            }
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        };
        Ok(Self { node: node.ok_or(ErrorKind::AddrNotAvailable)?, ..self.clone() })
    }

    /// Waits until one packet has reached `to`.
    async fn reach(&self, to: &Self) -> io::Result<()> {
        let state = &self.network.shared.state;
        let now = self.time().elapsed();
        let carried = state.lock().links.send_in_stream(now, self.node, to.node, 0);
        let arrival = carried.map(|it| Instant::from_nanos(it.at));
        self.sleep_until(arrival.unwrap_or_else(|| self.now() + CONNECT_TIMEOUT)).await;
        arrival.map(drop).ok_or_else(|| ErrorKind::TimedOut.into())
    }
}

impl Timer for VirtualRuntime {
    fn now(&self) -> Instant {
        self.time().now()
    }

    async fn sleep_until(&self, at: Instant) {
        self.time().timer().sleep_until(at).await;
    }
}

impl Runtime for VirtualRuntime {
    type Stream = ByteStream;
    type Listener = VirtualListener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut process = self.process();
        process.last_task += 1;
        let id = process.last_task;
        process.tasks.insert(id, Some(task.boxed()));
        drop(process);
        let network = Arc::downgrade(&self.network.shared);
        Arc::new(Task { network, node: self.node, id, is_due: Mutex::new(false) }).wake();
    }

    async fn connect(&self, address: &str) -> io::Result<ByteStream> {
        let no_name = |_| io::Error::new(ErrorKind::NotFound, "there are no host names");
        let address: SocketAddr = address.parse().map_err(no_name)?;
        let peer = self.find(address.ip())?;
        self.reach(&peer).await?;
        let [one, other] = [self.node, peer.node].map(|node| NodeId(node as u64 + 1));
        let [own, theirs] = self.network.connect(one, other);
        let from = SocketAddr::new(self.ip(), FREE_PORTS_FROM);
        let listener = peer.process().ports.get(&address.port()).cloned();
        let is_accepted = listener.is_some_and(|it| it.unbounded_send((theirs, from)).is_ok());
        peer.reach(self).await?;
        if is_accepted { Ok(own) } else { Err(ErrorKind::ConnectionRefused.into()) }
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(VirtualListener, SocketAddr)> {
        if self.find(address.ip())?.node != self.node {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        let mut process = self.process();
        let mut wanted = match address.port() {
            0 => FREE_PORTS_FROM..=u16::MAX,
            port => port..=port,
        };
        let is_free = |port: &u16| process.ports.get(port).is_none_or(UnboundedSender::is_closed);
        let port = wanted.find(is_free).ok_or(ErrorKind::AddrInUse)?;
        let (sender, incoming) = unbounded();
        process.ports.insert(port, sender);
        Ok((VirtualListener(incoming.into()), SocketAddr::new(self.ip(), port)))
    }

    async fn accept(&self, listener: &VirtualListener) -> io::Result<Incoming> {
        let next = listener.0.lock().await.next().await;
        next.ok_or_else(|| io::Error::new(ErrorKind::NotConnected, "the node has crashed"))
    }

    fn simulated_random(&self) -> Option<u64> {
        let mut process = self.process();
        process.draws += 1;
        let key = [self.network.shared.seed, self.node as u64, process.draws];
        Some(key.into_iter().fold(0, |hash, number| SplitMix64::new(hash ^ number).next_u64()))
    }
}

/// The waker of a task.
struct Task {
    network: std::sync::Weak<super::Shared>,
    node: usize,
    id: u64,
    /// Whether an event will poll the task.
    is_due: Mutex<bool>,
}

impl Task {
    fn poll(self: Arc<Self>) {
        *self.is_due.lock() = false;
        let Some(network) = self.network.upgrade() else { return };
        let process = &network.processes[self.node];
        let future = process.lock().tasks.get_mut(&self.id).and_then(Option::take);
        let Some(mut future) = future else { return };
        network.time.count_poll();
        let waker = Waker::from(Arc::clone(&self));
        let has_ended = future.poll_unpin(&mut Context::from_waker(&waker)).is_ready();
        let mut process = process.lock();
        match process.tasks.get_mut(&self.id) {
            Some(place) if !has_ended => *place = Some(future),
            // The task has ended, or has crashed its own node.
            _ => _ = process.tasks.remove(&self.id),
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let was_due = std::mem::replace(&mut *self.is_due.lock(), true);
        if let Some(network) = self.network.upgrade().filter(|_| !was_due) {
            network.time.schedule(0, move || self.poll());
        }
    }
}

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Process").field("tasks", &self.tasks.len()).finish_non_exhaustive()
    }
}

/// The time after which an attempt to connect fails, if the link has lost its packet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The first port that is taken for port 0, as in RFC 6335.
const FREE_PORTS_FROM: u16 = 49_152;
