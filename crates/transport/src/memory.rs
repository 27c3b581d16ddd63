//! A network between nodes in one process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::{Closed, NodeId, Transport};

use crate::queue::Queue;

/// A network in memory, which connects all nodes that join it.
///
/// Frames wait until their node calls `recv`. Above 65,536 frames or 64 MiB, the oldest are
/// dropped. Frames on links that are [`cut`](Self::cut) and frames to nodes that are not in the
/// network are lost, and so are the waiting frames of a node that joins again. For faults in
/// virtual time, use quorate-sim.
///
/// # Examples
///
/// ```
/// use quorate_transport::{Closed, Network, NodeId, Transport};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Closed> {
///     let network = Network::new();
///     let first = network.join(NodeId(1));
///     let second = network.join(NodeId(2));
///
///     network.cut(NodeId(1), NodeId(2));
///     first.send(NodeId(2), "lost".into()).await;
///     network.heal();
///     first.send(NodeId(2), "hello".into()).await;
///
///     let (from, frame) = second.recv().await?;
///     assert_eq!(from, NodeId(1));
///     assert_eq!(frame, "hello");
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Network {
    inboxes: Arc<Mutex<BTreeMap<NodeId, Inbox>>>,
    cut: Arc<Mutex<BTreeSet<(NodeId, NodeId)>>>,
}

type Inbox = Arc<Queue<(NodeId, Bytes)>>;

/// The transport of one node in a [`Network`]. Dropping it removes the node.
#[derive(Debug)]
pub struct Memory {
    node: NodeId,
    network: Network,
    inbox: Inbox,
}

impl Network {
    /// Makes a network without nodes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `node`. If the node is in the network already, its previous transport is closed.
    #[must_use]
    pub fn join(&self, node: NodeId) -> Memory {
        let inbox = Arc::new(Queue::new(INBOX_FRAMES_MAX, INBOX_BYTES_MAX));
        if let Some(before) = self.inboxes.lock().insert(node, Arc::clone(&inbox)) {
            before.close();
        }
        Memory { node, network: self.clone(), inbox }
    }

    /// Drops all further frames from `from` to `to`.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.cut.lock().insert((from, to));
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.cut.lock().clear();
    }
}

impl Transport for Memory {
    async fn send(&self, to: NodeId, frame: Bytes) {
        let is_cut = self.network.cut.lock().contains(&(self.node, to));
        let inbox = self.network.inboxes.lock().get(&to).cloned();
        if let Some(inbox) = inbox.filter(|_| !is_cut) {
            let bytes = frame.len();
            inbox.push_dropping_oldest((self.node, frame), bytes);
        }
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        self.inbox.pop().await.ok_or(Closed)
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let mut inboxes = self.network.inboxes.lock();
        if inboxes.get(&self.node).is_some_and(|inbox| Arc::ptr_eq(inbox, &self.inbox)) {
            inboxes.remove(&self.node);
        }
    }
}

/// The limits for the waiting frames of one node.
const INBOX_FRAMES_MAX: usize = 65_536;
const INBOX_BYTES_MAX: usize = 64 << 20;
