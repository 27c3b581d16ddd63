//! Finds and reads committed entries. Reads block, so they run on threads of their own.

mod lost_abort;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_replication::primary::{Answer, Index};
use quorate_systems::with_causes;

use super::aborts::{Aborts, Link};
use super::entry::{Content, Entry, LOST, Mark};
use super::{Isolation, Store, View, leader_epoch};
use crate::batch::{Batch, TimedOffset};
use crate::errors::{Error, Result};

pub(crate) struct Reader {
    pub(super) store: Store,
    /// A sparse table of the entries that begin at some offsets. It has the ends of recent commits
    /// and fetches, so a consumer that continues needs no search.
    indexes: Mutex<BTreeMap<i64, Index>>,
    /// The cause of the last failed read.
    failure: Mutex<Option<String>>,
    has_new_failure: AtomicBool,
    /// The known entries whose only copy was corrupt.
    lost: Mutex<BTreeSet<Index>>,
    aborts: Mutex<Arc<Aborts>>,
}

/// The batches that a consumer asks for.
pub(crate) struct Wanted {
    /// Must be before the end for `isolation`.
    pub(crate) offset: i64,
    pub(crate) isolation: Isolation,
    pub(crate) max_bytes: usize,
    /// Whether the first batch may exceed `max_bytes`.
    pub(crate) needs_one: bool,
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
            aborts: Mutex::default(),
        }
    }

    /// Returns whole batches, from the one with the wanted offset or the next one that remains.
    pub(crate) fn batches(&self, view: &View, wanted: &Wanted) -> Result<Found> {
        let Wanted { offset, isolation, max_bytes, needs_one } = *wanted;
        let end = view.end(isolation);
        let mut unread = self.locate(view, offset)?..end.index;
        let aborts = match isolation {
            Isolation::ReadCommitted => self.aborts(view, unread.start)?,
            Isolation::ReadUncommitted => Arc::default(),
        };

        let mut batches = Vec::new();
        let mut read_bytes = 0;
        let mut last = None;
        'reading: while read_bytes == 0 && !unread.is_empty() {
            for entry in self.entries_for(offset, &mut unread, max_bytes)? {
                if let Some(batch) = entry.content.batch() {
                    let may_exceed = needs_one && read_bytes == 0;
                    read_bytes += batch.bytes().len();
                    if read_bytes > max_bytes && !may_exceed {
                        break 'reading;
                    }
                    if !aborts.contains(&entry) {
                        batches.push(batch.bytes().clone());
                    }
                }
                unread.start = entry.mark.index.next();
                last = Some(entry.mark);
            }
        }

        let mut end_offset = offset;
        if let Some(last) = last {
            end_offset = last.end_offset;
            self.remember(&last);
        }
        if unread.is_empty() {
            end_offset = end.offset;
        }

        // Without any batch, a consumer would ask for the aborted or compacted offsets forever.
        if batches.is_empty() && end_offset > offset {
            let filler = Batch::filler(end_offset - 1, leader_epoch(view.generation));
            batches.push(filler.bytes().clone());
        }
        if batches.iter().map(Bytes::len).sum::<usize>() < SHARED_BYTES_MIN {
            batches = vec![batches.concat().into()];
        }
        Ok(Found { batches, end_offset })
    }

    /// Returns the aborted transactions that may have batches from the index `first` on.
    ///
    /// Call it before reading these batches: compaction removes a marker only after its batches.
    pub(super) fn aborts(&self, view: &View, first: Index) -> Result<Arc<Aborts>> {
        if view.last_abort < first {
            return Ok(Arc::default());
        }

        let mut aborts = self.aborts.lock();
        let needed = first..view.last_abort.next();
        if !aborts.covers(&needed) {
            let read = |index: Index| match self.entries(&mut (index..index.next()), 0) {
                Err(Error::OffsetOutOfRange) => Link::of(None),
                Err(_) if self.is_lost(index) => self.rebuild_abort(view, index),
                entries => Link::of(entries?.pop()),
            };
            Arc::make_mut(&mut aborts).load(needed, read)?;
        }
        Ok(Arc::clone(&aborts))
    }

    /// Returns the index up to which compaction may have removed tombstones.
    pub(super) fn horizon(&self) -> Index {
        let end = self.store.range().end;
        match self.store.read(end..end, 0) {
            Ok(Answer::Entries(none)) => none.horizon(),
            _ => Index(0),
        }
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

        let mut unread = next..all.end;
        for Entry { mark, content } in self.entries(&mut unread, SCAN_BYTES)? {
            if let Content::Batch(batch) | Content::Transactional { batch, .. } = content
                && let Some(found) = batch.find_time(time, view.start_offset())
            {
                return Ok(ControlFlow::Break(Some(found)));
            }
            unread.start = mark.index.next();
        }
        Ok(ControlFlow::Continue(unread.start))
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

    /// Returns the first entry of `range` that is neither compacted, corrupt nor lost.
    pub(super) fn first_readable(&self, mut range: Range<Index>) -> Result<Option<Mark>> {
        for _ in 0..SKIPPED_MAX {
            match self.entries(&mut range, 0) {
                Err(Error::KafkaStorageError) => range.start = range.start.next(),
                found => return Ok(found?.first().map(|entry| entry.mark)),
            }
        }
        Err(Error::KafkaStorageError)
    }

    pub(super) fn is_unreadable(&self, index: Index) -> bool {
        matches!(self.entries(&mut (index..index.next()), 0), Err(Error::KafkaStorageError))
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

    fn is_lost(&self, index: Index) -> bool {
        self.lost.lock().contains(&index)
    }

    fn locate(&self, view: &View, offset: i64) -> Result<Index> {
        let mut range = committed(view);
        if view.first.is_none_or(|first| first.offset == offset) {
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
        range: &mut Range<Index>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>> {
        let read = self.entries(range, max_bytes);
        if !matches!(read, Err(Error::KafkaStorageError)) {
            return read;
        }
        match self.first_readable(range.clone())? {
            Some(next) if next.offset <= offset => {
                range.start = next.index;
                self.entries(range, max_bytes)
            }
            // A consumer must not skip messages without noticing.
            _ => read,
        }
    }

    /// Moves the start of `range` past compacted entries, and returns the first entries from there.
    /// Returns none only if the range is empty then.
    fn entries(&self, range: &mut Range<Index>, max_bytes: usize) -> Result<Vec<Entry>> {
        let mut found = Vec::new();
        while found.is_empty() && !range.is_empty() {
            let entries = match self.store.read(range.clone(), max_bytes) {
                Ok(Answer::Entries(entries)) if !entries.is_empty() => entries,
                // Another leader has cut the log.
                Ok(Answer::Entries(_)) => return Err(Error::NotLeaderOrFollower),
                Ok(Answer::Gone) => return Err(Error::OffsetOutOfRange),
                Err(error) => return Err(self.fail(with_causes(&error))),
            };
            if entries[0].data == LOST {
                // No other replica could serve this entry, so the leader stays.
                self.note_lost(entries[0].index);
                return Err(Error::KafkaStorageError);
            }

            for entry in entries.iter().take_while(|entry| entry.data != LOST) {
                let unknown = || self.fail(format!("entry {} has an unknown format", entry.index));
                if !entry.data.is_empty() {
                    found.push(Entry::decode(entry.index, entry.data.clone()).ok_or_else(unknown)?);
                } else if found.is_empty() {
                    range.start = entry.index.next();
                }
            }
        }
        Ok(found)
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
