//! The requests of this node that are not in its state yet.
//!
//! ```text
//! write --> queued <--> vetted
//!            |   ^
//!            v   +---- another leader, or the leader does not have it
//!           proposed here, or sent to the leader --> delivered: no longer open
//! ```
//!
//! A request may therefore be in the log several times. The replicated state applies it once.
//!
//! Short and long requests have a queue and a window each. On a slow link, a short request, such as
//! the renewal of a lock, then waits for one window of long ones instead of all of them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::Index;
use quorate_consensus::raft::ProposeError;
use quorate_core::{Instant, NodeId};

use super::admission::{Admission, Effort};
use super::content::{Content, LONG};
use super::lane::{Lane, RoundTrip};
use super::message::Body;
use super::vetting::Vetting;
use super::{Delivery, Relay};
use crate::engine::error::WriteError;
use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::requests::{Group, Key, Request};
use crate::server::OPEN_BYTES_MAX;

/// The open requests of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenRequests {
    all: BTreeMap<Request, Open>,
    /// The requests in the stage `Vetted`.
    pub(super) vetted: BTreeMap<Request, Vetting>,
    /// The requests that have just passed their vetting. They bypass the windows, in which they
    /// have had room already.
    approved: VecDeque<Request>,
    /// The lanes of short and of long requests.
    lanes: [Lane; 2],
    /// The long requests that this leader has proposed. They count as in flight until their commit.
    uncommitted: VecDeque<Uncommitted>,
    pub(super) admission: Admission,
    /// The size of all requests.
    bytes: usize,
    receipt: Option<Receipt>,
    last_number: u64,
}

#[derive(Clone, Debug)]
struct Open {
    content: Content,
    /// When the request ends without an answer.
    deadline: Instant,
    /// When it ends unless it may be in a log. Its remote client can then try another node.
    refused_at: Instant,
    stage: Stage,
    /// Whether it counts in the window of `admission`, because it has left its lane once.
    is_admitted: bool,
    /// For how long a busy state has kept it in its lane.
    held_for: Duration,
    /// Whether it has passed its vetting.
    is_approved: bool,
    /// Whether it was ever sent or proposed.
    may_be_in_log: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    /// It waits for a leader, for the replay of the log, or for room in the window of its lane.
    Queued,
    /// It waits for the conditions in `vetting`.
    Vetted,
    /// It was sent to the leader at the time `at`, after the probe with the number `probe`.
    Sent { at: Instant, probe: u64 },
    /// It is in the log of this node, which leads.
    Proposed,
}

#[derive(Clone, Copy, Debug)]
struct Uncommitted {
    index: Index,
    bytes: usize,
}

/// A probe reply of the leader, which shows the requests that it has received.
///
/// A request that was sent before `probe` has arrived before it too, so its entry is at or before
/// `last_index`. If the request is still open when that entry is applied, it was lost.
#[derive(Clone, Copy, Debug)]
struct Receipt {
    probe: u64,
    last_index: Index,
}

impl OpenRequests {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn is_vetting(&self) -> bool {
        !self.vetted.is_empty()
    }

    pub(super) fn content(&self, request: Request) -> Option<&Content> {
        self.all.get(&request).map(|open| &open.content)
    }

    /// Removes a request that was delivered, or that has ended.
    fn remove(&mut self, request: Request) -> Option<Open> {
        let open = self.all.remove(&request)?;
        if open.stage == Stage::Vetted {
            self.vetted.remove(&request);
        }
        debug_assert!(!self.vetted.contains_key(&request), "{request} is vetted in another stage");
        self.lanes[open.content.lane()].in_flight_bytes -= open.in_flight_bytes();
        self.bytes -= open.content.bytes();
        if open.is_admitted {
            self.admission.release(open.content.commands());
        }
        Some(open)
    }

    /// Sends all requests again, because there is another leader.
    pub(super) fn retry_all(&mut self) {
        self.receipt = None;
        self.release_committed(Index(u64::MAX));
        for lane in &mut self.lanes {
            lane.reset_window();
        }
        self.repeat(|stage| matches!(stage, Stage::Sent { .. } | Stage::Proposed));
    }

    pub(super) fn begin_vetting(&mut self, request: Request, vetting: Vetting) {
        self.set_stage(request, Stage::Vetted);
        self.vetted.insert(request, vetting);
    }

    /// Queues a vetted request before all others.
    pub(super) fn approve(&mut self, request: Request) {
        self.vetted.remove(&request);
        self.set_stage(request, Stage::Queued);
        if let Some(open) = self.all.get_mut(&request) {
            open.is_approved = true;
            self.approved.push_back(request);
        }
    }

