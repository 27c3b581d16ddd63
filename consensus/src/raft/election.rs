//! Leader elections, and the transitions between follower, candidate and leader.
//!
//! A *campaign* normally has two steps. In the pre-vote, a node asks whether it would win, without
//! changing its term. If a quorum agrees, it enters the next term and requests real votes. With
//! Multi-Paxos elections, a node whose pre-vote is refused twice continues in `prepare.rs`.
//!
//! See "Elections" in `manual.md`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use quorate_core::{Instant, NodeId, WriteId};

use super::prepare::Prepare;
use super::progress::Progress;
use super::rounds::Rounds;
use super::{Body, Campaign, Config, Event, HardState, Lead, Raft, Record, State, VoteKind};
use crate::{Index, LogId, Payload, Tally, Term};

/// The range from which this node picks its random election timeouts. It is precomputed because
/// every message from the leader resets the timer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Timeouts {
    min_nanos: u64,
    /// At least 1, because a valid range is not empty.
    width_nanos: u64,
}

impl Timeouts {
    pub(super) fn new(config: &Config) -> Self {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let Range { start, end } = config.election_timeout;

        // The highest priority adds no delay, and the lowest adds `start`.
        let priority_delay = start.saturating_mul(u32::from(u8::MAX - config.priority)) / 255;
        let min_nanos = nanos(start.saturating_add(priority_delay));
        Self { min_nanos, width_nanos: nanos(end.saturating_sub(start)) }
    }
}

impl Raft {
    /// Makes this node campaign now. Has no effect if the node leads already or may not lead.
    ///
    /// With [`lease_reads`](super::Config::lease_reads), a node that was contacted by a leader
    /// within `election_timeout.start` campaigns only after that time, because the leader may still
    /// answer reads by its lease. The same holds after a restart of this node. To replace a working
    /// leader, use [`transfer_leadership`](Self::transfer_leadership).
    pub fn campaign(&mut self, now: Instant) {
        self.observe(now);
        if self.lead().is_some() {
            return;
        }
        match self.leader_lease_end() {
            Some(end) => self.election_at = end,
            None => self.start_campaign(),
        }
    }

    /// Makes this node a follower if it is the leader. Otherwise, nothing changes.
    pub fn step_down(&mut self, now: Instant) {
        self.observe(now);
        if self.lead().is_some() {
            self.persist_new_entries();
            self.follow(None);
        }
    }

    /// Starts a pre-vote, or an election if pre-votes are off. A pre-vote changes no durable state:
    /// an isolated node that raised its term would depose a working leader when it returns.
    pub(super) fn start_campaign(&mut self) {
        self.reset_election_timer();
        if !self.may_lead() {
            return;
        }

        self.stats.campaigns += 1;
        if !self.config.pre_vote && !self.config.paxos_elections && !self.is_blank() {
            self.start_election(VoteKind::Vote);
            return;
        }

        self.set_leader(None);
        self.set_state(State::Campaign(Box::new(Campaign {
            kind: VoteKind::PreVote,
            votes: BTreeMap::from([(self.config.id, true)]),
            own_vote: None,
            was_refused: self.has_pre_vote_answers(),
            prepare: None,
        })));
        self.request_votes(VoteKind::PreVote);
        self.count_votes();
    }

    /// Answers a candidate whose log ends at `last`.
    pub(super) fn handle_vote_request(&mut self, from: NodeId, last: LogId, kind: VoteKind) {
        // Log ids compare by term and then by index. A candidate with an older log may lack
        // committed entries.
        let is_up_to_date = last >= self.log.last();
        if kind == VoteKind::PreVote {
            // A pre-vote binds nobody, so nothing is stored.
            self.send(from, Body::Vote { is_pre_vote: true, granted: is_up_to_date });
            return;
        }

        // A node has one vote per term, but may confirm it to the same candidate again.
        let vote = self.hard_state.vote;
        let can_vote = vote.is_none_or(|vote| vote == from);
        let granted = is_up_to_date && can_vote;
        if granted && vote != Some(from) {
            self.set_hard_state(HardState { vote: Some(from), ..self.hard_state });
        }
        if granted {
            self.reset_election_timer();
        }

        // The vote must be durable first, or this node could vote again after a crash.
        let answer = Body::Vote { is_pre_vote: false, granted };
        self.send_when_durable(from, answer);
    }

    pub(super) fn handle_vote(&mut self, from: NodeId, is_pre_vote: bool, granted: bool) {
        match &mut self.state {
            State::Campaign(campaign) if (campaign.kind == VoteKind::PreVote) == is_pre_vote => {
                campaign.votes.insert(from, granted);
                self.count_votes();
            }
            // Stale: the pre-vote or election that this answers is over.
            State::Follower | State::Campaign(_) | State::Lead(_) => self.stats.ignored_stale += 1,
        }
    }

