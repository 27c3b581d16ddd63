//! Reads one page of ordered keys from a quorum, with read repair.
//!
//! 1. The coordinator lists its own page, and sends the digests of its items in `Scan`.
//! 2. Each peer answers with the differences, and with the key at which its own page was full.
//! 3. After enough answers, the result is the merged page, as far as all these answers reach.
//! 4. The items of the result that a peer lacks are sent to it, until enough peers hold them all.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{Instant, Reply, RequestId, WriteId};

use super::Store;
use super::local::Local;
use super::peer::{Peer, Question};
use super::quorum::Quorum;
use crate::Copies;
use crate::leaderless::body::{Body, ScanAnswer, ScanQuestion};
use crate::leaderless::item::Item;
use crate::leaderless::link::Invalid;
use crate::leaderless::peer_set::PeerSet;
use crate::leaderless::scan::PAGE_KEYS_MAX;
use crate::leaderless::table::Listing;
use crate::leaderless::{Failed, Found, Page, Refused, Scan};

/// A scan is removed from the map while it is being handled.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Scans {
    /// All scans have the same timeout, so the lowest id expires first.
    open: BTreeMap<RequestId, Box<OpenScan>>,
    /// The scans that only wait for a local write to become durable.
    syncing: BTreeSet<(WriteId, RequestId)>,
    pub(super) bytes: usize,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct OpenScan {
    id: RequestId,
    /// The range of the caller.
    scan: Scan,
    quorum: Quorum,
    deadline: Instant,
    phase: Phase,
    /// The first part of `scan`, which this node and all counted answers have listed completely.
    covered: Scan,
    /// The local items of `covered` at the start of the current phase.
    listing: Listing,
    /// The digests of the first listing, which are sent to the peers.
    digests: Vec<u64>,
    /// Whether any answer has differed from the first listing.
    has_differences: bool,
    /// The peers that have answered in their current session, by index.
    answers: BTreeMap<usize, Progress>,
    /// The peers on which all of `listing` is durable.
    holders: PeerSet,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Phase {
    /// Waits until this replica has been rebuilt.
    Waiting,
    Reading,
    /// The listing is the result.
    Spreading,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Progress {
    /// The peer holds the items with these digests.
    Answered(BTreeSet<u64>),
    /// The peer lacks items of the result. `unconfirmed` includes the `unsent` ones.
    Repairing { unsent: Vec<Item>, unconfirmed: usize },
}

impl Store {
    /// Reads the first page of `scan` from the given number of replicas. The reply has it in
    /// [`Found::page`]. Each key has the guarantees of [`get`](Self::get), but a page is no
    /// snapshot.
    ///
    /// This node must be a replica of the keys at which the scan begins. Scan one space at a time:
    /// keys between spaces are refused, because a newer layout may have them.
    ///
    /// # Errors
    ///
    /// See [`Refused`].
    pub fn scan(&mut self, now: Instant, scan: Scan, copies: Copies) -> Result<RequestId, Refused> {
        self.update_clock(now);
        for bound in scan.end.iter().chain([&scan.start]) {
            // The bound after a key of the maximum size has one more byte.
            self.admit(bound.strip_suffix(&[0]).unwrap_or(bound), None)?;
        }

        let covered = self.local.layout.first_range(&scan);
        let quorum = self.local.quorum(&covered.start, copies)?;
        let id = self.requests.next_id();
        self.begin_scan(Box::new(OpenScan {
            id,
            scan,
            quorum,
            deadline: self.local.now + self.local.config.request_timeout,
            phase: Phase::Waiting,
            covered,
            listing: Listing::default(),
            digests: Vec::new(),
            has_differences: false,
            answers: BTreeMap::new(),
            holders: PeerSet::default(),
        }));
        Ok(id)
    }

    /// Begins all scans again, after the layout or the condition of this replica has changed. Call
    /// this only when no scan has an unanswered question.
    pub(super) fn restart_scans(&mut self) {
        for mut open in std::mem::take(&mut self.scans).open.into_values() {
            open.covered = self.local.layout.first_range(&open.scan);
            match self.local.quorum(&open.covered.start, open.quorum.copies) {
                _ if self.is_outdated() => self.finish_scan(&open, Err(Refused::Outdated.into())),
                Err(refused) => self.finish_scan(&open, Err(refused.into())),
                Ok(quorum) => {
                    open.quorum = quorum;
                    open.phase = Phase::Waiting;
                    open.answers.clear();
                    open.holders = PeerSet::default();
                    self.begin_scan(open);
                }
            }
        }
    }

    /// Sends the question of a scan to a peer, or the next item that the peer lacks.
    pub(super) fn ask_for_scan(&mut self, peer_index: usize, id: RequestId) {
        let open = self.scans.open.get_mut(&id).expect("a finished scan leaves the queue");
        let peer = &mut self.peers[peer_index];
        if open.phase == Phase::Waiting || !open.quorum.peers().contains(peer_index) {
            return;
        }

        match open.answers.get_mut(&peer_index) {
            None => {
                let number = peer.ask(Question::Scan { request: id });
                let limit = open.scan.limit.min(PAGE_KEYS_MAX);
                let scan = open.covered.clone().limit(limit);
                let digests = open.digests.clone();
                peer.send(Body::Scan(Box::new(ScanQuestion { number, scan, digests })));
            }
            // The result is not known yet.
            Some(Progress::Answered(_)) => {}
            Some(Progress::Repairing { unsent, .. }) => {
                let Some(item) = unsent.pop() else { return };
                // Queue the scan again for its next item.
                peer.session.requests.insert(id);

                // Send the current item, because the listed one may have been deleted since.
                match self.local.table.get(item.position, item.key()) {
                    Some(slot) => peer.put(&self.local, Some(id), slot),
                    // The tombstone was removed, which proves that every replica had the deletion.
                    None => self.confirm_repair(peer_index, id),
                }
            }
        }
    }

    pub(super) fn handle_scanned(
        &mut self,
        peer_index: usize,
        ScanAnswer { number, boundary, lacking, items }: ScanAnswer,
    ) -> Result<(), Invalid> {
        let question = self.peers[peer_index].take_question(number);
        let Some(Question::Scan { request }) = question else { return Err(Invalid) };

        let is_equal = items.is_empty() && lacking.is_empty() && boundary.is_none();
        let mut held: BTreeSet<_> = items.iter().map(|item| item.digest).collect();
        for item in items {
            self.merge(item);
        }
        if !is_equal {
            self.local.stats.read_repairs += 1;
        }

        let Some(mut open) = self.scans.take(request) else { return Ok(()) };
        held.extend(&open.digests);
        for digest in lacking {
            held.remove(&digest);
        }
        open.answers.insert(peer_index, Progress::Answered(held));

        if open.phase == Phase::Reading {
            open.has_differences |= !is_equal;
            if let Some(boundary) = boundary {
                open.covered.stop_at(boundary);
            }
            self.end_reading_if_answered(&mut open);
        }
        if open.phase == Phase::Spreading {
            self.plan_repairs(&mut open);
        }
        self.settle_scan(open);
        Ok(())
    }

    /// Records that a peer has stored one item of a scan's result.
    pub(super) fn confirm_repair(&mut self, peer_index: usize, id: RequestId) {
        let Some(mut open) = self.scans.take(id) else { return };
        if let Some(Progress::Repairing { unconfirmed, .. }) = open.answers.get_mut(&peer_index) {
            *unconfirmed -= 1;
            if *unconfirmed == 0 {
                open.holders.insert(peer_index);
            }
        }
        self.settle_scan(open);
    }

    pub(super) fn finish_synced_scans(&mut self) {
        while let Some((write, id)) = self.scans.syncing.first().copied()
            && self.local.outputs.is_durable(write)
        {
            let open = self.scans.take(id).expect("a finished scan waits for no sync");
            self.settle_scan(open);
        }
    }

    pub(super) fn expire_scans(&mut self) {
        while let Some(first) = self.scans.open.values().next()
            && first.deadline <= self.local.now
        {
            let open = self.scans.take(first.id).expect("the scan is open");
            let is_durable = self.local.outputs.is_durable(open.listing.write);
            let failure = match open.phase {
                Phase::Waiting => Refused::Refilling.into(),
                Phase::Reading => open.quorum.shortfall(open.answered()),
                Phase::Spreading if is_durable => open.quorum.shortfall(open.holders),
                Phase::Spreading if self.local.is_disk_full => Refused::DiskFull.into(),
                Phase::Spreading => open.quorum.local_shortfall(open.holders),
            };
            self.finish_scan(&open, Err(failure));
        }
    }

    fn begin_scan(&mut self, mut open: Box<OpenScan>) {
        if !self.local.is_complete() {
            return self.scans.insert(open);
        }

        open.list(&self.local);
        if open.quorum.is_met(PeerSet::default()) {
            open.phase = Phase::Spreading;
        } else {
            open.phase = Phase::Reading;
            self.ask_peers(open.id, open.quorum.peers().iter());
        }
        open.digests = open.listing.items.iter().map(|item| item.digest).collect();
        self.settle_scan(open);
    }

    fn end_reading_if_answered(&self, open: &mut OpenScan) {
        if !open.quorum.is_met(open.answered()) {
            return;
        }

        // List again only if an answer has differed, because newer writes would need repairs.
        if open.has_differences {
            open.list(&self.local);
        }
        open.phase = Phase::Spreading;
    }

    /// Compares the result with the answers that have arrived since the last call.
    fn plan_repairs(&mut self, open: &mut OpenScan) {
        for (peer_index, progress) in &mut open.answers {
            let Progress::Answered(held) = progress else { continue };
            let lacked = open.listing.items.iter().filter(|item| !held.contains(&item.digest));
            let unsent: Vec<_> = lacked.cloned().collect();

            if unsent.is_empty() {
                open.holders.insert(*peer_index);
            } else {
                self.ask_peers(open.id, [*peer_index]);
            }
            *progress = Progress::Repairing { unconfirmed: unsent.len(), unsent };
        }
    }

    /// Answers the caller if the result has its copies, and otherwise keeps the scan open.
    fn settle_scan(&mut self, open: Box<OpenScan>) {
        if open.phase == Phase::Spreading && open.quorum.is_met(open.holders) {
            if self.local.outputs.is_durable(open.listing.write) {
                let found = Found { page: Some(Box::new(open.page())), ..Found::default() };
                return self.finish_scan(&open, Ok(found));
            }
            self.scans.syncing.insert((open.listing.write, open.id));
        }
        self.scans.insert(open);
    }

    fn finish_scan(&mut self, open: &OpenScan, outcome: Result<Found, Failed>) {
        self.scans.syncing.remove(&(open.listing.write, open.id));
        for peer in &mut self.peers {
            peer.session.requests.remove(&open.id);
        }
        self.local.outputs.deliver(Reply { request: open.id, outcome });
    }
}

impl Peer {
    /// Answers the peer's oldest `Scan`. Returns `false` if none can be answered.
    pub(super) fn answer_scan(&mut self, local: &Local) -> bool {
        if local.is_quarantined() {
            return false;
        }
        let Some(question) = self.session.scans.pop_front() else { return false };

        let listing = local.table.list(&question.scan);
        let mut lacking = BTreeSet::from_iter(question.digests);
        let mut items = Vec::new();
        for item in listing.items {
            let is_shared = lacking.remove(&item.digest);
            if !is_shared {
                items.push(item);
            }
        }

        let lacking = lacking.into_iter().collect();
        let answer =
            ScanAnswer { number: question.number, boundary: listing.boundary, lacking, items };
        self.send_after(local, listing.write, Body::Scanned(Box::new(answer)));
        true
    }
}

impl Scans {
    /// Forgets the answers of a peer whose session has ended, so that it is asked again.
    pub(super) fn end_session(&mut self, peer_index: usize) {
        for open in self.open.values_mut() {
            open.answers.remove(&peer_index);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.open.values().next().map(|open| open.deadline)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = RequestId> {
        self.open.keys().copied()
    }

    fn insert(&mut self, open: Box<OpenScan>) {
        self.bytes += open.bytes();
        self.open.insert(open.id, open);
    }

    fn take(&mut self, id: RequestId) -> Option<Box<OpenScan>> {
        let open = self.open.remove(&id)?;
        self.bytes -= open.bytes();
        Some(open)
    }
}

impl OpenScan {
    fn list(&mut self, local: &Local) {
        self.listing = local.table.list(&self.covered);
        if let Some(boundary) = self.listing.boundary.take() {
            self.covered.stop_at(boundary);
        }
    }

    fn answered(&self) -> PeerSet {
        self.answers.keys().copied().collect()
    }

    fn page(&self) -> Page {
        let items = self.listing.items.iter().filter(|item| !item.is_tombstone);
        let entries = items.map(|item| (item.shared_key(), Found::of(Some(item)))).collect();
        Page { entries, next: self.scan.after(&self.covered) }
    }

    /// Returns the size that counts against `max_pending_bytes`. Values are shared with the table.
    fn bytes(&self) -> usize {
        self.scan.bytes() + self.listing.items.len() * size_of::<Item>()
    }
}
