//! A simulated network for code that is not a `System`. Its links are those of a `World`.

mod bytes;
mod runtime;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use ::bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::{Closed, NodeId, Transport};

pub use self::bytes::ByteStream;
use self::bytes::Connection;
use self::runtime::Process;
pub use self::runtime::VirtualRuntime;
use crate::bandwidth::Bandwidth;
use crate::decision::nanos;
use crate::links::{Fate, Links};
use crate::plan::Knobs;
use crate::time::VirtualTime;

/// A network in virtual time, between nodes numbered from 1. Clones are the same network.
///
/// The seed and the [`Knobs`] decide about faults, independently for each link. Damaged frames are
/// lost, because a transport must detect and drop them.
///
/// Use it for code that is not a [`System`](crate::System), such as a driver with its transport, or
/// any code that reads and writes bytes.
///
/// ```text
/// Endpoint    frame --> link: loss, repeat, reorder, delay, cut --> inbox --> frame
/// ByteStream  bytes --> split --> link: delay, flipped bits, reset --> bytes, split again
/// ```
///
/// Each ordered pair of nodes has a link, here and in a [`World`](crate::World):
///
/// ```text
/// send --> cut? --> queue full? --> loss? --> rate --> delay --> clogged? --> order --> arrives
///            |           |            |
///          lost        lost         lost; on a stream, the connection breaks: messages in transit
///                                   in both directions are lost, and each end notices it later
/// ```
///
/// # Examples
///
/// ```
/// use quorate_sim::quorate_core::{NodeId, Transport as _};
/// use quorate_sim::{Knobs, Network, VirtualTime};
///
/// let time = VirtualTime::new();
/// let network = Network::new(&time, 2, 42, &Knobs::calm());
/// let one = network.join(NodeId(1));
/// let two = network.join(NodeId(2));
/// let heard = time.run(async {
///     one.send(NodeId(2), "hello".into()).await;
///     two.recv().await
/// });
/// assert_eq!(heard, Ok((NodeId(1), "hello".into())));
/// assert!(0 < time.now().as_nanos(), "the delivery takes time");
/// ```
#[derive(Clone, Debug)]
pub struct Network {
    shared: Arc<Shared>,
}

/// Scheduled events have only a weak reference to the network, so it is freed when its last handle
/// is dropped.
#[derive(Debug)]
struct Shared {
    time: VirtualTime,
    seed: u64,
    nodes: usize,
    state: Mutex<State>,
    processes: Vec<Mutex<Process>>,
}

#[derive(Debug)]
struct State {
    links: Links,
    inboxes: Vec<Inbox>,
    connections: Vec<Weak<Mutex<Connection>>>,
    made: u64,
    stats: NetworkStats,
    /// The size of the frames that were sent, at `from * nodes + to`.
    sent_bytes: Vec<u64>,
}

/// The frames that wait for a node.
#[derive(Debug, Default)]
struct Inbox {
    frames: VecDeque<(NodeId, Bytes)>,
    bytes: usize,
    /// The tasks that wait for a frame.
    wakers: Vec<Waker>,
    /// The number of the current endpoint. 0 if no endpoint has joined.
    joined: u64,
    is_there: bool,
}

/// The number of frames by their result.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct NetworkStats {
    /// Frames that were sent.
    pub sent: u64,
    /// Frames that arrived, including repeated ones.
    pub arrived: u64,
    /// Frames that were lost for any reason. Each copy of a repeated frame counts.
    pub lost: u64,
    /// Frames that were sent once, and scheduled to arrive twice.
    pub repeated: u64,
}

/// The end of a [`Network`] at one node. Dropping it makes the node leave the network.
#[derive(Debug)]
pub struct Endpoint {
    node: usize,
    joined: u64,
    network: Network,
}