    /// Counts the vote of this node for itself once it is durable.
    pub(super) fn count_own_vote(&mut self, durable: WriteId) {
        let id = self.config.id;
        if let State::Campaign(campaign) = &mut self.state
            && campaign.own_vote.is_some_and(|write| write <= durable)
        {
            campaign.own_vote = None;
            campaign.votes.insert(id, true);
            self.count_votes();
        }
    }

    /// Replies to a message of an older term, so that its sender learns the current one.
    pub(super) fn reply_to_stale(&mut self, from: NodeId, body: &Body) {
        match body {
            Body::VoteRequest { kind, .. } => {
                let is_pre_vote = *kind == VoteKind::PreVote;
                self.send(from, Body::Vote { is_pre_vote, granted: false });
            }
            Body::Append { .. } | Body::Heartbeat { .. } | Body::Install { .. } => {
                // A deposed leader. Only the term of this reply matters.
                self.send(from, Body::HeartbeatReply { round: 0, received: Index::ZERO });
            }
            // Other stale messages need no answer.
            _ => self.stats.ignored_stale += 1,
        }
    }

    /// Returns whether `body` belongs to a campaign in which this node takes no part.
    pub(super) fn ignores_campaign(&self, from: NodeId, body: &Body) -> bool {
        match body {
            // A node that may have lost entries cannot judge candidates by its own log. It requires
            // them to reach its floor instead: see `doubt.rs`.
            Body::VoteRequest { last, kind } => {
                self.is_below_floor(*last) || self.ignores(from, *kind)
            }
            // `Prepare` does not say where the log of the candidate ends, so a node in doubt cannot
            // check it. Otherwise the rules for votes apply.
            Body::Prepare if self.doubt.is_some() || self.ignores(from, VoteKind::Vote) => true,
            Body::Prepare | Body::Promise { .. } | Body::Pull { .. } | Body::Pulled { .. } => {
                !self.config.paxos_elections
            }
            _ => false,
        }
    }

    /// Returns whether the vote request of `candidate` is ignored. A candidate must not depose a
    /// working leader with its later term, and a node that lost acknowledged entries must not vote.
    fn ignores(&self, candidate: NodeId, kind: VoteKind) -> bool {
        if self.hard_state.is_log_lost {
            return true;
        }

        let vote_pause = self.config.election_timeout.start;
        let is_recent = |at: Instant| self.now.saturating_duration_since(at) < vote_pause;
        let is_another = |leader| leader != candidate;

        // The leader itself has asked this candidate to take over.
        if kind == VoteKind::Forced {
            return false;
        }

        if self.leader_lease_end().is_some() {
            // After a restart, this node does not know whose lease it has confirmed.
            if self.restarted_at().is_some_and(is_recent) {
                return true;
            }
            // Only the holder of the lease may be elected, because it gives it up by campaigning.
            if self.last_contact.is_some_and(|(leader, _)| is_another(leader)) {
                return true;
            }
        }

        // Stay with a leader that is known to work.
        let has_leader =
            self.lead().is_some() || self.last_contact.is_some_and(|(_, at)| is_recent(at));
        has_leader && self.leader.is_some_and(is_another)
    }

    /// Returns the time before which this node must not vote for another leader, or `None` if it
    /// may vote now. Until then, the last leader may answer reads by its lease.
    ///
    /// A later term does not shorten that time, because the leader may not have heard of the term.
    /// A leader that has asked another node to take over has no lease.
    fn leader_lease_end(&self) -> Option<Instant> {
        let heard_at = self.last_contact.map(|(_, at)| at);
        // `None < Some`, so `max` picks the later of the times that exist.
        let end = self.restarted_at().max(heard_at)? + self.config.election_timeout.start;
        (self.config.lease_reads && self.now < end).then_some(end)
    }

    /// Returns when this node was restarted, or `None` in its first run. It may have confirmed the
    /// lease of a leader before the restart.
    fn restarted_at(&self) -> Option<Instant> {
        let is_restarted = self.hard_state.generation > 1;
        is_restarted.then_some(self.started_at)
    }

    /// Makes this node a follower, of `leader` if that is known.
    pub(super) fn follow(&mut self, leader: Option<NodeId>) {
        self.set_leader(leader);
        if !matches!(self.state, State::Follower) {
            self.reset_election_timer();
            self.set_state(State::Follower);
        }
        self.settle_transfer();
    }

    /// Accepts `leader` as the leader of this term, and records the time of its message. Returns
    /// `false` if this term has another leader, so that the message is invalid.
    pub(super) fn accept_leader(&mut self, leader: NodeId) -> bool {
        if self.lead().is_some() || self.leader.is_some_and(|known| known != leader) {
            self.stats.ignored_nonsense += 1;
            return false;
        }

        let is_new = self.leader.is_none();
        self.follow(Some(leader));
        self.last_contact = Some((leader, self.now));
        self.reset_election_timer();

        // Reads may have been waiting for a leader, or for an answer that was lost.
        self.is_flush_due |= is_new;
        self.retry_read_request(leader, is_new);
        true
    }

