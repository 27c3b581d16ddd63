//! Two-phase commit together with its data, as one core without I/O.
//!
//! A [`Ledger`] is the core of `quorate::transactions::Participant`, which adds a directory and
//! TCP. Use it directly with your own transport and storage.
//!
//! Source: see [`two_phase`]. The log is a redo log with snapshots.

mod error;
mod promises;
mod record;
mod resource;
mod salvage;
mod snapshots;
mod tally;

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::fmt;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use quorate_codec::{DecodeError, EncodeError};
use quorate_core::{Deadlines, FetchId, Instant, NodeId, Output, OutputOf, Protocol, WriteId};

use self::promises::Promises;
use self::salvage::{Salvaged, salvage};
use self::snapshots::{Replayed, Snapshots};
use self::tally::Tally;
use crate::two_phase::{self, CommitError, Config, ConfigError, Delivery, Event, Message};
use crate::xa::BoxError;
use crate::{Decision, TransactionId, TwoPhaseCommit, Vote};

pub use self::error::TransactError;
pub use self::record::Record;
pub use self::resource::Resource;

/// Votes and commits for a resource, and writes its snapshots into the log of the protocol.
///
/// # Invariants
///
/// - The resource has exactly the first `commits` commits of this participant.
/// - A snapshot is in the log before the checkpoint that lets the protocol drop its commits.
/// - The protocol has no waiting outputs between two calls, so no delivery is outdated.
pub struct Ledger<R: Resource> {
    protocol: TwoPhaseCommit,
    config: Config,
    resource: R,
    commits: u64,
    /// The number of deliveries of commits that the snapshot of a former run has already.
    commits_to_skip: u64,
    last_commit: Option<TransactionId>,
    promises: Promises<R::Work>,
    /// The undecided transactions of this run.
    undecided: BTreeMap<TransactionId, Tally>,
    /// The commits of this run whose callers wait for all acknowledgements.
    unacknowledged: Deadlines<TransactionId>,
    snapshots: Snapshots,
    /// The size of the last snapshot, and an estimate for the records after it.
    snapshot_bytes: usize,
    log_bytes: usize,
    is_disk_full: bool,
    is_leaving: bool,
    last_write: WriteId,
    outputs: VecDeque<OutputOf<Self>>,
    now: Instant,
}

/// The end of a transaction that this run has begun.
#[derive(Clone, Debug, PartialEq)]
pub struct Ended {
    /// The id that [`Ledger::begin`] has returned.
    pub id: TransactionId,
    /// `Ok` if the transaction is committed.
    pub outcome: Result<(), TransactError>,
}

/// A report for the operator.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Notice {
    /// A transaction needs a decision or a repair.
    Incident(Event),
    /// The node has voted no, because the types or the code of the resource have a fault.
    Problem(String),
    /// The number of promises whose decision is overdue has changed.
    Overdue {
        /// The new number.
        count: usize,
    },
    /// The node has tried to write a snapshot.
    Snapshot {
        /// The cause, if that has failed.
        error: Option<String>,
    },
}

impl<R: Resource> Ledger<R> {
    /// Restores the resource and the protocol from `log`.
    ///
    /// # Errors
    ///
    /// If `config` is invalid, a record is missing or unreadable, or the log has unfinished work of
    /// another [`Resource::VERSION`].
    pub fn new(config: Config, log: Vec<Record>, now: Instant) -> Result<Self, BoxError> {
        Self::restore(config, snapshots::replay(log), Vec::new(), now)
    }

    /// Like `new`, for a log that may lack any records. Also returns the numbers of the commits
    /// that are known to be missing in the resource.
    ///
    /// # Errors
    ///
    /// As for [`new`](Self::new), except that records may be missing.
    pub fn salvage(
        config: Config,
        log: Vec<Record>,
        now: Instant,
    ) -> Result<(Self, Vec<RangeInclusive<u64>>), BoxError> {
        let mut replayed = snapshots::replay(log);
        let Salvaged { checkpoint, lost } = salvage::<R>(config.node, &mut replayed)?;
        let mut ledger = Self::restore(config, replayed, checkpoint, now)?;

        // A lost record may be a commit, which the node must not presume to be aborted.
        ledger.command(now, TwoPhaseCommit::change_range);
        Ok((ledger, lost))
    }

