//! The positions of entries, snapshots and hard states in the write-ahead log.

use std::collections::VecDeque;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::raft::{HardState, Record};
use quorate_consensus::{Index, LogId};
use quorate_core::{DecodeError, Wire as _};

type Position = quorate_wal::Index;

/// The positions of all records that a node may read back.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    start: Start,
    /// The first index and the position of each record with entries, in ascending order.
    entries: VecDeque<(Index, Position)>,
    /// The position after the last record.
    end: Position,
    hard_states: VecDeque<(HardState, Position)>,
    snapshot: Option<Snapshot>,
    unfinished: Option<Snapshot>,
    /// The first entry that the node needs.
    needed: Index,
    /// The position after the last record that has replaced whole records of entries.
    replaced_until: Position,
}

/// Information from the removed front of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Start {
    /// The first entry of the log. 0 if no entries were removed.
    first_index: Index,
    /// The position of the record with the first entry. Entries in earlier records were replaced.
    entries_at: Position,
    /// The last hard state before the front.
    hard_state: HardState,
}

#[derive(Debug)]
struct Snapshot {
    last: LogId,
    /// The offset and the position of each chunk.
    pieces: Vec<(u64, Position)>,
}

impl Positions {
    pub(crate) fn new(start: Start) -> Self {
        Self { start, needed: start.first_index, ..Self::default() }
    }

    /// Returns whether a replay must skip `record`, because earlier records were removed. This
    /// holds for replaced entries, and for a snapshot whose first chunk is missing. A later
    /// snapshot has replaced it.
    pub(crate) fn is_superseded(&self, record: &Record, position: Position) -> bool {
        match record {
            Record::Entries(_) => position < self.start.entries_at,
            Record::SnapshotChunk { offset, .. } => {
                0 < *offset && self.unfinished.is_none() && self.snapshot.is_none()
            }
            _ => false,
        }
    }

    /// Returns whether the log begins after the entry at `index`.
    pub(crate) fn began_after(&self, index: Index) -> bool {
        index < self.start.first_index
    }

    /// Returns the records that a replay begins with, in place of the removed ones.
    pub(crate) fn before(&self) -> Vec<Record> {
        let Start { first_index, hard_state, .. } = self.start;
        if first_index == Index::ZERO {
            return Vec::new();
        }
        vec![Record::HardState(hard_state), Record::Compact { first_index }]
    }

    /// Notes that `record` is at `position`. If it completes a snapshot, `keeps_entries` says
    /// whether the log continues after the snapshot. Otherwise the snapshot replaces all entries.
    pub(crate) fn push(&mut self, record: &Record, position: Position, keeps_entries: bool) {
        self.end = quorate_wal::Index(position.0 + 1);
        match record {
            Record::HardState(state) => self.hard_states.push_back((*state, position)),
            Record::Entries(entries) => {
                let first = entries.first().map_or(Index::ZERO, |entry| entry.index);
                while self.entries.back().is_some_and(|(last, _)| first <= *last) {
                    self.entries.pop_back();
                    self.replaced_until = self.end;
                }
                self.entries.push_back((first, position));
            }
            Record::Compact { first_index } => {
                self.needed = *first_index;
            }
            Record::SnapshotChunk { meta, offset, last, .. } => {
                if *offset == 0 {
                    self.unfinished = Some(Snapshot { last: meta.last, pieces: Vec::new() });
                }
                if let Some(snapshot) = &mut self.unfinished {
                    snapshot.pieces.push((*offset, position));
                }
                if *last {
                    self.snapshot = self.unfinished.take();
                    if !keeps_entries {
                        self.entries.clear();
                        self.replaced_until = self.end;
                        self.needed = meta.last.index.next();
                    }
                }
            }
        }
    }

    /// Returns the position of the record with the entry at `index`, and the first index of the
    /// next record with entries.
    pub(crate) fn find(&self, index: Index) -> Option<(Position, Index)> {
        let next = self.entries.partition_point(|(first, _)| *first <= index);
        let (_, position) = *self.entries.get(next.checked_sub(1)?)?;
        Some((position, self.entries.get(next).map_or(Index(u64::MAX), |(first, _)| *first)))
    }

