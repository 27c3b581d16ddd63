//! Decides when to retransmit an unanswered message, without flooding a slow link.
//!
//! A message is *overdue* when its backoff ends without an answer. The node then sends a numbered
//! *probe* through the same queue. Once the *echo* of that probe is back, the message can no longer
//! be in the queue. A link is *jammed* from a vote timeout until the next echo, and large messages
//! are held back meanwhile. The parent module has the full rules.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::wire::{Body, Message, PROBE_GENERATION};
use super::{Key, Role};
use crate::{TransactionId, TwoPhaseCommit};

/// The retransmission state for all peers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Links {
    links: BTreeMap<NodeId, Link>,
    /// The number of the last probe that was sent to any peer.
    last_probe: u64,
}

/// The overdue messages to one peer. Each role in a transaction has at most one.
#[derive(Clone, Debug, Default, PartialEq)]
struct Link {
    /// Rate limit: the earliest time for the next probe, or for a retransmission without a probe.
    quiet_until: Instant,
    /// The first probe whose echo ends the jam. `None` if the link is not jammed.
    jammed_until: Option<u64>,
    overdue: BTreeMap<Key, Overdue>,
    /// The keys of `overdue`, ordered by their `first_probe`.
    by_probe: BTreeSet<(u64, Key)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Overdue {
    /// The first probe that is sent after the message. Echoes of earlier probes prove nothing.
    first_probe: u64,
    next_step: Step,
}

/// The action for an overdue message when the echo arrives.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    /// The message has left the queue. Give the peer time to answer, and then probe again.
    Pause,
    /// The message or its answer is lost, so the message is sent again.
    Resend,
    /// The message was held back, and is sent for the first time.
    Release,
}

impl TwoPhaseCommit {
    /// Handles an overdue message whose payload has `bytes`. Returns `true` if the caller should
    /// retransmit it now. Otherwise the message waits for an echo, and a probe is sent if allowed.
    pub(super) fn may_resend(&mut self, to: NodeId, key: Key, bytes: usize) -> bool {
        let link = self.links.link(self.now, to);
        let is_only_overdue = link.overdue.keys().all(|other| *other == key);
        let may_send = link.quiet_until <= self.now;
        if may_send {
            link.quiet_until = self.now + self.config.min_pause;
        }

        if may_send && is_only_overdue && bytes <= SHORT_BYTES {
            // One short message is as cheap as a probe.
            link.remove(key);
            return true;
        }

        self.links.note_overdue(self.now, to, key);
        if may_send {
            self.send_probe(to);
        }
        false
    }

    /// Holds work of `bytes` back if the link to `to` is jammed. Returns whether it has done so.
    pub(super) fn hold_back_if_jammed(
        &mut self,
        to: NodeId,
        id: TransactionId,
        bytes: usize,
    ) -> bool {
        let Some(link) = self.links.links.get_mut(&to) else { return false };
        let Some(first_probe) = link.jammed_until else { return false };
        if bytes <= SHORT_BYTES {
            return false;
        }

        let needs_probe = link.overdue.is_empty() || link.quiet_until <= self.now;
        link.insert(Key::coordinator(id), Overdue { first_probe, next_step: Step::Release });
        if needs_probe {
            link.quiet_until = self.now + self.config.min_pause;
            self.send_probe(to);
        }
        true
    }

    /// Answers a probe. The echo waits for all pending writes, so that it overtakes no answer.
    pub(super) fn handle_probe(&mut self, from: NodeId, probe: u64) {
        let id = self.oldest_undecided();
        let body = Body::Echo { probe, last_number: self.last_id.number };
        self.send(from, Message { id, body }, self.journal.last_write);
    }

