//! Two-phase commit: all nodes of a transaction apply their work, or none does.
//!
//! Source: Mohan, Lindsay and Obermarck, "Transaction Management in the R* Distributed Database
//! Management System" (1986), presumed abort.
//!
//! ```text
//! coordinator                                 participant
//! commit     -- Prepare { id, work } ------>  Delivery::Prepare; the application calls `vote`
//!                                             writes Prepared { id, branch, redo }
//!            <-- Yes { id, branch } --------  once it is durable; resent until the decision
//! all yes    writes Committed { id, branches }
//!            once it is durable: Delivery::Decided, and
//!            -- Decide { id, branch } ----->  writes Decided { id, branch }
//!            <-- Acknowledge { id } --------  once it is durable, with Delivery::Commit
//! ```
//!
//! *Work* is what the coordinator asks a participant to do. The participant answers yes with *redo*
//! data: the bytes that it needs to apply the change later, even after a crash. From then until it
//! learns the decision, the participant is *in doubt*. The module provides no isolation, so the
//! application must lock the data that it has voted on.
//!
//! The coordinator does not log aborts. If it receives a yes vote for a transaction that it does
//! not know, it answers with an abort (*presumed abort*).
//!
//! A participant forgets a transaction once it has acknowledged the decision, so a late duplicate
//! of `Prepare` looks like new work. To keep that work from being applied twice, each yes vote gets
//! a new number, its *branch*. The coordinator commits only the first branch, and aborts the
//! second.
//!
//! A *generation* is one start of a node. A node sends a message only after its generation, and the
//! vote or decision in the message, are durable. This rule lets you replicate the log with a
//! `Storage` of your own: `append` proposes a record to Raft, `sync` waits until it is committed,
//! and each new leader starts a core from the log. The storage must refuse the writes of a replaced
//! core, as Raft does: see [`Record::sequence`].
//!
//! # Retransmission
//!
//! On a slow link, an unanswered message is usually still queued, and retransmitting it would only
//! lengthen the queue. A node therefore first sends a small *probe*, which the peer answers with an
//! *echo*. The probe travels through the same queue, so its echo shows that the earlier message has
//! either arrived or been lost.
//!
//! For an overdue `Prepare` or commit, the coordinator probes, gives the participant time to
//! answer, and probes again. It retransmits if the second echo arrives without an answer. For an
//! unanswered yes vote, the participant probes once, and retransmits if the echo shows that the
//! coordinator has decided. A lost request thus costs two extra round trips, so more transactions
//! time out on very lossy links.
//!
//! A short message is as cheap as a probe, so it is retransmitted directly if nothing else is
//! overdue. A peer gets at most one such retransmission or probe per `min_pause`.
//!
//! If a large `Prepare` is still unanswered at `vote_timeout`, the link counts as *jammed*: its
//! queue may be so long that all later work would time out too. The coordinator holds back further
//! large messages until an echo shows that the queue has drained.
//!
//! Because this backpressure begins only after a timeout, overload wastes bandwidth. At 1.25 times
//! the capacity of a link, committed work uses 70% of it, and at four times only 20%
//! (`cargo test -p quorate-transactions exceeds_the_link -- --nocapture`). Choose
//! [`Config::max_transactions`] so that all open work can be sent within `vote_timeout`.
//!
//! # Lost logs
//!
//! A coordinator that lost its log would presume that its commits were aborted. A participant that
//! lost its log would acknowledge commits that it never applied. To prevent both, each new log
//! numbers its generations and branches from a range of its own. When a node sees a number outside
//! its range, it decides nothing, and reports [`Event::Orphaned`] or [`Event::LostVote`]. Pass
//! these events on to an operator. The node still serves new transactions.
//!
//! ```text
//! log          generations                         branches
//! 0            1, 2, ..                            1, 2, ..
//! 482910375    482910375000001, 482910375000002    482910375000000001, ..
//! ```
//!
//! The range is derived from [`Config::seed`] and the time of the first start, so use a random
//! seed. As a safeguard against two logs with the same range, the first generation remembers its
//! first requests and votes, and compares its peers' messages with them. This check misses a
//! collision if the work is identical, if the node has restarted, or if only an abort arrives.
//!
//! **Never start a core on a log from a backup.** It cannot tell that records are missing at the
//! end, and may abort a committed transaction. Start it with an empty log instead. Only the peers
//! of a `quorate::transactions::Participant` detect such a rollback.

mod config;
mod coordinator;
#[cfg(feature = "ledger")]
mod inspect;
mod links;
mod log;
mod lost_log;
mod participant;
#[cfg(feature = "ledger")]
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

