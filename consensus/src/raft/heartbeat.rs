//! Heartbeats, by which a leader keeps its followers and learns that it still has a quorum.
//!
//! Each broadcast of heartbeats is a numbered *round*, which is *confirmed* once a quorum has
//! answered it. A leader starts a round at every heartbeat interval, and extra ones for reads. See
//! "Heartbeat rounds" in `manual.md`.

use quorate_core::NodeId;

use super::rounds::CommitBound;
use super::{Appended, Body, Event, Message, Raft, State};
use crate::{Index, LogId, Term};

impl Raft {
    pub(super) fn handle_heartbeat(&mut self, from: NodeId, body: &Body) {
        let Body::Heartbeat { round, commit_index, matched, echo, confirmed } = *body else {
            return;
        };
        if !self.accept_leader(from) {
            return;
        }

        self.known_committed = self.known_committed.max(commit_index);
        // Commit only as far as this log is known to match the leader's. An acknowledgement alone
        // does not show that: a restored backup may have a deposed leader's entry at its index.
        let has_matched = self.log.term_at(matched.index) == Some(matched.term);
        let matching = if has_matched { matched.index.max(self.received) } else { self.received };
        self.commit_to(commit_index.min(matching));
        self.freshness.handle_heartbeat(self.now, round, commit_index, (echo, confirmed));

        let received = self.received;
        self.send(from, Body::HeartbeatReply { round, received });
        if matched.index < received && received <= self.log.durable_index() {
            // The leader has missed an acknowledgement, so send it again. Do this only for durable
            // entries: otherwise each heartbeat would queue one more reply while the disk hangs.
            let result = Appended::Matched(received);
            self.send_when_durable(from, Body::AppendReply { round, result });
        }
        self.report_loss(from, matched.index);
    }

    pub(super) fn handle_heartbeat_reply(&mut self, from: NodeId, round: u64, received: Index) {
        let last_index = self.log.last_index();
        if self.accept_reply(from, round).is_none() {
            return;
        }
        if last_index < received {
            self.stats.ignored_nonsense += 1;
            return;
        }

        let Self { state: State::Lead(lead), config, now, .. } = self else { return };
        let Some(peer) = lead.peers.get_mut(&from) else { return };
        if peer.handle_heartbeat_reply(config, *now, round, received) {
            // A snapshot chunk may have been lost.
            self.ask_for_offset(from, round);
        }

        self.is_flush_due = true;
        self.confirm_rounds();
        self.commit();
        self.promote();
    }

    /// Starts a round, and returns its number.
    pub(super) fn start_round(&mut self) -> u64 {
        self.send_beats(false)
    }

    /// Starts the round that is due at each heartbeat, however many other rounds were started.
    pub(super) fn start_heartbeat(&mut self) {
        self.send_beats(true);
    }

    fn send_beats(&mut self, is_heartbeat: bool) -> u64 {
        let Self { state: State::Lead(lead), outputs, config, commit_index, .. } = self else {
            return 0;
        };
        let commit_index = *commit_index;
        let round = lead.rounds.start(CommitBound { at: self.now, commit_index });
        if is_heartbeat {
            lead.heartbeat_at = self.now + config.heartbeat_interval;
        }

        // Until it commits an entry of its own term, a leader's commit index may be too low.
        // Followers must not use it to bound the age of stale reads, so they get no echo.
        let knows_commit = lead.first_index <= commit_index;
        let confirmed = lead.rounds.confirmed();
        for (&node, peer) in &mut lead.peers {
            // A busy leader starts rounds for reads much more often than heartbeats. Probes are
            // repeated only with heartbeats.
            if is_heartbeat {
                peer.handle_heartbeat(self.now, round);
            }
            let index = peer.match_index;
            let matched = LogId { term: self.log.term_at(index).unwrap_or(Term(0)), index };
            let echo = if knows_commit { peer.echoed_round } else { 0 };
            let body = Body::Heartbeat { round, commit_index, matched, echo, confirmed };
            let message = Message { term: self.hard_state.term, body };
            outputs.send(node, message);
        }
        round
    }

    /// Determines the newest round that a quorum has answered, and answers the reads that waited
    /// for it.
    pub(super) fn confirm_rounds(&mut self) {
        let id = self.config.id;
        let Self { state: State::Lead(lead), memberships, freshness, .. } = self else { return };
        let newest = lead.rounds.newest();
        if lead.rounds.confirmed() == newest {
            return;
        }

        // The newest round that a quorum has answered is computed just like the commit index.
        let Index(confirmed) = memberships.committed(&|node| {
            let echoed = lead.peers.get(&node).map_or(0, |peer| peer.echoed_round);
            Index(if node == id { newest } else { echoed })
        });

        if lead.rounds.confirm(confirmed) {
            let confirmed = lead.rounds.confirmed();
            let bound = lead.rounds.bound();
            if lead.first_index <= bound.commit_index {
                freshness.add_bound(bound);
            }
            self.settle_read_round(confirmed);
        }
    }

    /// Steps down if no quorum has answered for too long, or sends a heartbeat if one is due.
    pub(super) fn handle_lead_timeout(&mut self) {
        let Some(lead) = self.lead() else { return };
        let heartbeat_at = lead.heartbeat_at;
        let lost_at = self.quorum_lost_at(lead);
        if lost_at.is_some_and(|at| at <= self.now) {
            self.persist_new_entries();
            self.follow(None);
        } else if heartbeat_at <= self.now {
            self.update_peers();
            self.start_heartbeat();
            self.confirm_rounds();
            self.continue_transfer();
            self.transfer_if_disk_fails();
            self.is_flush_due = true;
        }
    }

    /// Returns when this leader must step down unless a quorum answers, or `None` if `check_quorum`
    /// is off.
    pub(super) fn quorum_lost_at(&self, lead: &super::Lead) -> Option<quorate_core::Instant> {
        self.config
            .check_quorum
            .then(|| lead.rounds.bound().at.max(lead.woken_at) + self.config.election_timeout.start)
    }

    /// Reports followers that became unreachable or reachable, and drops removed members after a
    /// while.
    fn update_peers(&mut self) {
        let Self { state: State::Lead(lead), outputs, now, config, .. } = self else { return };
        lead.peers.retain(|_, peer| peer.leaves_at.is_none_or(|at| *now < at));
        for (&node, peer) in &mut lead.peers {
            let is_lost =
                config.election_timeout.start <= now.saturating_duration_since(peer.heard_at);
            if peer.is_lost != is_lost {
                peer.is_lost = is_lost;
                outputs.event(Event::PeerChanged { node, is_heard: !is_lost });
            }
        }
    }
}
