//! Two-phase commit: all nodes of a transaction apply their work, or none does.
//!
//! Source: Mohan, Lindsay and Obermarck, "Transaction Management in the R* Distributed Database
//! Management System" (1986), presumed abort.
//!
//! ```text
//! coordinator                                 participant
//! commit     -- Prepare { id, work } ------>  Delivery::Prepare; the application calls `vote`
//!                                             writes Prepared { id, branch, redo }
//!            <-- Yes { id, branch } --------  once it is durable; repeated until the decision
//! all yes    writes Committed { id, branches }
//!            once it is durable: Delivery::Decided, and
//!            -- Decide { id, branch } ----->  writes Decided { id, branch }
//!            <-- Acknowledge { id } --------  once it is durable, with Delivery::Commit
//! ```
//!
//! An abort needs no record at the coordinator: a yes vote for a transaction that it does not know
//! is answered with abort.
//!
//! A participant forgets a transaction after its acknowledgement. A late copy of `Prepare` then
//! delivers the work again. Each yes vote therefore has a new number, its *branch*. The coordinator
//! has committed the first branch only, and aborts the second.
//!
//! A *generation* is one start of a node. A node sends no message until its generation, and the
//! vote or decision in the message, are durable. So the log may be replicated: `Storage::append`
//! proposes a record to Raft, `sync` waits until it is committed, and each new leader starts a core
//! from the log. The storage must refuse the writes of a replaced core, as Raft does: see
//! [`Record::sequence`].
//!
//! The module provides no isolation. The application locks what it has voted on.
//!
//! # Repeated messages
//!
//! On a slow link, an unanswered message is usually still in a queue, and a repeat would only make
//! that queue longer. So a node sends a probe through the same queue, and waits for its echo.
//!
//! ```text
//! Prepare, Commit    overdue -> probe -> echo: it has arrived, or is lost -> a pause for the vote
//!                            -> probe -> echo: the answer is not on its way -> repeat
//! Yes                overdue -> probe -> echo: repeat if the coordinator has decided
//! ```
//!
//! A short message is as cheap as a probe. It is repeated at once if no other one is overdue. A
//! peer gets at most one such repeat or probe in each `min_pause`, however many transactions wait
//! for it.
//!
//! If the time for votes ends without an answer to long work, the link is *jammed*: its queue may
//! be so long that all later work would be aborted before it arrives. Further long work is held
//! back until an echo shows that the queue is empty.
//!
//! # Lost logs
//!
//! A coordinator without its log would presume that its commits were aborted. A participant without
//! its log would acknowledge commits that it has never applied. So each new log takes its
//! generations and branches from a range of its own, and a node decides nothing outside its range.
//! It reports [`Event::Orphaned`] or [`Event::LostVote`] instead, and serves new transactions.
//!
//! ```text
//! log          generations                         branches
//! 0            1, 2, ..                            1, 2, ..
//! 482910375    482910375000001, 482910375000002    482910375000000001, ..
//! ```
//!
//! The range follows from [`Config::seed`] and the time of the first start, so two logs may share
//! one. To detect that, the first generation of a log remembers its first requests and votes, and
//! compares the messages of its peers with them.

mod config;
mod coordinator;
#[cfg(feature = "hosted")]
mod inspect;
mod links;
mod log;
mod lost_log;
mod participant;
#[cfg(feature = "hosted")]
pub(crate) mod salvage;
mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::fmt;

use bytes::Bytes;
use quorate_core::{
    Deadlines, FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, WriteId,
};

pub use self::config::{CommandError, CommitError, Config, ConfigError};
pub(crate) use self::lost_log::first_generation;
use self::wire::{Body, PROBE_GENERATION};
pub use self::wire::{Message, Record};
use crate::journal::Journal;
use crate::retry::pause;
use crate::wire::Quoted;
use crate::{Decision, TransactionId};

