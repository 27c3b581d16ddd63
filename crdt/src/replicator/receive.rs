//! Reassembles the chunks (`Part`s) of an incoming delta, called a *transfer*, and merges it.
//!
//! A transfer is merged as a whole, because merging only some of its changes could break causal
//! order. For the same reason, a delta waits for its *base*: the changes from other nodes that it
//! depends on. If several peers start long transfers of the same changes, all but the first are
//! deferred.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Wire};

use super::message::{BEGIN_AGAIN, Body, Part};
use super::{Event, Replicator};
use crate::delta::{DeltaHeader, take_header};
use crate::dots::{self, Context};
use crate::{Crdt, Delta};

/// An incoming transfer, with the parts that have arrived.
pub(super) struct Receiving {
    transfer: u64,
    next_part: u64,
    bytes: BytesMut,
    /// The dots that the transfer brings, as far as its first part names them.
    brings: Context,
    last_part_at: Instant,
}

/// A complete delta that waits for the changes that it builds on.
pub(super) struct WaitingDelta<T: Crdt> {
    transfer: u64,
    delta: Delta<T>,
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    pub(super) fn handle_part(&mut self, from: NodeId, part: &Part) {
        if part.number == 0 {
            self.begin_receiving(from, part);
        }

        let Some(peer) = self.peers.get_mut(&from) else { return };
        let transfer = part.transfer;
        let confirmation = Body::Next { transfer, part: part.number };
        let Some(receiving) =
            peer.receiving.as_mut().filter(|current| current.transfer == transfer)
        else {
            // A deferred transfer gets no reply until it is resumed. Any other one is over, or
            // began before this node was restarted.
            if peer.deferred != Some(transfer) {
                self.begin_again(from, transfer);
            }
            return;
        };

        // Acknowledge a duplicate chunk again, but do not add it.
        if part.number < receiving.next_part {
            self.send(from, confirmation);
            return;
        }
        // An earlier part is missing.
        if part.number > receiving.next_part {
            self.begin_again(from, transfer);
            return;
        }

        receiving.next_part += 1;
        receiving.last_part_at = self.now;
        receiving.bytes.extend_from_slice(&part.bytes);
        if !part.is_last {
            self.send(from, confirmation);
            return;
        }

        let bytes = std::mem::take(&mut receiving.bytes).freeze();
        peer.receiving = None;
        match self.read_delta(from, bytes) {
            // The whole value of the peer. No report would show its arrival, so it is confirmed.
            Some(value) if part.is_for_repair => {
                self.repair(from, value);
                self.send(from, confirmation);
            }
            // Ordinary changes. The report after their merge confirms them.
            Some(changes) => self.handle_changes(from, transfer, changes),
            // The delta is invalid, and was counted.
            None => {}
        }
        self.resume_deferred();
    }

    /// Returns the transfer of this peer that waits for that of a third node.
    pub(super) fn deferred_transfer(&self, node: NodeId) -> Option<u64> {
        if let Some(waiting) = self.waiting_deltas.get(&node) {
            return Some(waiting.transfer);
        }
        let is_receiving = self.running_transfers().next().is_some();
        self.peers.get(&node)?.deferred.filter(|_| is_receiving)
    }

    /// Handles the first part of a transfer, which replaces any earlier transfer of this peer.
    /// Defers a long transfer if a third node is already sending some of its changes.
    fn begin_receiving(&mut self, from: NodeId, first: &Part) {
        self.waiting_deltas.remove(&from);
        let mut brings = Context::default();
        if !first.is_last
            && !first.is_for_repair
            && let Ok(DeltaHeader { base, dots }) = take_header(&mut first.bytes.clone())
        {
            brings = dots.difference(&base).difference(self.value.store().seen());
        }

        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.receiving = None;
        peer.deferred = None;
        let is_redundant =
            self.running_transfers().any(|other| dots::intersects(&brings, &other.brings));
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if is_redundant {
            peer.deferred = Some(first.transfer);
        } else {
            peer.receiving = Some(Receiving {
                transfer: first.transfer,
                next_part: 0,
                bytes: BytesMut::new(),
                brings,
                last_part_at: self.now,
            });
        }
    }

