//! Sends each peer what it lacks.

use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use quorate_core::{NodeId, Wire};

use super::log::bytes_of;
use super::message::Body;
use super::peer::{Peer, Question, Received, Repeat, Sending};
use super::{Event, Message, Replicator};
use crate::store::Context;
use crate::{Crdt, Delta, Digest, ReplicaId};

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Plans to send a change to all peers. A peer usually gets the changes of others from their
    /// authors, so those wait for longer.
    pub(super) fn announce(&mut self, is_own: bool) {
        let report_at = self.now + self.config.sync_interval;
        let push_at = if is_own { report_at } else { report_at + self.config.sync_interval };
        for peer in self.peers.values_mut() {
            peer.push_at = Some(peer.push_at.map_or(push_at, |at| at.min(push_at)));
            if !is_own {
                peer.report_at.get_or_insert(report_at);
            }
        }
        self.plan_collection();
    }

    /// Plans to look for garbage.
    pub(super) fn plan_collection(&mut self) {
        let collect_at = self.now + self.collect_patience();
        self.collect_at.get_or_insert(collect_at);
    }

    /// Returns how long garbage stays. Usually one node removes it: that with the lowest id.
    fn collect_patience(&self) -> Duration {
        let rank = self.config.members.range(..self.config.node).count();
        let rank = u32::try_from(rank).unwrap_or(u32::MAX).saturating_add(1);
        let patience = self.config.sync_interval.saturating_mul(COLLECT_INTERVALS);
        patience.saturating_mul(rank)
    }

    /// Does everything that is due.
    pub(super) fn sync(&mut self) {
        let nodes: Vec<NodeId> = self.peers.keys().copied().collect();
        for node in nodes {
            let (now, audit_interval) = (self.now, self.config.audit_interval);
            let Some(peer) = self.peers.get_mut(&node) else { continue };
            if now < peer.due(audit_interval) {
                continue;
            }
            if peer.report_at.take_if(|at| *at <= now).is_some() {
                self.answer(node, 0, false);
            }
            self.serve(node);
        }
    }

    /// Sends or repeats the next message to a peer.
    fn serve(&mut self, node: NodeId) {
        let now = self.now;
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if let Some(question) = &mut peer.question {
            if question.repeat.at <= now {
                question.repeat.back_off(now);
                if self.outputs.is_durable(question.repeat.after) {
                    question.repeat.after = self.log.last_write;
                    let wants_live = question.wants_live;
                    self.send_question(node, wants_live);
                }
            }
        } else if let Some(sending) = &mut peer.sending {
            if sending.repeat.at <= now {
                sending.repeat.back_off(now);
                if self.outputs.is_durable(sending.repeat.after) {
                    sending.repeat.after = self.log.last_write;
                    self.send_part(node);
                }
            }
        } else if !peer.has_answered || peer.heard_at + self.config.audit_interval <= now {
            self.ask(node, false);
        } else if peer.push_at.take_if(|at| *at <= now).is_some() {
            self.push(node);
        }
    }

    /// Sends all changes that the peer lacks.
    fn push(&mut self, node: NodeId) {
        let Some(seen) = self.peers.get(&node).and_then(|peer| peer.seen.clone()) else { return };
        if self.value.store().seen().difference(&seen).is_empty() {
            return;
        }
        match self.recent.missing(&seen) {
            Some(live) => self.send(node, Digest { seen, live }),
            // The peer was away for long. It must say which entries it has.
            None => self.ask(node, true),
        }
    }

    fn ask(&mut self, node: NodeId, wants_live: bool) {
        let repeat = Repeat::new(self.now, self.config.ack_timeout, self.log.last_write);
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.question = Some(Question { wants_live, repeat });
            self.send_question(node, wants_live);
        }
    }

    fn send_question(&mut self, node: NodeId, wants_live: bool) {
        let store = self.value.store();
        let (replica, seen) = (store.id(), store.seen().clone());
        let question = Body::Ask { replica, run: self.run, seen, wants_live };
        self.outputs.send_when_durable(node, Message(question));
    }

    /// Tells a peer what this node has. `run` is that of its question, or 0.
    pub(super) fn answer(&mut self, node: NodeId, run: u64, wants_live: bool) {
        let store = self.value.store();
        let live = wants_live.then(|| {
            let live = store.live();
            // A report is not split. If it names all seen dots as live, it is short, and the peer
            // also sends the removals that this node already has, in parts.
            if bytes_of(&live) <= self.part_bytes() { live } else { store.seen().clone() }
        });
        let answer = Body::Have { replica: store.id(), run, seen: store.seen().clone(), live };
        self.outputs.send_when_durable(node, Message(answer));
    }

    /// Begins to send the difference to `digest`.
    fn send(&mut self, node: NodeId, digest: Digest) {
        let mut bytes = BytesMut::new();
        self.value.diff(&digest).encode(&mut bytes);
        let sending = Sending {
            transfer: self.random.next_u64(),
            part: 0,
            rest: bytes.freeze(),
            base: digest.seen,
            target: self.value.store().seen().clone(),
            repeat: Repeat::new(self.now, self.config.ack_timeout, self.log.last_write),
        };
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.sending = Some(sending);
            self.send_part(node);
        }
    }

    fn send_part(&mut self, node: NodeId) {
        let Some(sending) = self.peers.get(&node).and_then(|it| it.sending.as_ref()) else {
            return;
        };
        let Sending { transfer, part, rest, .. } = sending;
        let length = rest.len().min(self.part_bytes());
        let changes = Body::Changes {
            transfer: *transfer,
            part: *part,
            is_last: length == rest.len(),
            bytes: rest.slice(..length),
        };
        self.outputs.send_when_durable(node, Message(changes));
    }

    fn part_bytes(&self) -> usize {
        self.config.max_message_bytes.max(1)
    }

    pub(super) fn handle_next(&mut self, from: NodeId, transfer: u64, part: u64) {
        let repeat = Repeat::new(self.now, self.config.ack_timeout, self.log.last_write);
        let part_bytes = self.part_bytes();
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.heard_at = self.now;
        let Some(sending) = peer.sending.as_mut().filter(|it| it.transfer == transfer) else {
            return;
        };
        if part == BEGIN_AGAIN {
            peer.sending = None;
            peer.push_at = Some(self.now);
            return;
        }
        if sending.part != part || sending.rest.len() <= part_bytes {
            return;
        }
        sending.rest.advance(part_bytes);
        sending.part += 1;
        sending.repeat = repeat;
        self.send_part(from);
    }

    pub(super) fn handle_part(
        &mut self,
        from: NodeId,
        transfer: u64,
        part: u64,
        is_last: bool,
        bytes: &[u8],
    ) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        peer.heard_at = self.now;
        match peer.receive(transfer, part, is_last, bytes) {
            Received::All(mut bytes) => match Delta::decode(&mut bytes) {
                Ok(delta) if bytes.is_empty() => self.handle_changes(from, delta),
                _ => {
                    self.stats.invalid += 1;
                    self.outputs.event(Event::Ignored { from });
                }
            },
            Received::Part => {
                self.outputs.send_when_durable(from, Message(Body::Next { transfer, part }));
            }
            Received::Rest => {
                // The transfer is over, or this node was restarted meanwhile.
                self.answer(from, 0, false);
                let again = Body::Next { transfer, part: BEGIN_AGAIN };
                self.outputs.send_when_durable(from, Message(again));
            }
        }
    }

    fn handle_changes(&mut self, from: NodeId, delta: Delta<T>) {
        if !self.check_report(from, 0, &delta.dots) {
            return;
        }
        let before = self.value.store().seen().clone();
        if !delta.base.difference(&before).is_empty() {
            // The sender believes that this node has more. The answer corrects it.
            self.stats.incomplete += 1;
            self.answer(from, 0, false);
            return;
        }
        if let Some(seen) = self.peers.get_mut(&from).and_then(|peer| peer.seen.as_mut()) {
            seen.union(&delta.dots);
        }
        let store = self.value.store_mut();
        store.begin_notes();
        store.absorb(&delta.dots, delta.entries);
        let noted = store.end_notes().filter(|noted| !noted.dots.is_empty());
        if let Some(noted) = noted {
            self.commit(noted, &before, false);
            self.check_identity();
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.report_at = None;
        }
        self.answer(from, 0, false);
    }

    /// Notes the present start of a peer.
    pub(super) fn note_run(&mut self, from: NodeId, run: u64) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if std::mem::replace(&mut peer.run, run) != run && peer.has_answered {
            peer.has_answered = false;
            // A peer that was restored from a backup may never send the changes of this report.
            peer.uncovered = None;
            self.forget_answer(from);
        }
    }

    /// Notes what a peer has seen. `run` is that of the question which it answers, or 0. Returns
    /// `false` if a second process writes under the id of this node.
    pub(super) fn handle_report(
        &mut self,
        from: NodeId,
        replica: ReplicaId,
        run: u64,
        seen: Context,
    ) -> bool {
        if !self.check_report(from, run, &seen) {
            return false;
        }
        let store = self.value.store();
        let push_at = self.now + self.config.sync_interval;
        let collect_at = self.now + self.collect_patience();
        let Some(peer) = self.peers.get_mut(&from) else { return true };
        peer.heard_at = self.now;
        peer.replica = Some(replica);
        if run == self.run {
            peer.has_answered = true;
            peer.question.take_if(|question| !question.wants_live);
        }
        let is_over = |sending: &mut Sending| {
            sending.target.difference(&seen).is_empty()
                || !sending.base.difference(&seen).is_empty()
        };
        peer.sending.take_if(is_over);
        if peer.cover(&seen, store.seen()) {
            self.collect_at.get_or_insert(collect_at);
        }
        if !store.seen().difference(&seen).is_empty() {
            peer.push_at.get_or_insert(push_at);
        }
        let count = |seen: &Context| {
            let own = seen.ranges().filter(|(by, _)| store.is_own(**by));
            own.map(|(_, range)| range.end() - range.start() + 1).fold(0, u64::saturating_add)
        };
        let is_more = peer.seen.as_ref().map_or(0, count) < count(&seen);
        peer.seen = Some(seen);
        if is_more {
            self.outputs.event(Event::Holds { peer: from });
        }
        self.check_identity();
        self.forget_known();
        true
    }

    /// Handles the dots of all entries of a peer that was away for long.
    pub(super) fn handle_live(&mut self, from: NodeId, live: Option<Context>) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let Some((live, seen)) = live.zip(peer.seen.clone()) else { return };
        if peer.question.take_if(|question| question.wants_live).is_some() && peer.sending.is_none()
        {
            self.send(from, Digest { seen, live });
        }
    }

    /// Forgets the changes that all peers have.
    fn forget_known(&mut self) {
        let peers = &self.peers;
        self.recent.forget(|change| {
            let has = |peer: &Peer| {
                peer.seen.as_ref().is_some_and(|seen| change.difference(seen).is_empty())
            };
            peers.values().all(has)
        });
    }

    /// Plans the next deadline.
    pub(super) fn plan(&mut self) {
        let audit_interval = self.config.audit_interval;
        let due = self.peers.values().map(|peer| peer.due(audit_interval));
        let due = due.chain(self.collect_at).min();
        self.wake_at = due.filter(|_| !self.identity.is_lost());
    }
}

/// The number in a `Next` of a node that lacks the first parts.
const BEGIN_AGAIN: u64 = u64::MAX;

/// For so many intervals after a change, garbage stays.
const COLLECT_INTERVALS: u32 = 10;