    /// `unwritten` continues the replayed records. If it has any, the snapshot is unwritten too.
    fn restore(
        config: Config,
        Replayed { mut records, snapshot }: Replayed,
        unwritten: Vec<two_phase::Record>,
        now: Instant,
    ) -> Result<Self, BoxError> {
        records.extend(unwritten.iter().cloned());
        let log_bytes = records.len() * RECORD_BYTES;
        let protocol = TwoPhaseCommit::new(config, records, now)?;
        let commits = snapshot.as_ref().map_or(0, |snapshot| snapshot.commits);
        let counts = protocol.commit_counts();
        if !counts.contains(&commits) {
            return Err(ConfigError::Incomplete.into());
        }

        let version = snapshot.as_ref().map_or(R::VERSION, |snapshot| snapshot.version);
        if version != R::VERSION && commits < *counts.end() {
            return Err(format!(
                "the log has commits of version {version} of the resource, which version {} would \
                 apply again: start the previous binary with room on its disk, and shut it down \
                 with `stop`",
                R::VERSION
            )
            .into());
        }
        if version != R::VERSION && protocol.in_doubt().next().is_some() {
            return Err(format!(
                "version {version} of the resource has promised work, which version {} would \
                 commit: start the previous binary, and stop it once `in_doubt` is empty",
                R::VERSION
            )
            .into());
        }

        let resource = match &snapshot {
            Some(snapshot) => quorate_codec::decode(&snapshot.data)
                .map_err(|error| format!("the stored resource cannot be read: {error}"))?,
            None => R::default(),
        };
        let mut ledger = Self {
            protocol,
            config,
            resource,
            commits,
            commits_to_skip: commits - counts.start(),
            last_commit: None,
            promises: Promises::new(),
            undecided: BTreeMap::new(),
            unacknowledged: Deadlines::new(),
            snapshots: Snapshots::new(),
            snapshot_bytes: snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len()),
            log_bytes,
            is_disk_full: false,
            is_leaving: false,
            last_write: WriteId(0),
            outputs: VecDeque::new(),
            now,
        };

