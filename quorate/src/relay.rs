//! The protocol of a node: Raft, and what users expect around it.
//!
//! ```text
//! write, read --> open requests --> the leader's Raft --> committed entries --> state
//!                      ^                                        |
//!                      +---- repeated until they are delivered -+
//! ```
//!
//! Source: Ongaro, "Consensus: Bridging Theory and Practice" (2014), chapter 6.
//!
//! | module | task |
//! |---|---|
//! | `start`, `stored` | the start from records, and the identity in them |
//! | `probes`, `contacts` | what this node knows about its peers, and why it refuses some |
//! | `bootstrap`, `doubt` | the start without a log, and with a corrupt last record |
//! | `open`, `vetting`, `reads` | requests, and their conditions |
//! | `members` | adding and removing nodes |
//! | `saving` | snapshots |
//! | `checks`, `skips` | comparing states, and skipping a command that panics |

mod bootstrap;
mod checks;
mod contacts;
mod doubt;
mod members;
mod message;
mod open;
mod output;
mod probes;
mod reads;
mod saving;
mod skips;
mod start;
mod stored;
mod vetting;

use std::collections::{BTreeSet, VecDeque};

use quorate_consensus::raft::{self, Answer, Query, Raft, Record, Role};
use quorate_consensus::{Entry as RaftEntry, Index, Payload, Term};
use quorate_core::{
    FetchId, Instant, NodeId, Output, OutputOf, Protocol, SplitMix64, Wire as _, WriteId,
};

use crate::config::Config;
use crate::entry::Entry;
use crate::identity::Identity;
use crate::status::Status;
use bootstrap::Bootstrap;
use checks::Checks;
use contacts::Contacts;
use doubt::Doubt;
use members::Members;
use message::Body;
use open::OpenRequests;
use probes::Probes;
use reads::Reads;
use saving::Saving;
use skips::Skips;
use stored::Stored;

pub(crate) use contacts::Contact;
pub use message::Message;
pub(crate) use message::TrialResult;
pub(crate) use open::Content;
pub use output::{Delivery, Event};
pub(crate) use probes::PROBES_IN_TIMEOUT;
pub use start::{Limits, Notes};
pub(crate) use start::{Setup, restore};

/// The protocol of a node.
#[derive(Clone, Debug)]
pub struct Relay {
    config: Config,
    limits: Limits,
    /// The hash of the program that this node runs.
    program: u64,
    /// Identifies this start of the node.
    sender: u128,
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
    probes: Probes,
    contacts: Contacts,
    members: Members,
    open: OpenRequests,
    reads: Reads,
    saving: Saving,
    checks: Checks,
    skips: Skips,
    leader: Option<NodeId>,
    /// When this node last knew a leader.
    led_at: Instant,
    /// The last term whose leader this node has known.
    led_term: Term,
    /// The last entry that was passed to the state.
    delivered: Index,
    /// The last entry that the state has reported as applied.
    applied: Index,
    /// Whether the state was asked for its progress, and has not answered yet.
    is_progress_requested: bool,
    /// Whether the queue of the state is full.
    is_state_busy: bool,
    /// Whether all members read version 2 of the formats.
    is_upgraded: bool,
    is_disk_full: bool,
    stopping: Stopping,
    /// When to check open requests, reads and changes.
    check_at: Instant,
    outputs: VecDeque<OutputOf<Self>>,
    leader_changes: u64,
    /// The number of messages from other clusters.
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

    /// Returns the state of the node. The caller adds what this core does not know.
    #[must_use]
    pub fn status(&self) -> Status {
        Status {
            raft: self.raft.status(),
            identity: self.identity.as_ref().map(|identity| identity.id),
            membership: self.raft.membership().clone(),
            addresses: self.members.addresses.clone(),
            applied: self.applied,
            leader_changes: self.leader_changes,
            waits_for: self.waits_for(),
            peer_problems: self.peer_problems(),
            other_programs: self.other_programs().collect(),
            warnings: self.bootstrap_warning().into_iter().collect(),
            is_disk_full: self.is_disk_full,
            failed_snapshots: self.saving.failures,
            snapshot_error: self.saving.error.clone(),
            command_error: None,
            syncs: 0,
            torn_bytes: 0,
            bad_frames: self.foreign_messages,
            dropped_frames: 0,
        }
    }

    /// Returns Raft, or `None` until it is known how this node starts.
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

