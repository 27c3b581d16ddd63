//! One peer of a node: its address, its queue, and the connection in use.

use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate_core::NodeId;

use super::Config;
use crate::queue::Queue;

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    address: Mutex<String>,
    /// Has an item if the address has changed. Closed when the peer is removed.
    pub(super) moved: Queue<()>,
    pub(super) outbox: Queue<Bytes>,
    /// The newest connection, which may have ended.
    active: Mutex<Option<ActiveConnection>>,
}

#[derive(Debug)]
struct ActiveConnection {
    /// The epoch that the dialer sent.
    epoch: u64,
    /// Ends the connection when it is dropped. Canceled once the connection has ended.
    end: oneshot::Sender<()>,
}

impl Peer {
    pub(super) fn new(node: NodeId, address: String, config: &Config) -> Self {
        Self {
            node,
            address: Mutex::new(address),
            moved: Queue::new(1, 0),
            outbox: Queue::new(config.max_queued_frames, config.max_queued_bytes),
            active: Mutex::default(),
        }
    }

    pub(super) fn address(&self) -> String {
        self.address.lock().clone()
    }

    pub(super) fn set_address(&self, address: String) {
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
        if active.as_ref().is_some_and(|it| !it.end.is_canceled() && epoch < it.epoch) {
            return None;
        }
        let (end, replaced) = oneshot::channel();
        *active = Some(ActiveConnection { epoch, end });
        Some(replaced)
    }

    /// Ends the connection and the dials.
    pub(super) fn close(&self) {
        self.outbox.close();
        self.moved.close();
        let active = self.active.lock().take();
        // Dropping the sender wakes the connection, so it must happen without the lock.
        drop(active);
    }
}
