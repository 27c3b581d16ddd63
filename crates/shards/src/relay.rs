//! The protocol of a node: all of its groups, and the messages around them. It performs no I/O.
//!
//! | module | task |
//! |---|---|
//! | `start`, `joining` | restoring a node; bootstrapping and joining a cluster |
//! | `asking`, `routes` | passing requests to leaders, until they have an outcome |
//! | `trials` | compatibility checks of commands |
//! | `serving` | proposing the writes and confirming the reads of all nodes |
//! | `replicas`, `copies` | the cores, their markers, and their data |
//! | `orders`, `merges` | splits, moves and merges in one range |
//! | `halts`, `checks` | replicas that stop at a command, or that differ |
//! | `recovery`, `coordinator` | continuing after the loss of a majority |
//! | `forks` | stopping before a committed entry is discarded |
//! | `steering`, `planning` | the decisions of the catalog's leader |
//! | `peers`, `forwarding` | the other nodes, and the way around a cut link |
//! | `vitals`, `health`, `leadership` | the progress of nodes and replicas, and hand-overs |
//! | `status`, `events` | the view of an operator |
//!
//! A *marker* is a Raft snapshot without data, which says that the store has all earlier entries.
//! The data itself moves in a snapshot transfer (`Copy` in names). Time is counted in *ticks*: a
//! heartbeat lasts three ticks, and a *round* seven heartbeats.
//!
//! Source: Taft et al., "`CockroachDB`: The Resilient Geo-Distributed SQL Database" (2020).
//!
//! # Invariants
//!
//! - Only a split or the catalog creates a replica. It is created at most once, in one directory.
//! - If two ranges have held the same key, the later one has the greater epoch.
//! - No marker lies between the entries `Split` and `SplitDone`, or ahead of the store.
//! - A replica skips a write only in a recovery, or after a majority has promised never to apply
//!   it.

mod asking;
mod checks;
mod coordinator;
mod copies;
mod events;
mod forks;
mod forwarding;
mod halts;
mod health;
mod joining;
mod leadership;
mod merges;
mod orders;
mod output;
mod peers;
mod planning;
mod recovery;
mod replicas;
mod routes;
#[cfg(feature = "transactions")]
mod rows;
mod serving;
mod start;
mod status;
mod steering;
mod trials;
mod vitals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use quorate::internal::has_entries;
use quorate_consensus::groups::{self, Groups, OfReplica, ReplicaId};
use quorate_consensus::raft::{self, Raft};
use quorate_core::{FetchId, Instant, NodeId, Output, OutputOf, Protocol, SplitMix64, WriteId};

use crate::catalog::Catalog;
use crate::halt::RunningWrite;
use crate::identity::Identity;
use crate::message::{Body, Message, Note};
use crate::request::Requester;
use crate::state::{Report, Work};

pub(crate) use output::Action;
pub use output::Delivery;
pub use start::Limits;
pub(crate) use start::{Setup, narrow};
pub(crate) use trials::Reader;

/// The core of a sharded node.
#[derive(Debug)]
pub struct Relay {
    setup: Setup,
    random: SplitMix64,
    started_at: Instant,
    now: Instant,
    next_tick_at: Instant,
    ticks: u64,
    /// The cluster time at the start of this node. Each later time of a peer raises it.
    start_millis: u64,
    /// The id of this node's directory.
    directory_id: u64,
    identity: Option<Identity>,
    joining: joining::Joining,
    pub(crate) catalog: Catalog,
    pub(crate) groups: Groups,
    replicas: BTreeMap<u32, Box<replicas::Replica>>,
    /// The replicas of ranges, by their first keys.
    starts: BTreeMap<Bytes, u32>,
    /// The replicas of ranges that lead.
    leading: BTreeSet<u32>,
    /// The replicas that have something to do at the next tick.
    busy: BTreeSet<u32>,
    /// The replicas whose entries wait for the state.
    held: VecDeque<u32>,
    peers: BTreeMap<u32, peers::Peer>,
    routes: routes::Routes,
    asking: asking::Asking,
    serving: serving::Serving,
    copies: copies::Copies,
    steering: steering::Steering,
    health: health::Health,
    checks: checks::Checks,
    /// The replicas that compare their progress with the other members.
    inquiries: BTreeMap<u32, halts::Inquiry>,
    running_write: RunningWrite,
    /// Whether commands need no compatibility check. It saves each write a look at all nodes.
    are_all_trusted: bool,
    recovery: recovery::Recovery,
    is_in_doubt: bool,
    is_disk_full: bool,
    pub(crate) bad_frames: u64,
    leader_changes: u64,
    /// The notes to each node, including this one.
    outbox: BTreeMap<u32, VecDeque<Note>>,
    works: Vec<Work>,
    /// The size of the work that the state has not finished.
    work_bytes: usize,
    actions: VecDeque<Action>,
}

