//! Finds and reads committed entries. Reads block, so they run on threads of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_replication::primary::{Answer, Index};
use quorate_systems::with_causes;

use super::entry::{Content, Entry, Mark};
use super::{Store, View};
use crate::batch::TimedOffset;
use crate::errors::{Error, Result};

pub(crate) struct Reader {
    pub(super) store: Store,
    /// A sparse table of the entries that begin at some offsets. It has the ends of recent commits
    /// and fetches, so a consumer that continues needs no search.
    indexes: Mutex<BTreeMap<i64, Index>>,
    /// The cause of the last failed read.
    failure: Mutex<Option<String>>,
    has_new_failure: AtomicBool,
    /// The known entries that are empty, because their only copy was corrupt.
    lost: Mutex<BTreeSet<Index>>,
}

pub(crate) struct Found {
    pub(crate) batches: Vec<Bytes>,
    pub(crate) end_offset: i64,
}

impl Reader {
    pub(super) fn new(store: Store) -> Self {
        Self {
            store,
            indexes: Mutex::default(),
            failure: Mutex::default(),
            has_new_failure: AtomicBool::new(false),
            lost: Mutex::default(),
        }
    }

    /// Returns whole batches from the one with `offset`, which must be below the high-water mark.
    /// With `needs_one`, the first batch may exceed `max_bytes`.
    pub(crate) fn batches(
        &self,
        view: &View,
        offset: i64,
        max_bytes: usize,
        needs_one: bool,
    ) -> Result<Found> {
        let mut unread = self.locate(view, offset)?..committed(view).end;
        let mut found = Found { batches: Vec::new(), end_offset: offset };
        let mut bytes = 0;
        let mut last = None;
        'reading: while found.batches.is_empty() && !unread.is_empty() {
            for Entry { mark, content } in self.entries_for(offset, unread.clone(), max_bytes)? {
                if let Content::Batch(batch) = content {
                    bytes += batch.bytes().len();
                    if bytes > max_bytes && !(needs_one && found.batches.is_empty()) {
                        break 'reading;
                    }
                    found.batches.push(batch.bytes().clone());
                }
                unread.start = mark.index.next();
                last = Some(mark);
            }
        }
        if found.batches.iter().map(Bytes::len).sum::<usize>() < SHARED_BYTES_MIN {
            found.batches = vec![found.batches.concat().into()];
        }
        if let Some(last) = last {
            found.end_offset = last.end_offset;
            self.remember(&last);
        }
        Ok(found)
    }

    /// Takes one step in the search for the first record with `time` or a later one. The first
    /// step is `from` 0, and suffices unless a deleted record has had such a time.
    pub(crate) fn find_time(
        &self,
        view: &View,
        from: Index,
        time: i64,
    ) -> Result<ControlFlow<Option<TimedOffset>, Index>> {
        let all = committed(view);
        let mut next = from;
        if next < all.start {
            next = self.search(all.clone(), |mark| mark.greatest_time >= time)?;
        }
        if next >= all.end {
            return Ok(ControlFlow::Break(None));
        }
        for Entry { mark, content } in self.entries(next..all.end, SCAN_BYTES)? {
            if let Content::Batch(batch) = content
                && let Some(found) = batch.find_time(time)
            {
                return Ok(ControlFlow::Break(Some(found)));
            }
            next = mark.index.next();
        }
        Ok(ControlFlow::Continue(next))
    }

    /// Returns the first index from which `is_reached` holds, or the end of `range`. An unreadable
    /// entry counts like the next readable one.
    pub(super) fn search(
        &self,
        mut range: Range<Index>,
        is_reached: impl Fn(&Mark) -> bool,
    ) -> Result<Index> {
        while !range.is_empty() {
            let middle = Index(range.start.0.midpoint(range.end.0));
            match self.first_readable(middle..range.end)? {
                Some(mark) if !is_reached(&mark) => range.start = mark.index.next(),
                _ => range.end = middle,
            }
        }
        Ok(range.start)
    }

    pub(super) fn mark(&self, index: Index) -> Result<Mark> {
        Ok(self.entries(index..index.next(), 0)?[0].mark)
    }

    /// Returns the first entry of `range` that is neither corrupt nor lost.
    pub(super) fn first_readable(&self, range: Range<Index>) -> Result<Option<Mark>> {
        for index in range.start.0..range.end.0 {
            match self.mark(Index(index)) {
                Err(Error::KafkaStorageError) if index - range.start.0 < SKIPPED_MAX => {}
                found => return found.map(Some),
            }
        }
        Ok(None)
    }

    /// Returns the mark of a log that begins at `index`. For an unreadable entry, it has the lower
    /// bound `offset`, and otherwise the numbers of the next readable one.
    pub(super) fn start_at(&self, index: Index, offset: i64) -> Result<Mark> {
        match self.first_readable(index..self.store.range().end)? {
            Some(mark) if mark.index == index => Ok(mark),
            next => Ok(Mark { index, offset, ..next.unwrap_or_default() }),
        }
    }

    pub(super) fn note_lost(&self, index: Index) {
        self.lost.lock().insert(index);
    }

    /// Returns the lost entries that retention has not removed yet.
    pub(super) fn lost(&self) -> BTreeSet<Index> {
        let stored = self.store.range();
        let mut lost = self.lost.lock();
        lost.retain(|index| stored.contains(index));
        lost.clone()
    }

    /// Notes where the entry after the committed one at `mark` begins.
    pub(super) fn remember(&self, mark: &Mark) {
        let mut indexes = self.indexes.lock();
        if indexes.len() >= INDEXES_MAX {
            *indexes = std::mem::take(&mut *indexes).into_iter().rev().step_by(2).collect();
        }
        indexes.insert(mark.end_offset, mark.index.next());
    }

    pub(super) fn set_failure(&self, cause: Option<String>) {
        *self.failure.lock() = cause;
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Returns whether a read has failed since the last call.
    pub(super) fn take_new_failure(&self) -> bool {
        self.has_new_failure.swap(false, Ordering::Relaxed)
    }

    fn locate(&self, view: &View, offset: i64) -> Result<Index> {
        let mut range = committed(view);
        if offset == view.start_offset() {
            return Ok(range.start);
        }
        let indexes = self.indexes.lock();
        if let Some((known, index)) = indexes.range(..=offset).next_back() {
            range.start = range.start.max(*index);
            if *known == offset {
                return Ok(range.start);
            }
        }
        if let Some((_, index)) = indexes.range(offset..).next() {
            range.end = range.end.min(*index);
        }
        drop(indexes);
        self.search(range, |mark| mark.end_offset > offset)
    }

    /// Like `entries`, but passes unreadable ones that end at `offset` or earlier.
    fn entries_for(
        &self,
        offset: i64,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>> {
        let read = self.entries(range.clone(), max_bytes);
        if !matches!(read, Err(Error::KafkaStorageError)) {
            return read;
        }
        match self.first_readable(range.clone())? {
            Some(next) if next.offset <= offset => self.entries(next.index..range.end, max_bytes),
            // A consumer must not skip messages without noticing.
            _ => read,
        }
    }

    /// Returns at least one entry.
    fn entries(&self, range: Range<Index>, max_bytes: usize) -> Result<Vec<Entry>> {
        let entries = match self.store.read(range, max_bytes) {
            Ok(Answer::Entries(entries)) if !entries.is_empty() => entries,
            // Another leader has cut the log.
            Ok(Answer::Entries(_)) => return Err(Error::NotLeaderOrFollower),
            Ok(Answer::Gone) => return Err(Error::OffsetOutOfRange),
            Err(error) => return Err(self.fail(with_causes(&error))),
        };
        if entries[0].data.is_empty() {
            // No other replica could serve this entry, so the leader stays.
            self.note_lost(entries[0].index);
            return Err(Error::KafkaStorageError);
        }

        let decoded = entries.iter().take_while(|entry| !entry.data.is_empty()).map(|entry| {
            Entry::decode(entry.index, entry.data.clone())
                .ok_or_else(|| self.fail(format!("entry {} has an unknown format", entry.index)))
        });
        decoded.collect()
    }

    fn fail(&self, cause: String) -> Error {
        *self.failure.lock() = Some(cause);
        self.has_new_failure.store(true, Ordering::Relaxed);
        Error::KafkaStorageError
    }
}

/// Returns the entries that clients may see.
fn committed(view: &View) -> Range<Index> {
    let end = view.committed.index.next();
    view.first.map_or(end, |first| first.index)..end
}

const INDEXES_MAX: usize = 1024;
const SCAN_BYTES: usize = 256 << 10;

/// Entries share a buffer of 256 KiB. Fewer bytes are copied, so that they do not keep it.
const SHARED_BYTES_MIN: usize = 128 << 10;

/// So many unreadable entries in a row suggest a failing disk.
const SKIPPED_MAX: u64 = 256;
