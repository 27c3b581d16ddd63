//! The log and the snapshot that the records of a Raft node add up to. A storage in memory answers
//! the queries of the node from them.

use bytes::Bytes;
use quorate_consensus::raft::{Answer, Query, Record, SnapshotMeta};
use quorate_consensus::{Entry, Index};

/// The entries and the newest snapshot of a list of records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Held<'a> {
    pub(crate) entries: Vec<&'a Entry>,
    snapshot: Option<Pieces<'a>>,
    unfinished: Option<Pieces<'a>>,
}

/// A snapshot: the offset and the bytes of each piece.
#[derive(Clone, Debug)]
struct Pieces<'a> {
    meta: &'a SnapshotMeta,
    pieces: Vec<(u64, &'a Bytes)>,
}

impl<'a> Held<'a> {
    pub(crate) fn of(records: impl IntoIterator<Item = &'a Record>) -> Self {
        let mut held = Self::default();
        for record in records {
            held.take(record);
        }
        held
    }

    /// Returns the entries or the snapshot that `query` asks for. It reads only the end of
    /// `records`, because reading all of a long log takes long.
    pub(crate) fn near(records: &'a [Record], query: &Query) -> Self {
        let begins = |record: &Record| match (record, query) {
            (Record::Entries(entries), Query::Entries { range, .. }) => {
                entries.first().is_some_and(|first| first.index <= range.start)
            }
            (Record::SnapshotChunk { meta, offset: 0, .. }, Query::Snapshot { last, .. }) => {
                meta.last == *last
            }
            _ => false,
        };
        let near = &records[records.iter().rposition(begins).unwrap_or(0)..];
        // A snapshot in `near` may end with an entry before `near`. `take` would then remove the
        // entries that follow, although the node asks only for entries that it still has.
        let is_relevant = |record: &&Record| {
            matches!(record, Record::SnapshotChunk { .. })
                == matches!(query, Query::Snapshot { .. })
        };
        Self::of(near.iter().filter(is_relevant))
    }

    fn take(&mut self, record: &'a Record) {
        match record {
            Record::HardState(_) => {}
            Record::Entries(entries) => {
                let first = entries.first().map_or(Index::ZERO, |first| first.index);
                let kept = self.entries.partition_point(|entry| entry.index < first);
                self.entries.truncate(kept);
                self.entries.extend(entries);
            }
            Record::Compact { first_index } => {
                self.entries.retain(|entry| entry.index >= *first_index);
            }
            Record::SnapshotChunk { meta, offset, data, last } => {
                if *offset == 0 {
                    self.unfinished = Some(Pieces { meta, pieces: Vec::new() });
                }
                if let Some(unfinished) = &mut self.unfinished {
                    unfinished.pieces.push((*offset, data));
                }
                if *last {
                    if !self.entries.iter().any(|entry| entry.id() == meta.last) {
                        self.entries.clear();
                    }
                    self.snapshot = self.unfinished.take();
                }
            }
        }
    }

    /// Answers a query. As a real storage, it may return less than `query` asks for.
    pub(crate) fn answer(&self, query: Query) -> Answer {
        match query {
            Query::Entries { range, max_bytes } => {
                let start = self.entries.partition_point(|entry| entry.index < range.start);
                let mut left = max_bytes;
                let mut found: Vec<Entry> = Vec::new();
                for entry in self.entries[start..].iter().take_while(|it| it.index < range.end) {
                    if left < entry.payload_bytes() && !found.is_empty() {
                        break;
                    }
                    left = left.saturating_sub(entry.payload_bytes());
                    found.push((*entry).clone());
                }
                let is_there = found.first().is_some_and(|first| first.index == range.start);
                if is_there { Answer::Entries(found) } else { Answer::Gone }
            }
            Query::Snapshot { last, offset, max_bytes } => {
                let snapshot = self.snapshot.as_ref().filter(|it| it.meta.last == last);
                snapshot.map_or(Answer::Gone, |snapshot| snapshot.answer(offset, max_bytes))
            }
        }
    }
}

impl Pieces<'_> {
    fn answer(&self, offset: u64, max_bytes: usize) -> Answer {
        let at = self.pieces.partition_point(|(start, _)| *start <= offset).saturating_sub(1);
        let (start, piece) = self.pieces[at];
        let skipped = usize::try_from(offset - start).unwrap_or(usize::MAX).min(piece.len());
        let end = skipped.saturating_add(max_bytes).min(piece.len());
        let last = end == piece.len() && at + 1 == self.pieces.len();
        Answer::Snapshot { data: piece.slice(skipped..end), last }
    }
}
