//! The Raft consensus algorithm: a log that is the same on every node, and that grows as long as a
//! majority of the nodes works.
//!
//! Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014);
//! Ongaro, "Consensus: Bridging Theory and Practice" (2014), here called the thesis.
//!
#![doc = include_str!("raft/manual.md")]

// This file holds the state of a node and routes each input to the module that handles it:
//
// election, prepare      elections of Raft and of Multi-Paxos
// propose, replication   new entries, and their way to the followers
// progress               what a leader knows about each follower
// commit, zones          the commit index, and deliveries to the application
// beat, rounds, read     heartbeats, and the reads that they confirm
// snapshot, needed       snapshots, and the records that they make obsolete
// members, transfer      membership changes and leadership transfers
// open, restore          starts and restarts
// memory_store           a storage in memory, whose queries `stored_log` answers
// recovery, doubt, disk  disks that lost entries, may have lost them, or stopped working
// amnesia                disks that were emptied or rolled back

mod amnesia;
mod commit;
mod config;
mod disk;
mod doubt;
mod election;
mod heartbeat;
mod log;
mod members;
mod memory_store;
mod message;
mod needed;
mod open;
mod output;
mod prepare;
mod progress;
mod propose;
mod read;
mod record;
mod recovery;
mod replication;
mod restore;
mod rounds;
mod sleep;
mod snapshot;
mod status;
mod stored_log;
mod transfer;
mod zones;

use std::collections::{BTreeMap, VecDeque};

use quorate_core::{FetchId, Instant, NodeId, Outputs, Protocol, SplitMix64, WriteId};

use crate::{Index, LogId, Term};
use disk::Disk;
use doubt::Doubt;
use election::Timeouts;
use log::Log;
use members::Memberships;
use needed::Needed;
use prepare::Prepare;
use progress::Progress;
use read::Reads;
use rounds::{Freshness, Rounds};
use snapshot::Snapshots;
use transfer::Transfer;

pub use crate::membership::{Change, ChangeError, Members};
pub use config::{Config, ConfigError};
pub use memory_store::MemoryStore;
pub use message::{Appended, Body, Message, ReadRequest, VoteKind};
pub use open::OpenError;
pub use output::{Delivery, Event, Output};
pub use propose::ProposeError;
pub use read::{ReadError, ReadId, ReadPolicy};
pub use record::{Answer, HardState, Query, Record, SnapshotMeta};
pub use restore::{Recovered, RestoreError};
pub use snapshot::SnapshotError;
pub use status::{PeerState, PeerStatus, Role, Stats, Status};
pub use stored_log::StoredLog;
pub use transfer::{TransferError, TransferId};

