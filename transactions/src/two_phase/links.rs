//! Decides when an unanswered message is repeated. The documentation of the parent module has the
//! rules for probes, echoes and jammed links.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::wire::{Body, Message, PROBE_GENERATION};
use super::{Key, Role};
use crate::{TransactionId, TwoPhaseCommit};

/// The overdue messages of a node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Links {
    links: BTreeMap<NodeId, Link>,
    last_probe: u64,
}

/// The overdue messages to one peer. Each role in a transaction has at most one.
#[derive(Clone, Debug, Default, PartialEq)]
struct Link {
    /// The time before which the peer gets no probe, and no repeat without an echo.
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

/// What follows from the echo that a message waits for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    /// The message has arrived or is lost. Its answer gets a pause, and another probe follows.
    Pause,
    /// The message or its answer is lost, so the message is sent again.
    Repeat,
    /// The message was held back, and is sent for the first time.
    Release,
}

impl TwoPhaseCommit {
    /// Handles the end of the pause of a message to `to`, whose payload has `bytes`. Returns
    /// whether to repeat it now. Otherwise, an echo decides.
    pub(super) fn may_repeat(&mut self, to: NodeId, key: Key, bytes: usize) -> bool {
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

    /// Sends a probe for a message that is repeated anyway, to learn the version of the peer.
    pub(super) fn probe_for(&mut self, to: NodeId, key: Key) {
        self.links.note_overdue(self.now, to, key);
        self.send_probe(to);
    }

    /// Answers a probe, after the answers that wait for the disk.
    pub(super) fn handle_probe(&mut self, from: NodeId, probe: u64) {
        let id = self.oldest_undecided();
        let body = Body::Echo { probe, last_number: self.last_id.number };
        self.send(from, Message { id, body }, self.journal.last_write);
    }

    /// Repeats the messages whose loss an echo shows. `undecided` has the ids that the peer may
    /// not have decided, or is `None` if the peer knows only format version 1.
    pub(super) fn handle_echo(
        &mut self,
        from: NodeId,
        probe: u64,
        undecided: Option<&RangeInclusive<TransactionId>>,
    ) {
        let min_pause = self.config.min_pause;
        for (Key { id, role }, step) in self.links.take_due(self.now, min_pause, from, probe) {
            match (role, undecided) {
                // The jam has ended, so the work that was held back can leave.
                (Role::Coordinator, _) if step == Step::Release => self.release_work(id, from),
                // The request or its answer is lost.
                (Role::Coordinator, _) => self.send_request(id, from),
                // The coordinator waits for other votes, or will ask for this one again.
                (Role::Participant, Some(undecided)) if undecided.contains(&id) => {}
                // The coordinator has decided, and its decision is lost.
                (Role::Participant, Some(_)) => self.repeat_vote(id),
                // Format version 1 cannot read a repeated vote.
                (Role::Participant, None) => self.send_plain_vote(id),
            }
        }
        // The next probe is sent at a deadline, which may be far away after a long outage.
        if let Some(key) = self.links.first_overdue(from) {
            self.bring_deadline_forward(key, self.now + min_pause);
        }
    }

    fn send_probe(&mut self, to: NodeId) {
        self.links.last_probe += 1;
        let id = TransactionId { coordinator: to, start: PROBE_GENERATION, number: 0 };
        let body = Body::Yes(self.links.last_probe);
        self.send(to, Message { id, body }, self.generation_write);
    }
}

impl Links {
    /// Notes that a message to `peer` needs no repeat any more.
    pub(super) fn answered(&mut self, peer: NodeId, key: Key) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.remove(key);
        }
    }

    /// Notes that the time for votes has ended without an answer of `peer` to work of `bytes`.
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
            let next_step = if key.role == Role::Participant { Step::Repeat } else { Step::Pause };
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
                link.insert(key, Overdue { first_probe, next_step: Step::Repeat });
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

/// The length of work whose repeat costs about as much as a probe and its echo, with their frames.
const SHORT_BYTES: usize = 64;