    fn push(&mut self, request: Request, content: Content, deadline: Instant) {
        self.lanes[content.lane()].queue.push_back(request);
        self.bytes += content.bytes();
        let open = Open {
            content,
            deadline,
            refused_at: deadline,
            stage: Stage::Queued,
            is_admitted: false,
            held_for: Duration::ZERO,
            is_approved: false,
            may_be_in_log: false,
        };
        self.all.insert(request, open);
    }

    /// Gives a new deadline to the callers at this node. Remote clients can try another one.
    fn postpone_own(&mut self, deadline: Instant) {
        for open in self.all.values_mut() {
            if !matches!(open.content, Content::Batch(_)) {
                open.deadline = deadline;
                open.refused_at = deadline;
            }
        }
    }

    /// Moves the requests for which `is_lost` holds to the front of their queues, in their order.
    fn repeat(&mut self, is_lost: impl Fn(Stage) -> bool) {
        for (request, open) in self.all.iter_mut().rev().filter(|(_, open)| is_lost(open.stage)) {
            let lane = &mut self.lanes[open.content.lane()];
            lane.in_flight_bytes -= open.in_flight_bytes();
            lane.queue.push_front(*request);
            open.stage = Stage::Queued;
        }
    }

    fn set_stage(&mut self, request: Request, stage: Stage) {
        let Some(open) = self.all.get_mut(&request) else { return };
        let lane = &mut self.lanes[open.content.lane()];
        lane.in_flight_bytes -= open.in_flight_bytes();
        open.stage = stage;
        if !open.is_admitted {
            open.is_admitted = true;
            self.admission.admit(open.content.commands());
        }
        if matches!(stage, Stage::Sent { .. } | Stage::Proposed) {
            open.may_be_in_log = true;
        }
        lane.in_flight_bytes += open.in_flight_bytes();
    }

    /// Notes that this leader has appended `request` at `index`.
    fn note_proposed(&mut self, request: Request, index: Index) {
        self.set_stage(request, Stage::Proposed);
        let Some(content) = self.content(request) else { return };
        if content.lane() == LONG {
            let bytes = content.bytes();
            self.uncommitted.push_back(Uncommitted { index, bytes });
            self.lanes[LONG].in_flight_bytes += bytes;
        }
    }

    /// Makes room for further proposals, even if a slow state has not received the earlier ones.
    fn release_committed(&mut self, commit_index: Index) {
        while let Some(&Uncommitted { index, bytes }) = self.uncommitted.front()
            && index <= commit_index
        {
            self.uncommitted.pop_front();
            self.lanes[LONG].in_flight_bytes -= bytes;
        }
    }

    /// Returns the next queued request for which there is room. It stays queued until its stage
    /// changes.
    fn next(&mut self, max_bytes: usize, is_leader: bool) -> Option<(Request, &Open)> {
        if let Some(found) = first_queued(&mut self.approved, &self.all) {
            return Some(found);
        }
        for lane in &mut self.lanes {
            if !lane.has_room(max_bytes, is_leader) {
                continue;
            }
            if let Some((request, open)) = first_queued(&mut lane.queue, &self.all)
                && (open.is_admitted || self.admission.has_room())
            {
                return Some((request, open));
            }
        }
        None
    }

    /// Returns the refusal of one of the open requests.
    fn overload(&self) -> WriteError {
        WriteError::Full { limit: self.all.len() }
    }

    /// Encodes a request as an entry.
    fn entry(&self, request: Request, content: &Content) -> Bytes {
        // The state drops the stored answers before `oldest`.
        let oldest = self.all.first_key_value().map_or(0, |(oldest, _)| oldest.number);
        content.to_entry(Key { request, oldest })
    }
}

impl Open {
    fn is_late(&self, now: Instant) -> bool {
        self.deadline <= now || (!self.may_be_in_log && self.refused_at <= now)
    }

    /// Returns the bytes that the request adds to those in flight of its lane.
    fn in_flight_bytes(&self) -> usize {
        match self.stage {
            Stage::Vetted | Stage::Sent { .. } => self.content.bytes(),
            Stage::Queued | Stage::Proposed => 0,
        }
    }
}

impl Relay {
    /// Opens a request of this node. It ends with a delivery: an entry, or [`Delivery::Ended`].
    pub(crate) fn write(&mut self, now: Instant, content: Content) -> Request {
        let request = self.next_request();
        self.observe(now);
        self.open.push(request, content, self.now + self.config.request_timeout);
        if self.is_stopping() {
            self.end(request, WriteError::Stopped);
        } else if self.open.bytes > OPEN_BYTES_MAX {
            self.end(request, self.open.overload());
        }
        request
    }

