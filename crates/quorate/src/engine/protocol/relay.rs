//! The protocol core of a node. `Relay` wraps Raft, and adds what a complete service needs:
//! forwarding and retrying requests, bootstrap, membership changes, snapshots and safe upgrades.
//!
//! `Relay` performs no I/O. A driver feeds it messages, timeouts and completed writes, and carries
//! out its outputs. Committed entries are *delivered* to the user's state machine, called the
//! *state*, which runs on another thread and reports back. Independently of Raft, nodes send each
//! other *probes* to learn about their peers even when there is no leader.
//!
//! Source: see `Node`, whose documentation also shows the path of a request.
//!
//! This file routes events to Raft and to these submodules:
//!
//! | module | task |
//! |---|---|
//! | `start`, `stored` | recover from the log, and store the identity of the cluster |
//! | `probes`, `contacts` | track the peers, and why some are refused |
//! | `bootstrap`, `doubt` | start without a log, or with a corrupt last record |
//! | `directories`, `forks` | protect against replaced and rolled back directories |
//! | `rivals` | decide which node stops when two clusters claim the same members |
//! | `open`, `content`, `lane`, `reads` | queue and retry writes and reads, with flow control |
//! | `admission` | keep writes out of the log while the state is slow |
//! | `vetting` | check a request before it is proposed, such as for compatibility |
//! | `announcements` | tell followers about commits |
//! | `members`, `transfer` | change the membership, and transfer the leadership |
//! | `working` | measure the time during which the cluster can commit |
//! | `clock` | advance the replicated clock |
//! | `saving`, `unwritten` | write snapshots |
//! | `copies` | commit a state on disk, and run its snapshot transfers |
//! | `checks`, `skips` | compare states, and skip a command that panics |

mod admission;
mod announcements;
mod bootstrap;
mod checks;
mod clock;
mod contacts;
mod content;
mod copies;
mod directories;
mod doubt;
mod forks;
mod lane;
mod members;
mod message;
mod open;
mod output;
mod probes;
mod reads;
mod rivals;
mod saving;
mod skips;
mod start;
mod stored;
mod transfer;
mod unwritten;
mod vetting;
mod working;

use std::collections::{BTreeSet, VecDeque};

use announcements::Announcements;
use bootstrap::Bootstrap;
use checks::Checks;
use clock::Clock;
use contacts::Contacts;
use copies::Copies;
use directories::Directories;
use doubt::Doubt;
use members::Members;
use message::Body;
use open::OpenRequests;
use probes::Probes;
use quorate_consensus::raft::{self, Answer, Query, Raft, Record, Role};
use quorate_consensus::{Entry as RaftEntry, Index, LogId, Payload, Term};
use quorate_core::{
    FetchId, Instant, NodeId, Output, OutputOf, Protocol, SplitMix64, Wire as _, WriteId,
};
use reads::Reads;
use saving::Saving;
use skips::Skips;
use stored::Stored;
use transfer::Transfer;
use working::Working;

use crate::engine::config::NodeConfig;
use crate::engine::protocol::entry::Entry;
use crate::engine::protocol::identity::Identity;

pub(crate) use admission::Effort;
pub(crate) use contacts::Contact;
pub(crate) use content::Content;
pub(crate) use copies::{COPY_WARNING, StoreFacts, StoreReport};
pub use copies::{CopyMessage, Fetch, Piece, PieceRequest, StoreOrder};
pub(crate) use members::ChangeRequest;
pub use message::Message;
pub use message::TrialResult;
pub use output::{Delivery, Event};
pub(crate) use probes::PROBES_IN_TIMEOUT;
pub(crate) use rivals::Rival;
pub use saving::has_entries;
pub use start::{Limits, Notes};
pub(crate) use start::{NO_LOG, Setup, restore};
pub use unwritten::Unwritten;
pub(crate) use working::STALL_WARNING;

