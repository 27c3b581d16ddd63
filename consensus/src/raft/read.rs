//! Reads on any node, without a write to the log.
//!
//! See "Reads" in `manual.md`.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use quorate_core::{Certainty, Instant, NodeId};
use thiserror::Error;

use super::message::ReadRequest;
use super::{Body, Delivery, Raft, leader_hint};
use crate::Index;

/// Identifies a read of one node. Reads are numbered from 1 in each run.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct ReadId(pub u64);

/// How recent the state for a read must be.
#[doc(alias = "follower reads")]
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an application chooses among all of them")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields, rename_all = "snake_case"))]
pub enum ReadPolicy {
    /// The read sees all entries that were committed when it began. Costs a round trip from the
    /// leader to a quorum, and another one from a follower to the leader. Concurrent reads share
    /// them.
    #[default]
    Index,
    /// Like `Index`, but a leader with a lease answers without a message. This relies on clocks
    /// whose error is within [`max_clock_drift_ppm`](super::Config::max_clock_drift_ppm). Requires
    /// [`lease_reads`](super::Config::lease_reads); without a lease, it is the same as `Index`.
    Lease,
    /// The read sees all entries up to this index. A client that passes the index of its last write
    /// sees its own writes. Costs no message, but waits until this node has delivered the entry.
    AtLeast(Index),
    /// The read sees the current state of this node if that is recent enough. Costs no message, and
    /// never waits.
    Stale {
        /// The greatest age of the state: an entry that is missing here was committed at most this
        /// long ago.
        #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
        max_age: Duration,
        /// The greatest number of missing entries that this node knows to be committed.
        max_lag: u64,
    },
}

/// Why a read was rejected or failed. A read changes nothing, so it is safe to try again, here or
/// on another node.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ReadError {
    /// This node was the leader when the read began, and is no longer.
    #[error("not the leader{}", leader_hint(*leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// [`max_pending_reads`](super::Config::max_pending_reads) reads are already waiting. Try again
    /// later.
    #[error("{limit} reads are already waiting")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// The state of this node is too old for the [`ReadPolicy::Stale`] of the read.
    #[error("{lag} entries are missing here{}", known_age(*age))]
    TooOld {
        /// The age of the state: an entry that is missing here may have been committed this long
        /// ago. [`Duration::MAX`] if the age is unknown.
        age: Duration,
        /// The number of missing entries that this node knows to be committed.
        lag: u64,
    },
    /// No leader answered, or the application did not reach the index, within
    /// [`read_timeout`](super::Config::read_timeout).
    #[error("the read timed out")]
    TimedOut,
}

fn known_age(age: Duration) -> String {
    if age == Duration::MAX { String::new() } else { format!(", the state may be {age:?} old") }
}

impl Certainty for ReadError {
    fn is_definite(&self) -> bool {
        true
    }
}

/// The unanswered reads of one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Reads {
    last: ReadId,
    /// Reads that began while a batch was in progress, or before the first commit of the term.
    waiting: VecDeque<Pending>,
    /// The reads that share the current round or request.
    batch: Option<ReadBatch>,
    /// Reads that wait until the application has reached their index.
    confirmed: BTreeMap<(Index, ReadId), Instant>,
    /// When to check for reads that have timed out.
    expire_at: Option<Instant>,
    /// The number of requests that were sent to leaders.
    requests: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Pending {
    read: ReadId,
    since: Instant,
}

#[derive(Clone, Debug, PartialEq)]
struct ReadBatch {
    confirmation: Confirmation,
    reads: VecDeque<Pending>,
}

#[derive(Clone, Debug, PartialEq)]
enum Confirmation {
    /// A leader waits until a quorum answers a round.
    Round {
        round: u64,
        /// The commit index when the round started.
        index: Index,
        /// The followers whose requests the round answers.
        peers: BTreeMap<NodeId, ReadRequest>,
    },
    /// A follower waits for a reply of the leader. All requests from `first` to `counter` were sent
    /// after the reads began, so the index in a reply to any of them is recent enough.
    Leader { first: u64, counter: u64, at: Instant },
}

impl Reads {
    pub(super) fn len(&self) -> usize {
        let batch = self.batch.as_ref().map_or(0, |batch| batch.reads.len());
        self.waiting.len() + batch + self.confirmed.len()
    }

    /// Returns when reads may have timed out.
    pub(super) const fn expire_at(&self) -> Option<Instant> {
        self.expire_at
    }
}