        // A later program may have another default, and must know the version of later commits.
        if snapshot.is_none() || version != R::VERSION || !unwritten.is_empty() {
            let written = ledger.write_snapshot(unwritten);
            written.map_err(|error| format!("the resource cannot be stored: {error}"))?;
        }
        ledger.take_outputs().map_err(|error| format!("stored work cannot be read: {error}"))?;
        Ok(ledger)
    }

    /// Begins a transaction, whose end is delivered. `work` has the format of `quorate-codec`.
    ///
    /// # Errors
    ///
    /// See [`TwoPhaseCommit::commit`].
    pub fn begin(
        &mut self,
        now: Instant,
        work: Vec<(NodeId, Bytes)>,
    ) -> Result<TransactionId, CommitError> {
        let tally = Tally::new(work.iter().map(|(node, _)| *node));
        let id = self.protocol.commit(now, work)?;
        self.undecided.insert(id, tally);
        self.advance(now);
        Ok(id)
    }

    /// Calls a command of the protocol, for an operator.
    pub fn command<T>(&mut self, now: Instant, call: impl FnOnce(&mut TwoPhaseCommit) -> T) -> T {
        let result = call(&mut self.protocol);
        self.advance(now);
        result
    }

    /// Makes this node vote no, or ends that. A node that is about to be removed must promise
    /// nothing.
    pub const fn set_leaving(&mut self, is_leaving: bool) {
        self.is_leaving = is_leaving;
    }

    /// Returns the number of transactions that need this node: those that it coordinates until all
    /// participants have acknowledged them, and those in which it is in doubt.
    pub fn open_count(&self) -> usize {
        let of_others = self.promised().filter(|(id, _)| !self.protocol.is_coordinating(*id));
        self.protocol.coordinated_count() + of_others.count()
    }

    /// Returns whether commits have made the resource differ from its default. Encodes both.
    pub fn has_data(&self) -> bool {
        let encoded = quorate_codec::encode(&self.resource).ok();
        self.commits > 0
            && encoded.is_none_or(|it| quorate_codec::encode(&R::default()).ok() != Some(it))
    }

    /// Returns the resource, with all commits so far.
    pub const fn resource(&self) -> &R {
        &self.resource
    }

    /// Returns the transactions for which this node has voted yes, and knows no decision.
    pub fn promised(&self) -> impl Iterator<Item = (TransactionId, &R::Work)> {
        self.promises.iter()
    }

    /// Handles the outputs of the protocol, and writes a snapshot if one is due.
    fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.take_outputs().expect("only a start reads stored work");
        if let Some(count) = self.promises.poll_overdue(self.now) {
            self.outputs.push_back(Output::Event(Notice::Overdue { count }));
        }
        let min_bytes = self.config.checkpoint_after.saturating_mul(RECORD_BYTES);
        if !self.is_disk_full && self.log_bytes > min_bytes.max(self.snapshot_bytes) {
            self.checkpoint();
        }
    }

    /// Writes a snapshot if a start would otherwise repeat commits.
    pub fn prepare_stop(&mut self) {
        if self.last_commit.is_some() {
            self.checkpoint();
        }
    }

    /// Writes a snapshot, and lets the protocol drop the commits in it.
    fn checkpoint(&mut self) {
        let error = self.write_snapshot(Vec::new()).err().map(|error| error.to_string());
        self.outputs.push_back(Output::Event(Notice::Snapshot { error: error.clone() }));
        if error.is_some() {
            self.snapshot_bytes = 2 * self.log_bytes;
            return;
        }
        if let Some(last) = self.last_commit.take() {
            // After an error, the log keeps these commits until the next snapshot.
            _ = self.protocol.checkpoint(last);
        }
        self.take_outputs().expect("only a start reads stored work");
        self.log_bytes = 0;
    }

    fn take_outputs(&mut self) -> Result<(), DecodeError> {
        let mut touched = Vec::new();
        while let Some(output) = self.protocol.poll_output() {
            match output {
                Output::Send { to, message } => {
                    self.outputs.push_back(Output::Send { to, message });
                }
                Output::Persist { record, .. } => {
                    self.log_bytes += RECORD_BYTES;
                    self.persist(Record::Protocol(record));
                }
                Output::Deliver(delivery) => {
                    if let Delivery::Commit { id, .. } | Delivery::Decided { id, .. } = delivery {
                        touched.push(id);
                    }
                    self.handle_delivery(delivery)?;
                }
                Output::Event(event) => {
                    self.outputs.push_back(Output::Event(Notice::Incident(event)));
                }
            }
        }
        // The acknowledgement of this node itself is no output.
        for id in touched {
            self.end_if_acknowledged(id);
        }
        Ok(())
    }

    fn handle_delivery(&mut self, delivery: Delivery) -> Result<(), DecodeError> {
        match delivery {
            // The record of a yes vote would stay in memory until there is room.
            Delivery::Prepare { id, .. } if self.is_disk_full || self.is_leaving => self.refuse(id),
            Delivery::Prepare { id, work } => self.vote(id, work),
            // The snapshot has this commit, but a crash has taken its checkpoint.
            Delivery::Commit { id, .. } if self.commits_to_skip > 0 => {
                self.commits_to_skip -= 1;
                self.last_commit = Some(id);
            }
            Delivery::Commit { id, redo } => {
                let work = match self.promises.take(id) {
                    Some(work) => work,
                    // A start repeats the commits after the snapshot.
                    None => quorate_codec::decode(&redo)?,
                };
                self.resource.commit(work);
                self.commits = self.commits.saturating_add(1);
                self.last_commit = Some(id);
            }
            Delivery::Abort { id } => drop(self.promises.take(id)),
            Delivery::InDoubt { id, redo } => self.promise(id, quorate_codec::decode(&redo)?),
            Delivery::Decided { id, decision } => match (self.undecided.remove(&id), decision) {
                // The caller was in a former run.
                (None, _) => {}
                // The caller expects to find the work applied at all participants that run.
                (Some(_), Decision::Commit) => {
                    self.unacknowledged.set(id, self.now + self.config.vote_timeout);
                }
                (Some(tally), Decision::Abort) => {
                    self.end(id, Err(tally.failure(self.config.node)));
                }
            },
        }
        Ok(())
    }

    fn vote(&mut self, id: TransactionId, bytes: Bytes) {
        let length = bytes.len();
        let asked = catch_unwind(AssertUnwindSafe(|| {
            let work = quorate_codec::decode(&bytes)?;
            let is_possible = self.resource.prepare(&work, self.promises.work());
            Ok::<_, DecodeError>(is_possible.then_some(work))
        }));
        match asked {
            Ok(Ok(Some(work))) => {
                // An error means that an abort has overtaken the vote.
                if self.protocol.vote(self.now, id, Vote::Yes(bytes)).is_ok() {
                    self.promise(id, work);
                    self.log_bytes += length;
                    self.protocol.count_redo(length);
                }
                return;
            }
            Ok(Ok(None)) => {}
            Ok(Err(error)) => {
                self.warn(format!("work of {} was unreadable: {error}", id.coordinator));
            }
            Err(_) => self.warn("`prepare` has panicked, so the node has voted no".to_owned()),
        }
        self.refuse(id);
    }

    fn refuse(&mut self, id: TransactionId) {
        self.note_refusal(id, self.config.node);
        _ = self.protocol.vote(self.now, id, Vote::No);
    }

    fn note_refusal(&mut self, id: TransactionId, node: NodeId) {
        if let Some(tally) = self.undecided.get_mut(&id) {
            tally.note_refusal(node);
        }
    }

    fn promise(&mut self, id: TransactionId, work: R::Work) {
        // A coordinator that runs decides within `vote_timeout`, and the message takes its time.
        let patience = self.config.vote_timeout.saturating_mul(2);
        self.promises.add(id, work, self.now + patience);
    }

    fn end_if_acknowledged(&mut self, id: TransactionId) {
        if self.protocol.is_coordinating(id) {
            return;
        }
        let was_waiting = self.unacknowledged.remove(&id).is_some();
        if was_waiting {
            self.end(id, Ok(()));
        }
    }

    fn end(&mut self, id: TransactionId, outcome: Result<(), TransactError>) {
        self.outputs.push_back(Output::Deliver(Ended { id, outcome }));
    }

    fn warn(&mut self, problem: String) {
        self.outputs.push_back(Output::Event(Notice::Problem(problem)));
    }

    /// The protocol has not numbered the `appended` records, so they belong to the snapshot.
    fn write_snapshot(&mut self, appended: Vec<two_phase::Record>) -> Result<(), EncodeError> {
        let bytes = quorate_codec::encode(&self.resource)?;
        let first = WriteId(self.last_write.0 + 1);
        // Work of this length fits into a record.
        let chunks = bytes.chunks(self.config.max_work_bytes.max(1));
        let parts = chunks.len() as u64;
        for (part, chunk) in (0..).zip(chunks) {
            let data = bytes.slice_ref(chunk);
            let commits = self.commits;
            self.persist(Record::Snapshot { version: R::VERSION, commits, part, parts, data });
        }
        for record in appended {
            self.persist(Record::Protocol(record));
        }

        self.snapshots.push(first, self.last_write);
        self.snapshot_bytes = bytes.len();
        Ok(())
    }

    fn persist(&mut self, record: Record) {
        self.last_write.0 += 1;
        self.outputs.push_back(Output::Persist { write: self.last_write, record });
    }
}

