//! The proposer of a node: it asks the other voters one question at a time.
//!
//! The documentation of [`Register`] has a diagram of the phases.
//!
//! An interrupted proposal may still be chosen, because another node may build on it. Each request
//! therefore stores one outcome for each round that has proposed it. The field `batches` of a later
//! proposal names the last round of this node whose writes it includes. If the request has an
//! outcome for that round, that outcome is the true one.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::{Reply, RequestId, exponential_backoff};

use super::Register;
use super::acceptor::{Ballot, Stage};
use super::message::{Kind, Message};
use super::repeats::Repeats;
use super::request::Attempt;
use super::voters::{self, Voters};
use crate::Quorum;

/// The step that the proposer is in.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    /// No request waits.
    Idle,
    /// The node does not vote yet, and collects the state of all other voters.
    Bootstrapping {
        /// The voters that have answered the present question without records.
        empty: Voters,
        /// The voters that were found without records before this question was sent.
        known_empty: Voters,
    },
    /// The node checks that its own proposal is the chosen one, without a write.
    Reading {
        /// The last read that this phase serves. Later reads need a later question.
        last_request: RequestId,
        /// The voters that have accepted the same ballot as this node.
        agreed: Voters,
    },
    /// Phase 1 of Paxos: the node collects promises for its ballot.
    Preparing,
    /// Phase 2 of Paxos: the node collects acceptances of its proposal.
    Accepting,
    /// The node backs off until `deadline`, so that another node can finish its round.
    Pausing,
}

impl<Q: Quorum> Register<Q> {
    /// Takes every step that the requests, the answers and the disk allow.
    pub(super) fn advance(&mut self) {
        loop {
            let answered = self.answered;
            let ballot = self.question.sender.promised;
            let is_durable = self.outputs.is_durable(self.own_write);
            match self.phase {
                // A node that does not vote yet bootstraps first. Its requests wait meanwhile.
                Phase::Idle if !self.acceptor.is_voter() => {
                    self.begin_bootstrap(voters::NONE);
                    self.ask_all();
                }
                Phase::Idle if !self.requests.is_empty() => self.serve_requests(),

                // A quorum is not enough here: any voter may hold the only copy of a promise.
                Phase::Bootstrapping { empty, known_empty } if self.have_all_answered() => {
                    self.end_bootstrap_step(empty, known_empty);
                }

                // The proposal of this node is chosen, and no newer one was chosen before the read.
                Phase::Reading { last_request, agreed }
                    if is_durable && self.has_both_quorums(agreed) =>
                {
                    self.finish_reads(last_request);
                }
                // Too many voters have another ballot. A round settles which proposal is chosen.
                Phase::Reading { agreed, .. } if !self.may_still_agree(agreed) => {
                    self.begin_round();
                }

                // This node has promised a greater ballot meanwhile, so it must not propose.
                Phase::Preparing if self.acceptor.promised > ballot => self.pause(),
                // A read quorum has promised, so `newest` contains every chosen proposal.
                Phase::Preparing if self.has_read_quorum(answered) => self.propose(ballot),

                // The proposal is chosen, and durable on this node too.
                Phase::Accepting if is_durable && self.has_write_quorum(answered) => {
                    self.finish_round();
                }

                // The phase waits for a request, an answer, the disk or its deadline.
                _ => return,
            }
        }
    }

    /// Counts an answer of the voter at `position`. Returns `false` if the answer is not needed.
    pub(super) fn handle_answer(&mut self, position: usize, message: Message) -> bool {
        let Message { kind, number, sender } = message;
        let voter = voters::only(position);

        // `Accepted` is also a promise for the next round of this node. Count it even if its own
        // round has ended: a read quorum may need more voters than the write quorum did.
        let is_next_promise = kind == Kind::Accepted && sender.promised == self.acceptor.promised;
        // This generation must have proposed: an earlier one may have used the next round already.
        let has_proposed = self.promised_next != voters::NONE;
        if is_next_promise && has_proposed {
            self.promised_next |= voter;
        }

        // The answer belongs to an earlier question.
        if number != self.question.number {
            return false;
        }

        let is_newer = sender.accepted > self.newest.accepted;
        // A newer ballot is of no use without its proposal.
        let is_usable = !is_newer || sender.is_whole();
        let has_same_ballot = sender.promised == self.question.sender.promised;
        match (&mut self.phase, kind) {
            // A voter reports its state. If it is in an earlier stage, it is asked again later.
            (Phase::Bootstrapping { empty, .. }, Kind::Met)
                if is_usable && sender.stage >= self.acceptor.stage =>
            {
                if sender.stage == Stage::Empty {
                    *empty |= voter;
                }
                self.newest.stage = self.newest.stage.max(sender.stage);
            }
            // During a read, `newest.accepted` stays the ballot that this node had accepted when
            // the read began. Count the voters that have accepted the same ballot.
            (Phase::Reading { agreed, .. }, Kind::Report) => {
                if sender.has_accepted(self.newest.accepted) {
                    *agreed |= voter;
                }
            }
            // A voter has promised or accepted. `advance` checks for a quorum.
            (Phase::Preparing, Kind::Promise) if is_usable && has_same_ballot => {}
            (Phase::Accepting, Kind::Accepted) => {}
            // A voter has promised a greater ballot, so this round is lost.
            (Phase::Preparing | Phase::Accepting, Kind::Refused) => self.pause(),
            // The phase has ended, or the answer does not fit it.
            _ => return false,
        }

        // The rule of Paxos: build on the proposal with the greatest ballot.
        if is_newer && matches!(kind, Kind::Met | Kind::Promise) {
            self.newest.accepted = sender.accepted;
            self.newest.proposal = sender.proposal;
        }
        self.newest.promised = self.newest.promised.max(sender.promised);
        self.answered |= voter;
        true
    }