    /// Like [`write`](Self::write), for a remote client that waits at most `patience` for a leader.
    /// Takes only as many writes as the window has. The client sends the others again.
    pub(crate) fn write_batch(
        &mut self,
        now: Instant,
        mut batch: Batch,
        patience: Duration,
    ) -> Request {
        batch.writes.truncate(self.open.admission.window());
        let request = self.write(now, Content::Batch(Arc::new(batch)));
        if let Some(open) = self.open.all.get_mut(&request) {
            open.refused_at = self.now + self.config.request_timeout.min(patience);
        }
        request
    }

    pub(super) const fn next_request(&mut self) -> Request {
        self.open.last_number += 1;
        Request { group: Group::Node, sender: self.generation, number: self.open.last_number }
    }

    /// Handles the report of the state on a delivery with requests of this node.
    pub(crate) fn handle_effort(&mut self, effort: Effort) {
        self.open.admission.note_effort(effort);
    }

    /// Closes a request that is committed at `index`, if it is one of this node, and adapts the
    /// window of its lane.
    pub(super) fn settle(&mut self, request: Request, index: Index) {
        let Some(open) = self.open.remove(request) else { return };
        self.open.admission.await_entry(index, open.content.commands());
        let Stage::Sent { at, .. } = open.stage else { return };
        let trip = RoundTrip {
            bytes: open.content.bytes(),
            delay: self.now.saturating_duration_since(at),
        };
        let lane = &mut self.open.lanes[open.content.lane()];
        lane.adapt_window(trip, self.config.election_timeout.start, self.limits.sent_bytes);
    }

    /// Closes `requests`, which the state has answered from a snapshot.
    pub(crate) fn handle_answered(&mut self, requests: Vec<Request>) {
        for request in requests {
            self.open.remove(request);
        }
    }

    /// Proposes the queued requests, or sends them to the leader. Returns whether there may be new
    /// outputs.
    pub(super) fn send_requests(&mut self) -> bool {
        let OpenRequests { approved, lanes, .. } = &self.open;
        if approved.is_empty() && lanes.iter().all(|lane| lane.queue.is_empty()) {
            return false;
        }
        // A program that cannot read the log must not append to it: no program could then read
        // the whole log. A full disk takes no entry, so `DiskFull` need not wait for the replay.
        if !self.reads.is_replayed && !self.is_disk_full {
            return false;
        }

        if self.must_hold_entries() && !self.is_disk_full {
            return false;
        }

        let status = self.raft.status();
        match status.leader {
            Some(leader) if leader == status.id => self.propose_requests(status.commit_index),
            // This node would not get the entry, so the request could only end as unknown.
            Some(_) if self.is_disk_full => false,
            Some(leader) => self.send_requests_to(leader),
            None => false,
        }
    }

    /// Proposes the requests of another node. Those that cannot be proposed are dropped: their node
    /// repeats them.
    pub(super) fn handle_requests(&mut self, entries: Vec<Bytes>) {
        // Their callers wait until that node learns of the commit.
        self.stop_deferring_commits();

        if !self.ensure_first_stamp() {
            return;
        }
        for entry in entries {
            match self.propose(entry) {
                // A request that is too large does not affect the next ones.
                Ok(_) | Err(ProposeError::TooLarge { .. }) => {}
                // Raft accepts no proposals at present, so the rest would fail too.
                Err(_) => break,
            }
        }
    }

    /// Ends requests that have waited too long, and repeats those that are lost.
    pub(super) fn check_requests(&mut self) {
        let now = self.now;
        // The cluster works, and only a slow `apply` delays the requests.
        if self.reads.is_current && !self.reads.is_replayed {
            self.open.postpone_own(now + self.config.request_timeout);
        }

        self.refuse_held_requests();

        let late = self.open.all.iter().filter(|(_, open)| open.is_late(now));
        let late: Vec<Request> = late.map(|(request, _)| *request).collect();
        let error = if self.is_disk_full {
            WriteError::DiskFull
        } else if self.leader.is_some() && !self.open.admission.has_room() {
            // Earlier requests wait for a slow disk or link.
            self.open.overload()
        } else {
            WriteError::NoLeader
        };
        for request in late {
            self.end(request, error.clone());
        }
        self.repeat_lost_requests();
    }

    /// Refuses the requests that a busy state has kept out of the log for too long.
    fn refuse_held_requests(&mut self) {
        // The windows of all voters fill the same log.
        let voters = u32::try_from(self.raft.membership().voters.len()).unwrap_or(u32::MAX);
        let admission = &mut self.open.admission;
        admission.tick(self.config.election_timeout.start / 2 / voters.max(1));
        // A slow link or a missing leader also fills the window, and has `request_timeout`.
        if admission.has_room() || !(admission.waits_for_state() || self.is_state_busy) {
            return;
        }

        let mut refused = Vec::new();
        for (request, open) in self.open.all.iter_mut().filter(|(_, open)| !open.is_admitted) {
            open.held_for += self.config.heartbeat_interval;
            if open.held_for >= self.config.request_timeout / 4 || open.is_late(self.now) {
                refused.push(*request);
            }
        }
        let error = self.open.overload();
        for request in refused {
            self.end(request, error.clone());
        }
    }

