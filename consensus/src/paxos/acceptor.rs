//! The acceptor of a node: its durable state, and its answers to the other voters.

use std::fmt;
use std::sync::Arc;

use super::message::{Kind, Message, Owner, Record};
use super::{Register, State};
use crate::Quorum;

/// The durable state of a node. Every record and every message has a copy of it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Acceptor {
    pub(super) stage: Stage,
    /// The node refuses all smaller ballots.
    pub(super) promised: Ballot,
    /// The ballot of the last accepted proposal. Its round is 0 before the first one.
    pub(super) accepted: Ballot,
    /// The proposal with the ballot `accepted`. `None` before the first one, and in a copy that
    /// leaves it out.
    pub(super) proposal: Option<Arc<Proposal>>,
}

/// How far a node is from voting. `bootstrap.rs` has the rules.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Stage {
    /// The node has no records.
    #[default]
    Empty,
    /// The node has found that the register is new.
    Founding,
    /// Every voter has been `Founding`, so a node without records has lost them.
    Founded,
    /// The node votes, but has copied its proposal from another voter.
    Adopted,
    /// The node votes, and has accepted its proposal itself, if it has one.
    Voting,
}

/// Ballots are ordered by round, then by the id of the node. Proposals begin in round 1.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Ballot {
    pub(super) round: u64,
    pub(super) node: u64,
}

/// The value that Paxos agrees on in one round.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Proposal {
    pub(super) state: State,
    /// Deduplicates writes. For each voter, by position: the round in which that voter first
    /// proposed its last batch of writes that `state` includes, or 0 if there is none.
    pub(super) batches: Vec<u64>,
}

impl Acceptor {
    /// Returns a copy for a message or a record that does not need the value.
    pub(super) const fn without_proposal(&self) -> Self {
        Self { stage: self.stage, promised: self.promised, accepted: self.accepted, proposal: None }
    }

    /// Returns whether the node has finished its bootstrap.
    pub(super) const fn is_voter(&self) -> bool {
        matches!(self.stage, Stage::Adopted | Stage::Voting)
    }

    /// Returns whether `ballot` is the last one that the node has accepted itself. An adopted
    /// proposal does not count: it could look chosen although no write quorum has accepted it.
    pub(super) fn has_accepted(&self, ballot: Ballot) -> bool {
        self.stage == Stage::Voting && self.accepted == ballot
    }

    /// Returns whether this copy has the accepted proposal, or nothing was accepted yet.
    pub(super) fn is_whole(&self) -> bool {
        self.proposal.is_some() || self.accepted == Ballot::default()
    }

    /// Returns whether the proposal, if there is one, is for a register with `voters`.
    pub(super) fn is_for(&self, voters: usize) -> bool {
        self.proposal.as_ref().is_none_or(|proposal| proposal.batches.len() == voters)
    }
}

impl Ballot {
    /// Returns the ballot of the same node in the next round.
    pub(super) const fn next(self) -> Self {
        Self { round: self.round.saturating_add(1), node: self.node }
    }
}

impl<Q: Quorum> Register<Q> {
    /// Answers the voter at `position`. Returns `false` if its message is ignored or refused.
    pub(super) fn handle_question(&mut self, position: usize, message: Message) -> bool {
        let Message { kind, number, sender } = message;
        let answer = match kind {
            // Every node reports its state to a node that bootstraps.
            Kind::Meet => Kind::Met,
            // This node may have lost promises with its disk, so it stays silent.
            _ if !self.acceptor.is_voter() => return false,
            // A read changes nothing.
            Kind::Read => Kind::Report,
            // Phase 1: the node has promised no greater ballot.
            Kind::Prepare if sender.promised >= self.acceptor.promised => {
                self.promise(sender.promised);
                Kind::Promise
            }
            // Phase 2: the node has promised no greater ballot.
            Kind::Accept if sender.accepted >= self.acceptor.promised => {
                self.accept(sender.accepted, sender.proposal);
                self.note_success(position);
                Kind::Accepted
            }
            // A repeated `Accept`: the first answer may be lost.
            Kind::Accept if self.acceptor.has_accepted(sender.accepted) => Kind::Accepted,
            // `Prepare` or `Accept` with an outdated ballot.
            _ => {
                let ballot = if kind == Kind::Accept { sender.accepted } else { sender.promised };
                self.note_refusal(position, ballot);
                Kind::Refused
            }
        };
        self.send_answer(position, answer, number, sender.accepted);

        // Both nodes bootstrap, and the voter has just started or reached the stage of this node.
        // It can answer the question of this node, so the repeat need not wait for the deadline.
        let is_bootstrapping = !self.acceptor.is_voter();
        if answer == Kind::Met && is_bootstrapping && sender.stage >= self.acceptor.stage {
            self.repeats.forget_answer(position);
            self.ask(position);
        }
        answer != Kind::Refused
    }

    /// Answers the question `number` of the voter at `position`, once all writes are durable.
    fn send_answer(&mut self, position: usize, kind: Kind, number: u64, peer_accepted: Ballot) {
        // The value may be large, so it is sent only to a voter that needs it and lacks it.
        let is_newer = self.acceptor.accepted > peer_accepted;
        let needs_proposal = is_newer && matches!(kind, Kind::Met | Kind::Promise);
        let own =
            if needs_proposal { self.acceptor.clone() } else { self.acceptor.without_proposal() };
        let to = self.quorum.voters()[position];
        if own.is_long() {
            // A short notice goes first. Without it, the voter would repeat its question while the
            // long answer is under way.
            let notice = Message { kind: Kind::Report, number, sender: own.without_proposal() };
            self.outputs.send_when_durable(to, notice);
        }
        self.outputs.send_when_durable(to, Message { kind, number, sender: own });
    }

    /// Promises to refuse all ballots below `ballot`.
    pub(super) fn promise(&mut self, ballot: Ballot) {
        if ballot > self.acceptor.promised {
            self.acceptor.promised = ballot;
            let acceptor = self.acceptor.without_proposal();
            self.outputs.persist(Record { acceptor, owner: None });
        }
    }

    /// Accepts `proposal`, and promises the next round of its proposer.
    pub(super) fn accept(&mut self, accepted: Ballot, proposal: Option<Arc<Proposal>>) {
        debug_assert!(accepted >= self.acceptor.promised, "an acceptor keeps its promise");
        let promised = accepted.next();
        self.acceptor = Acceptor { stage: Stage::Voting, promised, accepted, proposal };
        self.persist_acceptor();
    }

    /// Writes the whole acceptor, which makes all earlier records obsolete.
    pub(super) fn persist_acceptor(&mut self) {
        let owner = Some(Owner::new(self.config.id, self.quorum.voters()));
        let write = self.outputs.persist(Record { acceptor: self.acceptor.clone(), owner });
        self.pending_writes.push_back(write);
    }
}

impl fmt::Display for Acceptor {
    /// Writes, for example, `promised=2.n1 accepted=1.n1 v1="x" batches=[1, 0, 0]`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stage, promised, accepted, proposal } = self;
        if *stage != Stage::Voting {
            write!(f, "{stage:?} ")?;
        }
        write!(f, "promised={promised} accepted={accepted}")?;
        if let Some(proposal) = proposal {
            write!(f, " {} batches={:?}", proposal.state, proposal.batches)?;
        }
        Ok(())
    }
}

impl fmt::Display for Ballot {
    /// Writes the round and the node, such as `7.n2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.n{}", self.round, self.node)
    }
}