    /// Ends the pause, or repeats the question.
    pub(super) fn handle_deadline(&mut self) {
        match self.phase {
            Phase::Pausing => self.phase = Phase::Idle,
            // A voter disagrees, and the silent voters that could still agree may be down.
            Phase::Reading { agreed, .. } if agreed != self.answered => self.begin_round(),
            // The question or some answers may be lost.
            _ => {
                self.repeats.count = self.repeats.count.saturating_add(1);
                let pause = exponential_backoff(REPEAT_AFTER, PAUSE_MAX, self.repeats.count);
                self.deadline = self.now + pause;
                self.repeat_question();
            }
        }
    }

    /// Enters `phase` with a new question, which only this node has answered.
    pub(super) fn begin(&mut self, phase: Phase, kind: Kind) {
        let sender = if kind == Kind::Accept {
            debug_assert!(self.acceptor.proposal.is_some(), "a node accepts before it proposes");
            self.acceptor.clone()
        } else {
            self.acceptor.without_proposal()
        };
        self.question = Message { kind, number: self.question.number.wrapping_add(1), sender };
        self.phase = phase;
        self.answered = voters::only(self.position);
        self.newest = self.acceptor.clone();
        self.own_write = self.pending_writes.back().copied().unwrap_or_default();
        self.deadline = self.now + REPEAT_AFTER;
        self.repeats = Repeats::default();
    }

    /// Sends the question to all voters that have not answered.
    pub(super) fn ask_all(&mut self) {
        for position in 0..self.quorum.voters().len() {
            self.ask(position);
        }
    }

    /// Sends the question to the voter at `position`, unless it has answered.
    pub(super) fn ask(&mut self, position: usize) {
        if self.has_answered(position) {
            return;
        }
        if !self.reserve_output() {
            return;
        }
        let to = self.quorum.voters()[position];
        match self.question.kind {
            // `Read` promises nothing, and the promise for the ballot of `Accept` is durable.
            Kind::Read | Kind::Accept => self.outputs.send(to, self.question.clone()),
            // `Meet` reports the stage of this node, and `Prepare` its promise. If that promise
            // were lost in a crash, the node could use the ballot for a second proposal.
            _ => self.outputs.send_when_durable(to, self.question.clone()),
        }
    }

    /// Returns to `Idle`, and resets the backoff.
    pub(super) const fn finish(&mut self) {
        self.phase = Phase::Idle;
        self.lost_rounds = 0;
    }

    pub(super) const fn has_answered(&self, position: usize) -> bool {
        voters::contains(self.answered, position)
    }

    pub(super) fn has_read_quorum(&self, set: Voters) -> bool {
        self.quorum.is_read_quorum(&voters::members(&self.quorum, set))
    }

    pub(super) fn has_write_quorum(&self, set: Voters) -> bool {
        self.quorum.is_write_quorum(&voters::members(&self.quorum, set))
    }

    /// A read needs both quorums. The write quorum shows that the proposal is chosen, and the read
    /// quorum that no newer one is.
    fn has_both_quorums(&self, set: Voters) -> bool {
        self.has_write_quorum(set) && self.has_read_quorum(set)
    }

    fn have_all_answered(&self) -> bool {
        self.answered.count_ones() as usize == self.quorum.voters().len()
    }

    /// Returns whether a read succeeds if all silent voters join those in `agreed`.
    fn may_still_agree(&self, agreed: Voters) -> bool {
        let silent = !self.answered;
        // Only a shortcut: if no voter disagrees, `agreed | silent` is all voters.
        agreed == self.answered || self.has_both_quorums(agreed | silent)
    }