    /// Sends the messages that were waiting for this echo. `undecided` has the transactions that
    /// the peer may not have decided yet.
    pub(super) fn handle_echo(
        &mut self,
        from: NodeId,
        probe: u64,
        undecided: &RangeInclusive<TransactionId>,
    ) {
        let min_pause = self.config.min_pause;
        for (Key { id, role }, step) in self.links.take_due(self.now, min_pause, from, probe) {
            match role {
                // The jam has ended, so the work that was held back can leave.
                Role::Coordinator if step == Step::Release => self.release_work(id, from),
                // The request or its answer is lost.
                Role::Coordinator => self.send_request(id, from),
                // The coordinator waits for other votes, or will ask for this one again.
                Role::Participant if undecided.contains(&id) => {}
                // The coordinator has decided, and its decision is lost.
                Role::Participant => self.resend_vote(id),
            }
        }

        // The next probe is sent at a deadline, which may be far away after a long outage.
        if let Some(key) = self.links.first_overdue(from) {
            self.bring_deadline_forward(key, self.now + min_pause);
        }
    }

    fn send_probe(&mut self, to: NodeId) {
        self.links.last_probe += 1;
        let id = TransactionId { coordinator: to, generation: PROBE_GENERATION, number: 0 };
        let body = Body::Yes(self.links.last_probe);
        self.send(to, Message { id, body }, self.generation_write);
    }
}

impl Links {
    /// Notes that a message to `peer` no longer needs to be retransmitted.
    pub(super) fn answered(&mut self, peer: NodeId, key: Key) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.remove(key);
        }
    }

    /// Marks the link as jammed if the work that timed out, of size `bytes`, was large.
    pub(super) fn note_timeout(&mut self, now: Instant, peer: NodeId, bytes: usize) {
        if bytes > SHORT_BYTES {
            let next_probe = self.last_probe + 1;
            self.link(now, peer).jammed_until.get_or_insert(next_probe);
        }
    }

    pub(super) const fn has_sent(&self, probe: u64) -> bool {
        probe <= self.last_probe
    }

    fn note_overdue(&mut self, now: Instant, peer: NodeId, key: Key) {
        let first_probe = self.last_probe + 1;
        let link = self.link(now, peer);
        if !link.overdue.contains_key(&key) {
            // A participant may need time to answer, so a coordinator waits for a second echo.
            let next_step = if key.role == Role::Participant { Step::Resend } else { Step::Pause };
            link.insert(key, Overdue { first_probe, next_step });
        }
    }

    /// Handles the echo of `probe`, and returns the messages that are to be sent now.
    fn take_due(
        &mut self,
        now: Instant,
        pause: Duration,
        peer: NodeId,
        probe: u64,
    ) -> Vec<(Key, Step)> {
        let mut due = Vec::new();
        let Some(link) = self.links.get_mut(&peer) else { return due };
        if link.jammed_until.is_some_and(|first_probe| first_probe <= probe) {
            link.jammed_until = None;
        }

        while let Some(&(first_probe, key)) = link.by_probe.first()
            && first_probe <= probe
        {
            let step = link.remove(key).expect("both maps have the same keys").next_step;
            if step == Step::Pause {
                let first_probe = self.last_probe + 1;
                link.insert(key, Overdue { first_probe, next_step: Step::Resend });
                link.quiet_until = now + pause;
            } else {
                due.push((key, step));
            }
        }
        due
    }

    fn first_overdue(&self, peer: NodeId) -> Option<Key> {
        self.links.get(&peer)?.by_probe.first().map(|(_, key)| *key)
    }

    /// Returns the link to `peer`, which is added if it is missing.
    fn link(&mut self, now: Instant, peer: NodeId) -> &mut Link {
        // Drop idle links only when the count has doubled, so that the amortized cost is constant.
        if self.links.len().is_power_of_two() && !self.links.contains_key(&peer) {
            self.links.retain(|_, link| link.quiet_until > now || !link.overdue.is_empty());
        }
        self.links.entry(peer).or_default()
    }
}

impl Link {
    fn insert(&mut self, key: Key, overdue: Overdue) {
        self.by_probe.insert((overdue.first_probe, key));
        self.overdue.insert(key, overdue);
    }

    fn remove(&mut self, key: Key) -> Option<Overdue> {
        let overdue = self.overdue.remove(&key)?;
        self.by_probe.remove(&(overdue.first_probe, key));
        Some(overdue)
    }
}

/// Work up to this size costs about as much to retransmit as a probe and its echo.
const SHORT_BYTES: usize = 64;
