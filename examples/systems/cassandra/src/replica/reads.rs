//! Reads rows together with the heads of their partitions.
//!
//! A read may need several scans, and a batch may arrive between them. So it has three steps:
//!
//! 1. The scans bring the entries of enough replicas into the own copy. Heads come last, so that
//!    they have each staged write of which a row was seen.
//! 2. One look at the own copy takes a snapshot of all scanned keys. This is the result.
//! 3. Entries that have changed since their scan are read again. That brings them to enough
//!    replicas, so that no later read returns an older state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use quorate_replication::Copies;
use quorate_replication::leaderless::{Found, Placement, Scan};
use tokio::time::Instant;

use super::{Replica, entry_bytes, require_complete, run_all};
use crate::call::Outcome;
use crate::error::check_limit;
use crate::key::{Kind, PartitionKey, head_before};
use crate::operation::{FETCHED_BYTES_MAX, Portion, Slice};
use crate::partition::{Partition, is_within, only};

type Entries = BTreeMap<Bytes, Found>;

/// The first keys of a slice at one moment, with their tombstones.
#[derive(Default)]
struct View {
    partitions: BTreeMap<PartitionKey, Partition>,
    reached: Option<Bytes>,
    bytes: usize,
}

/// The progress of the scans of one read.
struct Walk<'a> {
    replica: &'a Replica,
    copies: Copies,
    is_reversed: bool,
    /// The read stops where the replicas change, so that the coordinator checks its level again.
    has_same_replicas: &'a (dyn Fn(&[u8]) -> bool + Sync),
    /// In the order of reading.
    remaining: VecDeque<Range<Bytes>>,
    covered: Vec<Range<Bytes>>,
    /// The heads of the partitions in whose middle a page has begun: their ends by their starts.
    heads: BTreeMap<Bytes, Bytes>,
    entries: Entries,
    bytes: usize,
    deadline: Instant,
}

impl Replica {
    /// Returns the first rows of `slice`. There may be none although the slice continues.
    pub(crate) async fn read(
        &self,
        slice: &Slice,
        copies: Copies,
        placement: &Placement,
    ) -> Outcome<Portion> {
        let replicas = slice.spans.first().map(|span| placement.replicas(&span.start));
        let has_same_replicas = |key: &[u8]| Some(placement.replicas(key)) == replicas;
        Ok(self.view(slice, copies, &has_same_replicas).await?.into_portion(slice))
    }

    /// Returns the cells and tombstones of `rows`, for a write that depends on them.
    pub(crate) async fn fetch(
        &self,
        key: &PartitionKey,
        rows: &BTreeSet<Bytes>,
        copies: Copies,
    ) -> Outcome<Partition> {
        let ranges: Vec<_> = rows.iter().map(only).collect();
        let mut slice = Slice::new(key, &ranges, false, 0);
        let mut fetched = Partition::default();
        let mut bytes = 0;
        while !slice.spans.is_empty() {
            let mut view = self.view(&slice, copies, &|_| true).await?;
            bytes += view.bytes;
            check_limit("bytes that a write reads", bytes, FETCHED_BYTES_MAX)?;
            fetched.merge(view.partitions.remove(key).unwrap_or_default());
            slice.advance(view.reached.as_ref());
        }
        Ok(fetched)
    }

    /// Returns the greatest timestamp of the rows in the ascending `ranges`.
    pub(crate) async fn last_timestamp(
        &self,
        key: &PartitionKey,
        ranges: &[Range<Bytes>],
    ) -> Outcome<Option<i64>> {
        let mut slice = Slice::new(key, ranges, false, 0);
        let mut last = None;
        while !slice.spans.is_empty() {
            let mut view = self.view(&slice, Copies::Quorum, &|_| true).await?;
            let rows = view.partitions.remove(key).unwrap_or_default();
            last = last.max(rows.row_keys().filter_map(|row| rows.last_timestamp(&row)).max());
            slice.advance(view.reached.as_ref());
        }
        Ok(last)
    }

    pub(super) async fn scan_all(&self, span: Range<Bytes>, copies: Copies) -> Outcome<Entries> {
        let mut entries = Entries::new();
        let mut next = (!span.is_empty()).then(|| Scan::new(span));
        while let Some(scan) = next {
            let page = self.scan(scan, copies).await?;
            entries.extend(page.entries);
            next = page.next;
        }
        Ok(entries)
    }

    async fn view(
        &self,
        slice: &Slice,
        copies: Copies,
        has_same_replicas: &(dyn Fn(&[u8]) -> bool + Sync),
    ) -> Outcome<View> {
        let Some(first) = slice.spans.first() else { return Ok(View::default()) };
        let head = head_before(&first.start);
        let mut walk = Walk {
            replica: self,
            copies,
            is_reversed: slice.is_reversed,
            has_same_replicas,
            remaining: slice.spans.iter().cloned().collect(),
            covered: Vec::new(),
            heads: BTreeMap::new(),
            entries: Entries::new(),
            bytes: 0,
            // The coordinator asks another replica after half of the timeout.
            deadline: Instant::now() + self.timeout / 4,
        };
        if slice.is_reversed {
            walk.remaining.make_contiguous().reverse();
        }

        let mut wanted = slice.max_rows.clamp(1, KEYS_MAX);
        loop {
            walk.extend(wanted).await?;
            let heads = walk.heads.clone().into_iter();
            let heads =
                try_join_all(heads.map(|(start, end)| self.scan_all(start..end, copies))).await?;

            walk.covered.sort_by(|left, right| left.start.cmp(&right.start));
            let snapshot =
                self.snapshot([std::slice::from_ref(&head), &walk.covered].concat()).await?;
            let partitions = assemble(&snapshot, &walk.covered)?;
            let live: usize = partitions.values().map(|it| it.count_rows(slice.now)).sum();
            if live >= slice.max_rows || walk.must_end() {
                let mut scanned = std::mem::take(&mut walk.entries);
                scanned.extend(heads.into_iter().flatten());
                self.confirm(scanned, snapshot, copies).await?;
                return Ok(View { partitions, reached: walk.reached(), bytes: walk.bytes });
            }

            // Some entries were deleted or expired, so scan further.
            wanted = (wanted * 4).min(KEYS_MAX);
        }
    }

