//! The in-memory view of a replica's log. It tracks which entries are durable, and caches the
//! newest ones so that pushes and deliveries rarely read from the storage.

use std::collections::VecDeque;
use std::ops::Range;

use quorate_core::{Instant, WriteId};

use super::horizon::Horizon;
use super::outline::Outline;
use super::{Entries, Index, Record};

/// # Invariants
///
/// `cache` is a suffix of the log, and has every entry after `durable`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Log {
    /// The positions of all entries, including those that are not yet durable.
    pub(super) outline: Outline,
    pub(super) durable: Index,
    pub(super) unsynced_bytes: usize,
    /// The last `Record::stamp` of this run, and its write.
    stamp: Horizon,
    pub(super) stamp_write: WriteId,
    /// The writes that the storage has not confirmed yet, oldest first.
    pending: VecDeque<PendingWrite>,
    cache: VecDeque<CachedBatch>,
    cached_bytes: usize,
}

#[derive(Clone, Debug, PartialEq)]
struct PendingWrite {
    write: WriteId,
    requested_at: Instant,
    /// The durable index after this write.
    last: Index,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq)]
struct CachedBatch {
    /// Precedes the index of the first entry if that entry stands for a gap.
    first: Index,
    entries: Entries,
    /// The original size. A truncated batch keeps its allocation, so this never decreases.
    bytes: usize,
}

impl Log {
    pub(super) fn new(outline: Outline) -> Self {
        Self {
            durable: outline.last().index,
            outline,
            unsynced_bytes: 0,
            stamp: Horizon::default(),
            stamp_write: WriteId(0),
            pending: VecDeque::new(),
            cache: VecDeque::new(),
            cached_bytes: 0,
        }
    }

    /// Applies a record that has been handed to the storage, but is not yet durable.
    pub(super) fn apply(&mut self, now: Instant, write: WriteId, record: Record) {
        let first = self.outline.last().index.next();
        self.outline.apply(&record).expect("a replica writes only records that fit its log");

        let mut bytes = 0;
        match record {
            Record::Entries(entries) if !entries.is_empty() => {
                bytes = entries.weight();
                self.cache.push_back(CachedBatch { first, entries, bytes });
            }
            Record::Entries(none) if none.horizon.is_compacted() => {
                self.stamp = none.horizon;
                self.stamp_write = write;
            }
            Record::Cut { last } => self.forget_after(last),
            Record::Reset { .. } => self.forget_after(Index(0)),
            // The other records change only the outline.
            _ => {}
        }

        self.cached_bytes += bytes;
        self.unsynced_bytes += bytes;
        let last = self.outline.last().index;
        self.pending.push_back(PendingWrite { write, requested_at: now, last, bytes });
    }

    pub(super) fn handle_persisted(&mut self, write: WriteId) {
        while let Some(pending) = self.pending.front()
            && pending.write <= write
        {
            debug_assert!(
                (self.durable..=self.outline.last().index).contains(&pending.last),
                "a sync moves the durable end forward, within the log"
            );
            self.durable = pending.last;
            self.unsynced_bytes -= pending.bytes;
            self.pending.pop_front();
        }
    }

    /// Drops the oldest durable batches while they end at or before `unneeded`, or while the cache
    /// exceeds `max_bytes`.
    pub(super) fn evict(&mut self, unneeded: Index, max_bytes: usize) {
        while let Some(batch) = self.cache.front()
            && batch.entries.last_index() <= self.durable
            && (batch.entries.last_index() <= unneeded || self.cached_bytes > max_bytes)
        {
            self.cached_bytes -= batch.bytes;
            self.cache.pop_front();
        }
    }

    /// Returns the time of the oldest write that is not durable.
    pub(super) fn unsynced_since(&self) -> Option<Instant> {
        self.pending.front().map(|pending| pending.requested_at)
    }

    /// Returns the index from which all entries are in memory.
    pub(super) fn first_cached(&self) -> Index {
        match self.cache.front() {
            Some(batch) => batch.first,
            None => self.outline.last().index.next(),
        }
    }

    /// Returns the first entries of a cached `range` that fit into `max_bytes`, but at least one.
    pub(super) fn cached(&self, range: Range<Index>, max_bytes: usize) -> Entries {
        let at = self.cache.partition_point(|batch| batch.entries.last_index() < range.start);
        let batch = &self.cache[at];

        // Fast path: the range is exactly one batch.
        let is_whole_batch =
            batch.first == range.start && batch.entries.last_index().next() == range.end;
        if is_whole_batch && batch.bytes <= max_bytes {
            return batch.entries.clone();
        }

        // If the range or the size limit ends within this batch, share the batch's memory.
        let mut first = batch.entries.covering(range.clone());
        if batch.bytes > max_bytes {
            first = first.up_to(max_bytes);
        }
        if first.last_index() < batch.entries.last_index() || first.last_index().next() == range.end
        {
            return first;
        }

        // Compacted batches are never joined, because each has a horizon of its own.
        let is_whole = |batch: &&CachedBatch| !batch.entries.horizon.is_compacted();
        if !is_whole(&batch) {
            return first;
        }

        // Otherwise collect entries from the following batches too.
        let mut joined = first.to_vec();
        let mut bytes = first.weight();
        for entry in
            self.cache.range(at + 1..).take_while(is_whole).flat_map(|batch| &batch.entries)
        {
            bytes += entry.weight();
            if bytes > max_bytes || entry.index == range.end {
                break;
            }
            joined.push(entry.clone());
        }
        joined.into()
    }

    /// Applies the last stamp to entries that were cached or read before it.
    pub(super) fn stamped(&self, mut entries: Entries) -> Entries {
        if entries.horizon.generation < self.stamp.generation {
            entries.horizon.index = entries.horizon.index.min(self.stamp.index);
        }
        entries
    }

    /// Drops the entries after `last`, because the log was truncated.
    fn forget_after(&mut self, last: Index) {
        // These indexes will be reused. A pending write of the old entries must not mark the new
        // ones as durable.
        self.durable = self.durable.min(last);
        for pending in &mut self.pending {
            pending.last = pending.last.min(last);
        }

        while let Some(batch) = self.cache.back_mut() {
            if batch.first <= last {
                batch.entries = batch.entries.covering(batch.first..last.next());
                break;
            }
            self.cached_bytes -= batch.bytes;
            self.cache.pop_back();
        }
    }
}
