//! Supports a state on disk: paces its commits, and runs snapshot transfers (`Copy` in names).
//!
//! Such a state is too large for the log, so Raft's snapshot is only a *marker*: a snapshot without
//! data, which says that the store has all entries up to its index. A follower that receives a
//! marker first fetches the data from the leader in chunks (`Piece` in names).
//!
//! ```text
//! leader                              follower
//!   Install with a marker  -------->  not passed to Raft, because the store lacks its entry
//!   takes a view           <--------  CopyRequest offset=0
//!   CopyPiece              -------->  written beside the state; the next request follows
//!   the last piece         -------->  one commit switches to the copy
//!   Install, repeated      -------->  Raft stores the marker, and acknowledges it
//! ```

#[doc(hidden)]
mod fetch;
#[doc(hidden)]
mod message;
mod order;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_consensus::{Index, LogId, raft};
use quorate_core::{Instant, NodeId};

use super::message::Body;
use super::{Delivery, Relay};
use crate::engine::protocol::identity::Identity;

pub use fetch::Fetch;
pub use message::{CopyMessage, Piece, PieceRequest};
pub use order::StoreOrder;
pub(crate) use order::StoreReport;

/// The store of this node, as the core knows it.
///
/// # Invariants
///
/// - Raft gets a marker only if the store has committed its entry, or the log has that entry.
/// - The store gets no entry and no copy while a restart would find an empty log.
#[derive(Clone, Debug)]
pub(super) struct Copies {
    at_start: StoreFacts,
    has_begun: bool,
    /// The last entry that the store has committed.
    stored: Index,
    next_commit: Instant,
    fetch: Option<Fetch>,
    /// The followers for which the state keeps a view.
    readers: BTreeMap<NodeId, Reader>,
}

/// The root of a store at the start of its node.
#[derive(Clone, Debug)]
pub(crate) struct StoreFacts {
    pub(crate) last: LogId,
    pub(crate) skipped: Index,
    /// `None` if the store is empty.
    pub(crate) identity: Option<Identity>,
}

#[derive(Clone, Copy, Debug)]
struct Reader {
    copy: u64,
    asked_at: Instant,
    /// Whether the state has an order for a chunk. Further requests are dropped meanwhile.
    is_waiting: bool,
}

impl Copies {
    pub(super) fn new(at_start: StoreFacts) -> Self {
        Self {
            stored: at_start.last.index,
            at_start,
            has_begun: false,
            next_commit: Instant::default(),
            fetch: None,
            readers: BTreeMap::new(),
        }
    }
}

impl Relay {
    pub(crate) fn handle_store_report(&mut self, now: Instant, report: StoreReport) {
        self.observe(now);
        let Some(copies) = &mut self.copies else { return };
        match report {
            StoreReport::Stored(index) => copies.stored = index,
            StoreReport::Read { peer, request: PieceRequest { copy, offset, .. }, piece } => {
                copies.readers.entry(peer).and_modify(|reader| reader.is_waiting = false);
                if piece.is_some() {
                    let copied = usize::try_from(offset).unwrap_or(usize::MAX);
                    self.saving.copied_bytes = self.saving.copied_bytes.max(copied);
                }
                let message = piece.map_or(CopyMessage::Gone { copy, offset }, CopyMessage::Piece);
                self.send(peer, Body::Copy(message));
            }
            StoreReport::Written { copy, is_valid } => {
                let Some(fetch) = copies.fetch.as_mut().filter(|it| it.copy == copy) else {
                    return;
                };
                if is_valid && !fetch.has_last_piece {
                    fetch.note_written();
                    self.continue_fetch();
                } else {
                    if !is_valid {
                        self.foreign_messages += 1;
                    }
                    self.end_fetch();
                }
            }
        }
    }

    /// Lets the store begin, once the log can no longer count as empty.
    pub(super) fn begin_store(&mut self) {
        if let Some(copies) = self.copies.as_mut().filter(|copies| !copies.has_begun)
            && let Some(identity) = self.identity.clone()
            && self.stored.has_durable_term()
        {
            copies.has_begun = true;
            self.order(StoreOrder::Begin(identity));
            self.control_deliveries();
        }
    }

    pub(super) fn is_store_waiting(&self) -> bool {
        self.copies.as_ref().is_some_and(|copies| !copies.has_begun)
    }

    /// Returns whether the store had applied the entry `index` at the start, without skipping it.
    pub(super) fn has_store_applied(&self, index: Index) -> bool {
        let at_start = self.copies.as_ref().map(|copies| &copies.at_start);
        at_start.is_some_and(|store| index > store.skipped && index <= store.last.index)
    }

    pub(super) fn maintain_store(&mut self) {
        let Some(copies) = self.copies.as_mut().filter(|copies| copies.has_begun) else { return };
        let is_commit_due = self.now >= copies.next_commit;
        if is_commit_due {
            copies.next_commit = self.now + COMMIT_INTERVAL;
        }
        self.order(StoreOrder::Maintain { is_commit_due });
    }

    /// Returns whether Raft may see `message`. A marker that it must not see begins a copy.
    pub(super) fn admits(&mut self, from: NodeId, message: &raft::Message) -> bool {
        let Some(&Copies { has_begun, .. }) = self.copies.as_ref() else { return true };
        if !has_begun {
            // Only a message can commit an entry before the term is durable.
            self.control_deliveries();
        }
        let raft::Body::Install { meta, .. } = &message.body else { return true };
        if message.term < self.raft.status().term || self.has_entry(meta.last) {
            return true;
        }
        if has_begun {
            self.begin_fetch(from, meta.last);
        }
        false
    }