impl Relay {
    pub(crate) fn handle_reports(&mut self, now: Instant, reports: Vec<Report>) {
        self.observe(now);
        for report in reports {
            match report {
                Report::Progress { bytes } => self.handle_progress(bytes),
                Report::Outcome(requester, outcome) => self.respond(requester, outcome),
                Report::Changed(meta) => self.handle_changed(meta),
                Report::Catalog(catalog) => self.set_catalog(catalog),
                Report::Large { number, epoch, middle } => {
                    self.request_split(number, epoch, middle);
                }
                Report::Failed { number, time } => self.handle_failure(number, time),
                Report::Paused { number } => self.pause(number),
                Report::Resumed { number } => self.resume(number),
                Report::Measured { number, bytes } => self.handle_size(number, bytes),
                Report::Checked { number, index, hash } => self.handle_checked(number, index, hash),
                Report::MergePiece { number, piece } => self.send_merge_piece(number, piece),
                Report::Tried { requester, result } => self.answer_trial(requester, result),
                Report::Compared { reader, id, result } => self.handle_verdict(reader, id, result),
                Report::Flushed => self.actions.push_back(Action::Finish),
                Report::UnreadableState => self.handle_unreadable_state(),
                Report::CommitBegun => self.health.commit_began_at = Some(self.now),
                Report::CommitEnded => self.health.commit_began_at = None,
                Report::Exported { number, to, message } => self.send_copy(number, to, message),
                Report::Imported { number, copy } => self.handle_imported(number, copy),
                Report::Adopted(identity) => self.set_identity(identity),
                Report::Recovery(progress) => self.handle_recovery_progress(progress),
                Report::Stored(meta) => self.handle_stored(meta),
                Report::Deleted { number } => self.handle_deleted(number),
            }
        }
    }

    /// Returns the cluster time, in milliseconds. Only the chance of an unknown outcome depends on
    /// its accuracy.
    pub(crate) fn time(&self) -> u64 {
        let uptime = self.now.saturating_duration_since(self.started_at).as_millis();
        self.start_millis.saturating_add(u64::try_from(uptime).unwrap_or(u64::MAX))
    }

    fn raise_time(&mut self, time: u64) {
        if time < TIME_MAX {
            self.start_millis += time.saturating_sub(self.time());
        } else {
            self.bad_frames += 1;
        }
    }

