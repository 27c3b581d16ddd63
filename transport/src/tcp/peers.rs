//! The peers of a node: their addresses, their queues, and the connections in use.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::channel::oneshot;
use parking_lot::{Mutex, RwLock};
use quorate_core::NodeId;

use crate::queue::{Limits, Queue};

/// All peers of a node.
#[derive(Debug)]
pub(super) struct Peers {
    known: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    added: UnboundedSender<(NodeId, Arc<Peer>)>,
    /// The limits of each outbox.
    outbox: Limits,
}

/// Receives each new peer once.
pub(super) type Added = UnboundedReceiver<(NodeId, Arc<Peer>)>;

/// The connection to one peer.
#[derive(Debug)]
pub(super) struct Peer {
    address: Mutex<String>,
    /// Has an item if the address has changed. Closed when the peer is removed.
    pub(super) moved: Queue<()>,
    pub(super) outbox: Queue<Bytes>,
    /// The connection that is in use.
    active: Mutex<ActiveConnection>,
}

#[derive(Debug, Default)]
struct ActiveConnection {
    /// The epoch that the dialer sent.
    epoch: u64,
    /// Ends the connection when it is dropped.
    end: Option<oneshot::Sender<()>>,
}

impl Peers {
    pub(super) fn new(outbox: Limits) -> (Self, Added) {
        let (added, receiver) = unbounded();
        (Self { known: RwLock::default(), added, outbox }, receiver)
    }

    pub(super) fn get(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.known.read().get(&node).cloned()
    }

    /// Adds `node`, or changes its address.
    pub(super) fn set(&self, node: NodeId, address: String) {
        let mut known = self.known.write();
        if let Some(peer) = known.get(&node) {
            peer.set_address(address);
            return;
        }
        let peer = Arc::new(Peer {
            address: Mutex::new(address),
            moved: Queue::new(Limits { max_items: 1, max_bytes: 0 }),
            outbox: Queue::new(self.outbox),
            active: Mutex::default(),
        });
        known.insert(node, Arc::clone(&peer));
        // The receiver is gone if the sockets of this node are closed.
        _ = self.added.unbounded_send((node, peer));
    }

    /// Ends the connection to `node`, and the dials.
    pub(super) fn remove(&self, node: NodeId) {
        let Some(peer) = self.known.write().remove(&node) else { return };
        peer.outbox.close();
        peer.moved.close();
        let end = peer.active.lock().end.take();
        // Dropping the sender wakes the connection, so it must happen without the lock.
        drop(end);
    }
}

impl Peer {
    pub(super) fn address(&self) -> String {
        self.address.lock().clone()
    }

    fn set_address(&self, address: String) {
        let mut current = self.address.lock();
        if *current != address {
            *current = address;
            _ = self.moved.try_push((), 0);
        }
    }

    /// Makes the connection of `epoch` the active one, and ends the previous one. Returns a future
    /// that is ready once this connection is replaced itself, or `None` if the active one is newer.
    pub(super) fn take_over(&self, epoch: u64) -> Option<oneshot::Receiver<()>> {
        let mut active = self.active.lock();
        if active.end.is_some() && epoch < active.epoch {
            return None;
        }
        let (end, replaced) = oneshot::channel();
        active.epoch = epoch;
        // This drops the previous sender, which ends the previous connection.
        active.end = Some(end);
        Some(replaced)
    }

    /// Records that the connection of `epoch` has ended.
    pub(super) fn release(&self, epoch: u64) {
        let mut active = self.active.lock();
        if active.epoch == epoch {
            active.end = None;
        }
    }
}