    /// Enters a later term.
    pub(super) fn enter_term(&mut self, term: Term, vote: Option<NodeId>) {
        assert!(self.hard_state.term < term, "term decreased to {term}");
        self.persist_new_entries();

        // Drop the replies of the old term that still wait for the disk. They were never sent, so
        // no peer relies on them.
        self.outputs.discard_held();
        self.set_hard_state(HardState { term, vote, ..self.hard_state });
        self.set_leader(None);
    }

    /// Restarts the election timer with a new random timeout.
    pub(super) fn reset_election_timer(&mut self) {
        let Timeouts { min_nanos, width_nanos } = self.election_timeouts;
        let nanos = min_nanos.saturating_add(self.random.below(width_nanos));
        self.election_at = Instant::from_nanos(self.now.as_nanos().saturating_add(nanos));
    }

    /// Enters the next term, and votes for this node. Returns `false` if there is no next term.
    pub(super) fn become_candidate(&mut self, kind: VoteKind, prepare: Option<Prepare>) -> bool {
        let Some(term) = self.hard_state.term.0.checked_add(1) else { return false };
        self.enter_term(Term(term).max(self.first_term), Some(self.config.id));
        self.reset_election_timer();
        self.set_state(State::Campaign(Box::new(Campaign {
            kind,
            votes: BTreeMap::new(),
            own_vote: Some(self.hard_state_write),
            was_refused: false,
            prepare,
        })));
        true
    }

    /// Starts an election in the next term.
    pub(super) fn start_election(&mut self, kind: VoteKind) {
        if self.become_candidate(kind, None) {
            self.request_votes(kind);
        }
    }

    fn request_votes(&mut self, kind: VoteKind) {
        let last = self.log.last();
        for peer in self.other_voters() {
            self.send(peer, Body::VoteRequest { last, kind });
        }
    }

    /// Takes the next step of the campaign, if the votes so far decide it.
    fn count_votes(&mut self) {
        let State::Campaign(campaign) = &self.state else { return };
        let is_pre_vote = campaign.kind == VoteKind::PreVote;
        match self.memberships.tally(&|node| campaign.votes.get(&node).copied()) {
            // A Multi-Paxos election counts promises instead.
            _ if campaign.prepare.is_some() => self.count_promises(),
            Tally::Won if is_pre_vote => self.start_election(VoteKind::Vote),
            Tally::Won => self.lead_term(),
            // Fall back to a Multi-Paxos election, but only at the second refused pre-vote. That
            // gives nodes with newer logs one election timeout to win.
            Tally::Lost | Tally::Pending if is_pre_vote && self.config.paxos_elections => {
                if campaign.was_refused && self.has_pre_vote_answers() {
                    self.start_prepare();
                }
            }
            Tally::Lost => self.follow(None),
            // Wait for more votes.
            Tally::Pending => {}
        }
    }

    /// Makes this node the leader, and appends a blank entry, because only an entry of its own term
    /// may be committed by counting replicas.
    pub(super) fn lead_term(&mut self) {
        let id = self.config.id;
        let now = self.now;
        let next_index = self.log.last_index().next();
        let current = self.memberships.current();
        let peers = current
            .nodes()
            .filter(|node| *node != id)
            .map(|node| (node, Progress::new(next_index, now, current.witnesses.contains(&node))));
        let lead = Lead {
            first_index: next_index,
            peers: peers.collect(),
            has_backlog: false,
            rounds: Rounds::new(now),
            read_requests: BTreeMap::new(),
            lease_round: 1,
            is_lease_void: false,
            heartbeat_at: now,
            woken_at: now,
            uncommitted_bytes: 0,
            disk_test: None,
            other_zone_campaigned_at: None,
        };

        self.set_state(State::Lead(Box::new(lead)));
        self.set_leader(Some(id));
        self.take_over_reads();
        self.append(Payload::Blank);
        self.start_heartbeat();
        self.confirm_rounds();
    }

    pub(super) fn set_hard_state(&mut self, state: HardState) {
        debug_assert!(state.term >= self.hard_state.term, "the term never decreases");
        self.hard_state = state;
        self.hard_state_write = self.outputs.persist(Record::HardState(state));
    }

    fn set_leader(&mut self, leader: Option<NodeId>) {
        if self.leader != leader {
            self.leader = leader;
            // The state of the replication from the last leader does not apply to the next one.
            self.received = Index::ZERO;
            self.rebuild_to = None;
            let term = self.hard_state.term;
            self.freshness.enter_term(term);
            self.outputs.event(Event::LeaderChanged { leader, term });
        }
    }

    fn set_state(&mut self, state: State) {
        let old_role = self.role();
        let old_state = std::mem::replace(&mut self.state, state);
        let role = self.role();
        if role != old_role {
            self.outputs.event(Event::RoleChanged { role, term: self.hard_state.term });
        }

        // A former leader can no longer confirm the reads of its followers.
        if let State::Lead(lead) = old_state {
            self.refuse_reads(lead.read_requests);
        }
    }
}