impl Network {
    /// Makes a network for `nodes` nodes. None of them has joined yet.
    ///
    /// # Panics
    ///
    /// If `nodes` is 0 or greater than 512.
    #[must_use]
    pub fn new(time: &VirtualTime, nodes: usize, seed: u64, knobs: &Knobs) -> Self {
        assert!((1..=NODES_MAX).contains(&nodes), "a network has from 1 to {NODES_MAX} nodes");
        let state = State {
            links: Links::new(seed, nodes, knobs),
            inboxes: std::iter::repeat_with(Inbox::default).take(nodes).collect(),
            connections: Vec::new(),
            made: 0,
            stats: NetworkStats::default(),
            sent_bytes: vec![0; nodes * nodes],
        };
        let state = Mutex::new(state);
        let processes = std::iter::repeat_with(Mutex::default).take(nodes).collect();
        let shared = Shared { time: time.clone(), seed, nodes, state, processes };
        Self { shared: Arc::new(shared) }
    }

    /// Adds `node` to the network. If it has already joined, the former endpoint is closed: its
    /// `recv` returns [`Closed`]. Frames in transit reach the new endpoint.
    ///
    /// # Panics
    ///
    /// If the network has no such node.
    #[must_use]
    pub fn join(&self, node: NodeId) -> Endpoint {
        let node = self.index(node);
        let mut state = self.shared.state.lock();
        let inbox = &mut state.inboxes[node];
        let joined = inbox.joined + 1;
        let new = Inbox { joined, is_there: true, ..Inbox::default() };
        let former = std::mem::replace(inbox, new);
        drop(state);
        former.wakers.into_iter().for_each(Waker::wake);
        Endpoint { node, joined, network: self.clone() }
    }

    /// Cuts the link from `from` to `to`. All frames are lost, including those in transit. A link
    /// that was cut twice must be mended twice.
    ///
    /// # Panics
    ///
    /// If the network has no such node. The same holds for the methods that follow.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        let from = self.index(from);
        let to = self.index(to);
        self.shared.state.lock().links.cut(from, to);
    }

    /// Ends one cut of a link.
    pub fn mend(&self, from: NodeId, to: NodeId) {
        let from = self.index(from);
        let to = self.index(to);
        self.shared.state.lock().links.mend(from, to);
    }

    /// Ends all cuts, clogs and resets.
    pub fn heal(&self) {
        self.shared.state.lock().links.heal();
    }

    /// Ends all faults, including those of the knobs. Delays are then those of [`Knobs::calm`].
    pub fn calm(&self) {
        self.shared.state.lock().links.calm(&vec![true; self.shared.nodes]);
    }

    /// Sets the bandwidth of the link from `from` to `to`, for frames and byte streams.
    ///
    /// The bandwidth is no fault: it replaces [`Knobs::rate`] for this link, and stays after
    /// [`heal`](Self::heal) and [`calm`](Self::calm). A further call changes it for later frames.
    pub fn throttle(&self, from: NodeId, to: NodeId, bandwidth: Bandwidth) {
        let from = self.index(from);
        let to = self.index(to);
        self.shared.state.lock().links.throttle(from, to, bandwidth);
    }

    /// Holds back all frames from `from` to `to` for `duration`.
    pub fn clog(&self, from: NodeId, to: NodeId, duration: Duration) {
        let now = self.shared.time.elapsed();
        let until = now.saturating_add(nanos(duration));
        let from = self.index(from);
        let to = self.index(to);
        self.shared.state.lock().links.clog(now, from, to, until);
    }

    /// Breaks all connections between two nodes. Frames in transit between them are lost, and each
    /// end notices this after its own delay.
    pub fn reset(&self, one: NodeId, other: NodeId) {
        let one = self.index(one);
        let other = self.index(other);
        let mut state = self.shared.state.lock();
        state.links.reset(self.shared.time.elapsed(), one, other);
        let between = |connection: &Arc<Mutex<Connection>>| {
            let nodes = connection.lock().nodes;
            nodes == [one, other] || nodes == [other, one]
        };
        let connections = state.connections.iter().filter_map(Weak::upgrade);
        for connection in connections.filter(between) {
            bytes::break_off(&self.shared, &state, &connection);
        }
    }

    /// Returns the number of frames so far, by their result.
    #[must_use]
    pub fn stats(&self) -> NetworkStats {
        self.shared.state.lock().stats
    }

    /// Returns the size of all frames that `from` has sent to `to`, including the lost ones.
    #[must_use]
    pub fn sent_bytes(&self, from: NodeId, to: NodeId) -> u64 {
        let link = self.index(from) * self.shared.nodes + self.index(to);
        self.shared.state.lock().sent_bytes[link]
    }

    fn index(&self, node: NodeId) -> usize {
        self.find(node).unwrap_or_else(|| panic!("this network has no node {node}"))
    }

    fn find(&self, node: NodeId) -> Option<usize> {
        let index = usize::try_from(node.0.checked_sub(1)?).ok()?;
        (index < self.shared.nodes).then_some(index)
    }

    fn send(&self, from: usize, to: usize, frame: Bytes) {
        let mut state = self.shared.state.lock();
        state.stats.sent += 1;
        let bytes = frame.len() as u64;
        state.sent_bytes[from * self.shared.nodes + to] += bytes;
        let fate = state.links.send(self.shared.time.elapsed(), from, to, || bytes);
        match fate {
            Fate::Arrives { at, again, damage, connection } => {
                state.stats.repeated += u64::from(again.is_some());
                drop(state);
                for at in again.into_iter().chain([at]) {
                    let network = Arc::downgrade(&self.shared);
                    // A damaged frame still counts as in transit until it would arrive.
                    let frame = damage.is_none().then(|| frame.clone());
                    self.shared.time.schedule(at, move || {
                        if let Some(network) = network.upgrade() {
                            network.arrive([from, to], connection, frame);
                        }
                    });
                }
            }
            Fate::Lost { .. } => state.stats.lost += 1,
        }
    }
}

