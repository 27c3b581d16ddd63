//! Paxos for one value: a register that every node reads and changes, without a leader and without
//! a log.
//!
//! Source: Lamport, "Paxos Made Simple" (2001); Rystsov, "`CASPaxos`: Replicated State
//! Machines without logs" (2018), for changes of the value and for skipping `Prepare`.
//!
//! ```text
//! the node with the request       every other voter
//!
//! read     -- Read ------------>
//!          <-- Report ---------  a quorum has accepted the same ballot as this node: done
//!
//! write    promises a new ballot; once that is durable:
//!          -- Prepare --------->  promises the ballot
//!          <-- Promise --------  once it is durable; with its proposal, if that is newer
//!          applies the waiting requests to the newest proposal of a read quorum, and accepts it
//!          -- Accept ---------->  accepts the proposal, and promises the next round
//!          <-- Accepted -------  once it is durable; durable here and on a write quorum: done
//! ```
//!
//! The next write of the same node begins with `Accept`. A read whose voters disagree joins a
//! round, as a write does.
//!
//! The module has no log, and its voters never change. For a sequence of values, use Multi-Paxos:
//! Raft with [`paxos_elections`](crate::raft::Config::paxos_elections).

mod acceptor;
mod config;
mod fairness;
mod meeting;
mod message;
mod proposer;
mod repeats;
mod request;

use std::collections::VecDeque;
use std::convert::Infallible;

use bytes::Bytes;
use quorate_core::{
    FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, Reply, RequestId, SplitMix64, WriteId,
};

use self::acceptor::{Acceptor, Stage};
pub use self::config::{Config, ConfigError};
use self::fairness::Rivals;
use self::message::{Kind, Owner};
pub use self::message::{Message, Record};
use self::proposer::Phase;
use self::repeats::Repeats;
use self::request::Request;
pub use self::request::{Failed, Refused, State, Version};
use crate::{Majority, Quorum};

/// One node of a linearizable register. Each node is a proposer and an acceptor.
///
/// Every command that returns a [`RequestId`] gets exactly one [`Reply`], in the order of the
/// commands. A node without records first asks all other voters, and its requests wait meanwhile.
/// All voters of a new register must therefore run at the same time once.
///
/// # Invariants
///
/// - No two proposals have the same ballot.
/// - A promise or an acceptance is sent only after it is durable.
/// - A node has accepted each proposal that it sends, and answers requests only with a proposal
///   that is durable on its own disk. The replacement of a lost disk relies on this.
/// - A proposal contains each request at most once.
#[doc(alias("CASPaxos", "Synod", "single-decree Paxos"))]
#[derive(Clone, Debug, PartialEq)]
pub struct Register<Q = Majority> {
    config: Config,
    quorum: Q,
    /// The position of this node among the voters.
    position: usize,
    acceptor: Acceptor,
    /// The writes of the whole acceptor that are not durable yet, and the last one that is.
    pending_writes: VecDeque<WriteId>,
    first_needed: WriteId,
    /// The requests without a reply, oldest first.
    requests: VecDeque<Request>,
    last_request: RequestId,
    phase: Phase,
    /// The message that the phase sends to all other voters.
    question: Message,
    /// The voters that have answered the question, including this node.
    answered: Voters,
    /// The acceptor of this node at the start of the phase, merged with the answers.
    newest: Acceptor,
    /// The write that must be durable before this node counts its own answer.
    own_write: WriteId,
    /// When the question is repeated or the pause ends.
    deadline: Instant,
    repeats: Repeats,
    /// The number of lost rounds since the last reply.
    failures: u32,
    rivals: Rivals,
    /// The voters that have accepted the last proposal of this node, and promised its next round.
    promised_next: Voters,
    /// The greatest round and version that the node takes from a message.
    max_number: u64,
    outputs: Outputs<OutputOf<Register>>,
    random: SplitMix64,
    stats: Stats,
    now: Instant,
}

