//! Runs quorum reads and writes, including read repair.
//!
//! A request first *reads*: it merges the items of enough peers into the local one. A write then
//! adds its new version. Finally the request *spreads* the resulting item until enough replicas
//! hold it durably. `replace` skips the first phase, and a read skips the last one if enough
//! replicas already agree.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{Bytes, Instant, Reply, RequestId, WriteId};
use smallvec::SmallVec;

use super::Store;
use super::paxos::Step;
use super::peer::{Question, Stage};
use super::quorum::Quorum;
use super::versions::Write;
use crate::Copies;
use crate::leaderless::body::Body;
use crate::leaderless::item::{self, ABSENT, Item};
use crate::leaderless::link::Invalid;
use crate::leaderless::peer_set::PeerSet;
use crate::leaderless::table::{Slot, digest};
use crate::leaderless::{Condition, Config, Failed, Found, Refused};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Requests {
    /// All requests have the same timeout, so the lowest id expires first. A request is removed
    /// from the map while it is being handled.
    open: BTreeMap<RequestId, Box<Request>>,
    last: u64,
    bytes: usize,
    /// The requests that only wait for a local write to become durable.
    syncing: BTreeSet<(WriteId, RequestId)>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Request {
    id: RequestId,
    key: Bytes,
    /// The hash of the key.
    position: u64,
    /// `None` for a read.
    write: Option<Write>,
    quorum: Quorum,
    /// Set if the request belongs to Paxos.
    step: Option<Step>,
    deadline: Instant,
    phase: Phase,
    /// The local item at the start of the current phase. In the last phase, this is the result.
    slot: Option<Slot>,
    /// The peers on which `slot` is durable.
    holders: PeerSet,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Phase {
    /// Waits until this replica has been rebuilt.
    Waiting,
    /// Merges the copies of peers, and notes their digests.
    Reading { answers: SmallVec<[Answer; 2]> },
    /// Sends the local copy to all peers.
    Spreading { sent: PeerSet },
    /// Enough peers already hold the result.
    Agreed,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Answer {
    peer: usize,
    digest: u64,
}

impl Requests {
    pub(super) const fn next_id(&mut self) -> RequestId {
        self.last += 1;
        RequestId(self.last)
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.open.values().next().map(|request| request.deadline)
    }

    pub(super) fn ids(&self) -> BTreeSet<RequestId> {
        self.open.keys().copied().collect()
    }

    fn insert(&mut self, request: Box<Request>) {
        self.bytes += request.bytes();
        self.open.insert(request.id, request);
    }

    fn take(&mut self, id: RequestId) -> Option<Box<Request>> {
        let request = self.open.remove(&id)?;
        self.bytes -= request.bytes();
        Some(request)
    }
}

impl Request {
    /// Returns the size that counts against `max_pending_bytes`.
    fn bytes(&self) -> usize {
        let Some(write) = &self.write else { return self.key.len() };
        match (&self.phase, &self.slot) {
            (Phase::Spreading { .. }, Some(slot)) => slot.item.bytes().len(),
            _ => self.key.len() + write.value.0.as_ref().map_or(0, Bytes::len),
        }
    }

    fn local_write(&self) -> WriteId {
        self.slot.as_ref().map(|slot| slot.write).unwrap_or_default()
    }

    fn has_enough_holders(&self) -> bool {
        self.quorum.is_met(self.holders)
    }
}

impl Store {
    pub(super) fn request(
        &mut self,
        key: Bytes,
        write: Option<Write>,
        copies: Copies,
    ) -> Result<RequestId, Refused> {
        self.admit(&key, write.as_ref())?;
        self.open_request(key, write, copies, None)
    }

    /// Opens a request that has been admitted.
    pub(super) fn open_request(
        &mut self,
        key: Bytes,
        write: Option<Write>,
        copies: Copies,
        step: Option<Step>,
    ) -> Result<RequestId, Refused> {
        let quorum = self.local.quorum(&key, copies)?;
        let id = RequestId(self.requests.last + 1);
        let mut request = Box::new(Request {
            id,
            position: item::position(&key),
            key,
            write,
            quorum,
            step,
            deadline: self.local.now + self.local.config.request_timeout,
            phase: Phase::Waiting,
            slot: None,
            holders: PeerSet::default(),
        });

        if self.local.is_complete() {
            self.begin(&mut request)?;
        }
        self.requests.last = id.0;
        self.settle(request);
        Ok(id)
    }

    /// Begins the requests that have waited for the rebuild.
    pub(super) fn begin_waiting(&mut self) {
        for id in self.requests.ids() {
            self.update(id, Self::begin);
        }
    }

    /// Sends the next `Get` or `Put` of a request. Returns `false` if none can be sent.
    pub(super) fn ask_for_request(&mut self, peer_index: usize) -> bool {
        let peer = &mut self.peers[peer_index];
        if !peer.may_ask() {
            return false;
        }
        let Some(id) = peer.session.requests.pop_first() else { return false };
        let Some(request) = self.requests.open.get_mut(&id) else {
            self.ask_for_scan(peer_index, id);
            return true;
        };

        let position = request.position;
        match &mut request.phase {
            // A new session queues all requests, including those for keys of other replicas.
            _ if !request.quorum.peers().contains(peer_index) => {}
            // The request needs nothing from peers in these phases.
            Phase::Waiting | Phase::Agreed => {}
            Phase::Reading { .. } => {
                let key = request.key.clone();
                let digest = digest(request.slot.as_ref());
                let number = peer.ask(Question::Read { request: id, key: key.clone(), digest });
                peer.send(Body::Get { number, key, digest });
            }
            Phase::Spreading { sent } => {
                sent.insert(peer_index);
                // Send the current item, which includes the request's version. The older item in
                // the request might resurrect a value that has been deleted since.
                if let Some(slot) = self.local.table.get(position, &request.key) {
                    peer.put(&self.local, Some(id), slot);
                    // The put replaces a hint, unless that may be for another key with this hash.
                    if !peer.hints.is_empty() && self.local.table.at(position).len() == 1 {
                        peer.hints.remove(&position);
                    }
                } else {
                    // The tombstone was removed, which proves that every replica had the deletion.
                    self.confirm(peer_index, id);
                }
            }
        }
        true
    }

    pub(super) fn handle_got(
        &mut self,
        peer_index: usize,
        number: u64,
        peer_digest: u64,
        item: Option<Item>,
    ) -> Result<(), Invalid> {
        let question = self.peers[peer_index].take_question(number).ok_or(Invalid)?;
        if let Some(item) = item {
            self.merge(item);
        }

        match question {
            Question::Scan { .. } => return Err(Invalid),
            // A write is sent as a `Get` if the peer already has the item; see `Peer::put`.
            Question::Write { request: None, .. } => {}
            Question::Write { request: Some(id), .. } => self.confirm(peer_index, id),
            Question::Read { request, key, digest: asked } => {
                if peer_digest != asked {
                    self.repair(peer_index, &key, peer_digest);
                }
                let answer = Answer { peer: peer_index, digest: peer_digest };
                self.update(request, |store, request| store.note_answer(request, answer));
            }
        }
        Ok(())
    }

    pub(super) fn handle_stored(&mut self, peer_index: usize, number: u64) -> Result<(), Invalid> {
        let question = self.peers[peer_index].take_question(number);
        let Some(Question::Write { request, .. }) = question else { return Err(Invalid) };
        if let Some(id) = request {
            self.confirm(peer_index, id);
        }
        Ok(())
    }

    /// Answers the requests whose local write has become durable.
    pub(super) fn finish_synced(&mut self) {
        while let Some((write, id)) = self.requests.syncing.first().copied()
            && self.local.outputs.is_durable(write)
        {
            let request = self.requests.take(id).expect("a finished request waits for no sync");
            self.settle(request);
        }
    }

    pub(super) fn expire_requests(&mut self) {
        while let Some(first) = self.requests.open.values().next()
            && first.deadline <= self.local.now
        {
            let request = self.requests.take(first.id).expect("the request is open");
            self.finish(&request, Err(self.timeout_error(&request)));
        }
    }

    /// Handles the open requests after a rollback was detected. Those that already have a result
    /// fail, because it rests on old data. The others start over after the rebuild, if there is
    /// one.
    pub(super) fn interrupt_requests(&mut self) {
        for id in self.requests.ids() {
            let mut request = self.requests.take(id).expect("the request is open");
            match request.phase {
                // A write may already have reached peers, so its outcome is unknown.
                Phase::Spreading { .. } => self.finish(&request, Err(self.timeout_error(&request))),
                _ if self.is_outdated() => self.finish(&request, Err(Refused::Outdated.into())),
                Phase::Agreed => self.finish(&request, Err(Refused::Refilling.into())),
                Phase::Waiting | Phase::Reading { .. } => {
                    request.phase = Phase::Waiting;
                    request.holders = PeerSet::default();
                    self.requests.insert(request);
                }
            }
        }
        self.restart_scans();
    }

    /// Continues the open requests under a new layout, in which no earlier answer counts.
    pub(super) fn relocate_requests(&mut self, former_version: u64) {
        self.requests.syncing.clear();
        for id in self.requests.ids() {
            let mut request = self.requests.take(id).expect("the request is open");
            let former_phase = std::mem::replace(&mut request.phase, Phase::Waiting);
            let has_written =
                request.write.is_some() && matches!(former_phase, Phase::Spreading { .. });
            request.holders = PeerSet::default();

            let local = &self.local;
            let has_valid_copy = local.is_complete()
                && local.layout.is_copy_valid(local.config.id, &request.key, former_version);
            match local.quorum(&request.key, request.quorum.copies) {
                Ok(quorum) if has_written && has_valid_copy => {
                    request.quorum = quorum;
                    request.phase = Phase::Spreading { sent: PeerSet::default() };
                    self.settle(request);
                }
                // The write is gone from this node, but may have reached peers.
                _ if has_written => {
                    self.finish(&request, Err(request.quorum.local_shortfall(PeerSet::default())));
                }
                Err(refused) => self.finish(&request, Err(refused.into())),
                Ok(quorum) => {
                    request.quorum = quorum;
                    self.requests.insert(request);
                    if self.local.is_complete() {
                        self.update(id, Self::begin);
                    }
                }
            }
        }
    }

    /// Returns the error for a request that has run out of time.
    fn timeout_error(&self, request: &Request) -> Failed {
        let is_durable = self.local.outputs.is_durable(request.local_write());
        match &request.phase {
            Phase::Waiting => Refused::Refilling.into(),
            Phase::Reading { answers } => request.quorum.shortfall(peers_of(answers)),
            _ if is_durable => request.quorum.shortfall(request.holders),
            _ if self.local.is_disk_full && request.write.is_none() => Refused::DiskFull.into(),
            _ => request.quorum.local_shortfall(request.holders),
        }
    }

    /// Checks the size limits and the state of the replica, and applies backpressure.
    pub(super) fn admit(&self, key: &[u8], write: Option<&Write>) -> Result<(), Refused> {
        let Config { max_requests, max_pending_bytes, .. } = self.local.config;
        let value = write.and_then(|write| write.value.0.as_deref());
        self.local.config.check_sizes(key, value)?;

        if self.local.identity.condition == Condition::Outdated {
            return Err(Refused::Outdated);
        }
        if write.is_some() && self.local.is_disk_full {
            return Err(Refused::DiskFull);
        }

        let is_disk_stalled =
            self.local.log.unsynced_bytes() / STALLED_FACTOR >= max_pending_bytes as u64;
        if self.requests.len() + self.scans.len() >= max_requests
            || self.requests.bytes + self.scans.bytes >= max_pending_bytes
            || (write.is_some() && is_disk_stalled)
        {
            return Err(Refused::Full);
        }
        Ok(())
    }

    fn begin(&mut self, request: &mut Request) -> Result<(), Refused> {
        // Skip the read if the caller has said which versions to replace, or if no peer is needed.
        let has_context = request.write.as_ref().is_some_and(|write| write.seen.is_some());
        if has_context || request.quorum.is_met(PeerSet::default()) {
            return self.end_reading(request, &[]);
        }

        request.slot = self.local.table.get(request.position, &request.key).cloned();
        request.phase = Phase::Reading { answers: SmallVec::new() };
        self.ask_peers(request.id, request.quorum.peers().iter());
        Ok(())
    }

    /// Records a peer's answer to a read, and ends the read phase once there are enough answers.
    fn note_answer(&mut self, request: &mut Request, answer: Answer) -> Result<(), Refused> {
        if answer.digest == digest(request.slot.as_ref()) {
            request.holders.insert(answer.peer);
        }
        let is_agreed = request.write.is_none() && request.has_enough_holders();
        let Phase::Reading { answers } = &mut request.phase else { return Ok(()) };

        // A peer answers again if its session restarts, and may have lost its disk in between.
        answers.retain(|former| former.peer != answer.peer);
        answers.push(answer);

        if is_agreed {
            request.phase = Phase::Agreed;
        } else if request.quorum.is_met(peers_of(answers)) {
            let answers = std::mem::take(answers);
            self.end_reading(request, &answers)?;
        }
        Ok(())
    }

    /// Ends the read phase: writes the new version, if any, and fixes the result. The result is
    /// then sent to the peers, unless it is unchanged and enough of them already hold it.
    fn end_reading(&mut self, request: &mut Request, answers: &[Answer]) -> Result<(), Refused> {
        let mut written = None;
        if let Some(write) = &request.write {
            written = self.local.prepare(request.position, &request.key, write)?;
        }
        let has_written = written.is_some();
        request.slot = match written {
            Some(item) => Some(self.store_own(item)),
            None => self.local.table.get(request.position, &request.key).cloned(),
        };

        // The item may have changed, so count its holders again.
        request.holders = PeerSet::default();
        for answer in answers.iter().filter(|answer| answer.digest == digest(request.slot.as_ref()))
        {
            request.holders.insert(answer.peer);
        }

        if request.has_enough_holders() && !has_written {
            request.phase = Phase::Agreed;
        } else {
            request.phase = Phase::Spreading { sent: PeerSet::default() };
            let peers = request.quorum.peers().iter();
            self.ask_peers(request.id, peers.filter(|peer| !request.holders.contains(*peer)));
        }
        Ok(())
    }

    /// Queues a request or a scan for the peers that count toward quorums.
    pub(super) fn ask_peers(&mut self, id: RequestId, peers: impl IntoIterator<Item = usize>) {
        for peer_index in peers {
            let session = &mut self.peers[peer_index].session;
            if session.stage == Stage::Complete {
                session.requests.insert(id);
            }
        }
    }

    /// Read repair: schedules a hint if the peer's item differs from the merged one. This also
    /// covers answers that arrive after the read has finished.
    fn repair(&mut self, peer_index: usize, key: &[u8], peer_digest: u64) {
        self.local.stats.read_repairs += 1;
        let position = item::position(key);
        let local_digest = digest(self.local.table.get(position, key));
        if local_digest != peer_digest && local_digest != ABSENT {
            self.peers[peer_index].hint(&mut self.local, position);
        }
    }

    /// Records that a peer holds the result of a request durably.
    fn confirm(&mut self, peer_index: usize, id: RequestId) {
        let Some(mut request) = self.requests.take(id) else {
            return self.confirm_repair(peer_index, id);
        };
        request.holders.insert(peer_index);
        self.settle(request);
    }

    /// Applies `step` to a request if it is still open, and answers the caller if that decides it.
    fn update(
        &mut self,
        id: RequestId,
        step: impl FnOnce(&mut Self, &mut Request) -> Result<(), Refused>,
    ) {
        let Some(mut request) = self.requests.take(id) else { return };
        match step(self, &mut request) {
            Ok(()) => self.settle(request),
            Err(refused) => self.finish(&request, Err(refused.into())),
        }
    }

    /// Answers the caller if the request has its copies, and otherwise keeps it open.
    fn settle(&mut self, request: Box<Request>) {
        let has_result = matches!(request.phase, Phase::Spreading { .. } | Phase::Agreed);
        if has_result && request.has_enough_holders() {
            if self.local.outputs.is_durable(request.local_write()) {
                let found = Found::of(request.slot.as_ref().map(|slot| &slot.item));
                return self.finish(&request, Ok(found));
            }
            self.requests.syncing.insert((request.local_write(), request.id));
        }
        self.requests.insert(request);
    }

    /// Answers the caller, and leaves hints for the peers that were never sent the result.
    fn finish(&mut self, request: &Request, outcome: Result<Found, Failed>) {
        self.requests.syncing.remove(&(request.local_write(), request.id));
        for (peer_index, peer) in self.peers.iter_mut().enumerate() {
            peer.session.requests.remove(&request.id);
            if let Phase::Spreading { sent } = request.phase
                && request.quorum.peers().contains(peer_index)
                && !sent.contains(peer_index)
                && !request.holders.contains(peer_index)
            {
                peer.hint(&mut self.local, request.position);
            }
        }

        let reply = Reply { request: request.id, outcome };
        match request.step {
            Some(step) => self.continue_step(&request.key, step, reply),
            None => self.local.outputs.deliver(reply),
        }
    }
}

fn peers_of(answers: &[Answer]) -> PeerSet {
    answers.iter().map(|answer| answer.peer).collect()
}

/// Open requests, peers and compaction can each account for `max_pending_bytes` of unsynced data.
/// Anything beyond that comes from expired requests, which means that the disk is not keeping up.
const STALLED_FACTOR: u64 = 4;
