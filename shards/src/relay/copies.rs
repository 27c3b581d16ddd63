//! Fetches the data of a replica whose leader has sent it a marker. The pieces and their pace are
//! those of `Node`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::internal::{CopyMessage, Fetch};
use quorate_consensus::LogId;
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::{Body, Message, PeerState, Role};
use quorate_core::Instant;

use super::Relay;
use crate::message::Note;
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// By the receiving replica, with the time of the last progress.
    fetches: BTreeMap<u32, (Fetch, Instant)>,
    /// The copies that this node sends, by their numbers.
    exports: BTreeMap<u64, Export>,
}

#[derive(Clone, Copy, Debug)]
struct Export {
    replica: u32,
    receiver: ReplicaId,
    asked_at: Instant,
}

impl Copies {
    pub(super) fn is_exported(&self, number: u32) -> bool {
        self.exports.values().any(|export| export.replica == number)
    }
}

impl Relay {
    /// Returns whether the core of `number` may get `message`. It would acknowledge a marker
    /// without the data.
    pub(super) fn admit(&mut self, from: ReplicaId, number: u32, message: &Message) -> bool {
        let Body::Install { meta, .. } = &message.body else { return true };
        let is_stale = self.raft(number).is_some_and(|raft| message.term < raft.status().term);
        if is_stale || !self.needs_copy(number, meta.last) {
            return true;
        }
        // A former leader can finish its copy, as long as it answers.
        let patience = self.short_patience();
        if let Some((fetch, _)) = self.copies.fetches.get(&number)
            && fetch.source != from.member()
            && fetch.is_stalled(self.now, patience)
        {
            self.end_fetch(number);
        }
        let fetches = &mut self.copies.fetches;
        if fetches.len() < FETCHES_MAX && !fetches.contains_key(&number) {
            let fetch = Fetch::new(
                from.member(),
                self.random.next_u64(),
                meta.last,
                self.setup.limits.piece_bytes,
            );
            fetches.insert(number, (fetch, self.now));
            self.continue_fetch(number);
        }
        false
    }

    pub(super) fn handle_copy(&mut self, from: ReplicaId, number: u32, message: CopyMessage) {
        let Copies { fetches, exports } = &mut self.copies;
        match message {
            CopyMessage::Request(request) => {
                if exports.len() < EXPORTS_MAX || exports.contains_key(&request.copy) {
                    let export = Export { replica: number, receiver: from, asked_at: self.now };
                    exports.insert(request.copy, export);
                    self.queue_work(Work::Export { number, to: from, request });
                }
            }
            CopyMessage::Done { copy } => self.end_export(copy),
            CopyMessage::Piece(piece) => {
                // All copies to this node share its rate.
                let mut config = self.setup.config.clone();
                config.copy_bytes_per_second /= fetches.len().max(1);
                let Some((fetch, progress_at)) =
                    fetches.get_mut(&number).filter(|(it, _)| it.awaits(piece.copy, piece.offset))
                else {
                    return;
                };
                *progress_at = self.now;
                let marker = fetch.marker;
                let is_accepted = fetch.accept(self.now, &piece, &config);
                // A replica whose log has the marker may have promised to apply a later split.
                if is_accepted && self.needs_copy(number, marker) {
                    self.queue_work(Work::Import { number, piece });
                } else {
                    self.end_fetch(number);
                }
            }
            CopyMessage::Gone { copy, offset } => {
                if fetches.get(&number).is_some_and(|(fetch, _)| fetch.awaits(copy, offset)) {
                    self.end_fetch(number);
                }
            }
            CopyMessage::InMemory { .. } => self.bad_frames += 1,
        }
    }

    pub(super) fn handle_imported(&mut self, number: u32, copy: u64) {
        if let Some((fetch, _)) = self.copies.fetches.get_mut(&number)
            && fetch.copy == copy
            && !fetch.has_last_piece
        {
            fetch.note_written();
            self.continue_fetch(number);
        }
    }

    pub(super) fn continue_copies(&mut self) {
        for number in Vec::from_iter(self.copies.fetches.keys().copied()) {
            self.continue_fetch(number);
        }
        for (copy, export) in self.copies.exports.clone() {
            if self.has_stalled(export.asked_at) || self.is_abandoned(export) {
                self.end_export(copy);
            }
        }
    }

    pub(super) fn send_copy(&mut self, from: u32, to: ReplicaId, message: CopyMessage) {
        self.send(to.node, Note::Copy { from, to: to.number, message });
    }

    fn continue_fetch(&mut self, number: u32) {
        let Some((fetch, progress_at)) = self.copies.fetches.get_mut(&number) else { return };
        let request = fetch.poll_request(self.now, &self.setup.config);
        let Fetch { source, marker, .. } = *fetch;
        let progress_at = *progress_at;
        if self.has_stalled(progress_at) || !self.needs_copy(number, marker) {
            self.end_fetch(number);
        } else if let Some(request) = request {
            self.send_copy(number, ReplicaId::of(source), CopyMessage::Request(request));
        }
    }

    fn end_fetch(&mut self, number: u32) {
        let Some((fetch, _)) = self.copies.fetches.remove(&number) else { return };
        self.queue_work(Work::EndImport { number });
        self.send_copy(number, ReplicaId::of(fetch.source), CopyMessage::Done { copy: fetch.copy });
    }

    fn end_export(&mut self, copy: u64) {
        if self.copies.exports.remove(&copy).is_some() {
            self.queue_work(Work::EndExport { copy });
        }
    }

    /// Returns whether the receiver has stopped asking, and needs the copy no more. After a crash
    /// it sends no `Done`, and the store grows with each write while the export keeps its view.
    fn is_abandoned(&self, export: Export) -> bool {
        if self.now < export.asked_at + self.short_patience() {
            return false;
        }
        let mut exports = self.copies.exports.values();
        if exports.any(|it| it.receiver == export.receiver && it.asked_at > export.asked_at) {
            return true;
        }
        let Some(raft) = self.raft(export.replica) else { return true };
        let status = raft.status();
        if status.role != Role::Leader {
            // The receiver turns to the next leader: see `admit`.
            return status.leader.is_some();
        }
        let receiver = raft.peers().find(|peer| peer.node == export.receiver.member());
        !receiver.is_some_and(|peer| matches!(peer.state, PeerState::Snapshot(_)))
    }

    /// The time without progress after which a copy gives way to another one.
    fn short_patience(&self) -> Duration {
        2 * self.setup.config.election_timeout.end
    }

    fn has_stalled(&self, since: Instant) -> bool {
        since + self.election_timeout().saturating_mul(STALL_TIMEOUTS) <= self.now
    }

    fn needs_copy(&self, number: u32, marker: LogId) -> bool {
        self.replicas.get(&number).zip(self.raft(number)).is_some_and(|(replica, raft)| {
            replica.stored < marker.index && raft.term_at(marker.index) != Some(marker.term)
        })
    }
}

/// Each copy has one piece in transit, which delays the other messages.
const FETCHES_MAX: usize = 4;
/// Each one keeps a view of the store.
const EXPORTS_MAX: usize = 32;
/// A copy ends after so many election timeouts without progress: a minute by default. The pieces
/// in transit were sized for the link as it was, and may take that long if it has become slow.
const STALL_TIMEOUTS: u32 = 60;
