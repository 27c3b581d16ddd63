//! Tells peers which changes this node has, and learns which ones they have.

use quorate_core::{NodeId, Wire};

use super::message::{Ask, Body, Have, Report, Run, Runs, Stamp};
use super::view::View;
use super::{Event, Message, Replicator};
use crate::dots::Context;
use crate::encoding::bytes_of;
use crate::{Crdt, Delta};

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Does everything that is due for a peer.
    pub(super) fn serve(&mut self, node: NodeId) {
        let now = self.now;
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let is_push_due = peer.can_push() && peer.push_at.take_if(|at| *at <= now).is_some();
        let is_report_due = peer.report_at.is_some_and(|at| at <= now);
        if peer.question_at(self.config.audit_interval) <= now {
            if peer.probe.at.is_none() {
                // One of the nodes has started, or the audit is due.
                self.ask(node, false);
            } else {
                // A reply is overdue. The link may only be slow, so nothing long is repeated.
                peer.probe.back_off(now);
                if self.outputs.is_durable(peer.probe.after) {
                    peer.is_silent = true;
                    self.ask(node, false);
                }
            }
        }
        if is_report_due {
            self.answer(node, 0, false);
        }
        if is_push_due {
            self.push(node);
        }
    }

    /// Asks a peer what it has. Returns the number of the question.
    pub(super) fn ask(&mut self, node: NodeId, wants_live: bool) -> u64 {
        let report = self.report_for(node);
        let Some(peer) = self.peers.get_mut(&node) else { return 0 };
        peer.asked = if peer.run.is_some() { peer.asked + 1 } else { peer.asked.max(GREETING) };
        peer.probe.expect_reply(self.now, self.log.last_record);
        let number = peer.asked;
        if wants_live {
            peer.live_question = Some(number);
        }
        let ask = if peer.reads_version_2() {
            Ask { report, question: number, wants_whole: !peer.is_current, wants_live }
        } else {
            Ask { report, question: self.run.0, wants_whole: true, wants_live }
        };
        self.send(node, Body::Ask(ask));
        number
    }

    /// Tells a peer what this node has. `question` is 0 if the peer has not asked.
    pub(super) fn answer(&mut self, node: NodeId, question: u64, wants_live: bool) {
        let store = self.value.store();
        let live = wants_live.then(|| {
            let live = store.live();
            // A report is not split. If it names all seen dots as live, it is short, and the peer
            // also sends the removals that this node already has, in parts.
            if bytes_of(&live) > self.config.part_bytes_max() { store.seen().clone() } else { live }
        });
        let report = self.report_for(node);
        let is_deferring = self.is_deferring(node);
        let sample = self.sample_for(node);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.report_at = None;
        let has_diverged = peer.comparison.take_news() && peer.reads_version_2();
        self.send(
            node,
            Body::Have(Have { report, question, live, is_deferring, has_diverged, sample }),
        );
    }

    /// Returns the next report for a peer. The caller must send it.
    pub(super) fn report_for(&mut self, node: NodeId) -> Report {
        let mut new = None;
        let mut stamp = None;
        if let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.reads_version_2()) {
            new = peer.unreported.replace(Context::default());
            peer.reports_sent += 1;
            stamp = Some(Stamp { number: peer.reports_sent, fingerprint: self.fingerprint });
        }
        let store = self.value.store();
        let is_whole = new.is_none();
        let dots = new.unwrap_or_else(|| store.seen().clone());
        Report { replica: store.id(), dots, is_whole, stamp }
    }

    /// Sends a message in the version that the peer reads, once all changes so far are durable.
    pub(super) fn send(&mut self, node: NodeId, body: Body) {
        let receiver = self.peers.get(&node).and_then(|peer| peer.run);
        let receiver = receiver.filter(|run| run.reads_version_2());
        let runs = receiver.map(|receiver| Runs { sender: self.run, receiver });
        self.outputs.send_when_durable(node, Message { runs, body });
    }

    /// Notes the start of the peer that has sent `message`. Returns `None` if the message belongs
    /// to a former start, and otherwise its body, with questions numbered as in version 2.
    pub(super) fn admit(&mut self, from: NodeId, message: Message) -> Option<Body> {
        let Message { runs, mut body } = message;
        match (runs, &body) {
            (Some(runs), _) => self.note_run(from, runs.sender),
            (None, Body::Ask(ask)) => self.note_run(from, Run(ask.question)),
            (None, _) => {}
        }
        let peer = self.peers.get_mut(&from)?;
        peer.heard_at = self.now;
        peer.is_silent = false;
        match (runs, &mut body) {
            // The peer has not heard of this start. Any message tells it.
            (Some(runs), _) if runs.receiver != self.run => {
                peer.report_by(self.now + self.config.sync_interval);
                return None;
            }
            // The peer has started, and does not know the version of this node yet.
            (None, Body::Ask(ask)) if peer.reads_version_2() => ask.question = GREETING,
            // The peer was upgraded, and this report is from before.
            (None, Body::Have(_)) if peer.reads_version_2() => return None,
            // Version 1 does not say which question it answers.
            (None, Body::Have(have)) => {
                have.question = if have.question == self.run.0 { peer.asked } else { 0 };
            }
            _ => {}
        }
        Some(body)
    }

    pub(super) fn handle_ask(&mut self, from: NodeId, ask: &Ask) {
        if let Some(peer) = self.peers.get_mut(&from).filter(|_| ask.wants_whole) {
            peer.unreported = None;
        }
        self.handle_report(from, &ask.report);
        if !self.identity.is_lost() {
            self.answer(from, ask.question, ask.wants_live);
        }
    }

    pub(super) fn handle_have(&mut self, from: NodeId, have: Have) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let question = have.question.min(peer.asked);
        peer.answered = peer.answered.max(question);
        if have.has_diverged && peer.comparison.hear_of_divergence() {
            self.outputs.event(Event::Diverged { peer: from });
        }
        if !self.handle_report(from, &have.report) {
            return;
        }
        if let Some(sample) = &have.sample {
            self.compare_sample(from, sample);
        }
        if question == 0 {
            return;
        }
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let Some(view) = &peer.view else { return };
        peer.is_current = true;
        self.identity.note_answer(from, question, &view.extra);
        self.collector.note_answer(from, question, view);
        self.continue_sending(from, question, have);
    }

    /// Notes what a peer has. Returns `false` if an earlier report was lost, or if a second process
    /// writes under the id of this node.
    pub(super) fn handle_report(&mut self, from: NodeId, report: &Report) -> bool {
        let seen = self.value.store().seen();
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        let was_pending = peer.view.as_ref().map_or(seen, |view| &view.pending).clone();
        match &mut peer.view {
            _ if report.is_whole => peer.view = Some(View::new(seen, &report.dots, report.stamp)),
            Some(view) if view.is_followed_by(report.stamp) => {
                view.add_reported(seen, &report.dots, report.stamp);
            }
            // A report was lost. Every question asks for a whole one until it is answered.
            _ => {
                if std::mem::take(&mut peer.is_current) {
                    self.ask(from, false);
                }
                return false;
            }
        }
        let is_first = peer.replica.replace(report.replica).is_none();
        if !self.check_report(from, is_first) {
            return false;
        }
        self.note_progress(from, &was_pending);
        self.compare(from);
        if let Some(peer) = self.peers.get_mut(&from)
            && peer.view.as_ref().is_some_and(|view| !view.pending.is_empty())
        {
            peer.push_by(self.now + self.config.sync_interval);
        }
        true
    }

    /// Draws the consequences after a peer was found to have some of the dots in `was_pending`.
    pub(super) fn note_progress(&mut self, node: NodeId, was_pending: &Context) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(view) = &peer.view else { return };
        let arrived = was_pending.difference(&view.pending);
        if arrived.ranges().any(|(by, _)| self.value.store().is_own(*by)) {
            self.outputs.event(Event::Holds { peer: node });
        }
        if peer.sending.take_if(|sending| sending.has_arrived(view)).is_some() {
            peer.probe.timeout = self.config.ack_timeout;
        }
        peer.end_probes(&self.config);
        self.plan_collection();
    }

    /// Notes the present start of a peer. After a restart, it may have lost what it had.
    fn note_run(&mut self, from: NodeId, run: Run) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let has_restarted = match peer.run {
            Some(known) => known != run,
            // An answer of version 1 has no run, so it may be from a former start.
            None => peer.view.is_some(),
        };
        if has_restarted {
            peer.restart(self.now, &self.config);
            self.waiting.remove(&from);
            self.identity.forget_answer(from);
            self.collector.cancel_round();
        }
        peer.run = Some(run);
    }
}

/// The number of the questions to a peer whose version is unknown.
const GREETING: u64 = 1;