impl<R: Resource> Protocol for Ledger<R> {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Ended;
    type Event = Notice;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        let id = message.transaction();
        if message.is_refusal() {
            self.note_refusal(id, from);
        } else if message.is_consent()
            && let Some(tally) = self.undecided.get_mut(&id)
        {
            tally.note_consent(from);
        }
        self.protocol.handle_message(now, from, message);
        self.advance(now);
        self.end_if_acknowledged(id);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.protocol.handle_persisted(now, self.snapshots.protocol_write_at(write));
        self.snapshots.handle_persisted(write, self.protocol.first_needed());
        self.advance(now);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_storage_full(&mut self, _: Instant, is_full: bool) {
        self.is_disk_full = is_full;
    }

    fn first_needed(&self) -> WriteId {
        self.snapshots.first_needed(self.protocol.first_needed())
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.protocol.handle_timeout(now);
        self.advance(now);
        // These commits are durable. Their silent participants apply them when they return.
        while let Some(id) = self.unacknowledged.pop_due(self.now) {
            self.end(id, Ok(()));
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let own = [self.unacknowledged.earliest(), self.promises.next_deadline()];
        own.into_iter().chain([self.protocol.poll_timeout()]).flatten().min()
    }
}

impl<R: Resource> fmt::Debug for Ledger<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").field("commits", &self.commits).finish_non_exhaustive()
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Ok(()) => write!(f, "{}: the transaction is committed", self.id),
            Err(error) => write!(f, "{}: {error}", self.id),
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incident(event) => event.fmt(f),
            Self::Problem(problem) => problem.fmt(f),
            Self::Overdue { count } => {
                write!(f, "transactions that wait for their coordinator: {count}, see `in_doubt`")
            }
            Self::Snapshot { error: None } => f.write_str("a snapshot is written"),
            Self::Snapshot { error: Some(error) } => {
                write!(f, "the log grows, because the resource cannot be stored: {error}")
            }
        }
    }
}

/// The usual size of a record in the log, without its work.
const RECORD_BYTES: usize = 64;