/// The numbers of messages that a [`Register`] ignored.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// Messages that no correct voter sends: from a node that is no voter, with the ballot of
    /// another node, for another number of voters, or with an absurd round or version. Numbers
    /// above 2^40 are absurd at first, and each such message raises this limit by 2^40.
    pub invalid: u64,
    /// Messages with an older ballot, answers that are no longer needed, and questions to a node
    /// that does not vote yet. They are part of normal operation.
    pub ignored: u64,
    /// Incoming and outgoing messages that were dropped at [`Config::max_outputs`].
    pub dropped_over_limit: u64,
}

impl<Q: Quorum> Register<Q> {
    /// Starts a node from the `records` of its former runs, oldest first. A new node and a node
    /// that has lost its disk have none. Takes O(2^n) time for n voters.
    ///
    /// All nodes need the same `quorum`, in every run. `seed` must differ from run to run: the node
    /// recognizes answers to a former run by random numbers. Never start a node from a backup of
    /// its records, because it would break the promises that it made since. Start it without any.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the settings, the quorums or the records cannot be used, for example
    /// because another node has written them.
    pub fn new(
        config: Config,
        quorum: Q,
        records: impl IntoIterator<Item = Record>,
        seed: u64,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        let position = config.check(&quorum)?;
        let mut acceptor = Acceptor::default();
        let mut owner = None;
        for record in records {
            let proposal = record.acceptor.proposal.or(acceptor.proposal);
            acceptor = Acceptor { proposal, ..record.acceptor };
            owner = record.owner.or(owner);
        }
        let voters = quorum.voters().len();
        if !acceptor.is_whole() || !acceptor.is_for(voters) {
            return Err(ConfigError::Records { voters });
        }
        match owner {
            Some(Owner { node, .. }) if node != config.id => {
                return Err(ConfigError::OtherNode { id: config.id, owner: node });
            }
            Some(owner) if owner != Owner::new(config.id, quorum.voters()) => {
                return Err(ConfigError::OtherVoters);
            }
            Some(_) | None => {}
        }
        let mut random = SplitMix64::new(seed ^ config.id.0.rotate_left(48));
        // With the round, a repeated seed does not repeat the numbers of former rounds. A node that
        // has lost its disk has no round, so the time counts as well. Questions count up in the low
        // bits, so both change the high ones.
        let round = acceptor.promised.round.rotate_left(32);
        let number = random.next_u64() ^ round ^ now.as_nanos().reverse_bits();
        let mut register = Self {
            config,
            quorum,
            position,
            acceptor,
            pending_writes: VecDeque::new(),
            first_needed: WriteId::default(),
            requests: VecDeque::new(),
            last_request: RequestId::default(),
            phase: Phase::Idle,
            question: Message { kind: Kind::Meet, number, sender: Acceptor::default() },
            answered: 0,
            newest: Acceptor::default(),
            own_write: WriteId::default(),
            deadline: now,
            repeats: Repeats::default(),
            failures: 0,
            rivals: Rivals::default(),
            promised_next: 0,
            max_number: NUMBER_STEP,
            outputs: Outputs::default(),
            random,
            stats: Stats::default(),
            now,
        };
        // Records of format version 1 name no owner, so their first start claims them.
        if owner.is_none() && register.acceptor != Acceptor::default() {
            register.persist_acceptor();
        }
        register.advance();
        Ok(register)
    }

    /// Requests the current state. It takes one round trip and writes nothing, unless the voters
    /// disagree, for example during a write.
    ///
    /// # Errors
    ///
    /// [`Refused::Full`] if too many requests wait.
    pub fn read(&mut self, now: Instant) -> Result<RequestId, Refused> {
        self.submit(now, None, None)
    }

    /// Requests that the value becomes `value`. The reply has the new state. It takes one round
    /// trip at the node that wrote last, and two elsewhere.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the value is too large, or too many requests wait.
    pub fn write(&mut self, now: Instant, value: Bytes) -> Result<RequestId, Refused> {
        self.submit(now, None, Some(value))
    }

    /// Requests that the value becomes `value` if the version is `expected`. The reply has the new
    /// state, or the current one in [`Failed::Differs`]. Both cost as much as a write.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the value is too large, or too many requests wait.
    pub fn compare_and_set(
        &mut self,
        now: Instant,
        expected: Version,
        value: Bytes,
    ) -> Result<RequestId, Refused> {
        self.submit(now, Some(expected), Some(value))
    }

