//! Fetches the data of a replica whose leader has sent it a marker. The chunks and their pace are
//! those of `Node`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::internal::{CopyMessage, Fetch, Piece};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::{Body, Message, PeerState, Role};
use quorate_consensus::{Index, LogId, Term};
use quorate_core::Instant;

use super::Relay;
use crate::message::Note;
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// By the receiving replica.
    imports: BTreeMap<u32, Import>,
    /// The copies that this node sends, by their numbers.
    exports: BTreeMap<u64, Export>,
}

#[derive(Debug)]
struct Import {
    fetch: Fetch,
    progress_at: Instant,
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

    pub(super) fn is_fetching(&self, number: u32) -> bool {
        self.imports.contains_key(&number)
    }

    pub(super) fn has_room_for(&self, number: u32) -> bool {
        self.imports.len() < IMPORTS_MAX && !self.is_fetching(number)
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
        if let Some(Import { fetch, .. }) = self.copies.imports.get(&number)
            && fetch.source != from.member()
            && fetch.is_stalled(self.now, self.short_patience())
        {
            self.end_fetch(number);
        }
        if self.copies.has_room_for(number) {
            self.begin_fetch(number, from, meta.last);
        }
        false
    }

    /// Fetches a copy for a halted replica.
    pub(super) fn begin_repair(&mut self, number: u32, source: ReplicaId) {
        self.begin_fetch(number, source, REPAIR);
    }

    pub(super) fn handle_copy(&mut self, from: ReplicaId, number: u32, message: CopyMessage) {
        let Copies { imports, exports } = &mut self.copies;
        match message {
            // The receiver repeats its request, and a place may be free by then.
            CopyMessage::Request(request)
                if exports.len() >= EXPORTS_MAX && !exports.contains_key(&request.copy) => {}
            CopyMessage::Request(request) => {
                let export = Export { replica: number, receiver: from, asked_at: self.now };
                exports.insert(request.copy, export);
                self.queue_work(Work::Export { number, to: from, request });
            }
            CopyMessage::Done { copy } => self.end_export(copy),
            CopyMessage::Piece(piece) => self.handle_piece(number, piece),
            // The source has dropped its view. The next marker begins a new copy.
            CopyMessage::Gone { copy, offset } => {
                if imports.get(&number).is_some_and(|import| import.fetch.awaits(copy, offset)) {
                    self.end_fetch(number);
                }
            }
            // Only a `Node` sends this.
            CopyMessage::InMemory { .. } => self.bad_frames += 1,
        }
    }

    pub(super) fn handle_imported(&mut self, number: u32, copy: u64) {
        let Some(Import { fetch, .. }) = self.copies.imports.get_mut(&number) else { return };
        if fetch.copy != copy {
            return;
        }

        if !fetch.has_last_piece {
            fetch.note_written();
            self.continue_fetch(number);
        } else if fetch.marker == REPAIR {
            // Other copies last until their commit, or a repeated marker would begin a new one.
            self.end_fetch(number);
        }
    }

    pub(super) fn continue_copies(&mut self) {
        for number in Vec::from_iter(self.copies.imports.keys().copied()) {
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

    fn begin_fetch(&mut self, number: u32, source: ReplicaId, marker: LogId) {
        let copy = self.random.next_u64();
        let fetch = Fetch::new(source.member(), copy, marker, self.setup.limits.piece_bytes);
        self.copies.imports.insert(number, Import { fetch, progress_at: self.now });
        self.continue_fetch(number);
    }

    fn handle_piece(&mut self, number: u32, piece: Piece) {
        // All copies to this node share its rate.
        let mut config = self.setup.config.clone();
        config.copy_bytes_per_second /= self.copies.imports.len().max(1);

        let Some(import) = self.copies.imports.get_mut(&number) else { return };
        if !import.fetch.awaits(piece.copy, piece.offset) {
            return;
        }
        import.progress_at = self.now;
        let marker = import.fetch.marker;
        let is_accepted = import.fetch.accept(self.now, &piece, &config);

        // A replica whose log has the marker may have promised to apply a later split.
        if is_accepted && self.needs_copy(number, marker) {
            self.queue_work(Work::Import { number, piece });
        } else {
            self.end_fetch(number);
        }
    }

    fn continue_fetch(&mut self, number: u32) {
        let Some(import) = self.copies.imports.get_mut(&number) else { return };
        let request = import.fetch.poll_request(self.now, &self.setup.config);
        let Import { fetch: Fetch { source, marker, .. }, progress_at } = *import;
        let source = ReplicaId::of(source);

        // No leader offers another source for a repair.
        let has_lost_source = marker == REPAIR
            && !self.is_running(source)
            && self.now > progress_at + self.short_patience();
        if self.has_stalled(progress_at) || has_lost_source || !self.needs_copy(number, marker) {
            self.end_fetch(number);
        } else if let Some(request) = request {
            self.send_copy(number, source, CopyMessage::Request(request));
        }
    }

    fn end_fetch(&mut self, number: u32) {
        let Some(Import { fetch, .. }) = self.copies.imports.remove(&number) else { return };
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
        let Some((replica, raft)) = self.replicas.get(&number).zip(self.raft(number)) else {
            return false;
        };
        if marker == REPAIR {
            return replica.meta.halt.is_some();
        }
        replica.stored < marker.index && raft.term_at(marker.index) != Some(marker.term)
    }
}

/// Takes the place of the marker in the copy for a halted replica. No entry has this id.
const REPAIR: LogId = LogId { index: Index::ZERO, term: Term(0) };
/// Each copy has one chunk in transit, which delays the other messages.
const IMPORTS_MAX: usize = 4;
/// Each one keeps a view of the store.
const EXPORTS_MAX: usize = 32;
/// A copy ends after so many election timeouts without progress: a minute by default. The chunks in
/// transit were sized for the link as it was, and may take that long if it has become slow.
const STALL_TIMEOUTS: u32 = 60;