    /// Returns the incoming transfers that have not stalled.
    fn running_transfers(&self) -> impl Iterator<Item = &Receiving> {
        let transfers = self.peers.values().filter_map(|peer| peer.receiving.as_ref());
        transfers.filter(|transfer| self.now < transfer.last_part_at + STALLED_AFTER)
    }

    /// Asks the peers with deferred transfers for the changes that are still missing.
    fn resume_deferred(&mut self) {
        if self.running_transfers().next().is_some() {
            return;
        }
        let mut deferred = Vec::new();
        for (node, peer) in &mut self.peers {
            if let Some(transfer) = peer.deferred.take() {
                deferred.push((*node, transfer));
            }
        }
        for (node, transfer) in deferred {
            self.begin_again(node, transfer);
        }
    }

    /// Asks a peer to replace a transfer by a new one. The report tells it which changes to send.
    fn begin_again(&mut self, node: NodeId, transfer: u64) {
        self.send_report(node);
        self.send(node, Body::Next { transfer, part: BEGIN_AGAIN });
    }

    /// Decodes the bytes of a transfer. Counts them if they are invalid.
    fn read_delta(&mut self, from: NodeId, mut bytes: Bytes) -> Option<Delta<T>> {
        let length = bytes.len();
        match Delta::decode(&mut bytes) {
            Ok(delta) if bytes.is_empty() && self.check_sizes(&delta, length).is_ok() => {
                Some(delta)
            }
            _ => {
                self.stats.invalid += 1;
                self.outputs.event(Event::Ignored { from });
                None
            }
        }
    }

    /// Merges a complete delta, or keeps it until the changes that it builds on have arrived.
    fn handle_changes(&mut self, from: NodeId, transfer: u64, delta: Delta<T>) {
        if !self.check_changes(&delta.dots) {
            return;
        }

        self.waiting_deltas.insert(from, WaitingDelta { transfer, delta });
        let senders = self.mergeable_senders();
        self.merge_waiting(&senders);
        for sender in senders {
            self.compare(sender);
            self.send_report(sender);
        }
    }

    /// Returns the senders of the waiting deltas that can be merged together. Two of them may each
    /// build on a part of the other one.
    fn mergeable_senders(&self) -> Vec<NodeId> {
        let seen = self.value.store().seen();
        let mut deltas: Vec<(&NodeId, &Delta<T>)> =
            self.waiting_deltas.iter().map(|(sender, waiting)| (sender, &waiting.delta)).collect();
        // Drop each delta whose base is neither seen nor brought by the remaining deltas, until
        // none is dropped.
        loop {
            // A delta names a dot of its base only to remove its entry.
            let brought = deltas.iter().map(|(_, delta)| delta.dots.difference(&delta.base));
            let brought = dots::union_of(brought.collect());
            let count = deltas.len();
            deltas.retain(|(_, delta)| dots::is_subset(&delta.base.difference(seen), &brought));
            if deltas.len() == count {
                return deltas.into_iter().map(|(sender, _)| *sender).collect();
            }
        }
    }

    /// Merges the waiting deltas of `senders`, as one change.
    fn merge_waiting(&mut self, senders: &[NodeId]) {
        let store = self.value.store_mut();
        let savepoint = store.begin();
        let mut received = Vec::new();
        for sender in senders {
            if let Some(waiting) = self.waiting_deltas.remove(sender) {
                let Delta { dots, entries, .. } = waiting.delta;
                store.absorb(&dots, entries);
                received.push((sender, dots));
            }
        }

        let changes = store.end(savepoint).expect("the store is the same");
        if !changes.dots.is_empty() {
            self.identity.note_merged(&changes.new);
            self.plan_relay(&changes.new);
            let prepared = self.prepare(&changes);
            self.commit(changes, prepared);
        }

        for (sender, dots) in received {
            if let Some(view) = self.peers.get_mut(sender).and_then(|peer| peer.view.as_mut()) {
                view.add_received(&dots);
            }
        }
    }
}

/// After this time without a part, a transfer has stalled, and no longer defers other transfers.
const STALLED_AFTER: Duration = Duration::from_secs(10);