/// The coordinator and the participant of one node. Messages between the two stay in the core.
///
/// A transaction blocks while its coordinator is down: participants that have voted yes keep their
/// locks until it is back, or until an operator calls [`resolve`](Self::resolve).
///
/// # Invariants
///
/// - A yes vote, a commit and an acknowledgement are sent only after their record is durable.
/// - No message is sent before the generation of the node is durable.
/// - Each [`Delivery::Prepare`] that is not answered with no or read-only is followed by one
///   `Commit` or `Abort`, before the next `Prepare` with that id.
///
/// # Examples
///
/// Node 1 coordinates a transaction in which node 2 takes part. The loop stands for their drivers.
///
/// ```
/// use quorate_transactions::quorate_core::{Output, Protocol as _};
/// use quorate_transactions::two_phase::{Config, Delivery};
/// use quorate_transactions::{Instant, NodeId, TwoPhaseCommit, Vote};
///
/// let now = Instant::default();
/// let mut nodes = std::collections::BTreeMap::new();
/// for node in [NodeId(1), NodeId(2)] {
///     nodes.insert(node, TwoPhaseCommit::new(Config::new(node), [], now)?);
/// }
/// nodes.get_mut(&NodeId(1)).unwrap().commit(now, [(NodeId(2), "add 5".into())])?;
///
/// let mut applied = Vec::new();
/// while let Some((node, output)) =
///     nodes.iter_mut().find_map(|(node, core)| Some((*node, core.poll_output()?)))
/// {
///     let core = nodes.get_mut(&node).unwrap();
///     match output {
///         Output::Send { to, message } => {
///             nodes.get_mut(&to).unwrap().handle_message(now, node, message);
///         }
///         // A real driver first appends the record to its log, and syncs it.
///         Output::Persist { write, .. } => core.handle_persisted(now, write),
///         Output::Deliver(Delivery::Prepare { id, work }) => core.vote(now, id, Vote::Yes(work))?,
///         Output::Deliver(Delivery::Commit { redo, .. }) => applied.push(redo),
///         _ => {}
///     }
/// }
/// assert_eq!(applied, ["add 5"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("2PC", "atomic commit"))]
#[derive(Clone, Debug, PartialEq)]
pub struct TwoPhaseCommit {
    config: Config,
    /// The counters of this node, as its next record of them will have them.
    counters: wire::Counters,
    /// This node, its generation, and the number of its last transaction in that generation.
    last_id: TransactionId,
    /// The write that makes the generation durable. Until then, a crash would make the next
    /// generation use the same ids.
    generation_write: WriteId,
    /// All transactions of this generation with lower numbers are decided.
    undecided_from: u64,
    /// `Some` only in the first generation of a log.
    first_messages: Option<lost_log::FirstMessages>,
    /// The commits that name a vote which this log does not have.
    lost_votes: BTreeMap<TransactionId, lost_log::LostVote>,
    /// The open transactions that this node coordinates.
    transactions: BTreeMap<TransactionId, coordinator::Transaction>,
    /// The length of the work in `transactions` that has no vote yet.
    work_bytes: usize,
    /// Committed transactions that all participants have acknowledged since the last record.
    ended: Vec<TransactionId>,
    /// The open transactions in which this node is a participant.
    branches: BTreeMap<TransactionId, participant::OpenBranch>,
    /// The length of the work or the redo in `branches`.
    redo_bytes: usize,
    /// The newest commits of this participant that no checkpoint covers, oldest first.
    commits: VecDeque<log::Commit>,
    /// The number of `commits` that are delivered.
    delivered: usize,
    /// The last rewrite of the open transactions, until a checkpoint allows its compaction.
    pending_rewrite: Option<log::Rewrite>,
    deadlines: Deadlines<Key>,
    links: links::Links,
    /// Finished transactions, removed once their last record is durable.
    journal: Journal<TransactionId>,
    outputs: Outputs<OutputOf<Self>>,
    stats: Stats,
    now: Instant,
}

/// What the application of a node must handle, in order.
///
/// After a restart, the core first delivers each `Commit` since the last
/// [`checkpoint`](TwoPhaseCommit::checkpoint) again, and then each `InDoubt`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "the application must handle every kind")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Delivery {
    /// Check the `work` for this node, take its locks, and call [`vote`](TwoPhaseCommit::vote), now
    /// or later.
    Prepare { id: TransactionId, work: Bytes },
    /// Apply `redo`, the bytes of the yes vote, and release the locks.
    Commit { id: TransactionId, redo: Bytes },
    /// Release the locks.
    Abort { id: TransactionId },
    /// The node voted yes with `redo` before its restart. Take the locks again, before serving
    /// requests.
    InDoubt { id: TransactionId, redo: Bytes },
    /// The `decision` of a transaction that this node began. Participants may not know it yet. A
    /// restart may deliver a commit again.
    Decided { id: TransactionId, decision: Decision },
}

