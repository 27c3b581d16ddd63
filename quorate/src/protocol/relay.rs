//! The protocol of a node: Raft, plus retries of requests, bootstrap, and snapshots.
//!
//! Source: see `Node`, whose documentation also shows the path of a request.
//!
//! | module | task |
//! |---|---|
//! | `start`, `stored` | the start from records, and the identity in them |
//! | `probes`, `contacts` | what this node knows about its peers, and why it refuses some |
//! | `bootstrap`, `doubt` | the start without a log, and with a corrupt last record |
//! | `directories` | recognizing the former directory of a node that has run with another one |
//! | `rivals` | which node stops when two clusters claim the same members |
//! | `forks` | refusing a leader that lacks an entry which this node knows to be committed |
//! | `open`, `content`, `lane`, `vetting`, `reads` | requests, their windows and conditions |
//! | `announcements` | when followers learn that the last entry is committed |
//! | `members`, `transfer` | adding and removing nodes, and moving the leadership |
//! | `working` | the time in which the cluster can commit |
//! | `version`, `somes` | the first use of forms that older nodes cannot read |
//! | `saving`, `unwritten`, `copies` | snapshots, and the commits and copies of a state on disk |
//! | `checks`, `skips` | comparing states, and skipping a command that panics |

mod announcements;
mod bootstrap;
mod checks;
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
mod somes;
mod start;
mod stored;
mod transfer;
mod unwritten;
mod version;
mod vetting;
mod working;

use std::collections::{BTreeSet, VecDeque};

use quorate_consensus::raft::{self, Answer, Query, Raft, Record, Role};
use quorate_consensus::{Entry as RaftEntry, Index, LogId, Payload, Term};
use quorate_core::{
    FetchId, Instant, NodeId, Output, OutputOf, Protocol, SplitMix64, Wire as _, WriteId,
};

use crate::config::Config;
use crate::protocol::entry::Entry;
use crate::protocol::identity::Identity;
use announcements::Announcements;
use bootstrap::Bootstrap;
use checks::Checks;
use contacts::Contacts;
use copies::Copies;
use directories::Directories;
use doubt::Doubt;
use members::Members;
use message::Body;
use open::OpenRequests;
use probes::Probes;
use reads::Reads;
use saving::Saving;
use skips::Skips;
use stored::Stored;
use transfer::Transfer;
use working::Working;

pub(crate) use contacts::Contact;
pub(crate) use content::Content;
pub(crate) use copies::{COPY_WARNING, StoreFacts, StoreReport};
pub use copies::{CopyMessage, Fetch, Piece, PieceRequest, StoreOrder};
pub use forks::leader_lacks;
pub(crate) use members::ChangeRequest;
pub use message::Message;
pub use message::TrialResult;
pub use output::{Delivery, Event};
pub(crate) use probes::PROBES_IN_TIMEOUT;
pub(crate) use rivals::Rival;
pub use saving::has_entries;
pub(crate) use somes::Support;
pub use start::{Limits, Notes};
pub(crate) use start::{NO_LOG, Setup, restore};
pub use unwritten::Unwritten;
pub(crate) use working::STALL_WARNING;

