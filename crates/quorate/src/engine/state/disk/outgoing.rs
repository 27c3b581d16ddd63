//! The copies that followers are fetching.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_consensus::Index;
use quorate_core::NodeId;

use super::Stream;
use crate::engine::protocol::relay::{Piece, PieceRequest, StoreReport};

/// One copy for each follower. Only its beginning needs the thread of the state, so that a queue of
/// entries does not delay each chunk.
#[derive(Default)]
pub(crate) struct Outgoing(Mutex<BTreeMap<NodeId, Source>>);

struct Source {
    copy: u64,
    last: Index,
    stream: Stream,
}

impl Outgoing {
    /// Begins a copy of the state after the entry `last`, unless the request is a repeat.
    pub(super) fn begin(
        &self,
        peer: NodeId,
        copy: u64,
        last: Index,
        stream: impl FnOnce() -> Stream,
    ) {
        let mut sources = self.sources();
        if sources.get(&peer).is_none_or(|source| source.copy != copy) {
            sources.insert(peer, Source { copy, last, stream: stream() });
        }
    }

    /// The report has no chunk if the copy is gone or has passed the offset, or the store has
    /// failed.
    pub(crate) fn read(&self, peer: NodeId, request: PieceRequest) -> StoreReport {
        let piece = self.sources().get_mut(&peer).and_then(|source| source.read(request));
        StoreReport::Read { peer, request, piece }
    }

    pub(super) fn release(&self, peer: NodeId) {
        self.sources().remove(&peer);
    }

    fn sources(&self) -> MutexGuard<'_, BTreeMap<NodeId, Source>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Source {
    fn read(&mut self, request: PieceRequest) -> Option<Piece> {
        let PieceRequest { copy, offset, max_bytes } = request;
        if copy != self.copy {
            // The follower has begun another copy since it sent this request.
            return None;
        }

        let data = self.stream.read_at(offset, max_bytes).ok()??;
        Some(Piece { copy, offset, last: self.last, is_last: data.len() < max_bytes, data })
    }
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing").finish_non_exhaustive()
    }
}