    pub(super) fn handle_copy_message(&mut self, from: NodeId, message: CopyMessage) {
        if let (None, CopyMessage::Request(request)) = (&self.copies, &message) {
            self.send(from, Body::Copy(CopyMessage::InMemory { copy: request.copy }));
        }
        let Some(copies) = self.copies.as_mut().filter(|copies| copies.has_begun) else { return };
        let fetch = copies.fetch.as_mut().filter(|fetch| fetch.source == from);
        match message {
            CopyMessage::Request(mut request) => {
                let is_waiting = copies.readers.get(&from).is_some_and(|reader| reader.is_waiting);
                if is_waiting || !self.raft.membership().contains(from) {
                    return;
                }
                let reader = Reader { copy: request.copy, asked_at: self.now, is_waiting: true };
                copies.readers.insert(from, reader);
                request.max_bytes = request.max_bytes.min(self.max_piece_bytes());
                self.order(StoreOrder::Read { peer: from, request });
            }
            CopyMessage::Piece(piece) => {
                let Some(fetch) = fetch.filter(|it| it.awaits(piece.copy, piece.offset)) else {
                    return;
                };
                if fetch.accept(self.now, &piece, &self.config) {
                    self.order(StoreOrder::Write(piece));
                } else {
                    self.end_fetch();
                }
            }
            // The source has restarted. The next marker begins another copy.
            CopyMessage::Gone { copy, offset } => {
                if fetch.is_some_and(|fetch| fetch.awaits(copy, offset)) {
                    self.end_fetch();
                }
            }
            CopyMessage::InMemory { copy } => {
                if let Some(index) = fetch.filter(|it| it.copy == copy).map(|it| it.marker.index) {
                    self.order(StoreOrder::Refuse { index });
                }
            }
            CopyMessage::Done { copy } => {
                if copies.readers.get(&from).is_some_and(|reader| reader.copy == copy) {
                    copies.readers.remove(&from);
                    self.order(StoreOrder::Release { peer: from });
                }
            }
        }
    }

    /// Frees the views of silent followers, and repeats or ends the copy to this node.
    pub(super) fn check_copies(&mut self) {
        let Some(copies) = &mut self.copies else { return };
        let marker = copies.fetch.as_ref().map(|fetch| fetch.marker);
        let is_idle = |reader: &Reader| self.now >= reader.asked_at + VIEW_KEPT_FOR;
        if let Some((&peer, _)) = copies.readers.iter().find(|(_, reader)| is_idle(reader)) {
            copies.readers.remove(&peer);
            self.order(StoreOrder::Release { peer });
        }
        // Another leader may still have had the entries.
        if marker.is_some_and(|marker| self.has_entry(marker)) {
            self.end_fetch();
        }
        self.continue_fetch();
    }

    pub(super) fn copy_warning(&self) -> Option<String> {
        let source = self.copies.as_ref()?.fetch.as_ref()?.source;
        Some(format!("{COPY_WARNING} from {source}: wait until it has caught up"))
    }

    fn begin_fetch(&mut self, source: NodeId, marker: LogId) {
        // A former leader can finish its copy, as long as it answers.
        let patience = 2 * self.config.election_timeout.end;
        let running = self.copies.as_ref().and_then(|copies| copies.fetch.as_ref());
        let useful = running.filter(|fetch| fetch.last.is_none_or(|last| last >= marker.index));
        if useful.is_some_and(|it| it.source == source || !it.is_stalled(self.now, patience)) {
            return;
        }
        self.end_fetch();
        let fetch = Fetch::new(source, self.random.next_u64(), marker, self.max_piece_bytes());
        if let Some(copies) = &mut self.copies {
            copies.fetch = Some(fetch);
        }
        self.continue_fetch();
    }

    fn continue_fetch(&mut self) {
        if let Some(fetch) = self.copies.as_mut().and_then(|copies| copies.fetch.as_mut())
            && let Some(request) = fetch.poll_request(self.now, &self.config)
        {
            let source = fetch.source;
            self.send(source, Body::Copy(CopyMessage::Request(request)));
        }
    }

    fn end_fetch(&mut self) {
        if let Some(fetch) = self.copies.as_mut().and_then(|copies| copies.fetch.take()) {
            self.send(fetch.source, Body::Copy(CopyMessage::Done { copy: fetch.copy }));
            self.order(StoreOrder::Discard);
        }
    }

    /// Returns whether the store or the log has the committed `entry`.
    fn has_entry(&self, entry: LogId) -> bool {
        let is_stored = self.copies.as_ref().is_some_and(|copies| entry.index <= copies.stored);
        is_stored || self.raft.term_at(entry.index) == Some(entry.term)
    }

    fn order(&mut self, order: StoreOrder) {
        self.deliver(Delivery::Store(order));
    }

    /// Only one chunk is in transit, so it is larger than that of a snapshot.
    const fn max_piece_bytes(&self) -> usize {
        4 * self.limits.piece_bytes
    }
}

/// The beginning of the warning of a node that receives a copy.
pub(crate) const COPY_WARNING: &str = "this node is copying the state";

/// A restart applies the entries of about this time again.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// The time after the last request of a follower. A store cannot reuse space while it has a view.
const VIEW_KEPT_FOR: Duration = Duration::from_secs(60);