    /// Begins a read or a round for the waiting requests.
    fn serve_requests(&mut self) {
        let has_writes = self.requests.iter().any(|request| request.value.is_some());
        // Reads need a round in two cases:
        // - After a lost round, the voters would disagree. A read would also reset `newest`, and
        //   with it the winner's ballot, which the next ballot of this node must exceed.
        // - In the stage `Adopted`, this node has only copied its proposal from another voter, so
        //   it cannot count itself as having accepted it.
        if has_writes || self.lost_rounds > 0 || self.acceptor.stage == Stage::Adopted {
            self.begin_round();
            return;
        }
        let agreed = voters::only(self.position);
        self.begin(Phase::Reading { last_request: self.last_request, agreed }, Kind::Read);
        self.ask_all();
    }

    /// Answers the reads up to `last_request` with the state that a quorum has confirmed.
    fn finish_reads(&mut self, last_request: RequestId) {
        let count = self.requests.partition_point(|request| request.id <= last_request);
        for request in self.requests.drain(..count) {
            let state = self.newest.proposal.as_ref().map(|proposal| proposal.state.clone());
            // Without a proposal, the register was never written.
            let outcome = Ok(state.unwrap_or_default());
            self.outputs.deliver(Reply { request: request.id, outcome });
        }
        self.finish();
    }

    fn begin_round(&mut self) {
        // A voter that keeps losing its rounds goes first.
        if let Some(until) = self.rival_turn() {
            self.deadline = until;
            self.phase = Phase::Pausing;
            return;
        }

        // The voters that accepted the last proposal of this node have promised its next round.
        // If they are a read quorum, that round needs no `Prepare`.
        let id = self.config.id.0;
        let promised = self.acceptor.promised;
        let is_last_writer = promised.node == id && promised == self.acceptor.accepted.next();
        let is_durable = self.pending_writes.is_empty();
        if is_last_writer && is_durable && self.has_read_quorum(self.promised_next) {
            self.newest = self.acceptor.clone();
            self.propose(promised);
            return;
        }

        // Otherwise the round begins with a ballot above all that this node has seen.
        let round = promised.max(self.newest.promised).round.saturating_add(1);
        self.promise(Ballot { round, node: id });
        self.begin(Phase::Preparing, Kind::Prepare);
        self.ask_all();
    }

    /// Applies the requests that the newest proposal does not contain, and proposes the result.
    fn propose(&mut self, ballot: Ballot) {
        let mut proposal = self.newest.proposal.as_deref().cloned().unwrap_or_default();
        proposal.batches.resize(self.quorum.voters().len(), 0);
        let contained_round = proposal.batches[self.position];
        let old_version = proposal.state.version;
        for request in &mut self.requests {
            let outcome = match request.outcome_in(contained_round) {
                // An interrupted round has won after all. The request must not be applied twice.
                Some(outcome) => outcome.clone(),
                None => request.apply(&mut proposal.state),
            };
            request.attempts.push(Attempt { round: ballot.round, outcome });
        }
        // The proposal has new writes of this node. Later rounds recognize them by this number.
        if proposal.state.version != old_version {
            proposal.batches[self.position] = ballot.round;
        }
        self.accept(ballot, Some(Arc::new(proposal)));
        self.begin(Phase::Accepting, Kind::Accept);
        self.promised_next = voters::only(self.position);
        self.ask_all();
    }

    /// Answers the requests in the chosen proposal with their outcomes in this round.
    fn finish_round(&mut self) {
        while let Some(request) = self.requests.front_mut() {
            // A request that arrived after the proposal has no attempt, and waits for the next one.
            let Some(Attempt { outcome, .. }) = request.attempts.pop() else { break };
            self.outputs.deliver(Reply { request: request.id, outcome });
            self.requests.pop_front();
        }
        self.finish();
    }

    /// Gives up the round for a random time, so that the node with the greater ballot can finish.
    fn pause(&mut self) {
        self.lost_rounds = self.lost_rounds.saturating_add(1);
        // Exponential backoff with jitter: between half of the backoff and all of it.
        let half = exponential_backoff(PAUSE_MIN, PAUSE_MAX, self.lost_rounds) / 2;
        let jitter_nanos = self.random.below(u64::from(half.subsec_nanos()) + 1);
        self.deadline = self.now + half + Duration::from_nanos(jitter_nanos);
        self.phase = Phase::Pausing;
        self.promised_next = voters::NONE;
    }
}

/// The time until the first repeat of a question: more than a usual round trip with a sync.
pub(super) const REPEAT_AFTER: Duration = Duration::from_millis(100);

/// The shortest pause after a lost round: about the time that the winner needs to finish.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause, and the longest time between repeats. The default timeout has ten of them.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);
