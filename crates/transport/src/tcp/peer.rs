//! One peer of a node: its address, its queue, and the connection in use.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate_core::NodeId;

use super::Config;
use crate::address::AddressText;
use crate::queue::Queue;

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    /// Empty if this node does not dial the peer.
    address: Mutex<AddressText>,
    /// Has an item if the next dial must not wait. Closed when the peer is removed.
    pub(super) redial: Queue<()>,
    /// Whether a dial is under way.
    is_dialing: AtomicBool,
    /// Whether a dial has ended, with any outcome.
    was_dialed: AtomicBool,
    pub(super) outbox: Queue<Bytes>,
    /// The newest connection, which may have ended.
    active: Mutex<Option<ActiveConnection>>,
}

#[derive(Debug)]
struct ActiveConnection {
    origin: Origin,
    /// Ends the connection when it is dropped. Canceled once the connection has ended.
    end: oneshot::Sender<()>,
}

/// The facts that decide which of two connections with one peer stays.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// The start of the peer, if both nodes have gates.
    pub(super) start: Option<u64>,
    pub(super) dialer: NodeId,
    /// The epoch that the dialer sent.
    pub(super) epoch: u64,
}

impl Origin {
    /// Returns whether a connection of this origin stays when one of `other` arrives.
    fn outranks(self, other: Self) -> bool {
        if self.start != other.start {
            // `None < Some`: a peer without a gate never replaces one that has shown credentials.
            self.start > other.start
        } else if self.dialer == other.dialer {
            self.epoch > other.epoch
        } else {
            self.dialer < other.dialer
        }
    }
}

impl Peer {
    pub(super) fn new(node: NodeId, address: AddressText, config: &Config) -> Self {
        Self {
            node,
            address: Mutex::new(address),
            redial: Queue::new(1, 0),
            is_dialing: AtomicBool::new(false),
            was_dialed: AtomicBool::new(false),
            outbox: Queue::new(config.max_queued_frames, config.max_queued_bytes),
            active: Mutex::default(),
        }
    }

    pub(super) fn address(&self) -> AddressText {
        self.address.lock().clone()
    }

    pub(super) fn set_address(&self, address: AddressText) {
        let mut current = self.address.lock();
        if *current != address {
            *current = address;
            self.dial_at_once();
        }
    }

    /// Ends a dial that is under way, and the wait for the next one.
    pub(super) fn dial_at_once(&self) {
        _ = self.redial.try_push((), 0);
    }

    /// Ends the wait for the next dial, but lets a dial that is under way continue.
    pub(super) fn dial_if_idle(&self) {
        if !self.is_dialing.load(Ordering::Relaxed) {
            self.dial_at_once();
        }
    }

    /// Runs one dial, and notes its beginning and its end.
    pub(super) async fn note_dial<T>(&self, dial: impl Future<Output = T>) -> T {
        self.is_dialing.store(true, Ordering::Relaxed);
        // The future may be dropped before the dial has ended.
        scopeguard::defer!(self.is_dialing.store(false, Ordering::Relaxed));

        let outcome = dial.await;
        self.was_dialed.store(true, Ordering::Relaxed);
        outcome
    }

    pub(super) fn was_dialed(&self) -> bool {
        self.was_dialed.load(Ordering::Relaxed)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.active.lock().as_ref().is_some_and(|it| !it.end.is_canceled())
    }

    /// Makes a connection the active one, and ends the previous one. Returns a future that is ready
    /// once this connection is replaced itself, or `None` if the active one stays.
    pub(super) fn take_over(&self, origin: Origin) -> Option<oneshot::Receiver<()>> {
        let mut active = self.active.lock();
        if active.as_ref().is_some_and(|it| !it.end.is_canceled() && it.origin.outranks(origin)) {
            return None;
        }
        let (end, replaced) = oneshot::channel();
        *active = Some(ActiveConnection { origin, end });
        Some(replaced)
    }

    /// Ends the connection and the dials.
    pub(super) fn close(&self) {
        self.outbox.close();
        self.redial.close();
        self.disconnect();
    }

    /// Ends the connection, and dials again without a wait.
    pub(super) fn disconnect(&self) {
        self.dial_at_once();
        let active = self.active.lock().take();
        // Dropping the sender wakes the connection, so it must happen without the lock.
        drop(active);
    }
}
