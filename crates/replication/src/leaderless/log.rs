//! The bookkeeping for log compaction. A record is *live* until a newer one supersedes it.
//!
//! The storage can only drop a prefix of the log. When the log gets too long, the store therefore
//! appends its oldest live records again (see `store/local.rs`), so that the prefix can go.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::WriteId;

/// Offsets count bytes from the first replayed record.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Log {
    /// The records that a restart needs, by their offsets.
    live: BTreeMap<u64, Live>,
    live_bytes: u64,
    pub(super) end: u64,
    durable: Checkpoint,
    unsynced: VecDeque<Checkpoint>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Live {
    /// The hash of the item's key. Unused for the identity and the layout.
    pub(super) position: u64,
    /// The first write of the record, or 0 if the record was replayed at the start.
    pub(super) write: WriteId,
}

/// The state of the log once `write` is durable.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Checkpoint {
    write: WriteId,
    end: u64,
    first_needed: WriteId,
}

impl Log {
    /// Adds a live record of this `length`, and returns its offset.
    pub(super) fn add(&mut self, live: Live, length: usize) -> u64 {
        let offset = self.end;
        self.live.insert(offset, live);
        self.live_bytes += framed(length);
        self.end += framed(length);
        offset
    }

    /// Accounts for a record that is never live, because it only cancels an earlier record.
    pub(super) const fn skip(&mut self, length: usize) {
        self.end += framed(length);
    }

    /// Marks the record at `offset` as superseded.
    pub(super) fn retire(&mut self, offset: u64, length: usize) {
        self.live.remove(&offset);
        self.live_bytes -= framed(length);
    }

    /// Allows the records retired so far to be dropped once `write` is durable.
    pub(super) fn checkpoint(&mut self, write: WriteId) {
        let first_needed = self.live.values().next().map(|live| live.write).unwrap_or_default();
        self.unsynced.push_back(Checkpoint { write, end: self.end, first_needed });
    }

    pub(super) fn handle_persisted(&mut self, write: WriteId) {
        while let Some(checkpoint) = self.unsynced.front()
            && checkpoint.write <= write
        {
            self.durable = *checkpoint;
            self.unsynced.pop_front();
        }
    }

    /// Returns the oldest live record and its offset, if the log is too long.
    pub(super) fn due_for_rewrite(&self, slack_bytes: u64) -> Option<(u64, Live)> {
        let (offset, live) = self.live.first_key_value()?;
        // Replayed records have no write ids, so all of them stay while any one is live.
        let start = if live.write == WriteId(0) { 0 } else { *offset };
        let max_bytes = (2 * self.live_bytes).saturating_add(slack_bytes);
        (self.end - start > max_bytes).then_some((*offset, *live))
    }

    pub(super) fn last_write(&self) -> WriteId {
        self.unsynced.back().unwrap_or(&self.durable).write
    }

    pub(super) const fn first_needed(&self) -> WriteId {
        self.durable.first_needed
    }

    pub(super) const fn unsynced_bytes(&self) -> u64 {
        self.end - self.durable.end
    }
}

const fn framed(length: usize) -> u64 {
    length as u64 + FRAME_BYTES
}

/// An estimate for the header that a storage adds to a record.
const FRAME_BYTES: u64 = 32;