/// A notification of a [`TwoPhaseCommit`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// An operator at the node has decided otherwise than the coordinator, so the data must be
    /// repaired by hand. The participant reports this, and again at each start until
    /// [`forget`](TwoPhaseCommit::forget). The coordinator reports it, too, unless the message
    /// about an abort is lost.
    Mixed(TransactionId, NodeId),
    /// This participant has voted yes, but the coordinator has lost the log that began the
    /// transaction. The participant stays in doubt: start the coordinator on that log, or call
    /// [`resolve`](TwoPhaseCommit::resolve) at the participant. The participant reports this once
    /// in each generation, and the coordinator at each repeat of the vote. A coordinator that was
    /// replaced on a shared log may report it, too, before its next write fails.
    Orphaned {
        /// The transaction.
        id: TransactionId,
        /// The node that has voted.
        participant: NodeId,
    },
    /// The transaction is committed, but this participant has lost the log with its vote and its
    /// redo. The coordinator keeps the transaction: start the participant on that log, or repair
    /// its data and call [`forget`](TwoPhaseCommit::forget) there. The participant reports this
    /// once in each generation, and the coordinator at each repeat of the commit.
    LostVote {
        /// The transaction.
        id: TransactionId,
        /// The node that has voted.
        participant: NodeId,
    },
}

/// What a node knows about a transaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Status {
    /// The coordinator collects votes, or writes its decision.
    Active,
    /// The participant has the work, and no durable vote.
    Working,
    /// The participant has voted yes, and has no durable decision.
    Prepared,
    /// The commit is durable.
    Committed,
    /// The transaction is aborted.
    Aborted,
    /// An operator has decided here, and the coordinator has decided otherwise.
    Mixed,
    /// The node has never seen the transaction, or has finished it. It may be committed.
    Unknown,
}

/// The numbers of messages that a core could not use.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// Messages that are repeated or outdated, that concern something which is not durable here, or
    /// whose sender has no such role in the transaction.
    pub ignored: u64,
    /// Incoming and outgoing messages that would have exceeded a limit of the [`Config`].
    pub dropped_over_limit: u64,
    /// Reports of [`Event::Orphaned`] and [`Event::LostVote`]. Each needs an operator.
    pub lost_logs: u64,
}

/// A transaction, and one role of this node in it. A node can have both roles.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Key {
    pub(crate) id: TransactionId,
    pub(crate) role: Role,
}

impl Key {
    pub(crate) const fn coordinator(id: TransactionId) -> Self {
        Self { id, role: Role::Coordinator }
    }

    pub(crate) const fn participant(id: TransactionId) -> Self {
        Self { id, role: Role::Participant }
    }
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Role {
    Coordinator,
    Participant,
}

/// The outcome of handling a message.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Handled {
    Accepted,
    Ignored,
}

impl TwoPhaseCommit {
    /// Returns what this node knows about `id`. If it has both roles, the coordinator answers.
    #[must_use]
    pub fn status(&self, id: TransactionId) -> Status {
        let as_coordinator = self.transaction_status(id);
        let as_participant = self.branch_status(id);
        // Only the participant knows of a conflict with an operator, which must not be hidden.
        if as_coordinator == Status::Unknown || as_participant == Status::Mixed {
            as_participant
        } else {
            as_coordinator
        }
    }

    /// Returns the numbers of ignored messages.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    /// Passes a message to the role that it is meant for.
    fn receive(&mut self, from: NodeId, message: Message) -> Handled {
        let Message { id, body } = message;
        let is_from_coordinator = id.coordinator == from;
        let is_coordinator = id.coordinator == self.config.node;
        let is_probe = id.start == PROBE_GENERATION;
        match body {
            // A probe, which is encoded as a yes vote so that nodes of format version 1 answer it.
            Body::Yes(probe) if is_coordinator && is_probe => {
                self.handle_probe(from, probe);
                Handled::Accepted
            }
            // The answer to a probe of this node.
            Body::Echo { probe, last_number }
                if is_from_coordinator && self.links.has_sent(probe) =>
            {
                let last = TransactionId { number: last_number, ..id };
                self.handle_echo(from, probe, Some(&(id..=last)));
                Handled::Accepted
            }
            // A node of format version 1 has taken a probe for a vote. Its abort is the echo.
            Body::Decide(probe, _) if is_probe => {
                if !is_from_coordinator || !self.links.has_sent(probe) {
                    return Handled::Ignored;
                }
                self.handle_echo(from, probe, None);
                Handled::Accepted
            }
            // Phase 1 at the participant: the coordinator asks for a vote.
            Body::Prepare(work) if is_from_coordinator => self.handle_prepare(id, work),
            // Phase 2 at the participant: the coordinator has decided.
            Body::Decide(branch, decision) if is_from_coordinator => {
                self.handle_decide(id, branch, decision)
            }
            // The coordinator has lost its log, and cannot decide.
            Body::Orphaned if is_from_coordinator => self.handle_orphaned(id),
            // Phase 1 at the coordinator: a participant has voted.
            Body::Yes(_) | Body::RepeatedYes { .. } | Body::No | Body::ReadOnly
                if is_coordinator =>
            {
                self.handle_vote(from, id, &body)
            }
            // Phase 2 at the coordinator: a participant answers the decision.
            Body::Acknowledge | Body::Mixed | Body::LostVote if is_coordinator => {
                self.handle_acknowledge(from, id, &body)
            }
            // The sender or this node lacks the role that the message requires.
            _ => Handled::Ignored,
        }
    }

