//! Sends each peer the changes that it lacks, as a *transfer*: a delta split into chunks (`Part`s),
//! of which one is in flight at a time.
//!
//! A chunk is retransmitted only if the peer answers a later *question* (a request for a report)
//! without having acknowledged the chunk. On an ordered connection, that proves a loss. A timeout
//! alone would retransmit chunks that a slow link is still carrying.
//!
//! Changes that their own author is still distributing are *in transit*, and are left out. They
//! form the base of the delta, which the peer merges once they have arrived.

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Wire};

use super::Replicator;
use super::message::{BEGIN_AGAIN, Body, Have, Part};
use super::view::View;
use crate::delta::Digest;
use crate::dots::{self, Context};
use crate::{Crdt, Delta};

/// An outgoing transfer.
pub(super) struct Sending {
    transfer: u64,
    /// The dots that the peer will have. `None` if the delta is the whole value, for a repair.
    target: Option<Context>,
    /// The dots of third nodes that the peer needs first.
    in_transit: Context,
    /// The number of the part that is in flight.
    part: u64,
    /// The length of that part.
    part_bytes: usize,
    /// The bytes from this part on.
    rest: Bytes,
    sent_at: Instant,
    /// The last question before the part was sent.
    last_question: u64,
}

impl Sending {
    fn is_at_last_part(&self) -> bool {
        debug_assert!(self.part_bytes <= self.rest.len(), "a part is within its delta");
        self.part_bytes == self.rest.len()
    }

    const fn is_for_repair(&self) -> bool {
        self.target.is_none()
    }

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
        // The copies have diverged, and the peer needs the whole value for the repair.
        if peer.comparison.must_send_value() {
            self.begin_transfer(node, self.value.diff(&Digest::default()), None);
            return;
        }

        let Some(view) = &peer.view else { return };
        let due = self.spreading.not_in_transit(&view.pending);
        if due.is_empty() {
            return;
        }

        // If one change must be relayed, later changes of its author are unlikely to arrive, so the
        // changes in transit are sent as well.
        let is_relay = due.ranges().any(|(by, _)| !self.value.store().is_own(*by));
        let sent = if is_relay { view.pending.clone() } else { due };
        let in_transit = view.pending.difference(&sent);
        match self.recent.dots_of(&sent) {
            // The recent changes show which entries the peer must remove.
            Some(changed) => self.send_difference(node, sent, in_transit, &changed),
            // The peer was away for long. It must say which entries it has.
            None => self.ask_for_live(node),
        }
    }

    /// Continues after the peer has answered `question`.
    pub(super) fn continue_sending(&mut self, node: NodeId, question: u64, answer: &Have) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(live_question) = peer.live_question else {
            self.retransmit_if_lost(node, question, answer.deferred);
            return;
        };
        if let Some(live) = &answer.live
            && let Some(view) = &peer.view
        {
            // The live dots have arrived. They belong to this report, so the difference starts from
            // `lacks`, and ignores dots that the peer has received since.
            let lacking = view.lacks.clone();
            peer.live_question = None;
            if !lacking.is_empty() {
                self.send_difference(node, lacking, Context::default(), live);
            }
        } else if question > live_question {
            // The question for the live dots was lost, or its answer.
            self.ask_for_live(node);
        }
    }

    /// Retransmits a chunk or a transfer, if the answer to `question` shows that it was lost.
    fn retransmit_if_lost(&mut self, node: NodeId, question: u64, deferred: Option<u64>) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(sending) = &peer.sending else { return };
        // The question was sent before the part, so its answer says nothing about the part.
        if question <= sending.last_question {
            return;
        }

        // The peer may hold a former transfer, while the first part of this one was lost.
        let is_deferring = deferred == Some(sending.transfer);
        let overdue = self.spreading.not_in_transit(&sending.in_transit);
        let needs_relay =
            peer.view.as_ref().is_some_and(|view| dots::intersects(&overdue, &view.pending));
        if needs_relay || (sending.part == 0 && !is_deferring) {
            // The peer waits for changes that will not come, or it has nothing of the transfer.
            peer.sending = None;
            self.push(node);
        } else if !is_deferring {
            // The part was lost, or its confirmation.
            self.send_part(node);
        }
    }

    pub(super) fn handle_next(&mut self, from: NodeId, transfer: u64, part: u64) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let Some(sending) = peer.sending.as_mut().filter(|current| current.transfer == transfer)
        else {
            return;
        };
        if part == BEGIN_AGAIN {
            // The peer lacks the first parts, or has deferred the transfer until now.
            peer.sending = None;
            peer.schedule_push(self.now);
        } else if part == sending.part && !sending.is_at_last_part() {
            // The part has arrived, and the next one follows. Its size adapts to the link: parts
            // that take about a second keep the link free for reports, and show progress.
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
        } else if part == sending.part && sending.is_for_repair() {
            // The whole value has arrived. No report would show that.
            peer.sending = None;
            peer.comparison.note_value_sent();
            peer.schedule_push(self.now);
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

        // The peer may have restarted and lost changes. The generation in the message guards
        // against that, so the base need not name all that the peer should have.
        let delta = Delta { base: in_transit, dots, entries: store.entries_in(&lacking) };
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
            in_transit: delta.base,
            part: 0,
            part_bytes: bytes.len().min(peer.part_bytes),
            rest: bytes.freeze(),
            sent_at: self.now,
            last_question: peer.last_asked,
        });
        self.send_part(node);
    }

    fn send_part(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(sending) = &mut peer.sending else { return };
        sending.sent_at = self.now;
        sending.last_question = peer.last_asked;
        // Each part restarts the timeout.
        peer.probe.at = None;
        peer.probe.expect_reply(self.now, self.log.last_record);

        let part = Part {
            transfer: sending.transfer,
            number: sending.part,
            is_last: sending.is_at_last_part(),
            is_for_repair: sending.is_for_repair(),
            bytes: sending.rest.slice(..sending.part_bytes),
        };
        let Some(report) = self.report_for(node) else { return };
        self.send(node, Body::Changes { report, part });
    }
}

/// The size of the first part to a peer. It takes a second at 128 kbit/s.
pub(super) const FIRST_PART_BYTES: usize = 16 << 10;
