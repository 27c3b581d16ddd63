//! The entries and the snapshot that the records of a node add up to.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::{Answer, Query, Record};
use crate::{Entry, Index, LogId};

/// The entries and the newest snapshot of a node, in memory. It answers the queries of the node, so
/// a storage of your own only has to keep the records and replay them.
///
/// # Examples
///
/// ```
/// use quorate_consensus::raft::{Answer, Query, Record, StoredLog};
/// use quorate_consensus::{Entry, Index, Payload, Term};
///
/// let entry = Entry { index: Index(1), term: Term(1), payload: Payload::Blank };
/// let mut log = StoredLog::default();
/// log.apply(&Record::Entries(vec![entry.clone()])); // for each replayed or appended record
///
/// let query = Query::Entries { range: Index(1)..Index(2), max_bytes: 1024 };
/// assert_eq!(log.answer(&query), Answer::Entries(vec![entry]));
/// ```
#[derive(Clone, Debug, Default)]
pub struct StoredLog {
    entries: VecDeque<Entry>,
    snapshot: Option<Snapshot>,
    unfinished: Option<Snapshot>,
}

#[derive(Clone, Debug)]
struct Snapshot {
    last: LogId,
    /// Never empty.
    chunks: Vec<Chunk>,
}

#[derive(Clone, Debug)]
struct Chunk {
    offset: u64,
    data: Bytes,
}

impl StoredLog {
    /// Answers `query` from all `records` of a node, for a storage that has only a list of them.
    /// Takes time in proportion to the records after the requested ones.
    #[must_use]
    pub fn answer_from(records: &[Record], query: &Query) -> Answer {
        let begins_answer = |record: &Record| match (record, query) {
            (Record::Entries(entries), Query::Entries { range, .. }) => {
                entries.first().is_some_and(|first| first.index <= range.start)
            }
            (Record::SnapshotChunk { meta, offset: 0, .. }, Query::Snapshot { last, .. }) => {
                meta.last == *last
            }
            _ => false,
        };
        let later = &records[records.iter().rposition(begins_answer).unwrap_or(0)..];

        // A snapshot among these records may end with an earlier entry. It would then remove the
        // entries that follow, although the node asks only for entries that it still has.
        let wants_snapshot = matches!(query, Query::Snapshot { .. });
        let is_relevant =
            |record: &&Record| matches!(record, Record::SnapshotChunk { .. }) == wants_snapshot;
        Self::from_iter(later.iter().filter(is_relevant)).answer(query)
    }

    /// Applies the next record. Payloads are shared, and not copied.
    pub fn apply(&mut self, record: &Record) {
        match record {
            // A node never asks for its term and its vote.
            Record::HardState(_) => {}
            Record::Entries(entries) => {
                let Some(first) = entries.first() else { return };
                self.entries.truncate(self.position(first.index));
                self.entries.extend(entries.iter().cloned());
            }
            Record::Compact { first_index } => {
                self.entries.drain(..self.position(*first_index));
            }
            Record::SnapshotChunk { meta, offset, data, last } => {
                if *offset == 0 {
                    self.unfinished = Some(Snapshot { last: meta.last, chunks: Vec::new() });
                }
                if let Some(unfinished) = &mut self.unfinished {
                    unfinished.chunks.push(Chunk { offset: *offset, data: data.clone() });
                }
                if *last {
                    self.finish_snapshot(meta.last);
                }
            }
        }
    }

    /// Answers `query`. The answer may have less than it asks for.
    #[must_use]
    pub fn answer(&self, query: &Query) -> Answer {
        match query {
            Query::Entries { range, max_bytes } => self.read_entries(range, *max_bytes),
            Query::Snapshot { last, offset, max_bytes } => {
                let snapshot = self.snapshot.as_ref().filter(|snapshot| snapshot.last == *last);
                snapshot.map_or(Answer::Gone, |snapshot| snapshot.read(*offset, *max_bytes))
            }
        }
    }

    /// Returns the entries, oldest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter()
    }

    fn finish_snapshot(&mut self, last: LogId) {
        // Entries that do not lead to the snapshot are from a deposed leader.
        let entry = self.entries.get(self.position(last.index));
        if entry.is_none_or(|entry| entry.id() != last) {
            self.entries.clear();
        }
        self.snapshot = self.unfinished.take();
    }

    fn read_entries(&self, range: &Range<Index>, max_bytes: usize) -> Answer {
        let later = self.entries.range(self.position(range.start)..);
        let mut left = max_bytes;
        let mut found: Vec<Entry> = Vec::new();
        for entry in later.take_while(|entry| entry.index < range.end) {
            if left < entry.payload_bytes() && !found.is_empty() {
                break;
            }
            left = left.saturating_sub(entry.payload_bytes());
            found.push(entry.clone());
        }

        let has_first = found.first().is_some_and(|first| first.index == range.start);
        if has_first { Answer::Entries(found) } else { Answer::Gone }
    }

    /// Returns the position of the first entry at or after `index`.
    fn position(&self, index: Index) -> usize {
        self.entries.partition_point(|entry| entry.index < index)
    }
}

impl<'a> FromIterator<&'a Record> for StoredLog {
    fn from_iter<I: IntoIterator<Item = &'a Record>>(records: I) -> Self {
        let mut log = Self::default();
        for record in records {
            log.apply(record);
        }
        log
    }
}

impl Snapshot {
    fn read(&self, offset: u64, max_bytes: usize) -> Answer {
        let at = self.chunks.partition_point(|chunk| chunk.offset <= offset).saturating_sub(1);
        let Chunk { offset: start, data } = &self.chunks[at];
        let skipped = usize::try_from(offset - start).unwrap_or(usize::MAX).min(data.len());
        let end = skipped.saturating_add(max_bytes).min(data.len());
        let last = end == data.len() && at + 1 == self.chunks.len();
        Answer::Snapshot { data: data.slice(skipped..end), last }
    }
}