impl Raft {
    /// Begins a read of the application's state, on any node. `policy` tells how recent the state
    /// must be.
    ///
    /// The result is one [`Delivery::Read`]. All entries up to its index are delivered before it,
    /// so the application answers the read from its state at that moment.
    ///
    /// # Errors
    ///
    /// [`ReadError::Full`] if too many reads are waiting, and [`ReadError::TooOld`] if the state is
    /// too old for a stale read. Nothing is then changed.
    pub fn read(&mut self, now: Instant, policy: ReadPolicy) -> Result<ReadId, ReadError> {
        self.observe(now);
        let limit = self.config.max_pending_reads;
        if limit <= self.reads.len() {
            return Err(ReadError::Full { limit });
        }
        let index = match policy {
            ReadPolicy::Stale { max_age, max_lag } => {
                self.check_fresh(max_age, max_lag)?;
                Some(self.last_queued)
            }
            ReadPolicy::AtLeast(index) => Some(index),
            ReadPolicy::Lease if self.has_lease() => Some(self.commit_index),
            ReadPolicy::Lease | ReadPolicy::Index => None,
        };
        self.reads.last.0 += 1;
        let read = self.reads.last;
        self.reads.expire_at.get_or_insert(self.now + self.config.read_timeout);
        if let Some(index) = index {
            self.reads.confirmed.insert((index, read), self.now);
            self.answer_reads();
        } else {
            self.reads.waiting.push_back(Pending { read, since: self.now });
            self.is_flush_due = true;
        }
        Ok(read)
    }

    fn check_fresh(&mut self, max_age: Duration, max_lag: u64) -> Result<(), ReadError> {
        let age = self.freshness.age(self.now, self.last_queued);
        let age = age.map_or(Duration::MAX, |age| self.config.longest(age));
        let lag = self.last_queued.distance_to(self.known_committed);
        if max_age < age || max_lag < lag { Err(ReadError::TooOld { age, lag }) } else { Ok(()) }
    }

    /// Returns whether no other node can be the leader now, according to the clock.
    fn has_lease(&self) -> bool {
        let Some(lead) = self.lead() else { return false };
        let lasts = self.config.shortest(self.config.election_timeout.start);
        let since = lead.rounds.bound().at;
        let age = self.now.saturating_duration_since(since);
        self.config.lease_reads
            && !lead.is_lease_void
            && lead.lease_round <= lead.rounds.confirmed()
            && lead.first_index <= self.commit_index
            && age < lasts
    }

    /// Starts the next batch of reads, unless one is in progress. A leader starts a round; a
    /// follower sends a request to the leader.
    pub(super) fn ask_for_reads(&mut self) {
        if self.lead().is_some() {
            self.start_read_round();
        } else if let Some(leader) = self.leader
            && self.reads.batch.is_none()
            && !self.reads.waiting.is_empty()
        {
            let reads = std::mem::take(&mut self.reads.waiting);
            self.ask_leader(leader, self.reads.requests + 1, reads);
        }
    }

    fn ask_leader(&mut self, leader: NodeId, first: u64, reads: VecDeque<Pending>) {
        self.reads.requests += 1;
        let counter = self.reads.requests;
        let at = self.now;
        self.reads.batch =
            Some(ReadBatch { confirmation: Confirmation::Leader { first, counter, at }, reads });
        let generation = self.hard_state.generation;
        self.send(leader, Body::ReadRequest(ReadRequest { generation, counter }));
    }

    /// Repeats the request to the leader if it was not answered within a heartbeat interval, or if
    /// `leader` is new.
    pub(super) fn retry_read_request(&mut self, leader: NodeId, is_new: bool) {
        let patience = self.config.heartbeat_interval;
        let is_late = |at| patience <= self.now.saturating_duration_since(at);
        if let Some(ReadBatch { confirmation: Confirmation::Leader { first, at, .. }, .. }) =
            self.reads.batch
            && (is_new || is_late(at))
            && let Some(ReadBatch { reads, .. }) = self.reads.batch.take()
        {
            self.ask_leader(leader, first, reads);
        }
    }

    /// Adds the request of a follower to the next round.
    pub(super) fn handle_read_request(&mut self, from: NodeId, request: ReadRequest) {
        match self.lead_mut() {
            // Only the newest request of each follower needs an answer.
            Some(lead) if lead.peers.contains_key(&from) => {
                lead.read_requests.insert(from, request);
                self.is_flush_due = true;
            }
            Some(_) => self.stats.ignored_strangers += 1,
            None => self.send(from, Body::ReadReply { request, index: None }),
        }
    }

    pub(super) fn handle_read_reply(&mut self, request: ReadRequest, index: Option<Index>) {
        let is_own = request.generation == self.hard_state.generation;
        let batch = self.reads.batch.take_if(|batch| match batch.confirmation {
            // On a slow link, each request is repeated before its reply arrives. A refusal counts
            // only for the last request, because that may have gone to a new leader.
            Confirmation::Leader { first, counter, .. } => {
                let oldest = if index.is_some() { first } else { counter };
                is_own && (oldest..=counter).contains(&request.counter)
            }
            Confirmation::Round { .. } => false,
        });
        match (batch, index) {
            (Some(ReadBatch { reads, .. }), Some(index)) => self.confirm_reads(index, reads),
            (Some(ReadBatch { mut reads, .. }), None) => {
                // The next message of a leader starts another request.
                reads.append(&mut self.reads.waiting);
                self.reads.waiting = reads;
            }
            (None, _) => self.stats.ignored_stale += 1,
        }
        self.is_flush_due |= index.is_some();
    }

