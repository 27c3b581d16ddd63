//! The calls of the driver: messages, finished writes and timeouts.
//!
//! Source: see [`Replicator`].

use std::convert::Infallible;

use quorate_core::{FetchId, Instant, NodeId, OutputOf, Protocol, Wire, WriteId};

use super::message::Body;
use super::{Event, Message, Record, Replicator};
use crate::{Crdt, Delta};

impl<T: Crdt> Protocol for Replicator<T>
where
    Delta<T>: Wire,
{
    type Message = Message;
    type Record = Record<T>;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = T::Change;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.update_clock(now);
        if self.identity.is_lost() {
            return;
        }
        let is_full = self.is_full();
        // The sender is not a peer. The event is left out if the output queue is full.
        if !self.peers.contains_key(&from) {
            self.stats.strangers += 1;
            if !is_full {
                self.outputs.event(Event::Ignored { from });
            }
            return;
        }
        // Backpressure: the peer notices the loss, and sends again.
        if is_full {
            self.stats.dropped += 1;
            return;
        }
        match self.admit(from, message) {
            // The peer reports its changes, and asks for a report.
            Some(Body::Ask(ask)) => self.handle_ask(from, &ask),
            // The peer reports its changes, as an answer or after a merge.
            Some(Body::Have(have)) => self.handle_have(from, &have),
            // The peer sends a part of a delta. Its report may reveal a second process with the id
            // of this node, and then the part is not merged.
            Some(Body::Changes { report, part }) => {
                self.handle_report(from, &report);
                if !self.identity.is_lost() {
                    self.handle_part(from, &part);
                }
            }
            // The peer confirms a part, or asks for the transfer again.
            Some(Body::Next { transfer, part }) => self.handle_next(from, transfer, part),
            // The author of some changes tells which other peers have them.
            Some(Body::Spread(spread)) => self.handle_spread(&spread),
            // The message belongs to a former generation of one of the nodes.
            None => self.stats.outdated += 1,
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.end_probes(&self.config);
        }
        self.advance();
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.update_clock(now);
        self.outputs.handle_persisted(write);
        self.log.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn first_needed(&self) -> WriteId {
        self.log.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.update_clock(now);
        if self.wake_at.is_none_or(|at| self.now < at) || self.identity.is_lost() {
            return;
        }
        for node in self.peer_ids() {
            self.run_peer_timers(node);
        }
        self.advance();
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.wake_at
    }
}