    /// Returns the position of the chunk that has the byte at `offset` of the snapshot `last`.
    pub(crate) fn find_piece(&self, last: LogId, offset: u64) -> Option<Position> {
        let snapshot = self.snapshot.as_ref().filter(|snapshot| snapshot.last == last)?;
        let next = snapshot.pieces.partition_point(|(start, _)| *start <= offset);
        Some(snapshot.pieces.get(next.checked_sub(1)?)?.1)
    }

    /// Returns the position of the first record that is needed, but at most `limit`, and the
    /// `Start` for a log that begins there.
    ///
    /// On a full disk, the `Start` can become durable before the records from `durable_end` on. So
    /// it depends on none of them, and there is none while one of them replaces entries.
    pub(crate) fn front(
        &self,
        limit: Position,
        durable_end: Position,
    ) -> Option<(Position, Start)> {
        if self.replaced_until > durable_end {
            return None;
        }
        let snapshot = self.snapshot.as_ref()?;
        let piece = snapshot.pieces.first()?.1;
        let entries = self.find(self.needed).map(|(position, _)| position);
        let first = entries.or_else(|| Some(self.entries.front()?.1));
        let position = first.map_or(piece, |first| piece.min(first)).min(limit);
        let kept = self.entries.iter().find(|(_, at)| position <= *at);
        let (first_index, entries_at) =
            kept.copied().unwrap_or_else(|| (snapshot.last.index.next(), self.end));
        let entries_at = entries_at.min(durable_end);
        let before = self.hard_states.iter().rfind(|(_, at)| *at < position);
        let hard_state = before.map_or(self.start.hard_state, |(state, _)| *state);
        Some((position, Start { first_index, entries_at, hard_state }))
    }

    /// Removes the positions of all records before `position`.
    pub(crate) fn forget_before(&mut self, position: Position, start: Start) {
        self.start = start;
        self.entries.retain(|(_, at)| position <= *at);
        self.hard_states.retain(|(_, at)| position <= *at);
    }
}

impl Start {
    /// Encodes the first index, its position, and the hard state as a record.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64_le(self.first_index.0);
        out.put_u64_le(self.entries_at.0);
        Record::HardState(self.hard_state).encode(&mut out);
        out.freeze()
    }

    /// Decodes `input`. If it is empty, returns the start of a log without removed records.
    pub(crate) fn decode(mut input: Bytes) -> Result<Self, DecodeError> {
        if input.is_empty() {
            return Ok(Self::default());
        }
        let first_index = Index(input.try_get_u64_le()?);
        let entries_at = quorate_wal::Index(input.try_get_u64_le()?);
        match Record::decode(&mut input)? {
            Record::HardState(hard_state) if input.is_empty() => {
                Ok(Self { first_index, entries_at, hard_state })
            }
            _ => Err(DecodeError::Mismatch { field: "state of the log" }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_consensus::raft::SnapshotMeta;
    use quorate_consensus::{Entry, NodeId, Payload, Term};
    use quorate_wal::Index as At;

    use super::*;

    #[test]
    fn the_start_waits_for_records_that_replace_entries() {
        for (replacement, first_index) in [(snapshot(9), 10), (entry(2), 2)] {
            let mut positions = Positions::default();
            positions.push(&snapshot(1), At(2), false);
            positions.push(&entry(2), At(3), true);
            positions.push(&replacement, At(4), false);
            assert_eq!(positions.front(At(2), At(4)), None);
            let (_, start) = positions.front(At(2), At(5)).expect("all records are durable");
            assert_eq!(start.first_index, Index(first_index));
        }
    }

    #[test]
    fn the_start_names_no_position_that_a_crash_gives_to_another_record() {
        let mut positions = Positions::default();
        positions.push(&snapshot(1), At(2), false);
        positions.push(&Record::HardState(HardState::default()), At(3), true);
        positions.push(&entry(2), At(4), true);
        let (_, start) = positions.front(At(2), At(3)).expect("nothing is replaced");
        assert_eq!((start.first_index, start.entries_at), (Index(2), At(3)));
    }

    fn entry(index: u64) -> Record {
        Record::Entries(vec![Entry { index: Index(index), term: Term(1), payload: Payload::Blank }])
    }

    fn snapshot(index: u64) -> Record {
        let last = LogId { index: Index(index), term: Term(1) };
        let meta = SnapshotMeta { last, membership: Arc::default(), writer: NodeId(1) };
        Record::SnapshotChunk { meta, offset: 0, data: Bytes::new(), last: true }
    }
}