/// One node of a Raft cluster.
///
/// ```text
///    election timeout       pre-vote won         own vote durable, vote won
///   +----------+       +---------------+       +-----------+       +--------+
///   | Follower | ----> | pre-candidate | ----> | Candidate | ----> | Leader |
///   +----------+       +---------------+       +-----------+       +--------+
///        ^ a later term, or a leader of this one   |                    |
///        +-----------------------------------------+-- no quorum answers
///
///  client          leader                  follower              storage of each
///    | propose       |                        |
///    | ------------> | persist entries -------------------------> |
///    |               | Append                 |                   |
///    |               | ---------------------> | persist entries   |
///    |               |           AppendReply  |  (then durable)   |
///    |               | <--------------------- | <---------------- |
///    |   Committed   | a quorum is durable    |                   |
///    | <------------ |                        |
/// ```
///
/// A message is sent only after its term is durable. Votes and acknowledgements also wait
/// until all earlier writes are durable; appends and heartbeats do not (thesis, section 10.2.1).
/// Proposals that arrive before the driver takes the next output share one record, and one append
/// for each follower.
///
/// `RaftNode` runs a node with its application on your transport and storage. For more control,
/// pass it to `quorate_transport::drive`, or to `quorate_sim::World` for virtual time.
/// The [module](crate::raft) explains how the protocol works.
///
/// | command | result |
/// |---|---|
/// | [`propose`](Self::propose) | [`Delivery::Committed`] on every node |
/// | [`read`](Self::read) | [`Delivery::Read`], once the local state is recent enough |
/// | [`begin_snapshot`](Self::begin_snapshot) | a shorter log, once the snapshot is written |
/// | [`change_membership`](Self::change_membership) | [`Event::MembershipCommitted`] |
/// | [`transfer_leadership`](Self::transfer_leadership) | [`Delivery::Transferred`] |
///
/// # Invariants
///
/// - `hard_state.term` never decreases, and a node votes at most once in a term.
/// - `commit_index`, `last_queued` and `last_delivered` never decrease, and
///   `last_delivered <= last_queued`. Only committed entries are queued for the application.
/// - `commit_index <= log.last_index()`, and no entry up to `commit_index` is ever truncated.
/// - `unsaved_from` is 0, except in a leader. The term and the vote of a leader are durable.
/// - `log.start() <= snapshots.newest.last`: a snapshot covers every entry that the log has
///   dropped.
/// - A term or a vote is sent only after it is durable on the sender.
/// - Each read and each leadership transfer has exactly one outcome. So does each proposal that is
///   tracked by [`Proposals`](crate::Proposals).
/// - Replaying the records of a node in order restores its durable state.
///
/// # Examples
///
/// A cluster of one node, which commits an entry as soon as its own disk has it:
///
/// ```
/// use quorate_consensus::raft::{Config, Delivery, Raft, Role};
/// use quorate_consensus::{Instant, Membership, NodeId, Protocol as _};
/// use quorate_core::Output;
///
/// let members = Membership::of([NodeId(1)]);
/// let mut raft = Raft::new(Config::new(NodeId(1)), members, 42, Instant::default())?;
///
/// // After its election timeout, the node votes for itself. It leads once the vote is durable.
/// let now = raft.poll_timeout().expect("a follower waits for its leader");
/// raft.handle_timeout(now);
/// while let Some(output) = raft.poll_output() {
///     if let Output::Persist { write, .. } = output {
///         raft.handle_persisted(now, write);
///     }
/// }
/// assert_eq!(raft.status().role, Role::Leader);
///
/// // A proposal is delivered once it is durable.
/// let id = raft.propose(now, "x=1".into())?;
/// let Some(Output::Persist { write, .. }) = raft.poll_output() else { unreachable!() };
/// assert_eq!(raft.poll_output(), None);
/// raft.handle_persisted(now, write);
/// let Some(Output::Deliver(Delivery::Committed(entries))) = raft.poll_output() else {
///     unreachable!()
/// };
/// assert_eq!(entries.last().map(|entry| entry.id()), Some(id));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "replicated log")]
#[doc(alias = "leader and followers")]
#[derive(Clone, Debug, PartialEq)]
pub struct Raft {
    config: Config,
    random: SplitMix64,
    /// The latest time that was passed to a method.
    now: Instant,
    started_at: Instant,
    /// The state that must survive a restart, above all the term and the vote.
    hard_state: HardState,
    /// The last write of a hard state. Messages may contain its term once this write is durable.
    hard_state_write: WriteId,
    state: State,
    /// The leader of this term, if it is known.
    leader: Option<NodeId>,
    /// The node that last sent a message as a leader, in any term, and the time of that message.
    last_contact: Option<(NodeId, Instant)>,
    /// The last index received from the leader of this term, durable or not.
    received: Index,
    /// If this node lost entries: the index that its log must reach before it votes again.
    rebuild_to: Option<Index>,
    /// Set while this node is unsure whether its disk has lost its last records.
    doubt: Option<Doubt>,
    /// Whether the node itself looks for signs of an emptied or rolled back storage. Otherwise,
    /// that is the job of its owner.
    detects_amnesia: bool,
    /// The lowest term in which this node campaigns.
    first_term: Term,
    /// When this node campaigns, unless a leader contacts it first.
    election_at: Instant,
    election_timeouts: Timeouts,
    memberships: Memberships,
    log: Log,
    /// The first entry that was not handed to storage yet; 0 if there is none.
    unsaved_from: Index,
    /// The writes that storage has not finished, oldest first.
    unpersisted: VecDeque<Unpersisted>,
    unpersisted_bytes: usize,
    commit_index: Index,
    /// The greatest commit index that this node has heard of. It may be beyond the end of its own
    /// log.
    known_committed: Index,
    /// The last entry that was queued for the application. It may still be in `outputs`.
    last_queued: Index,
    /// The last entry that the driver took from `outputs` and handed to the application.
    last_delivered: Index,
    snapshots: Snapshots,
    /// Tracks the oldest stored record that a restart still needs.
    needed: Needed,
    reads: Reads,
    /// Bounds the age of the local state, for stale reads.
    freshness: Freshness,
    /// The leadership transfer in progress.
    transfer: Option<Transfer>,
    last_transfer: TransferId,
    /// The pending reads from storage, and whom each one is for.
    fetches: BTreeMap<FetchId, Requester>,
    /// Whether the application has paused deliveries with `hold_deliveries`.
    are_deliveries_held: bool,
    /// Whether one of `fetches` is for the application.
    is_fetching_deliveries: bool,
    /// When to fetch entries for the application again, after storage did not return them.
    fetch_again_at: Option<Instant>,
    /// Tracks whether storage is full or has stopped answering.
    disk: Disk,
    /// Whether entries or reads are waiting for the next [`flush`](Self::flush).
    is_flush_due: bool,
    stats: Stats,
    outputs: Outputs<Output>,
}