    fn observe(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    fn send(&mut self, to: u32, note: Note) {
        if self.recovery.is_frozen() {
            // A replayed write must not be acknowledged: its replica may be discarded.
            return;
        }
        self.outbox.entry(to).or_default().push_back(note);
    }

    fn queue_work(&mut self, work: Work) {
        if self.health.is_flushing {
            // The next start takes further entries from the log.
            return;
        }
        if self.work_bytes == 0 {
            self.health.progress_at = self.now;
        }
        self.work_bytes += work.cost_bytes();
        self.works.push(work);
    }

    const fn id_of(&self, number: u32) -> ReplicaId {
        ReplicaId { node: self.setup.node, number }
    }

    fn raft(&self, number: u32) -> Option<&Raft> {
        self.groups.get(self.id_of(number))
    }

    fn raft_mut(&mut self, number: u32) -> Option<&mut Raft> {
        self.groups.get_mut(self.now, self.id_of(number))
    }

    fn catalog_number(&self) -> u32 {
        self.identity.as_ref().map_or(0, |identity| identity.number)
    }

    fn election_timeout(&self) -> Duration {
        self.setup.config.election_timeout.start
    }

    fn round(&self) -> Duration {
        self.setup.config.heartbeat_interval.saturating_mul(ROUND_HEARTBEATS)
    }

    const fn is_heartbeat(&self) -> bool {
        self.ticks.is_multiple_of(HEARTBEAT_TICKS as u64)
    }

    const fn is_round(&self) -> bool {
        self.ticks.is_multiple_of(ROUND_TICKS)
    }

    fn handle_note(&mut self, from: u32, note: Note) {
        match note {
            // Late: both nodes have joined by now.
            Note::Hello { .. } | Note::Invite { .. } | Note::Welcome { .. } => {}
            Note::Dismiss { number, is_removed } => self.handle_dismissal(number, is_removed),
            Note::Request { id, key, request } => {
                self.serve(Requester { node: from, id }, key, request);
            }
            Note::Response { id, outcome } => self.handle_outcome(from, id, outcome),
            Note::FindRoute { key } => self.handle_route_query(from, &key),
            Note::Route { descriptor, is_leader } => {
                self.learn_route(&descriptor, is_leader.then_some(from));
            }
            Note::Propose { edit } => self.handle_proposal(edit),
            Note::Order { start, order } => self.handle_order(from, &start, order),
            Note::Copy { from: number, to, message } => {
                self.handle_copy(ReplicaId { node: from, number }, to, message);
            }
            Note::Vitals { vitals } => self.handle_vitals(from, *vitals),
            Note::Forward { from: origin, to, notes } => {
                self.handle_forward(from, origin, to, notes);
            }
            Note::Trial { id, key, command } => {
                self.handle_trial(Requester { node: from, id }, key, command);
            }
            Note::TrialReply { id, program, result } => {
                self.handle_verdict(Reader { node: from, program }, id, result);
            }
            Note::Progress { from: number, to, wants_reply, progress } => {
                let member = ReplicaId { node: from, number };
                if wants_reply {
                    self.reply_with_progress(to, member);
                }
                self.handle_member_progress(to, member, progress);
            }
            Note::Skip { to, at } => self.handle_skip_order(to, at),
        }
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.asking.is_review_due = true;
        if self.identity.is_none() {
            return self.greet();
        }
        self.tick_recovery();
        if self.recovery.is_frozen() {
            // An orderly stop must still end.
            return self.continue_hand_over();
        }

        for number in std::mem::take(&mut self.busy) {
            self.attend(number);
        }
        self.review_programs();
        self.continue_copies();
        self.steer();
        self.continue_hand_over();

        if self.is_round() {
            self.queue_work(Work::Commit);
            self.sample_health();
            self.review_peers();
            self.balance_leaders();
            self.schedule_checks();
        }
        if self.is_heartbeat() {
            self.publish_vitals();
            self.yield_paused_leaders();
            self.continue_inquiries();
            self.propose_next_due_check();
        }

        if self.is_in_doubt && self.groups.stats().in_doubt == 0 {
            self.is_in_doubt = false;
            self.actions.push_back(Action::EndDoubt);
        }
    }

    fn frame(&self, to: NodeId, body: Body) -> OutputOf<Self> {
        let cluster = self.identity.as_ref().map_or(0, |identity| identity.cluster);
        let message = Message {
            body,
            cluster,
            number: self.catalog_number(),
            time: self.time(),
            leads: u32::try_from(self.leading.len()).unwrap_or(u32::MAX),
            program: self.setup.program(),
        };
        Output::Send { to, message }
    }

    fn next_notes(&mut self) -> Option<OutputOf<Self>> {
        let (to, mut waiting) = self.outbox.pop_first()?;
        let mut notes = Vec::new();
        let mut bytes = 0;
        let is_copy = |note: &Note| matches!(note, Note::Copy { .. });
        let has_copies = waiting.front().is_some_and(is_copy);
        while bytes < FRAME_BYTES
            && waiting.front().is_some_and(is_copy) == has_copies
            && let Some(note) = waiting.pop_front()
        {
            bytes += note.cost_bytes();
            notes.push(note);
        }
        if !waiting.is_empty() {
            self.outbox.insert(to, waiting);
        }

        // A copy takes no detour: it would fill two more links for a replica that cannot follow.
        let (next_hop, notes) = if has_copies { (to, notes) } else { self.route_notes(to, notes) };
        Some(self.frame(NodeId(next_hop.into()), Body::Notes { notes }))
    }
}

impl Protocol for Relay {
    type Message = Message;
    type Record = groups::Record;
    type Query = OfReplica<raft::Query>;
    type Answer = raft::Answer;
    type Delivery = Delivery;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        let Some(node) = narrow(from).ok().filter(|node| *node != self.setup.node) else {
            self.bad_frames += 1;
            return;
        };
        if self.identity.as_ref().is_none_or(|own| own.cluster != message.cluster) {
            return self.handle_foreign_message(node, message);
        }