impl Shared {
    /// Delivers a frame to the inbox of the receiver, or drops it. `nodes` is sender and receiver.
    fn arrive(&self, nodes: [usize; 2], connection: u32, frame: Option<Bytes>) {
        let mut state = self.state.lock();
        let [from, to] = nodes;
        let why = state.links.arrive(from, to, connection);
        let inbox = &mut state.inboxes[to];
        let has_room = inbox.frames.len() < INBOX_MAX && inbox.bytes < INBOX_BYTES_MAX;
        let Some(frame) = frame.filter(|_| why.is_none() && inbox.is_there && has_room) else {
            state.stats.lost += 1;
            return;
        };
        inbox.bytes += frame.len();
        inbox.frames.push_back((NodeId(from as u64 + 1), frame));
        let wakers = std::mem::take(&mut inbox.wakers);
        state.stats.arrived += 1;
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Transport for Endpoint {
    async fn send(&self, to: NodeId, frame: Bytes) {
        if let Some(to) = self.network.find(to) {
            self.network.send(self.node, to, frame);
        }
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        poll_fn(|cx| {
            let inbox = &mut self.network.shared.state.lock().inboxes[self.node];
            if inbox.joined != self.joined {
                return Poll::Ready(Err(Closed));
            }
            if let Some((from, frame)) = inbox.frames.pop_front() {
                inbox.bytes -= frame.len();
                return Poll::Ready(Ok((from, frame)));
            }
            if !inbox.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
                inbox.wakers.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        let mut state = self.network.shared.state.lock();
        let inbox = &mut state.inboxes[self.node];
        if inbox.joined == self.joined {
            let new = Inbox { joined: self.joined, ..Inbox::default() };
            let former = std::mem::replace(inbox, new);
            drop(state);
            // Drop the wakers after the lock is released: a task may own an endpoint, whose drop
            // takes the lock.
            drop(former);
        }
    }
}

/// How many frames can wait for a node. Further ones are lost.
const INBOX_MAX: usize = 65_536;
/// How many bytes can wait for a node. Further frames are lost.
const INBOX_BYTES_MAX: usize = 64 << 20;
/// The same limit as that of a plan: there is a link for each pair of nodes.
const NODES_MAX: usize = 512;
