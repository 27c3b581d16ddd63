//! Sends each peer what it lacks, one part at a time.
//!
//! A part is repeated only if the peer answers a later question without having confirmed the part.
//! On a connection, that shows its loss. A timeout alone would repeat parts that a slow link is
//! still carrying.
//!
//! Changes of third nodes that are in transit are not sent along. They are the base of the delta,
//! and the peer merges it when they have arrived.

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Wire};

use super::Replicator;
use super::message::{BEGIN_AGAIN, Body, Have, Part};
use super::view::View;
use crate::dots::{self, Context};
use crate::{Crdt, Delta, Digest};

/// An encoded delta that is under way.
pub(super) struct Sending {
    transfer: u64,
    /// The dots that the peer will have. `None` if the delta is the whole value, for a repair.
    target: Option<Context>,
    /// The dots of third nodes that the peer needs first.
    in_transit: Context,
    /// The number of the part that is under way, and its length.
    part: u64,
    part_bytes: usize,
    /// The bytes from this part on.
    rest: Bytes,
    sent_at: Instant,
    /// The last question before the part was sent.
    last_question: u64,
}

impl Sending {
    /// Returns whether the peer has the changes, from this node or from another one.
    pub(super) fn has_arrived(&self, view: &View) -> bool {
        self.target.as_ref().is_some_and(|target| !dots::intersects(target, &view.pending))
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Begins to send all changes that the peer lacks.
    pub(super) fn push(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get(&node) else { return };
        if peer.comparison.owes_value() {
            return self.begin_transfer(node, self.value.diff(&Digest::default()), None);
        }
        let Some(view) = &peer.view else { return };
        let due = self.spreading.not_in_transit(&view.pending);
        if due.is_empty() {
            return;
        }
        // If one change must be relayed, the next ones of its author will hardly arrive either.
        let is_relay = due.ranges().any(|(by, _)| !self.value.store().is_own(*by));
        let sent = if is_relay || !peer.reads_version_2() { view.pending.clone() } else { due };
        let in_transit = view.pending.difference(&sent);
        match self.recent.dots_of(&sent) {
            Some(changed) => self.send_difference(node, sent, in_transit, &changed),
            // The peer was away for long. It must say which entries it has.
            None => {
                self.ask(node, true);
            }
        }
    }

    /// Continues after the peer has answered `question`.
    pub(super) fn continue_sending(&mut self, node: NodeId, question: u64, answer: Have) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if let Some(live_question) = peer.live_question {
            if let Some((live, view)) = answer.live.zip(peer.view.as_ref()) {
                peer.live_question = None;
                // `live` belongs to this report, so dots that have arrived later do not count.
                let lacking = view.lacks.clone();
                if !lacking.is_empty() {
                    self.send_difference(node, lacking, Context::default(), &live);
                }
            } else if question > live_question {
                // The question for the live dots was lost, or its answer.
                self.ask(node, true);
            }
        } else if let Some(sending) = peer.sending.as_ref().filter(|it| question > it.last_question)
        {
            let pending = peer.view.as_ref().map(|view| &view.pending);
            let overdue = self.spreading.not_in_transit(&sending.in_transit);
            let needs_relay = pending.is_some_and(|pending| dots::intersects(&overdue, pending));
            if needs_relay || (sending.part == 0 && !answer.is_deferring) {
                // The peer waits for changes that will not come, or it has nothing of the transfer.
                peer.sending = None;
                self.push(node);
            } else if !answer.is_deferring {
                // The part was lost, or its confirmation.
                self.send_part(node);
            }
        }
    }

    pub(super) fn handle_next(&mut self, from: NodeId, transfer: u64, part: u64) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let Some(sending) = peer.sending.as_mut().filter(|it| it.transfer == transfer) else {
            return;
        };
        let is_last = sending.part_bytes == sending.rest.len();
        if part == BEGIN_AGAIN {
            // The peer lacks the first parts, or has put off the transfer until now.
            peer.sending = None;
            peer.push_by(self.now);
        } else if part == sending.part && !is_last {
            // Parts that take about a second keep the link free for reports, and show progress.
            let elapsed = self.now.saturating_duration_since(sending.sent_at);
            if elapsed < self.config.ack_timeout.saturating_mul(2) {
                peer.part_bytes = peer.part_bytes.saturating_mul(2);
            } else if elapsed > self.config.ack_timeout.saturating_mul(8) {
                peer.part_bytes = FIRST_PART_BYTES.max(peer.part_bytes / 2);
            }
            peer.part_bytes = peer.part_bytes.min(self.config.part_bytes_max());
            peer.probe.timeout = self.config.ack_timeout;
            sending.rest.advance(sending.part_bytes);
            sending.part += 1;
            sending.part_bytes = sending.rest.len().min(peer.part_bytes);
            self.send_part(from);
        } else if part == sending.part && sending.target.is_none() {
            // The whole value has arrived. No report would show that.
            peer.sending = None;
            peer.comparison.note_value_sent();
            peer.push_by(self.now);
        }
    }

    /// Sends the state of the dots in `lacking`, and the removals among the dots in `changed`.
    fn send_difference(
        &mut self,
        node: NodeId,
        lacking: Context,
        in_transit: Context,
        changed: &Context,
    ) {
        let store = self.value.store();
        let mut dots = store.gone_in(changed);
        dots.union(&lacking);
        // Version 2 names the start of the peer instead of all that this start has reported.
        let has_runs = self.peers.get(&node).is_some_and(|peer| peer.reads_version_2());
        let base = if has_runs { in_transit } else { store.seen().difference(&lacking) };
        let delta = Delta { base, dots, entries: store.entries_in(&lacking) };
        self.note_pushed(node, &lacking);
        self.begin_transfer(node, delta, Some(lacking));
    }

    fn begin_transfer(&mut self, node: NodeId, delta: Delta<T>, target: Option<Context>) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let mut bytes = BytesMut::new();
        delta.encode(&mut bytes);
        peer.sending = Some(Sending {
            transfer: self.random.next_u64(),
            target,
            in_transit: if peer.reads_version_2() { delta.base } else { Context::default() },
            part: 0,
            part_bytes: bytes.len().min(peer.part_bytes),
            rest: bytes.freeze(),
            sent_at: self.now,
            last_question: peer.asked,
        });
        self.send_part(node);
    }

    fn send_part(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(sending) = &mut peer.sending else { return };
        sending.sent_at = self.now;
        sending.last_question = peer.asked;
        peer.probe.at = None;
        peer.probe.expect_reply(self.now, self.log.last_record);
        let part = Part {
            transfer: sending.transfer,
            number: sending.part,
            is_last: sending.part_bytes == sending.rest.len(),
            is_for_repair: sending.target.is_none(),
            bytes: sending.rest.slice(..sending.part_bytes),
        };
        let report = peer.reads_version_2().then(|| self.report_for(node));
        self.send(node, Body::Changes { report, part });
    }
}

/// The size of the first part to a peer. It takes a second at 128 kbit/s.
pub(super) const FIRST_PART_BYTES: usize = 16 << 10;