    async fn snapshot(&self, spans: Vec<Range<Bytes>>) -> Outcome<Entries> {
        let looking = self.inspect(move |store| {
            require_complete(store)?;
            let mut entries = Vec::new();
            for span in spans.into_iter().filter(|span| !span.is_empty()) {
                entries.extend(store.peek_range(&Scan::new(span)));
            }
            Outcome::Ok(entries)
        });
        Ok(looking.await??.into_iter().filter(|(key, _)| Kind::of(key).is_some()).collect())
    }

    /// Reads each entry again that has changed since its scan. That fails if this node has handed
    /// the keys over, and dropped them, before the snapshot.
    async fn confirm(
        &self,
        mut scanned: Entries,
        snapshot: Entries,
        copies: Copies,
    ) -> Outcome<()> {
        let mut changed = Vec::new();
        for (key, found) in snapshot {
            if scanned.remove(&key).is_none_or(|earlier| earlier.seen != found.seen) {
                changed.push(key);
            }
        }
        changed.extend(scanned.into_keys());
        run_all(changed.into_iter().map(|key| self.get(key, copies))).await
    }
}

impl Walk<'_> {
    /// Scans at least one page, and then until it has `wanted` entries or must end.
    async fn extend(&mut self, wanted: usize) -> Outcome<()> {
        let mut width = wanted.min(SPANS_MAX);
        let mut limit = wanted;
        loop {
            let scans = self.remaining.iter().take(width).map(|span| {
                let mut scan = Scan::new(span.clone()).limit(limit);
                scan.is_reversed = self.is_reversed;
                self.replica.scan(scan, self.copies)
            });
            for page in try_join_all(scans).await? {
                let is_partial = page.next.is_some();
                self.record(page.entries, page.next);
                // The covered keys must have no gap, so the pages of later spans are of no use.
                if is_partial || self.must_end() {
                    width = 1;
                    break;
                }
            }
            if self.entries.len() >= wanted || self.must_end() {
                return Ok(());
            }

            // Deleted keys count toward the limit of a page.
            limit = (limit * 4).min(KEYS_MAX);
        }
    }

    fn record(&mut self, entries: Vec<(Bytes, Found)>, next: Option<Scan>) {
        for (key, found) in entries.into_iter().filter(|(key, _)| Kind::of(key).is_some()) {
            self.bytes += entry_bytes(&key, &found);
            self.entries.insert(key, found);
        }

        let Some(mut span) = self.remaining.pop_front() else { return };
        let head = head_before(&span.start);
        self.heads.insert(head.start, head.end);

        if let Some(next) = next {
            let rest = next.start..next.end.unwrap_or_else(|| span.end.clone());
            if self.is_reversed {
                span.start = rest.end.clone();
            } else {
                span.end = rest.start.clone();
            }
            self.remaining.push_front(rest);
        }
        if !span.is_empty() {
            self.covered.push(span);
        }
    }

    fn must_end(&self) -> bool {
        self.remaining.front().is_none_or(|span| !(self.has_same_replicas)(&span.start))
            || self.entries.len() >= KEYS_MAX
            || self.bytes >= BYTES_MAX
            || Instant::now() >= self.deadline
    }

    fn reached(&self) -> Option<Bytes> {
        let next = self.remaining.front()?;
        Some(if self.is_reversed { next.end.clone() } else { next.start.clone() })
    }
}

impl View {
    fn into_portion(self, slice: &Slice) -> Portion {
        let mut partitions = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        for (key, partition) in self.partitions {
            let mut rows: Vec<_> = partition.into_rows(slice.now).collect();
            if slice.is_reversed {
                rows.reverse();
            }

            for (index, row) in rows.iter().enumerate() {
                count += 1;
                bytes += row.bytes();
                // Staged batches may add any number of rows to the scanned ones.
                if count >= slice.max_rows || bytes >= 4 * BYTES_MAX {
                    let reached = Some(slice.bound_after(&key, &row.key));
                    rows.truncate(index + 1);
                    partitions.push((key.routing_key, rows));
                    return Portion { partitions, reached };
                }
            }
            partitions.push((key.routing_key, rows));
        }
        Portion { partitions, reached: self.reached }
    }
}

fn assemble(
    entries: &Entries,
    covered: &[Range<Bytes>],
) -> Outcome<BTreeMap<PartitionKey, Partition>> {
    let mut partitions: BTreeMap<PartitionKey, Partition> = BTreeMap::new();
    for (stored, found) in entries {
        let key = PartitionKey::of_entry(stored, &found.values)?;
        let mut part = key.decode(&found.values)?;
        if Kind::of(stored) == Some(Kind::Batch) {
            part.retain_rows(|row| is_within(covered, &key.row(row)));
        }
        partitions.entry(key).or_default().merge(part);
    }
    Ok(partitions)
}

/// Other requests wait during a snapshot. A page of the drivers has 5,000 rows.
const KEYS_MAX: usize = 8192;
const BYTES_MAX: usize = 2 << 20;

/// The spans that are scanned concurrently.
const SPANS_MAX: usize = 16;
