//! Fetches good copies of corrupt entries from other replicas, and serves their requests for
//! copies. The storage reports the corruption and writes the copy (see `log_store/flaws.rs`).
//!
//! A position identifies exactly one entry, so any replica can serve it, in sync or not. A repair
//! never truncates the log, because the later entries may be the only good copies.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{Bytes, FetchId, Instant, NodeId};

use super::Ignored;
use super::local::Local;
use super::reader::Reader;
use crate::primary::message::{Body, Part};
use crate::primary::{Answer, Index, Position};

#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::primary) struct Mending {
    /// The entry that the storage needs. Searches start only on a tick, which limits their rate.
    pub(in crate::primary) wanted: Option<Position>,
    /// The result of the last search, until the storage takes it.
    pub(in crate::primary) outcome: Option<Outcome>,
    search: Option<Search>,
    /// The last request of each peer.
    requests: BTreeMap<NodeId, Request>,
}

#[derive(Clone, Debug, PartialEq)]
pub(in crate::primary) struct Outcome {
    pub(in crate::primary) position: Position,
    /// `None` if all other replicas have answered that they have no good copy.
    pub(in crate::primary) copy: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq)]
struct Search {
    position: Position,
    received: Vec<u8>,
    /// The peers that may still have a copy.
    candidates: BTreeSet<NodeId>,
    progressed_at: Instant,
}

#[derive(Clone, Debug, PartialEq)]
struct Request {
    position: Position,
    /// The offset of the requested chunk, or `None` once it has been sent.
    offset: Option<usize>,
    reader: Reader,
}

impl Mending {
    pub(super) fn handle_need(&mut self, from: NodeId, position: Position, offset: usize) {
        // Reuse the reader for another chunk of the same entry, so the entry is fetched only once.
        let former = self.requests.remove(&from).filter(|request| request.position == position);
        let reader = former.map_or(Reader::Idle, |request| request.reader);
        self.requests.insert(from, Request { position, offset: Some(offset), reader });
    }

    pub(super) fn handle_copy(
        &mut self,
        local: &mut Local,
        from: NodeId,
        index: Index,
        part: &Part,
    ) -> Result<(), Ignored> {
        let position = Position { generation: part.generation, index };
        let search = self.search.as_mut().ok_or(Ignored::Stale)?;
        if search.position != position {
            return Err(Ignored::Stale);
        }

        // A length of 0 means that the peer has no copy.
        if part.entry_bytes == 0 {
            search.candidates.remove(&from);
            return Ok(());
        }

        // Another peer has already sent this chunk.
        if part.offset != search.received.len() || part.data.is_empty() {
            return Err(Ignored::Stale);
        }

        search.received.extend_from_slice(&part.data);
        search.progressed_at = local.now;
        if search.received.len() < part.entry_bytes {
            local.send(from, Body::Need { position, offset: search.received.len() });
        } else {
            let copy = self.search.take().map(|search| search.received.into());
            self.outcome = Some(Outcome { position, copy });
        }
        Ok(())
    }

    pub(super) fn handle_fetched(&mut self, local: &Local, fetch: FetchId, answer: &Answer) {
        for request in self.requests.values_mut() {
            // The entry may have been truncated since the fetch.
            if local.log.outline.holds(request.position) {
                request.reader.handle_fetched(&local.log, fetch, answer);
            }
        }
    }

    pub(super) fn tick(&mut self, local: &mut Local) {
        self.requests.retain(|_, request| request.offset.is_some());

        // Abandon a stalled search, so that a silent peer does not block the repair of other
        // entries.
        self.search.take_if(|search| !local.is_recent(search.progressed_at));
        if self.search.is_none()
            && self.outcome.is_none()
            && let Some(position) = self.wanted.take()
        {
            let mut candidates = local.roles.replicas.clone();
            candidates.remove(&local.config.id);
            let progressed_at = local.now;
            self.search =
                Some(Search { position, received: Vec::new(), candidates, progressed_at });
        }

        // Send the request, or retransmit it.
        if let Some(Search { position, received, candidates, .. }) = &self.search {
            for &peer in candidates {
                local.send(peer, Body::Need { position: *position, offset: received.len() });
            }
        }
    }

    pub(super) fn advance(&mut self, local: &mut Local) {
        // The search has failed if every peer has answered that it has no copy.
        if let Some(search) = self.search.take_if(|search| search.candidates.is_empty()) {
            if search.position.index == local.delivered.next() {
                local.undeliverable = Some(search.position);
            }
            if search.position.index > local.commit_index {
                local.uncommittable = Some(search.position);
            }
            self.outcome = Some(Outcome { position: search.position, copy: None });
        }

        // Answer the requests whose entries have been read.
        for (&peer, request) in &mut self.requests {
            let Some(offset) = request.offset else { continue };
            let Some(entry) = request.read(local) else { continue };
            request.offset = None;

            let Position { generation, index } = request.position;
            let offset = offset.min(entry.len());
            let data = entry.slice(offset..entry.len().min(offset + PART_BYTES));
            let part = Box::new(Part { generation, entry_bytes: entry.len(), offset, data });
            local.send(peer, Body::Copy { index, part });
        }
    }
}

impl Request {
    /// Returns the data of the entry, or `None` while it is being fetched. The data is empty if
    /// this replica has no good copy.
    fn read(&mut self, local: &mut Local) -> Option<Bytes> {
        let index = self.position.index;
        let outline = &local.log.outline;
        let is_stored = index >= outline.first() && outline.holds(self.position);
        if !is_stored || self.reader == Reader::Failed {
            self.reader = Reader::Idle;
            return Some(Bytes::new());
        }

        let entries = self.reader.read(&local.log, &mut local.outputs, index..index.next(), 0)?;
        Some(entries[0].data.clone())
    }
}

/// Heartbeats queue behind a chunk, so chunks are as small as the first push of a session.
const PART_BYTES: usize = 16 << 10;