/// Runs two-phase commit for one node, as both coordinator and participant.
///
/// This is a protocol core without I/O, which `drive` of `quorate-transport` can run. Its log is
/// also the redo log of the application: a restart delivers each commit again. An application that
/// stores its own data should call [`checkpoint`](Self::checkpoint) to keep the log short.
///
/// Participants learn the decision only from the coordinator, never from each other. While it is
/// down, those that voted yes keep their locks. If it is gone for good, an operator lists
/// [`in_doubt`](Self::in_doubt) at each participant, and calls [`resolve`](Self::resolve). There is
/// no list of resolved transactions, so keep your own.
///
/// The coordinator forgets a finished transaction, and reports only commits after a crash. To learn
/// an old decision, look at the data of a participant.
///
/// # Invariants
///
/// - A yes vote, a commit and an acknowledgement are sent only after their record is durable.
/// - A node presumes an abort, or acknowledges a commit, only for numbers from its own log.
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
    /// The running numbers of this node's votes and commits. They may be ahead of the log.
    counters: wire::Counters,
    /// The id of the last transaction that this node began. It includes the current generation.
    last_id: TransactionId,
    /// The write that logs the current generation. Messages wait for it, because a node that
    /// crashed before it was durable would reuse the same transaction ids.
    generation_write: WriteId,
    /// All transactions of this generation with lower numbers are decided.
    undecided_from: u64,
    /// Detects an earlier log with the same number range. `None` after the first generation.
    first_messages: Option<lost_log::FirstMessages>,
    /// Committed transactions whose yes vote was in a log that this node has lost.
    lost_votes: BTreeMap<TransactionId, lost_log::LostVote>,
    /// The open transactions that this node coordinates.
    transactions: BTreeMap<TransactionId, coordinator::Transaction>,
    /// The total size of the work in `transactions` that still awaits a vote.
    work_bytes: usize,
    /// Committed transactions that all participants have acknowledged since the last record.
    ended: Vec<TransactionId>,
    /// The open transactions in which this node is a participant.
    branches: BTreeMap<TransactionId, participant::OpenBranch>,
    /// The total size of the work and the redo data in `branches`.
    redo_bytes: usize,
    /// The newest commits of this participant that no checkpoint covers, oldest first.
    commits: VecDeque<log::Commit>,
    /// How many of `commits` have been delivered to the application.
    delivered: usize,
    /// A log compaction in progress. The open transactions have been logged again, and the older
    /// records can be dropped once a checkpoint covers their commits.
    pending_rewrite: Option<log::Rewrite>,
    /// The next timeout or retransmission of each open transaction.
    deadlines: Deadlines<Key>,
    /// The state of the probes to each peer.
    links: links::Links,
    /// Numbers the records, and holds each finished transaction until its last record is durable.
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
    /// An operator resolved the transaction at this node against the coordinator's decision, so the
    /// data must be repaired by hand. The participant reports this event again at each start until
    /// [`forget`](TwoPhaseCommit::forget) is called. The coordinator reports it too, unless it has
    /// aborted and the participant's message is lost.
    Mixed(TransactionId, NodeId),
    /// A participant voted yes, but the coordinator has lost the log that began the transaction.
    /// The participant stays in doubt. Restart the coordinator with that log, or call
    /// [`resolve`](TwoPhaseCommit::resolve) at the participant.
    ///
    /// The participant reports this event once per generation, and the coordinator each time the
    /// vote is retransmitted. A coordinator that was replaced on a shared log may also report it
    /// before its next write fails.
    Orphaned {
        /// The transaction.
        id: TransactionId,
        /// The node that has voted.
        participant: NodeId,
    },
    /// The transaction is committed, but a participant has lost the log with its vote and redo
    /// data. The coordinator keeps the transaction open. Restart the participant with that log, or
    /// repair its data and call [`forget`](TwoPhaseCommit::forget) there.
    ///
    /// The participant reports this event once per generation, and the coordinator each time the
    /// commit is retransmitted.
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
    /// An operator resolved the transaction here against the coordinator's decision.
    Mixed,
    /// The node has never seen the transaction, or has finished it. It may be committed.
    Unknown,
}

/// Counts the messages that a core could not use.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// Messages that were duplicates or stale, referred to a record that is not durable yet, or
    /// came from a node without the required role in the transaction.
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
    /// Returns the status of `id` at this node. If the node has both roles in the transaction, its
    /// status as coordinator takes precedence.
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
        let is_probe = id.generation == PROBE_GENERATION;

        match body {
            // A probe, which has the form of a yes vote for a reserved generation.
            Body::Yes(probe) if is_coordinator && is_probe => {
                self.handle_probe(from, probe);
                Handled::Accepted
            }
            // The echo of our probe. It names the transactions that the peer may not have decided.
            Body::Echo { probe, last_number }
                if is_from_coordinator && self.links.has_sent(probe) =>
            {
                let undecided = id..=TransactionId { number: last_number, ..id };
                self.handle_echo(from, probe, &undecided);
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

    /// Sends `message` once `write` and the current generation are durable. If the output queue is
    /// full, the message is dropped, as if the network had lost it.
    fn send(&mut self, to: NodeId, message: Message, write: WriteId) {
        if self.outputs.len() >= self.config.max_outputs {
            self.stats.dropped_over_limit += 1;
        } else if self.may_send(write) {
            self.outputs.send(to, message);
        } else {
            self.outputs.send_when_durable(to, message);
        }
    }

    /// Returns whether a message that depends on `write` can be sent immediately.
    fn may_send(&self, write: WriteId) -> bool {
        self.outputs.is_durable(write.max(self.generation_write))
    }

    /// Moves the deadline of `key` to `at`, if it has a later one.
    fn bring_deadline_forward(&mut self, key: Key, at: Instant) {
        if self.deadlines.get(&key).is_some_and(|deadline| deadline > at) {
            self.deadlines.set(key, at);
        }
    }

    /// Returns when to retransmit a message about `id`. The backoff grows with `attempts`.
    fn resend_at(&self, id: TransactionId, attempts: u32) -> Instant {
        // Each transaction has its own jitter, so that retransmissions do not come in bursts.
        let seed = id.coordinator.0.rotate_left(48) ^ id.generation.rotate_left(32) ^ id.number;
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

        // If the application has checkpointed every commit, it has no reason to call `checkpoint`
        // again, so the core compacts the log by itself.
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
            // Deliver commits first. The application must apply a commit before the acknowledgement
            // leaves, and before it votes on the next `Prepare`.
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

impl Event {
    /// Returns the transaction that the event is about.
    #[must_use]
    pub const fn transaction(&self) -> TransactionId {
        let (Self::Mixed(id, _) | Self::Orphaned { id, .. } | Self::LostVote { id, .. }) = self;
        *id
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
