//! Tells peers which changes this node has, and learns which ones they have.
//!
//! A *report* lists the dots (write ids) that its sender has seen. It is either *whole*, or adds to
//! the previous one. A *question* (`Ask`) requests a report, and the answer (`Have`) echoes its
//! number. The reports of a peer form its *view*, which is discarded when the peer restarts and so
//! begins a new *generation*.

use quorate_core::{NodeId, Wire};

use super::message::{Ask, Body, Generation, Have, NO_QUESTION, Report, Stamp};
use super::view::View;
use super::{Event, Message, Replicator};
use crate::dots::Context;
use crate::encoding::bytes_of;
use crate::{Crdt, Delta};

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Sends the question, the report and the changes that are due for a peer.
    pub(super) fn run_peer_timers(&mut self, node: NodeId) {
        let now = self.now;
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let is_push_due = peer.can_push() && peer.push_at.is_some_and(|at| at <= now);
        if is_push_due {
            peer.push_at = None;
        }
        let is_report_due = peer.report_at.is_some_and(|at| at <= now);

        if peer.question_at(self.config.audit_interval) <= now {
            if peer.probe.at.is_none() {
                // One of the nodes has started, or the audit is due.
                self.ask(node);
            } else {
                // A reply is overdue. The link may just be slow, so ask before retransmitting data.
                peer.probe.back_off(now);
                if self.outputs.is_durable(peer.probe.after) {
                    peer.is_silent = true;
                    self.ask(node);
                }
            }
        }

        if is_report_due {
            self.send_report(node);
        }
        if is_push_due {
            self.push(node);
        }
    }

    /// Asks a peer for a report. Returns the number of the question.
    pub(super) fn ask(&mut self, node: NodeId) -> u64 {
        self.send_question(node, false)
    }

    /// Asks a peer for a report, and for the dots of all its entries.
    pub(super) fn ask_for_live(&mut self, node: NodeId) {
        self.send_question(node, true);
    }

    /// Sends a report for which the peer has not asked.
    pub(super) fn send_report(&mut self, node: NodeId) {
        self.answer(node, NO_QUESTION, false);
    }

    fn send_question(&mut self, node: NodeId, wants_live: bool) -> u64 {
        let Some(report) = self.report_for(node) else { return NO_QUESTION };
        let Some(peer) = self.peers.get_mut(&node) else { return NO_QUESTION };
        peer.last_asked += 1;
        peer.probe.expect_reply(self.now, self.log.last_record);
        let number = peer.last_asked;
        if wants_live {
            peer.live_question = Some(number);
        }

        let ask = Ask { report, question: number, wants_whole: !peer.is_current, wants_live };
        self.send(node, Body::Ask(ask));
        number
    }

    /// Sends a report in answer to `question`.
    fn answer(&mut self, node: NodeId, question: u64, wants_live: bool) {
        let live = if wants_live { Some(self.live_for_report()) } else { None };
        let Some(report) = self.report_for(node) else { return };
        let deferred = self.deferred_transfer(node);
        let sample = self.sample_for(node);

        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.report_at = None;
        let has_diverged = peer.comparison.take_unreported_divergence();
        self.send(
            node,
            Body::Have(Have { report, question, live, deferred, has_diverged, sample }),
        );
    }

    /// Returns the dots of all entries, or a superset of them if they do not fit into a message.
    fn live_for_report(&self) -> Context {
        let store = self.value.store();
        let live = store.live();
        if bytes_of(&live) > self.config.part_bytes_max() {
            // A report is not split. The seen dots are shorter, because they have few gaps. The
            // peer then also sends the removals that this node already has, in parts.
            return store.seen().clone();
        }
        live
    }

    /// Returns the next report for a peer, or `None` if `node` is no peer. The caller must send it.
    pub(super) fn report_for(&mut self, node: NodeId) -> Option<Report> {
        let peer = self.peers.get_mut(&node)?;
        peer.reports_sent += 1;
        let stamp = Stamp { number: peer.reports_sent, fingerprint: self.fingerprint };

        // A peer that has sent nothing yet may be down, so no report can build on this one.
        let unreported = peer.unreported.take();
        if peer.generation.is_some() {
            peer.unreported = Some(Context::default());
        }

        let store = self.value.store();
        let is_whole = unreported.is_none();
        let dots = unreported.unwrap_or_else(|| store.seen().clone());
        Some(Report { replica: store.id(), dots, is_whole, stamp })
    }

    /// Sends a message once all changes so far are durable.
    pub(super) fn send(&mut self, node: NodeId, body: Body) {
        let receiver = self.peers.get(&node).and_then(|peer| peer.generation);
        let message = Message { sender: self.generation, receiver, body };
        self.outputs.send_when_durable(node, message);
    }

    /// Notes the generation of the peer that has sent `message`, and returns the body. Returns
    /// `None` if the message is outdated.
    pub(super) fn admit(&mut self, from: NodeId, message: Message) -> Option<Body> {
        self.note_generation(from, message.sender);
        let peer = self.peers.get_mut(&from)?;
        peer.heard_at = self.now;
        peer.is_silent = false;

        let is_for_this_generation = match message.receiver {
            Some(receiver) => receiver == self.generation,
            // A question assumes nothing about its receiver, so any generation may answer it.
            None => matches!(message.body, Body::Ask(_)),
        };
        if !is_for_this_generation {
            // The peer has not heard of this generation. Any message tells it, so a report is sent.
            peer.schedule_report(self.now + self.config.sync_interval);
            return None;
        }
        Some(message.body)
    }

    pub(super) fn handle_ask(&mut self, from: NodeId, ask: &Ask) {
        if ask.wants_whole
            && let Some(peer) = self.peers.get_mut(&from)
        {
            peer.unreported = None;
        }
        self.handle_report(from, &ask.report);
        if !self.identity.is_lost() {
            self.answer(from, ask.question, ask.wants_live);
        }
    }

    pub(super) fn handle_have(&mut self, from: NodeId, have: &Have) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        // A peer cannot answer a question that was never asked.
        let question = have.question.min(peer.last_asked);
        peer.last_answered = peer.last_answered.max(question);
        if have.has_diverged && !peer.comparison.is_diverged() {
            peer.comparison.mark_diverged();
            self.outputs.event(Event::Diverged { peer: from });
        }

        let is_accepted = self.handle_report(from, &have.report);
        if !is_accepted {
            return;
        }
        if let Some(sample) = &have.sample {
            self.compare_sample(from, sample);
        }

        if question == NO_QUESTION {
            return;
        }
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let Some(view) = &peer.view else { return };
        peer.is_current = true;
        self.identity.note_answer(from, question, &view.extra);
        self.collector.note_answer(from, question, view);
        self.continue_sending(from, question, have);
    }

    /// Updates the view of a peer. Returns `false` if an earlier report was lost, or if a second
    /// process writes under the id of this node.
    pub(super) fn handle_report(&mut self, from: NodeId, report: &Report) -> bool {
        let seen = self.value.store().seen();
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        let was_pending = peer.view.as_ref().map_or(seen, |view| &view.pending).clone();
        if report.is_whole {
            // A whole report replaces the view.
            peer.view = Some(View::new(seen, &report.dots, report.stamp));
        } else if let Some(view) = &mut peer.view
            && view.is_followed_by(report.stamp)
        {
            // The next incremental report extends the view.
            view.add_reported(seen, &report.dots, report.stamp);
        } else {
            // A report was lost. Until the peer answers, every question asks for a whole one.
            if peer.is_current {
                peer.is_current = false;
                self.ask(from);
            }
            return false;
        }

        let is_first = peer.replica.is_none();
        peer.replica = Some(report.replica);
        if !self.check_report(from, is_first) {
            return false;
        }

        self.note_progress(from, &was_pending);
        self.compare(from);
        if let Some(peer) = self.peers.get_mut(&from)
            && peer.view.as_ref().is_some_and(|view| !view.pending.is_empty())
        {
            peer.schedule_push(self.now + self.config.sync_interval);
        }
        true
    }

    /// Handles an update of the view of a peer. `was_pending` has the pending dots from before.
    pub(super) fn note_progress(&mut self, node: NodeId, was_pending: &Context) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(view) = &peer.view else { return };
        let arrived = was_pending.difference(&view.pending);
        if arrived.ranges().any(|(by, _)| self.value.store().is_own(*by)) {
            self.outputs.event(Event::Holds { peer: node });
        }
        if peer.sending.as_ref().is_some_and(|sending| sending.has_arrived(view)) {
            peer.sending = None;
            peer.probe.timeout = self.config.ack_timeout;
        }
        peer.end_probes(&self.config);
        self.plan_collection();
    }

    /// Notes the generation of a peer. After a restart, the peer may have lost changes.
    fn note_generation(&mut self, from: NodeId, generation: Generation) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if peer.generation.is_some_and(|known| known != generation) {
            peer.restart(self.now, &self.config);
            self.waiting_deltas.remove(&from);
            self.identity.forget_answer(from);
            self.collector.cancel_round();
        }
        peer.generation = Some(generation);
    }
}