/// The protocol core of a node.
///
/// # Invariants
///
/// - A node without a log does not vote until a leader has brought it up to date.
/// - A voter with a new directory takes part only after the other voters have stored the number of
///   that directory. They then ignore its earlier directories.
/// - A node stops rather than replace an entry that it knows to be committed.
/// - A node reports a cluster identity only once it is durable, and only a recovery changes it.
#[derive(Clone, Debug)]
pub struct Relay {
    config: NodeConfig,
    limits: Limits,
    /// Identifies the binary that this node runs: see `Tuning::program`.
    program: u64,
    /// A random id for this start of the node. Its requests are deduplicated under this id.
    generation: u128,
    random: SplitMix64,
    now: Instant,
    started_at: Instant,
    /// An inactive placeholder while `bootstrap` is set.
    raft: Raft,
    /// Set while this node has no log, and has yet to create or join a cluster.
    bootstrap: Option<Bootstrap>,
    /// `None` until this node knows its cluster. Afterwards, it never changes.
    identity: Option<Identity>,
    /// Tracks the writes to the log.
    stored: Stored,
    /// Set if the log has lost a corrupt last record, which this node may have acknowledged.
    doubt: Option<Doubt>,
    directories: Directories,
    probes: Probes,
    contacts: Contacts,
    members: Members,
    /// This node's writes that have not been committed yet.
    open: OpenRequests,
    announcements: Announcements,
    reads: Reads,
    /// When to take the next snapshot, and the progress of the current one.
    saving: Saving,
    /// Commits and snapshot transfers of a state on disk. `None` for a state in memory.
    copies: Option<Copies>,
    checks: Checks,
    clock: Clock,
    skips: Skips,
    working: Working,
    /// The leadership transfers that callers are waiting for.
    transfers: Vec<Transfer>,
    leader: Option<NodeId>,
    /// When this node last knew a leader.
    leader_seen_at: Instant,
    /// The last term whose leader this node has known.
    last_leader_term: Term,
    /// The last entry that was passed to the state.
    delivered: Index,
    /// The newest entry known to have been committed in its own term. It is remembered across
    /// restarts. A leader that lacks this entry has lost data: see `forks`.
    known_commit: LogId,
    /// The last entry that the state has reported as applied.
    applied: Index,
    /// Whether the state was asked for its progress, and has not answered yet.
    is_progress_requested: bool,
    /// Whether this node was restored from the backup of a `Host`, and has yet to confirm that the
    /// other hosts have no newer data.
    is_restore_unconfirmed: bool,
    /// Backpressure: whether the queue to the state is full.
    is_state_busy: bool,
    is_disk_full: bool,
    stopping: Stopping,
    /// When the next tick is due.
    tick_at: Instant,
    outputs: VecDeque<OutputOf<Self>>,
    leader_changes: u64,
    /// The number of messages from other clusters, plus invalid snapshot transfer messages.
    foreign_messages: u64,
}

/// The progress of a graceful shutdown.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stopping {
    No,
    /// The node is finishing its open requests, and stops at this time at the latest.
    Until(Instant),
    /// The node refuses new requests, and has reported its end or will do so.
    Ended,
}

impl Relay {
    /// Begins a graceful shutdown: hands over the leadership, and lets open requests finish.
    /// [`Event::Stopped`] follows within an election timeout.
    pub(crate) fn stop(&mut self, now: Instant) {
        self.observe(now);
        if self.is_stopping() {
            return;
        }

        self.stopping = Stopping::Until(self.now + self.config.election_timeout.start);
        // Announce the last commit now: if this is the only voter, no successor will.
        self.stop_deferring_commits();
        self.hand_over();
        self.check_stop();
    }

    /// Stops the delivery of entries until [`resume`](Self::resume) is called.
    pub(crate) fn hold(&mut self) {
        self.is_state_busy = true;
        self.control_deliveries();
    }

    pub(crate) fn resume(&mut self, now: Instant) {
        self.observe(now);
        self.is_state_busy = false;
        self.control_deliveries();
    }

    /// Handles the answer of the state to [`Delivery::ProgressDue`].
    pub(crate) fn handle_progress(&mut self, applied: Index) {
        self.open.admission.note_applied(applied);
        self.applied = applied;
        self.is_progress_requested = false;
    }

    /// Returns a random seed that is specific to this start of this node.
    pub(crate) fn seed(&self) -> u64 {
        crate::codec::hash_bytes(&self.generation.to_le_bytes())
    }