    /// Returns the numbers of ignored messages.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    fn submit(
        &mut self,
        now: Instant,
        expected: Option<Version>,
        value: Option<Bytes>,
    ) -> Result<RequestId, Refused> {
        let Config { max_value_bytes, max_requests, timeout, .. } = self.config;
        let bytes = value.as_ref().map_or(0, Bytes::len);
        if max_value_bytes < bytes {
            return Err(Refused::TooLarge { bytes, max_value_bytes });
        }
        if max_requests <= self.requests.len() {
            return Err(Refused::Full { max_requests });
        }
        self.now = self.now.max(now);
        self.last_request.0 += 1;
        let id = self.last_request;
        let deadline = self.now + timeout;
        self.requests.push_back(Request { id, deadline, expected, value, outcomes: Vec::new() });
        self.advance();
        Ok(id)
    }

    /// Returns whether another message fits into the outputs, and counts it as dropped otherwise.
    fn reserve_output(&mut self) -> bool {
        let is_full = self.config.max_outputs <= self.outputs.len();
        self.stats.dropped_over_limit += u64::from(is_full);
        !is_full
    }
}

impl<Q: Quorum> Protocol for Register<Q> {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Reply<Result<State, Failed>>;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.now = self.now.max(now);
        let voters = self.quorum.voters();
        let is_valid = from != self.config.id && message.is_valid(from, voters.len());
        let Some(position) = voters.binary_search(&from).ok().filter(|_| is_valid) else {
            self.stats.invalid += 1;
            return;
        };
        if self.max_number < message.greatest_number() {
            // With a fixed limit, one forged number just below it would stop the register.
            self.max_number = NUMBER_MAX.min(self.max_number + NUMBER_STEP);
            self.stats.invalid += 1;
            return;
        }
        let is_used = match message.kind {
            Kind::Meet | Kind::Read | Kind::Prepare | Kind::Accept => {
                !self.reserve_output() || self.handle_question(position, message)
            }
            Kind::Report if !matches!(self.phase, Phase::Reading { .. }) => {
                self.handle_notice(position, message.number)
            }
            _ => self.handle_answer(1 << position, message),
        };
        self.stats.ignored += u64::from(!is_used);
        self.advance();
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.now = self.now.max(now);
        self.outputs.handle_persisted(write);
        let count = self.pending_writes.partition_point(|pending| *pending <= write);
        self.first_needed =
            self.pending_writes.drain(..count).next_back().unwrap_or(self.first_needed);
        self.advance();
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.now = self.now.max(now);
        let count = self.requests.partition_point(|request| request.deadline <= self.now);
        for request in self.requests.drain(..count) {
            self.outputs.deliver(Reply { request: request.id, outcome: Err(Failed::Unknown) });
        }
        if self.requests.is_empty() && Stage::Adopted <= self.acceptor.stage {
            self.finish();
        } else if self.deadline <= self.now {
            self.handle_deadline();
        }
        self.advance();
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        // A node with requests is never idle.
        let deadline = (!matches!(self.phase, Phase::Idle)).then_some(self.deadline)?;
        Some(self.requests.front().map_or(deadline, |request| request.deadline.min(deadline)))
    }
}

/// A set of voters, with one bit for each position in [`Quorum::voters`].
type Voters = u16;

/// Returns whether a node is in `set`, in the form that the methods of [`Quorum`] take.
fn members(quorum: &impl Quorum, set: Voters) -> impl Fn(NodeId) -> bool {
    let voters = quorum.voters();
    move |node| voters.iter().position(|it| *it == node).is_some_and(|at| set >> at & 1 == 1)
}

/// The step of `max_number`. Correct nodes need years for this many rounds, and then lose one
/// message. Using up all numbers takes 2^22 forged messages.
const NUMBER_STEP: u64 = 1 << 40;

/// The end of `max_number`. It keeps rounds and versions far from an overflow.
const NUMBER_MAX: u64 = 1 << 62;
