//! Tracks which records of the log are live, and which are durable.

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
    /// The position of the item. Unused for the identity.
    pub(super) position: u64,
    /// The first write of the record, or 0 for a record of a former run.
    pub(super) write: WriteId,
}

/// The log after one write.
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

    /// Adds a record that is needed only as long as the records before it.
    pub(super) const fn skip(&mut self, length: usize) {
        self.end += framed(length);
    }

    pub(super) fn retire(&mut self, offset: u64, length: usize) {
        self.live.remove(&offset);
        self.live_bytes -= framed(length);
    }

    /// Notes that the retired records may go once `write` is durable.
    pub(super) fn checkpoint(&mut self, write: WriteId) {
        let first_needed = self.live.values().next().map(|it| it.write).unwrap_or_default();
        self.unsynced.push_back(Checkpoint { write, end: self.end, first_needed });
    }

    pub(super) fn handle_persisted(&mut self, write: WriteId) {
        while let Some(checkpoint) = self.unsynced.front().filter(|it| it.write <= write) {
            self.durable = *checkpoint;
            self.unsynced.pop_front();
        }
    }

    /// Returns the oldest live record and its offset, if the log is too long.
    pub(super) fn due_for_rewrite(&self, slack_bytes: u64) -> Option<(u64, Live)> {
        let (offset, live) = self.live.first_key_value()?;
        // The records of former runs can only be dropped all together.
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