    /// Repeats the requests that a [`Receipt`] shows to be lost. A timer would also repeat those
    /// that are still on a slow link, and make the link slower.
    fn repeat_lost_requests(&mut self) {
        if self.open.receipt.is_none()
            && let Some(leader) = self.leader
            && let Some(peer) = self.peer(leader)
        {
            let receipt = Receipt { probe: peer.reply.number, last_index: peer.reply.last_index };
            self.open.receipt = Some(receipt);
        }
        let Some(receipt) = self.open.receipt else { return };
        if receipt.last_index > self.applied {
            return;
        }
        self.open.receipt = None;
        // On a transport that reorders messages, the probe may have overtaken the request.
        let min_age = self.config.election_timeout.start;
        let now = self.now;
        self.open.repeat(|stage| match stage {
            Stage::Sent { at, probe } => probe < receipt.probe && at + min_age <= now,
            Stage::Queued | Stage::Vetted | Stage::Proposed => false,
        });
    }

    /// Ends all requests, because the node stops.
    pub(super) fn end_requests(&mut self) {
        while let Some((request, _)) = self.open.all.first_key_value() {
            self.end(*request, WriteError::Stopped);
        }
    }

    /// Ends a request with `error`, or as unknown if it may be in a log.
    pub(super) fn end(&mut self, request: Request, error: WriteError) {
        let Some(Open { may_be_in_log, .. }) = self.open.remove(request) else { return };
        let error = if may_be_in_log { WriteError::Unknown } else { error };
        self.deliver(Delivery::Ended { request, error });
    }

    /// Returns the next request that may be proposed, and its entry. Queued requests that need
    /// vetting begin it, and are passed over.
    fn next_entry(&mut self, are_all_trusted: bool) -> Option<(Request, Bytes)> {
        let is_leader = self.is_leader();
        while let Some((request, open)) = self.open.next(self.limits.sent_bytes, is_leader) {
            let is_approved = open.is_approved;
            let content = open.content.clone();
            if is_approved || !content.needs_vetting(are_all_trusted) {
                return Some((request, self.open.entry(request, &content)));
            }
            self.begin_vetting(request);
        }
        None
    }

    fn propose_requests(&mut self, commit_index: Index) -> bool {
        // A full disk takes no stamp either, and the requests must learn of it below.
        if !self.ensure_first_stamp() && !self.is_disk_full {
            return false;
        }
        self.open.release_committed(commit_index);
        let are_all_trusted = self.are_all_trusted();
        let mut has_proposed = false;
        while let Some((request, entry)) = self.next_entry(are_all_trusted) {
            match self.propose(entry).map(|id| id.index) {
                Ok(index) => {
                    self.open.note_proposed(request, index);
                    self.note_own_proposal(index);
                    has_proposed = true;
                }
                // The disk is full, and no other node can take over.
                Err(ProposeError::Stopped) if self.raft.membership().voters.len() == 1 => {
                    self.end(request, WriteError::DiskFull);
                }
                Err(ProposeError::TooLarge { bytes, max }) => {
                    self.end(request, WriteError::TooLarge { bytes, max });
                }
                // The request stays queued, and the next call of `poll_output` tries again.
                Err(_) => break,
            }
        }
        has_proposed
    }

    fn send_requests_to(&mut self, leader: NodeId) -> bool {
        let are_all_trusted = self.are_all_trusted();
        let mut entries = Vec::new();
        let mut bytes = 0;
        while bytes < self.limits.message_bytes
            && let Some((request, entry)) = self.next_entry(are_all_trusted)
        {
            self.open.set_stage(request, Stage::Sent { at: self.now, probe: self.probes.number });
            bytes += entry.len();
            entries.push(entry);
        }
        if entries.is_empty() {
            return false;
        }
        self.send(leader, Body::Requests(entries));
        true
    }
}

/// Returns the first request in `queue` that is still queued, and drops those before it.
fn first_queued<'a>(
    queue: &mut VecDeque<Request>,
    all: &'a BTreeMap<Request, Open>,
) -> Option<(Request, &'a Open)> {
    while let Some(&request) = queue.front() {
        if let Some(open) = all.get(&request)
            && open.stage == Stage::Queued
        {
            return Some((request, open));
        }
        queue.pop_front();
    }
    None
}
