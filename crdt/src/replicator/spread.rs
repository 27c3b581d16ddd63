//! Announces which peers have a change, and relays changes whose author fails. See "Messages" at
//! [`Replicator`].

use std::collections::BTreeSet;

use quorate_core::{Instant, NodeId, Wire};

use super::Replicator;
use super::message::{Body, Generation, Spread};
use crate::dots::Context;
use crate::encoding::hash_of;
use crate::{Crdt, Delta};

/// The changes that are on their way through the group.
///
/// Under constant writes, some change is always missing somewhere. So the author and the receivers
/// each wait for a fixed batch of dots, and gather later dots in a second batch.
#[derive(Default)]
pub(super) struct Spreading {
    /// The batch whose confirmations this node waits for.
    pushed: Option<Pushed>,
    /// The changes that were sent after `pushed`.
    next_pushed: Option<Pushed>,
    /// The dots in transit that must have reached all peers by `relay_at`.
    received: Context,
    /// The dots in transit that arrived after `received`.
    next_received: Context,
    relay_at: Option<Instant>,
}

/// Changes that this node has sent, and has yet to announce with a `Spread`.
struct Pushed {
    dots: Context,
    receivers: BTreeSet<NodeId>,
    sent_at: Instant,
    /// When to stop waiting for slow peers. `None` until one peer has the dots.
    deadline: Option<Instant>,
}

impl Spreading {
    /// Returns the dots of `dots` that no other node is about to bring to the peers.
    pub(super) fn not_in_transit(&self, dots: &Context) -> Context {
        dots.difference(&self.received).difference(&self.next_received)
    }

    pub(super) fn due(&self) -> Option<Instant> {
        let deadline = self.pushed.as_ref().and_then(|pushed| pushed.deadline);
        deadline.into_iter().chain(self.relay_at).min()
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Notes that `dots` are in flight to a peer.
    pub(super) fn note_pushed(&mut self, node: NodeId, dots: &Context) {
        let has_third_node = self.peers.len() > 1 || self.config.members.len() > 1;
        if !has_third_node {
            return;
        }
        let Spreading { pushed, next_pushed, .. } = &mut self.spreading;
        let is_later = pushed.as_ref().is_some_and(|pushed| pushed.sent_at < self.now);
        let batch = if is_later { next_pushed } else { pushed };
        let batch = batch.get_or_insert_with(|| Pushed {
            dots: Context::default(),
            receivers: BTreeSet::new(),
            sent_at: self.now,
            deadline: None,
        });
        batch.dots.union(dots);
        batch.receivers.insert(node);
    }

    /// Plans to check that the `new` dots of another node reach all peers.
    pub(super) fn plan_relay(&mut self, new: &Context) {
        if self.spreading.relay_at.is_none() {
            self.spreading.relay_at = Some(self.relay_deadline());
            self.spreading.received = new.clone();
        } else {
            self.spreading.next_received.union(new);
        }
    }

    /// Sends the `Spread` that is due, and relays the changes for which none has come.
    pub(super) fn continue_spreading(&mut self) {
        loop {
            self.start_spread_timer();
            if !self.is_spread_due() {
                break;
            }
            let next = self.spreading.next_pushed.take();
            if let Some(pushed) = std::mem::replace(&mut self.spreading.pushed, next) {
                self.send_spread(&pushed);
            }
        }
        if self.spreading.relay_at.is_some_and(|at| at <= self.now) {
            let next = std::mem::take(&mut self.spreading.next_received);
            self.spreading.relay_at =
                if next.is_empty() { None } else { Some(self.relay_deadline()) };
            let overdue = std::mem::replace(&mut self.spreading.received, next);
            self.relay(&overdue);
        }
    }

    pub(super) fn handle_spread(&mut self, spread: &Spread) {
        let except: BTreeSet<NodeId> = spread.except.iter().copied().collect();
        // The hashes differ if the sender has other peers, or if a node was restarted.
        if self.hash_holders(&except) == spread.holders_hash {
            for node in self.peer_ids() {
                if !except.contains(&node)
                    && let Some(peer) = self.peers.get_mut(&node)
                    && let Some(view) = &mut peer.view
                {
                    let was_pending = view.pending.clone();
                    view.add_received(&spread.dots);
                    self.note_progress(node, &was_pending);
                }
            }
        }
        // The dots are no longer in transit. This node relays them to peers that still lack them.
        let Spreading { received, next_received, .. } = &mut self.spreading;
        *received = received.difference(&spread.dots);
        *next_received = next_received.difference(&spread.dots);
        self.relay(&spread.dots);
    }

    /// Starts the wait for slow peers, once the first peer has the pushed dots.
    fn start_spread_timer(&mut self) {
        let Some(pushed) = &mut self.spreading.pushed else { return };
        if pushed.deadline.is_none() && self.peers.values().any(|peer| peer.has(&pushed.dots)) {
            pushed.deadline = Some(self.now + self.config.ack_timeout);
        }
    }

    /// Returns whether all responsive peers have the pushed dots, or the wait for them is over.
    fn is_spread_due(&self) -> bool {
        let Some(pushed) = &self.spreading.pushed else { return false };
        let mut responsive = self.peers.values().filter(|peer| peer.is_responsive());
        pushed.deadline.is_some_and(|at| at <= self.now)
            || responsive.all(|peer| peer.has(&pushed.dots))
    }

    fn send_spread(&mut self, pushed: &Pushed) {
        let mut except = BTreeSet::new();
        for (node, peer) in &self.peers {
            if !peer.has(&pushed.dots) {
                except.insert(*node);
            }
        }
        let spread = Spread {
            dots: pushed.dots.clone(),
            except: except.iter().copied().collect(),
            holders_hash: self.hash_holders(&except),
        };
        for node in pushed.receivers.difference(&except) {
            // The receiver may have been removed from the members since.
            if self.peers.contains_key(node) {
                self.send(*node, Body::Spread(spread.clone()));
            }
        }
    }

    /// Asks the peers that may lack `dots`. Each answer leads to a push of what is missing.
    fn relay(&mut self, dots: &Context) {
        for node in self.peer_ids() {
            let Some(peer) = self.peers.get(&node) else { continue };
            let has_open_question = peer.last_answered < peer.last_asked;
            if !dots.is_empty() && !peer.has(dots) && !has_open_question {
                self.ask(node);
            }
        }
    }

    /// Returns when to relay dots that arrive now.
    ///
    /// The author waits `ack_timeout` for slow peers, and its `Spread` gets as long again.
    fn relay_deadline(&self) -> Instant {
        self.now + self.config.ack_timeout.saturating_mul(2) + self.config.sync_interval
    }

    /// Returns the hash of this node and its peers other than `except`, with their generations.
    pub(super) fn hash_holders(&self, except: &BTreeSet<NodeId>) -> u64 {
        let mut hash = hash_of(&[self.config.node.0, self.generation.number().into()]);
        for (node, peer) in self.peers.iter().filter(|(node, _)| !except.contains(node)) {
            let generation = peer.generation.map_or(0, Generation::number);
            hash = hash.wrapping_add(hash_of(&[node.0, generation.into()]));
        }
        hash
    }
}