/// The protocol of a node.
#[derive(Clone, Debug)]
pub struct Relay {
    config: Config,
    limits: Limits,
    /// The hash of the program that this node runs.
    program: u64,
    /// A random number for this start of the node. It is the sender of all its requests.
    generation: u128,
    random: SplitMix64,
    now: Instant,
    started_at: Instant,
    /// While `bootstrap` is set, `raft` is empty, and has no effect.
    raft: Raft,
    bootstrap: Option<Bootstrap>,
    /// `None` until this node knows its cluster. Afterwards, it never changes.
    identity: Option<Identity>,
    stored: Stored,
    doubt: Option<Doubt>,
    directories: Directories,
    probes: Probes,
    contacts: Contacts,
    members: Members,
    open: OpenRequests,
    announcements: Announcements,
    reads: Reads,
    saving: Saving,
    /// `None` for a state in memory.
    copies: Option<Copies>,
    checks: Checks,
    skips: Skips,
    working: Working,
    transfers: Vec<Transfer>,
    leader: Option<NodeId>,
    /// When this node last knew a leader.
    leader_seen_at: Instant,
    /// The last term whose leader this node has known.
    last_leader_term: Term,
    /// The last entry that was passed to the state.
    delivered: Index,
    /// The newest entry that was committed in its own term, as far as any run has learned.
    known_commit: LogId,
    /// The last entry that the state has reported as applied.
    applied: Index,
    /// Whether the state was asked for its progress, and has not answered yet.
    is_progress_requested: bool,
    /// Whether the host has restored this node, and most other hosts may still have newer data.
    is_restore_unconfirmed: bool,
    /// Whether the queue of the state is full.
    is_state_busy: bool,
    /// Whether all members read version 2 of the formats.
    is_upgraded: bool,
    /// The peers that have shown version 3 before this start.
    known_in_version_3: Vec<NodeId>,
    is_disk_full: bool,
    stopping: Stopping,
    /// When the next tick is due.
    tick_at: Instant,
    outputs: VecDeque<OutputOf<Self>>,
    leader_changes: u64,
    /// The number of messages from other clusters, and of invalid copies.
    foreign_messages: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stopping {
    No,
    /// The node ends when it has nothing left to do, but no later than this.
    Until(Instant),
    /// The node refuses new requests, and has reported its end or will do so.
    Ended,
}

impl Relay {
    /// Hands leadership over, and ends the open requests. [`Event::Stopped`] follows after at most
    /// an election timeout.
    pub(crate) fn stop(&mut self, now: Instant) {
        self.observe(now);
        if self.is_stopping() {
            return;
        }
        self.stopping = Stopping::Until(self.now + self.config.election_timeout.start);
        // Announce the last commit now: if this is the only voter, no successor will.
        self.end_streak();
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
    pub(crate) const fn handle_progress(&mut self, applied: Index) {
        self.applied = applied;
        self.is_progress_requested = false;
    }

    /// Returns a number that differs between all starts of all nodes.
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

    /// Returns whether more than half of the voters have a property. During a change of members,
    /// this must hold for the old voters and for the new ones.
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

    fn hand_over(&mut self) {
        let now = self.now;
        if let Some(raft) = self.raft_mut() {
            // This fails on a follower, and without another voter. Then nothing is to be done.
            _ = raft.transfer_leadership(now, None);
        }
    }

    /// Lets Raft deliver entries, unless the state is busy or waits before a skipped entry.
    fn control_deliveries(&mut self) {
        let is_held = self.is_state_busy || self.skips.is_holding() || self.is_store_waiting();
        let now = self.now;
        match self.raft_mut() {
            Some(raft) if is_held => raft.hold_deliveries(),
            Some(raft) => raft.resume_deliveries(now),
            None => {}
        }
    }

    /// Runs the retries and timeouts of all modules, once in a heartbeat interval.
    fn tick(&mut self) {
        self.tick_at = self.now + self.config.heartbeat_interval;
        self.check_requests();
        self.check_reads();
        self.check_members();
        self.check_transfers();
        self.check_stop();
        self.check_working();
        self.check_probes();
        self.review_peers();
        self.check_snapshot();
        self.check_copies();
        let has_work = self.applied < self.delivered || self.copies.is_some();
        if has_work && !self.is_progress_requested {
            self.is_progress_requested = true;
            self.maintain_store();
            self.deliver(Delivery::ProgressDue);
        }
    }

    /// Takes the decisions that depend on the replies to probes.
    fn review_peers(&mut self) {
        self.check_bootstrap();
        self.check_founding();
        self.check_doubt();
        self.check_removal();
        self.check_upgrade();
        self.vet_all();
        self.check_states();
        self.check_skip();
    }

    /// Reports [`Event::Stopped`] once nothing is left to do.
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

    /// Turns an output of Raft into outputs of this core.
    fn handle_raft_output(&mut self, output: raft::Output) {
        match output {
            Output::Send { to, message } => {
                self.send(to, Body::Raft { directory: self.directory_shown_to(to), message });
            }
            // Writes get new numbers, because this core also writes a record of its own.
            Output::Persist { record, .. } => self.persist(record),
            Output::Fetch { fetch, query } => {
                self.outputs.push_back(Output::Fetch { fetch, query });
            }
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
            raft::Delivery::Snapshot { meta, offset, data, last } => {
                if last {
                    self.delivered = meta.last.index;
                    self.saving.note_snapshot(offset + data.len() as u64);
                }
                self.deliver(Delivery::Snapshot { last: meta.last, offset, data, is_last: last });
            }
            raft::Delivery::Read { read, outcome } => self.handle_read(read, outcome.map(drop)),
            raft::Delivery::Transferred { .. } => self.check_stop(),
        }
    }

    /// Closes the requests of this node in committed entries, which are delivered next.
    fn note_committed(&mut self, entries: &[RaftEntry]) {
        let mut last_check = None;
        for entry in entries {
            self.delivered = entry.index;
            let Payload::Data(data) = &entry.payload else { continue };
            match Entry::decode(&mut data.clone()) {
                // The nodes compare their states at this entry. Only the last such entry counts.
                Ok(Entry::Cluster(_)) => last_check = Some(entry.index),
                Ok(entry) => {
                    if let Some(key) = entry.key() {
                        self.settle(key.request);
                    }
                }
                // The state stops the node when it reaches this entry.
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

    fn handle_event(&mut self, event: raft::Event) {
        match event {
            raft::Event::LeaderChanged { leader, term } => {
                self.end_streak();
                self.leader = leader;
                self.leader_seen_at = self.now;
                // A new leader may lack the open requests. A leader of a known term has them: on a
                // slow link, a follower may lose its leader and find it again.
                if leader.is_some() && term > self.last_leader_term {
                    self.last_leader_term = term;
                    self.leader_changes += 1;
                    self.open.repeat_all();
                }
                // Reads that have failed for lack of a leader need not wait for the next tick.
                if leader.is_some() {
                    self.check_reads();
                    self.check_transfers();
                }
                // A new leader changes no members until its state has caught up.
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
        if cluster != 0 {
            self.note_caller(from, cluster);
        }
        let is_foreign = cluster != 0 && self.identity.is_some() && cluster != self.cluster();
        match body {
            // Probes and replies pass between clusters, so that the status can name the other one.
            Body::Probe { number } => self.handle_probe(from, number),
            Body::ProbeReply(reply) => self.handle_probe_reply(from, cluster, *reply),
            // A writer with another program needs to know whether this one reads its command. A
            // trial changes nothing, so a member that is still empty takes part too.
            Body::Trial { .. } | Body::TrialReply { .. } if is_foreign => {
                self.foreign_messages += 1;
            }
            Body::Trial { request, command } => {
                self.deliver(Delivery::Trial { writer: from, request, command });
            }
            Body::TrialReply { request, result } => self.handle_trial_result(from, request, result),
            // A node without an identity cannot check where a message is from.
            _ if self.identity.is_none() => {}
            // The message is from another cluster.
            _ if cluster != self.cluster() => self.foreign_messages += 1,
            // The sender has run with another directory since, and may have voted there.
            Body::Raft { directory, .. } if self.is_message_superseded(from, directory) => {}
            Body::Raft { message, .. } => {
                if self.leader == Some(from) {
                    self.leader_seen_at = self.now;
                }
                let has_forked = self.check_fork(from, &message);
                // The leader repeats dropped entries, as it does lost ones.
                let is_held = has_entries(&message) && self.must_hold_entries();
                if !has_forked && !is_held && self.admits(from, &message) {
                    self.raft.handle_message(now, from, message);
                }
            }
            Body::Copy(message) => self.handle_copy_message(from, message),
            // A follower forwards its requests, and repeats those that are dropped.
            Body::Requests(_) if self.must_hold_entries() => {}
            Body::Requests(entries) => self.handle_requests(entries),
            // A caller at another node wants another leader.
            Body::Transfer { term, to } => self.handle_transfer(term, to),
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.note_durable(write);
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
            self.note_idle_log();
            let has_sent = self.send_requests();
            if !has_sent {
                // Replies come last, so that they wait for all writes that have been requested.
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