/// The role of a node, with the data that only this role needs.
#[derive(Clone, Debug, PartialEq)]
enum State {
    Follower,
    Campaign(Box<Campaign>),
    Lead(Box<Lead>),
}

/// The state of a candidate or pre-candidate.
#[derive(Clone, Debug, PartialEq)]
struct Campaign {
    /// The kind of vote that it requests.
    kind: VoteKind,
    votes: BTreeMap<NodeId, bool>,
    /// The write of its own vote, which counts once it is durable.
    own_vote: Option<WriteId>,
    /// Whether a quorum answered the previous pre-vote without granting it, and no leader has
    /// appeared since. A second refusal starts a Multi-Paxos election.
    was_refused: bool,
    /// Set in a Multi-Paxos election, which collects promises instead of votes.
    prepare: Option<Prepare>,
}

/// The state of a leader.
#[derive(Clone, Debug, PartialEq)]
struct Lead {
    /// The index of its blank entry, which is the first entry of its term.
    first_index: Index,
    /// The replication progress of each follower. The values are boxed because a `BTreeMap`
    /// allocates room for eleven of them at once.
    peers: BTreeMap<NodeId, Box<Progress>>,
    /// Whether the last flush left entries unsent. Only then does an acknowledgement need a flush.
    has_backlog: bool,
    /// The numbered heartbeat rounds, by which a quorum confirms that this node still leads.
    rounds: Rounds,
    /// The read requests of followers that the next round will answer.
    read_requests: BTreeMap<NodeId, ReadRequest>,
    /// The first heartbeat round that can establish a leader lease.
    lease_round: u64,
    /// Whether this leader has asked another node to take over. It then has no lease for the rest
    /// of its term.
    is_lease_void: bool,
    /// When the next heartbeat is due.
    heartbeat_at: Instant,
    /// When this leader was elected, or last woken from the sleep of an idle group. Silence before
    /// this time does not count as a loss of the quorum.
    woken_at: Instant,
    /// The size of the entries of this term that were not delivered yet.
    uncommitted_bytes: usize,
    /// The index of a blank entry that was appended after this node's disk had failed. Once a
    /// quorum of other nodes has written it, the cluster can do without this node.
    disk_test: Option<Index>,
    /// When a candidate of another zone has last reached this leader.
    other_zone_campaigned_at: Option<Instant>,
}

/// A write that storage has not finished.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Unpersisted {
    write: WriteId,
    /// The last index of the log that this write makes durable.
    last: Index,
    bytes: usize,
}

/// Whom a read from storage is for. If a snapshot chunk is read, `snapshot` holds the last entry of
/// the snapshot and the offset of the chunk. If entries are read, it is `None`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Requester {
    /// A follower of this node, which led in `term`.
    Peer { node: NodeId, term: Term, snapshot: Option<(LogId, u64)> },
    /// The candidate that this node voted for in `term`. It pulls the entries after `previous`.
    Candidate { node: NodeId, term: Term, previous: LogId },
    /// The application.
    Application { snapshot: Option<(LogId, u64)> },
}

impl Raft {
    /// Handles the report of a transport that `peer` is unreachable. Calling this is optional. A
    /// leader stops waiting for the replies of `peer`, and sends it no more entries until the next
    /// heartbeat.
    pub fn handle_unreachable(&mut self, now: Instant, peer: NodeId) {
        self.observe(now);

        // A snapshot transfer (`sending`) is not paused, because it detects its own losses.
        if let Some(peer) = self.lead_mut().and_then(|lead| lead.peers.get_mut(&peer))
            && peer.sending().is_none()
        {
            peer.pause();
        }
    }