    /// Sends `message` once `write` and the generation of this node are durable.
    fn send(&mut self, to: NodeId, message: Message, write: WriteId) {
        if self.outputs.len() >= self.config.max_outputs {
            self.stats.dropped_over_limit += 1;
        } else if self.may_send(write) {
            self.outputs.send(to, message);
        } else {
            self.outputs.send_when_durable(to, message);
        }
    }

    /// Returns whether a message that depends on `write` leaves at once.
    fn may_send(&self, write: WriteId) -> bool {
        self.outputs.is_durable(write.max(self.generation_write))
    }

    /// Moves the deadline of `key` to `at`, if it has a later one.
    fn bring_deadline_forward(&mut self, key: Key, at: Instant) {
        if self.deadlines.get(&key).is_some_and(|deadline| deadline > at) {
            self.deadlines.set(key, at);
        }
    }

    /// Returns the time of the next repeat of a message about `id`, after `attempts` pauses.
    fn repeat_at(&self, id: TransactionId, attempts: u32) -> Instant {
        // Each transaction has its own jitter, so that repeats do not come in bursts.
        let seed = id.coordinator.0.rotate_left(48) ^ id.start.rotate_left(32) ^ id.number;
        self.now + pause(self.config.min_pause, self.config.max_pause, seed, attempts)
    }
}

impl Protocol for TwoPhaseCommit {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.now = self.now.max(now);
        if self.receive(from, message) == Handled::Ignored {
            self.stats.ignored += 1;
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.now = self.now.max(now);
        self.outputs.handle_persisted(write);
        self.remove_finished_branches(write);
        // Without unapplied commits, the log can be compacted without a call of `checkpoint`.
        if self.counters.applied == self.counters.commit {
            self.rewrite(self.config.checkpoint_after);
        }
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.journal.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.now = self.now.max(now);
        let due: Vec<Key> = self.deadlines.due(self.now).copied().collect();
        for Key { id, role } in due {
            match role {
                Role::Coordinator => self.handle_transaction_deadline(id),
                Role::Participant => self.handle_branch_deadline(id),
            }
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        loop {
            // Commits come first: before their acknowledgements, and before the next `Prepare`.
            if let Some(commit) = self.next_commit() {
                return Some(Output::Deliver(commit));
            }
            match self.outputs.poll()? {
                // A message between the two roles of this node never reaches the driver.
                Output::Send { to, message } if to == self.config.node => {
                    self.receive(to, message);
                }
                output => return Some(output),
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.earliest()
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prepare { id, work } => {
                write!(f, "Prepare transaction={id} work={}", Quoted(work))
            }
            Self::Commit { id, redo } => write!(f, "Commit transaction={id} redo={}", Quoted(redo)),
            Self::Abort { id } => write!(f, "Abort transaction={id}"),
            Self::InDoubt { id, redo } => {
                write!(f, "InDoubt transaction={id} redo={}", Quoted(redo))
            }
            Self::Decided { id, decision } => write!(f, "Decided {decision} transaction={id}"),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mixed(id, node) => write!(f, "Mixed transaction={id} participant={node}"),
            Self::Orphaned { id, participant } => {
                write!(f, "Orphaned transaction={id} participant={participant}")
            }
            Self::LostVote { id, participant } => {
                write!(f, "LostVote transaction={id} participant={participant}")
            }
        }
    }
}