    /// Returns Raft, or `None` during the bootstrap of an empty node.
    #[must_use]
    pub fn raft(&self) -> Option<&Raft> {
        self.bootstrap.is_none().then_some(&self.raft)
    }

    fn raft_mut(&mut self) -> Option<&mut Raft> {
        self.bootstrap.is_none().then_some(&mut self.raft)
    }

    /// Advances the time of this core, which never runs backward.
    fn observe(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    fn is_stopping(&self) -> bool {
        self.stopping != Stopping::No
    }

    fn is_leader(&self) -> bool {
        self.raft.status().role == Role::Leader
    }

    /// Returns the members of the cluster, except this node.
    fn other_members(&self) -> impl Iterator<Item = NodeId> {
        self.raft.membership().nodes().filter(|node| *node != self.config.node)
    }

    /// Returns whether a majority of the voters has a property. During a membership change (joint
    /// consensus), both the old and the new voters need a majority.
    fn is_majority(&self, has_property: impl Fn(NodeId) -> bool) -> bool {
        let membership = self.raft.membership();
        let holds_for = |voters: &BTreeSet<NodeId>| {
            2 * voters.iter().filter(|node| has_property(**node)).count() > voters.len()
        };
        holds_for(&membership.voters) && (!membership.is_joint() || holds_for(&membership.outgoing))
    }

    /// Returns the id of the cluster, which every message carries, or 0 if it is unknown.
    fn cluster(&self) -> u64 {
        self.identity.as_ref().map_or(0, |identity| identity.id)
    }

    fn send(&mut self, to: NodeId, body: Body) {
        let message = Message { cluster: self.cluster(), body };
        self.outputs.push_back(Output::Send { to, message });
    }

    fn deliver(&mut self, delivery: Delivery) {
        self.outputs.push_back(Output::Deliver(delivery));
    }

    fn notify(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    /// Transfers the leadership to any other voter, if this node is the leader.
    fn hand_over(&mut self) {
        let now = self.now;
        if let Some(raft) = self.raft_mut() {
            // An error means that this node is a follower or the only voter, so nothing is needed.
            _ = raft.transfer_leadership(now, None);
        }
    }

    /// Pauses or resumes the delivery of committed entries. Delivery pauses while the state is
    /// busy, while a skip awaits a majority, or while the store on disk is not ready for entries.
    fn control_deliveries(&mut self) {
        let is_held = self.is_state_busy || self.skips.is_holding() || self.is_store_waiting();
        let now = self.now;
        match self.raft_mut() {
            Some(raft) if is_held => raft.hold_deliveries(),
            Some(raft) => raft.resume_deliveries(now),
            None => {}
        }
    }

    /// Runs the retries and timeouts of all modules, once per heartbeat interval.
    fn tick(&mut self) {
        self.tick_at = self.now + self.config.heartbeat_interval;
        self.check_requests();
        self.check_reads();
        self.check_members();
        self.check_transfers();
        self.check_stop();
        self.check_working();
        self.check_clock();
        self.check_probes();
        self.review_peers();
        self.check_snapshot();
        self.check_copies();

        // Ask the state how far it has come, with at most one request outstanding. A state on disk
        // is asked even when idle, because its store needs periodic maintenance.
        let has_work = self.applied < self.delivered || self.copies.is_some();
        if has_work && !self.is_progress_requested {
            self.is_progress_requested = true;
            self.maintain_store();
            self.deliver(Delivery::ProgressDue);
        }
    }

    /// Reevaluates every decision that depends on the replies to probes.
    fn review_peers(&mut self) {
        self.check_bootstrap();
        self.check_first_election();
        self.check_doubt();
        self.check_removal();
        self.vet_all();
        self.check_states();
        self.check_skip();
    }

    /// Completes a graceful shutdown once no work is left or its deadline has passed.
    fn check_stop(&mut self) {
        let Stopping::Until(stops_at) = self.stopping else { return };
        let must_hand_over = self.is_leader() && self.raft.membership().voters.len() > 1;
        let is_busy = must_hand_over || !self.open.is_empty() || self.reads.have_callers();
        if self.now < stops_at && is_busy {
            return;
        }

        self.end_requests();
        self.stopping = Stopping::Ended;
        self.notify(Event::Stopped);
    }

    /// Passes a message from a member of this cluster to Raft, unless that would be unsafe.
    fn handle_raft_message(&mut self, now: Instant, from: NodeId, message: raft::Message) {
        if self.leader == Some(from) {
            self.leader_seen_at = self.now;
        }

        // A leader that lacks a committed entry would overwrite it, so this node stops instead.
        let has_forked = self.check_fork(from, &message);
        if has_forked {
            return;
        }

        // A snapshot needs the remaining disk space. The leader will retransmit the entries.
        if has_entries(&message) && self.must_hold_entries() {
            return;
        }

        // With a state on disk, Raft may install a snapshot only after its data has been fetched.
        if self.admits(from, &message) {
            self.raft.handle_message(now, from, message);
        }
    }

    /// Turns an output of Raft into outputs of this core.
    fn handle_raft_output(&mut self, output: raft::Output) {
        match output {
            Output::Send { to, message } => {
                self.send(to, Body::Raft { directory: self.own_directory(), message });
            }
            // Raft's write id is replaced, because this core also writes records of its own.
            Output::Persist { record, .. } => self.persist(record),
            Output::Fetch { fetch, query } => {
                self.outputs.push_back(Output::Fetch { fetch, query });
            }
            // Hold back everything from an entry that an operator wants to skip.
            Output::Deliver(delivery) => {
                if let Some(delivery) = self.hold_before_skip(delivery) {
                    self.handle_raft_delivery(delivery);
                }
            }
            Output::Event(event) => {
                self.notify(Event::Raft(event));
                self.handle_event(event);
            }
        }
    }

    /// Passes a delivery of Raft to the state, or to the module that waits for it.
    fn handle_raft_delivery(&mut self, delivery: raft::Delivery) {
        match delivery {
            raft::Delivery::Committed(entries) => {
                self.note_committed(&entries);
                self.deliver(Delivery::Committed(entries));
                self.check_snapshot();
            }
            // One chunk of a snapshot. The final chunk brings the state up to `meta.last`.
            raft::Delivery::Snapshot { meta, offset, data, last: is_last } => {
                if is_last {
                    self.delivered = meta.last.index;
                    self.saving.note_snapshot(offset + data.len() as u64);
                }
                self.deliver(Delivery::Snapshot { last: meta.last, offset, data, is_last });
            }
            raft::Delivery::Read { read, outcome } => self.handle_read(read, outcome.map(drop)),
            // A shutdown may have been waiting for this leadership transfer.
            raft::Delivery::Transferred { .. } => self.check_stop(),
        }
    }

    /// Updates the bookkeeping for committed entries just before they are delivered. In particular,
    /// this node's own requests among them need no more retries.
    fn note_committed(&mut self, entries: &[RaftEntry]) {
        let mut last_check = None;
        for entry in entries {
            self.delivered = entry.index;
            let Payload::Data(data) = &entry.payload else { continue };
            match Entry::decode(&mut data.clone()) {
                // All nodes compare their states at such an entry. A later one supersedes it.
                Ok(Entry::Cluster(_)) => last_check = Some(entry.index),
                Ok(Entry::Clock(stamp)) => self.clock.note_stamp(stamp),
                Ok(decoded) => {
                    if Entry::reads_clock(data) {
                        self.clock.note_reader(entry.index);
                    }
                    if let Some(key) = decoded.key() {
                        self.settle(key.request, entry.index);
                    }
                }
                // An unreadable entry is still delivered. The state stops the node there.
                Err(_) => {}
            }
        }

        if let Some(last) = entries.last() {
            self.note_commit(last);
        }
        if let Some(index) = last_check {
            self.begin_check(index);
        }
        self.saving.note_entries(entries);
    }

    /// Reacts to a change of the leader or of the membership in Raft.
    fn handle_event(&mut self, event: raft::Event) {
        match event {
            raft::Event::LeaderChanged { leader, term } => {
                self.stop_deferring_commits();
                self.leader = leader;
                self.leader_seen_at = self.now;

                // The leader of a new term may lack our open requests, so send them again. This is
                // not needed if a follower has merely lost and regained contact with its leader.
                if leader.is_some() && term > self.last_leader_term {
                    self.last_leader_term = term;
                    self.leader_changes += 1;
                    self.open.retry_all();
                }

                // Reads that have failed for lack of a leader need not wait for the next tick.
                if leader.is_some() {
                    self.check_reads();
                    self.check_transfers();
                }

                // Membership changes follow the desired members in the state. A new leader first
                // uses a read to wait until its state has caught up.
                if leader == Some(self.config.node) {
                    self.members.barrier_read = Some(self.begin_barrier_read());
                }
            }
            raft::Event::MembershipChanged { index } => self.members.changed_at = index,
            raft::Event::MembershipCommitted { .. } => self.check_members(),
            _ => {}
        }
    }
}

impl Protocol for Relay {
    type Message = Message;
    type Record = Record;
    type Query = Query;
    type Answer = Answer;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        let Message { cluster, body } = message;

        // The id 0 means that the sender is empty. Any other id proves that a cluster exists, so an
        // empty node must not bootstrap a second one.
        if cluster != 0 {
            self.note_caller(from, cluster);
        }

        let is_foreign = cluster != 0 && self.identity.is_some() && cluster != self.cluster();
        match body {
            // Probes are accepted from any cluster, so that the status can report a mismatch.
            Body::Probe { number } => self.handle_probe(from, number),
            Body::ProbeReply(reply) => self.handle_probe_reply(from, *reply),
            // A `Trial` is a compatibility check: a peer that runs another version asks whether
            // this node can read a command. That changes nothing, so even an empty node answers.
            Body::Trial { .. } | Body::TrialReply { .. } if is_foreign => {
                self.foreign_messages += 1;
            }
            Body::Trial { request, command } => {
                self.deliver(Delivery::Trial { writer: from, request, command });
            }
            Body::TrialReply { request, result } => self.handle_trial_result(from, request, result),
            // The remaining messages must come from our cluster, which an empty node cannot verify.
            _ if self.identity.is_none() => {}
            // The message is from another cluster.
            _ if cluster != self.cluster() => self.foreign_messages += 1,
            // The sender runs on a directory that has since been replaced, so it may have forgotten
            // votes and entries.
            Body::Raft { directory, .. } if self.is_message_superseded(from, directory) => {}
            Body::Raft { message, .. } => self.handle_raft_message(now, from, message),
            // Part of the snapshot transfer of a state on disk.
            Body::Copy(message) => self.handle_copy_message(from, message),
            // Writes that a follower forwards. They are dropped while a snapshot needs the
            // remaining disk space, and the follower retries them.
            Body::Requests(_) if self.must_hold_entries() => {}
            Body::Requests(entries) => self.handle_requests(entries),
            // A caller at another node has asked for a leadership transfer.
            Body::Transfer { term, to } => self.handle_transfer(term, to),
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.note_durable(write);

        // Continue the tasks that may have been waiting for this write.
        self.begin_store();
        self.check_doubt();
        self.write_snapshot();
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Answer) {
        self.observe(now);
        self.raft.handle_fetched(now, fetch, answer);
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.observe(now);
        self.is_disk_full = is_full;
        if let Some(raft) = self.raft_mut() {
            raft.handle_storage_full(now, is_full);
        }
    }

    fn first_needed(&self) -> WriteId {
        self.stored.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        if let Some(raft) = self.raft_mut() {
            raft.handle_timeout(now);
        }
        self.check_announcement();
        if self.tick_at <= self.now {
            self.tick();
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            if let Some(node) = self.members.changed_addresses.pop_first() {
                let address = self.members.addresses.get(&node).cloned().unwrap_or_default();
                return Some(Output::Event(Event::Address { node, address }));
            }
            if let Some(output) = self.raft_mut().and_then(Protocol::poll_output) {
                self.handle_raft_output(output);
                continue;
            }

            // Raft has no more outputs. Proposing the queued requests may produce some.
            self.note_idle_log();
            let has_sent = self.send_requests();
            if !has_sent {
                // Probe replies go last, so that they wait for every write requested so far.
                self.send_probes_and_replies();
                return self.outputs.pop_front();
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let raft = self.raft().and_then(Protocol::poll_timeout);
        [raft, self.announcements.due_at, Some(self.tick_at)].into_iter().flatten().min()
    }
}