    /// Updates the time. An earlier time than before has no effect.
    fn observe(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    fn lead(&self) -> Option<&Lead> {
        match &self.state {
            State::Lead(lead) => Some(lead),
            State::Follower | State::Campaign(_) => None,
        }
    }

    fn lead_mut(&mut self) -> Option<&mut Lead> {
        match &mut self.state {
            State::Lead(lead) => Some(lead),
            State::Follower | State::Campaign(_) => None,
        }
    }

    /// Sends `body` as soon as this node's term is durable. Other pending writes do not delay it.
    fn send(&mut self, to: NodeId, body: Body) {
        let message = Message { term: self.hard_state.term, body };
        if self.outputs.is_durable(self.hard_state_write) {
            self.outputs.send(to, message);
        } else {
            self.outputs.send_when_durable(to, message);
        }
    }

    /// Sends `body` once all pending writes are durable.
    fn send_when_durable(&mut self, to: NodeId, body: Body) {
        let message = Message { term: self.hard_state.term, body };
        self.outputs.send_when_durable(to, message);
    }

    /// Dispatches a message of the current term.
    fn handle_body(&mut self, from: NodeId, body: Body) {
        match body {
            Body::VoteRequest { last, kind } => self.handle_vote_request(from, last, kind),
            Body::Vote { is_pre_vote, granted } => self.handle_vote(from, is_pre_vote, granted),
            Body::Heartbeat { .. } => self.handle_heartbeat(from, &body),
            Body::HeartbeatReply { round, received } => {
                self.handle_heartbeat_reply(from, round, received);
            }
            Body::Append { round, previous, commit_index, entries } => {
                self.handle_append(from, round, previous, commit_index, entries);
            }
            Body::AppendReply { round, result } => self.handle_append_reply(from, round, result),
            Body::Install { meta, offset, data, is_last } => {
                self.handle_install(from, meta, (offset, data, is_last));
            }
            Body::InstallReply { last, next_offset } => {
                self.handle_install_reply(from, last, next_offset);
            }
            Body::ReadRequest(request) => self.handle_read_request(from, request),
            Body::ReadReply { request, index } => self.handle_read_reply(request, index),
            // Sent to a leader, `TimeoutNow` is an offer to take over. Sent by a leader, it tells
            // the receiver to campaign at once.
            Body::TimeoutNow if self.lead().is_some() => self.handle_offer_to_lead(from),
            Body::TimeoutNow => self.handle_timeout_now(from),
            // The rebuild of a follower that has lost entries.
            Body::LogLost { from: lost } => self.handle_log_lost(from, lost),
            Body::Refill { to } => self.handle_refill(from, to),
            // Multi-Paxos elections.
            Body::Prepare => self.handle_prepare(from),
            Body::Promise { last } => self.handle_promise(from, last),
            Body::Pull { after } => self.handle_pull(from, after),
            Body::Pulled { previous, entries } => self.handle_pulled(from, previous, entries),
        }
    }

    /// Does the work that was batched since the last flush: persists new entries, requests the
    /// confirmation of waiting reads, and sends appends.
    #[inline(never)]
    fn flush(&mut self) {
        self.is_flush_due = false;
        self.persist_new_entries();
        self.ask_for_reads();
        self.send_appends();
    }

    /// Returns whether the message is from a node outside the cluster, so that its later term is
    /// ignored. Requests of candidates and leaders are never ignored here, because this node may
    /// not know yet that they are members.
    fn is_outsider(&self, from: NodeId, body: &Body) -> bool {
        let is_from_candidate_or_leader = matches!(
            body,
            Body::VoteRequest { .. }
                | Body::Prepare
                | Body::Heartbeat { .. }
                | Body::Append { .. }
                | Body::Install { .. }
        );
        !is_from_candidate_or_leader && !self.memberships.current().contains(from)
    }
}

impl Protocol for Raft {
    type Message = Message;
    type Record = Record;
    type Query = Query;
    type Answer = Answer;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        let is_later_term = message.term > self.hard_state.term;

        if from == self.config.id || (is_later_term && self.is_outsider(from, &message.body)) {
            // A removed node must not disrupt the cluster with its higher term.
            self.stats.ignored_strangers += 1;
            return;
        }
        if self.doubt == Some(Doubt::Asking) {
            // This node may have forgotten its term and vote, so it cannot answer safely yet.
            self.stats.ignored_stale += 1;
            return;
        }
        if self.outputs.len() >= self.config.max_outputs {
            // Backpressure: Raft tolerates lost messages, so drop this one.
            self.stats.dropped_over_limit += 1;
            return;
        }
        if message.term < self.hard_state.term {
            self.reply_to_stale(from, &message.body);
            return;
        }
        if self.check_for_fork(from, &message) {
            self.stats.ignored_nonsense += 1;
            return;
        }