    /// Returns the number in the messages of this node.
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
            // A follower, and the only node, have nobody to hand over to.
            _ = raft.transfer_leadership(now, None);
        }
    }

    /// Lets Raft deliver entries, unless the state is busy or waits before a skipped entry.
    fn control_deliveries(&mut self) {
        let is_held = self.is_state_busy || self.skips.is_holding();
        let now = self.now;
        match self.raft_mut() {
            Some(raft) if is_held => raft.hold_deliveries(),
            Some(raft) => raft.resume_deliveries(now),
            None => {}
        }
    }

    /// Repeats and ends what has waited for too long.
    fn check(&mut self) {
        self.check_at = self.now + self.config.heartbeat_interval;
        self.check_requests();
        self.check_reads();
        self.check_members();
        self.check_stop();
        self.check_probes();
        self.review_peers();
        self.check_snapshot();
        if self.applied < self.delivered && !self.is_progress_requested {
            self.is_progress_requested = true;
            self.deliver(Delivery::ProgressDue);
        }
    }

    /// Takes the decisions that depend on the replies of the peers.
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

    /// Passes an output of Raft on.
    fn pass_on(&mut self, output: raft::Output) {
        match output {
            Output::Send { to, message } => self.send(to, Body::Raft(message)),
            Output::Persist { record, .. } => self.persist(record),
            Output::Fetch { fetch, query } => {
                self.outputs.push_back(Output::Fetch { fetch, query });
            }
            Output::Deliver(delivery) => {
                if let Some(delivery) = self.hold_before_skip(delivery) {
                    self.pass_on_delivery(delivery);
                }
            }
            Output::Event(event) => {
                self.notify(Event::Raft(event));
                self.handle_event(event);
            }
        }
    }

    fn pass_on_delivery(&mut self, delivery: raft::Delivery) {
        match delivery {
            raft::Delivery::Committed(entries) => {
                self.note_committed(&entries);
                self.deliver(Delivery::Committed(entries));
                self.check_snapshot();
            }
            raft::Delivery::Snapshot { meta, offset, data, last } => {
                let last_index = meta.last.index;
                if last {
                    self.delivered = last_index;
                    self.saving.note_snapshot(offset + data.len() as u64);
                }
                self.deliver(Delivery::Snapshot { last_index, offset, data, is_last: last });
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
                Ok(Entry::Cluster(_)) => last_check = Some(entry.index),
                Ok(entry) => {
                    if let Some(key) = entry.key() {
                        self.settle(key.request);
                    }
                }
                // The state reports it.
                Err(_) => {}
            }
        }
        if let Some(index) = last_check {
            self.begin_check(index);
        }
        self.saving.note_entries(entries);
    }

    fn handle_event(&mut self, event: raft::Event) {
        match event {
            raft::Event::LeaderChanged { leader, term } => {
                self.leader = leader;
                self.led_at = self.now;
                // On a slow link, a follower may lose its leader and find it again.
                if leader.is_some() && term > self.led_term {
                    self.led_term = term;
                    self.leader_changes += 1;
                    self.open.repeat_all();
                }
                if leader.is_some() {
                    self.check_reads();
                }
                if leader == Some(self.config.node) {
                    self.members.confirmation = Some(self.confirm());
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
        match body {
            // Probes and their replies pass between clusters, so that each can name the other one.
            Body::Probe { number } => self.handle_probe(from, number),
            Body::ProbeReply(reply) => self.handle_probe_reply(from, cluster, *reply),
            _ if self.identity.is_none() => {}
            _ if cluster != self.cluster() => self.foreign_messages += 1,
            Body::Raft(message) => {
                if self.leader == Some(from) {
                    self.led_at = self.now;
                }
                self.raft.handle_message(now, from, message);
            }
            Body::Requests(entries) => self.handle_requests(entries),
            Body::Trial { request, command } => {
                self.deliver(Delivery::Trial { writer: from, request, command });
            }
            Body::TrialReply { request, result } => self.handle_trial_result(from, request, result),
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.note_durable(write);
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
        if self.check_at <= self.now {
            self.check();
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            if let Some(node) = self.members.moved.pop_first() {
                let address = self.members.addresses.get(&node).cloned().unwrap_or_default();
                return Some(Output::Event(Event::Address { node, address }));
            }
            if let Some(output) = self.raft_mut().and_then(Protocol::poll_output) {
                self.pass_on(output);
            } else if !self.send_requests() {
                // Replies describe the node after all its writes have been requested.
                self.send_probes_and_replies();
                return self.outputs.pop_front();
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let raft = self.raft().and_then(Protocol::poll_timeout);
        Some(raft.map_or(self.check_at, |at| at.min(self.check_at)))
    }
}