    /// Starts a round for the waiting reads, unless one is in progress.
    fn start_read_round(&mut self) {
        let index = self.commit_index;
        let Some(lead) = self.lead() else { return };
        let knows_commit = lead.first_index <= index;
        let is_wanted = !self.reads.waiting.is_empty() || !lead.read_requests.is_empty();
        if self.reads.batch.is_some() || !is_wanted || !knows_commit {
            return;
        }
        let round = self.start_round();
        let reads = std::mem::take(&mut self.reads.waiting);
        let peers = self.lead_mut().map(|lead| std::mem::take(&mut lead.read_requests));
        let confirmation = Confirmation::Round { round, index, peers: peers.unwrap_or_default() };
        self.reads.batch = Some(ReadBatch { confirmation, reads });
        self.confirm_rounds();
    }

    /// Answers the reads whose round is not later than `confirmed`, the newest round that a quorum
    /// has answered.
    pub(super) fn settle_read_round(&mut self, confirmed: u64) {
        let batch = self.reads.batch.take_if(|batch| match batch.confirmation {
            Confirmation::Round { round, .. } => round <= confirmed,
            Confirmation::Leader { .. } => false,
        });
        let Some(ReadBatch { confirmation: Confirmation::Round { index, peers, .. }, reads }) =
            batch
        else {
            return;
        };
        for (node, request) in peers {
            self.send(node, Body::ReadReply { request, index: Some(index) });
        }
        self.confirm_reads(index, reads);
        self.is_flush_due = true;
    }

    /// Moves the reads of this node to the next round, because it has become the leader itself.
    pub(super) fn take_over_reads(&mut self) {
        if let Some(ReadBatch { mut reads, .. }) = self.reads.batch.take() {
            reads.append(&mut self.reads.waiting);
            self.reads.waiting = reads;
        }
    }

    /// Fails all unconfirmed reads, because this node is no longer the leader.
    pub(super) fn refuse_reads(&mut self, mut requests: BTreeMap<NodeId, ReadRequest>) {
        let mut failed = VecDeque::new();
        if let Some(ReadBatch { confirmation, reads }) = self.reads.batch.take() {
            if let Confirmation::Round { peers, .. } = confirmation {
                requests.extend(peers);
            }
            failed = reads;
        }
        failed.append(&mut self.reads.waiting);
        for Pending { read, .. } in failed {
            let outcome = Err(ReadError::NotLeader { leader: self.leader });
            self.outputs.deliver(Delivery::Read { read, outcome });
        }
        for (node, request) in requests {
            self.send(node, Body::ReadReply { request, index: None });
        }
    }

    /// Answers the confirmed reads whose index was delivered.
    pub(super) fn answer_reads(&mut self) {
        while let Some(first) = self.reads.confirmed.first_entry()
            && first.key().0 <= self.last_queued
        {
            let (index, read) = *first.key();
            first.remove();
            self.outputs.deliver(Delivery::Read { read, outcome: Ok(index) });
        }
    }

    /// Fails the reads that have timed out.
    pub(super) fn expire_reads(&mut self) {
        let Reads { waiting, batch, confirmed, expire_at, .. } = &mut self.reads;
        if expire_at.is_none_or(|at| self.now < at) {
            return;
        }
        let now = self.now;
        let timeout = self.config.read_timeout;
        let is_late = |since| timeout <= now.saturating_duration_since(since);
        let mut late = Vec::new();
        for queue in batch.iter_mut().map(|batch| &mut batch.reads).chain([waiting]) {
            let count = queue.iter().take_while(|pending| is_late(pending.since)).count();
            late.extend(queue.drain(..count).map(|pending| pending.read));
        }
        confirmed.retain(|(_, read), since| {
            let is_late = is_late(*since);
            late.extend(is_late.then_some(*read));
            !is_late
        });
        *expire_at = None;
        if self.reads.len() > 0 {
            self.reads.expire_at = Some(now + timeout / 2);
        }
        for read in late {
            self.outputs.deliver(Delivery::Read { read, outcome: Err(ReadError::TimedOut) });
        }
    }

    fn confirm_reads(&mut self, index: Index, reads: VecDeque<Pending>) {
        let confirmed = reads.into_iter().map(|it| ((index, it.read), it.since));
        self.reads.confirmed.extend(confirmed);
        self.answer_reads();
    }
}

quorate_core::id_from_str!(ReadId, "r");

impl fmt::Display for ReadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}