        let Message { term, body } = message;
        self.check_for_amnesia(&body, is_later_term);
        if self.ignores_for_amnesia(&body) {
            self.stats.ignored_stale += 1;
            return;
        }

        // Check this before adopting the term, or an ignored candidate could depose the leader.
        if self.ignores_campaign(from, &body) {
            self.stats.ignored_candidates += 1;
            if matches!(body, Body::VoteRequest { .. }) {
                self.note_cut_off_candidate(from);
            }
            return;
        }

        if is_later_term {
            self.enter_term(term, None);
            self.follow(None);
        }
        self.handle_body(from, body);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.outputs.handle_persisted(write);
        self.disk.handle_persisted(self.now, write);
        self.needed.handle_persisted(write);

        // Writes become durable in order, so all earlier ones are durable too.
        while let Some(&Unpersisted { write: oldest, last, bytes }) = self.unpersisted.front()
            && oldest <= write
        {
            self.unpersisted.pop_front();
            self.unpersisted_bytes -= bytes;
            self.log.handle_durable(last);
        }

        // The write may complete an election, a commit, or the recovery from lost records.
        self.count_own_vote(write);
        self.commit();
        self.check_floor();
        self.finish_rebuild();
        self.log.evict(self.config.cached_bytes);
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Answer) {
        self.observe(now);
        let requester = self.fetches.remove(&fetch);
        self.disk.handle_fetched(self.now, !self.fetches.is_empty());
        let Some(requester) = requester else {
            panic!("fetch {fetch} was never requested, or was answered already")
        };

        match requester {
            Requester::Application { snapshot } => self.handle_fetched_deliveries(snapshot, answer),
            // Stale: the election is over.
            Requester::Candidate { term, .. } if term != self.hard_state.term => {}
            Requester::Candidate { node, previous, .. } => {
                self.handle_fetched_pull(node, previous, answer);
            }
            // Stale: this node requested the data as the leader of an earlier term.
            Requester::Peer { term, .. } if term != self.hard_state.term => {}
            Requester::Peer { node, snapshot: Some(requested), .. } => {
                self.handle_fetched_chunk(node, requested, answer);
            }
            Requester::Peer { node, snapshot: None, .. } => {
                self.handle_fetched_for_peer(node, answer);
            }
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        if self.fetch_again_at.is_some_and(|at| at <= self.now) {
            // The next `poll_output` retries the fetch.
            self.fetch_again_at = None;
        }
        self.expire_reads();
        self.settle_transfer();

        match &self.state {
            State::Lead(_) => self.handle_lead_timeout(),
            State::Follower | State::Campaign(_) if self.election_at <= self.now => {
                self.start_campaign();
            }
            // Only a Multi-Paxos candidate has requests to retransmit.
            State::Follower | State::Campaign(_) => self.repeat_requests(),
        }
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        // This calls the inherent method, which has the same name.
        Self::handle_storage_full(self, now, is_full);
    }

    fn first_needed(&self) -> WriteId {
        self.needed.first()
    }

    fn poll_output(&mut self) -> Option<Output> {
        // Wait until no other output is ready, so that batches are as large as possible.
        if self.is_flush_due && !self.outputs.is_ready() {
            self.flush();
        }
        if self.has_undelivered() && !self.outputs.is_ready() {
            self.deliver_next();
        }

        let output = self.outputs.peek()?;
        self.disk.handle_output(self.now, output);
        if let Output::Deliver(delivery) = output {
            self.last_delivered = commit::last_in(delivery).unwrap_or(self.last_delivered);
        }
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let role_deadline = match &self.state {
            State::Lead(lead) => {
                let lost_at = self.quorum_lost_at(lead);
                Some(lost_at.map_or(lead.heartbeat_at, |at| at.min(lead.heartbeat_at)))
            }
            State::Follower | State::Campaign(_) => {
                let at = self.repeat_at().map_or(self.election_at, |at| at.min(self.election_at));
                // A node that cannot lead, such as a learner, needs no election timer.
                self.may_lead().then_some(at)
            }
        };

        let transfer = self.transfer.map(|transfer| transfer.ends_at);
        [role_deadline, transfer, self.fetch_again_at, self.reads.expire_at()]
            .into_iter()
            .flatten()
            .min()
    }
}

/// Returns the part of an error message that names the leader.
pub(crate) fn leader_hint(leader: Option<NodeId>) -> String {
    leader.map_or_else(String::new, |leader| format!(", {leader} is"))
}