        self.note_peer(node, &message);
        if self.is_fenced_off(node, &message) {
            return;
        }
        match message.body {
            Body::Recovery { message } => self.handle_recovery(node, message),
            Body::Groups { mut message } => {
                // Leaders repeat dropped entries, as they do lost ones.
                let is_behind = self.work_bytes > self.setup.limits.commit_bytes;
                message.retain(|number, to, message| {
                    if self.check_fork(from, to, message) {
                        return false;
                    }
                    if has_entries(message) && (is_behind || !self.reserve_log(to, message)) {
                        return false;
                    }
                    self.admit(ReplicaId { node, number }, to, message)
                });
                self.groups.handle_message(now, from, message);
            }
            Body::Notes { notes } => {
                for note in notes {
                    self.handle_note(node, note);
                }
            }
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.groups.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: raft::Answer) {
        self.observe(now);
        self.groups.handle_fetched(now, fetch, answer);
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.is_disk_full = is_full;
        self.groups.handle_storage_full(now, is_full);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        self.groups.handle_timeout(now);
        if self.next_tick_at <= self.now {
            self.next_tick_at = self.now + self.setup.config.heartbeat_interval / HEARTBEAT_TICKS;
            self.tick();
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        loop {
            if let Some(action) = self.actions.pop_front() {
                return Some(Output::Deliver(Delivery(action)));
            }
            if let Some(frame) = self.next_recovery_frame() {
                return Some(frame);
            }
            if let Some(notes) = self.outbox.remove(&self.setup.node) {
                for note in notes {
                    self.handle_note(self.setup.node, note);
                }
                continue;
            }
            if let Some((number, batch)) = self.serving.batches.pop_first() {
                self.propose_batch(number, batch);
                continue;
            }

            match self.groups.poll_output() {
                Some(Output::Send { to, message }) => {
                    return Some(self.frame(to, Body::Groups { message }));
                }
                Some(Output::Persist { write, record }) => {
                    return Some(Output::Persist { write, record });
                }
                Some(Output::Fetch { fetch, query }) => {
                    return Some(Output::Fetch { fetch, query });
                }
                Some(Output::Deliver(OfReplica { replica: id, output: delivery })) => {
                    self.handle_delivery(id.number, delivery);
                }
                Some(Output::Event(OfReplica { replica: id, output: event })) => {
                    self.handle_event(id.number, event);
                }
                // Work and notes come last, so that they form large batches.
                None if self.asking.is_review_due => self.review_requests(),
                None if self.works.is_empty() => return self.next_notes(),
                None => self.actions.push_back(Action::Work(std::mem::take(&mut self.works))),
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.groups.poll_timeout().map_or(self.next_tick_at, |at| at.min(self.next_tick_at)))
    }
}

const HEARTBEAT_TICKS: u32 = 3;
/// The interval of commits and plans: about a second with the default heartbeat.
const ROUND_HEARTBEATS: u32 = 7;
const ROUND_TICKS: u64 = (ROUND_HEARTBEATS * HEARTBEAT_TICKS) as u64;
/// A longer frame would delay beats on a slow link.
const FRAME_BYTES: usize = 32 << 10;
/// After the year 10,000. A time near the greatest number could not rise any more.
const TIME_MAX: u64 = 1 << 48;
