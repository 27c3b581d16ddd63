//! The part of the log that is in memory: the first index of each term, and the newest entries.
//!
//! ```text
//!            first_cached                durable_index   last_index
//!                 |                            |             |
//!   ... 1@1  2@1  3@1  4@2  5@2  ...  9@2  10@2  11@3  12@3  13@3
//!       \______/  \____________________________________________/
//!       storage                       cached
//! ```

use std::collections::VecDeque;
use std::ops::Range;

use super::Query;
use crate::{Entry, Index, LogId, Payload, Term};

/// The log in memory. Entries that are not cached are durable, and can be fetched from storage.
///
/// # Invariants
///
/// - `cached` ends at `last_index`, without gaps. Entries before it are durable.
/// - `terms` is sorted, strictly by both index and term.
/// - `start.index <= durable_index <= last_index`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Log {
    /// The last entry that was dropped. Entries up to it are committed, and part of a snapshot.
    start: LogId,
    /// The first index of each term.
    terms: Vec<(Index, Term)>,
    last_index: Index,
    durable_index: Index,
    cached: VecDeque<Entry>,
    /// The size of `cached`.
    cached_bytes: usize,
}

/// Consecutive entries, with their size, so that it is added up only once.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// The sum of [`Entry::cost_bytes`].
    pub(super) bytes: usize,
}

impl Batch {
    pub(super) fn new(entries: Vec<Entry>) -> Self {
        let bytes = entries.iter().map(Entry::cost_bytes).sum();
        Self { entries, bytes }
    }
}

impl Log {
    /// Makes an empty log that begins after `start`.
    pub(super) fn after(start: LogId) -> Self {
        let is_begun = start.index == Index::ZERO;
        let terms = if is_begun { Vec::new() } else { vec![(start.index, start.term)] };
        let last_index = start.index;
        let durable_index = start.index;
        Self { start, terms, last_index, durable_index, ..Self::default() }
    }

    /// Drops the entries before `first`, which may be the next entry to be appended.
    pub(super) fn compact(&mut self, first: Index) {
        let index = first.previous().min(self.last_index);
        let Some(term) = self.term_at(index).filter(|_| self.start.index < index) else { return };
        self.start = LogId { term, index };
        let gone = self.terms.partition_point(|(first, _)| *first <= index);
        self.terms.drain(..gone.saturating_sub(1));
        if let Some(run) = self.terms.first_mut() {
            run.0 = run.0.max(index);
        }
        while self.cached.front().is_some_and(|entry| entry.index <= index) {
            self.forget_first();
        }
    }

    /// Sets the id of the entry before the log, if its term was unknown.
    pub(super) fn learn_start(&mut self, id: LogId) {
        if self.has_unknown_start() && self.start.index == id.index {
            self.start = id;
            let follows = self.terms.get(1).is_some_and(|(_, term)| *term == id.term);
            self.terms.drain(..usize::from(follows));
            self.terms[0] = (id.index, id.term);
        }
    }

    /// If the term before the log is unknown, drops the first entry, whose term is known.
    pub(super) fn drop_unknown_start(&mut self) {
        if self.has_unknown_start() && self.start.index < self.last_index {
            self.compact(self.start.index.next().next());
        }
    }

    fn has_unknown_start(&self) -> bool {
        self.start.term == Term(0) && Index::ZERO < self.start.index
    }

    #[inline]
    fn forget_first(&mut self) {
        self.cached_bytes -= self.cached.front().map_or(0, Entry::cost_bytes);
        self.cached.pop_front();
    }

    /// Returns the last entry that was dropped.
    pub(super) const fn start(&self) -> LogId {
        self.start
    }

    /// Appends an entry.
    #[inline]
    pub(super) fn push(&mut self, entry: Entry) {
        self.advance(entry.id());
        self.cached_bytes += entry.cost_bytes();
        self.cached.push_back(entry);
    }

    /// Appends the entries of `batch`, and leaves clones in their place.
    pub(super) fn extend(&mut self, batch: &mut Batch) {
        for entry in &batch.entries {
            self.advance(entry.id());
        }
        self.cached_bytes += batch.bytes;

        if let [entry] = batch.entries.as_slice() {
            self.cached.push_back(entry.clone());
            return;
        }
        // Many entries are cloned faster into a vector than into the queue.
        let start = self.cached.len();
        self.cached.extend(batch.entries.drain(..));
        self.clone_range(start..self.cached.len(), &mut batch.entries);
    }

    /// Makes `id` the last entry.
    #[inline]
    fn advance(&mut self, id: LogId) {
        let last = self.last();
        if id.term != last.term || id.index != last.index.next() {
            self.begin_term(id);
        }
        self.last_index = id.index;
    }

    #[cold]
    fn begin_term(&mut self, first: LogId) {
        let last = self.last();
        assert!(first.index == last.index.next() && last.term < first.term, "{first} after {last}");
        self.terms.push((first.index, first.term));
    }

    /// Removes `from` and all later entries.
    pub(super) fn truncate_suffix(&mut self, from: Index) {
        while self.cached.back().is_some_and(|last| from <= last.index)
            && let Some(entry) = self.cached.pop_back()
        {
            self.cached_bytes -= entry.cost_bytes();
        }
        self.last_index = self.last_index.min(from.previous());
        while self.terms.last().is_some_and(|(first, _)| from <= *first) {
            self.terms.pop();
        }
        self.durable_index = self.durable_index.min(self.last_index);
    }

    /// Records that the entries up to `index` are durable.
    pub(super) fn handle_durable(&mut self, index: Index) {
        self.durable_index = self.durable_index.max(index.min(self.last_index));
    }

    /// Drops the oldest cached entries that are durable, until at most `max_bytes` are left.
    pub(super) fn evict(&mut self, max_bytes: usize) {
        let mut count = 0;
        for entry in &self.cached {
            if self.cached_bytes <= max_bytes || entry.index > self.durable_index {
                break;
            }
            self.cached_bytes -= entry.cost_bytes();
            count += 1;
        }
        self.cached.drain(..count);
    }

    /// Drops the durable entries up to `last` from memory.
    pub(super) fn evict_through(&mut self, last: Index) {
        let last = last.min(self.durable_index);
        while self.cached.front().is_some_and(|first| first.index <= last) {
            self.forget_first();
        }
    }

    pub(super) fn shrink(&mut self) {
        self.cached.shrink_to_fit();
    }

    pub(super) const fn last_index(&self) -> Index {
        self.last_index
    }

    pub(super) const fn durable_index(&self) -> Index {
        self.durable_index
    }

    pub(super) fn last(&self) -> LogId {
        let term = self.terms.last().map_or(Term(0), |(_, term)| *term);
        LogId { term, index: self.last_index }
    }

    /// Returns the term at `index`, or `None` if the log does not contain it. The term at index 0
    /// is 0. Takes O(log t) time for t terms.
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if self.last_index < index || index < self.start.index {
            return None;
        }
        if let Some(&(_, term)) = self.terms.last().filter(|(first, _)| *first <= index) {
            return Some(term);
        }
        let run = self.terms.partition_point(|(first, _)| *first <= index);
        Some(run.checked_sub(1).map_or(Term(0), |run| self.terms[run].1))
    }

    /// Returns the last entry at or before `id.index` whose term is at most `id.term`. If that was
    /// dropped, returns the last dropped entry.
    pub(super) fn last_at_or_before(&self, id: LogId) -> LogId {
        let mut index = id.index.min(self.last_index);
        loop {
            let run = self.terms.partition_point(|(first, _)| *first <= index);
            let Some(run) = run.checked_sub(1) else { return self.start };
            let (first, term) = self.terms[run];
            if term <= id.term {
                return LogId { term, index };
            }
            index = first.previous();
        }
    }

    /// Returns the entries `from..=last`, limited to `max_bytes` but at least one. Returns `None`
    /// if the first one is not cached.
    pub(super) fn cached(&self, from: Index, last: Index, max_bytes: usize) -> Option<Batch> {
        let first = self.first_cached();
        let last = last.min(self.last_index);
        if from < first || last < from {
            return None;
        }
        let offset =
            |index| usize::try_from(first.distance_to(index)).expect("the value fits into memory");
        let start = offset(from);
        if from == last {
            let entry = &self.cached[start];
            return Some(Batch { entries: vec![entry.clone()], bytes: entry.cost_bytes() });
        }
        // Count first: the vector is then allocated once, with the right capacity.
        let mut end = start;
        let mut bytes = 0;
        'count: for slice in self.slices(start..offset(last) + 1) {
            for entry in slice {
                let sum = bytes + entry.cost_bytes();
                if max_bytes < sum && start < end {
                    break 'count;
                }
                bytes = sum;
                end += 1;
            }
        }
        let mut entries = Vec::with_capacity(end - start);
        self.clone_range(start..end, &mut entries);
        Some(Batch { entries, bytes })
    }

    /// Returns the query for the entries `from..=last`, of which the first is not cached. Cached
    /// entries are not queried.
    pub(super) fn query(&self, from: Index, last: Index, max_bytes: usize) -> Query {
        Query::Entries { range: from..self.first_cached().min(last.next()), max_bytes }
    }

    /// Returns whether `entries` are the entries of this log from `from` on.
    pub(super) fn holds(&self, from: Index, entries: &[Entry]) -> bool {
        let indexes = (from.0..).map(Index);
        !entries.is_empty()
            && entries.iter().zip(indexes).all(|(entry, index)| {
                entry.index == index && self.term_at(index) == Some(entry.term)
            })
    }

    /// Appends clones of a range of `cached` to `target`.
    ///
    /// A payload that is moved right after its clone stalls the processor until the stores of the
    /// clone are complete. In a group of four, the next clones use that time.
    fn clone_range(&self, range: Range<usize>, target: &mut Vec<Entry>) {
        for slice in self.slices(range) {
            let (groups, rest) = slice.as_chunks::<4>();
            for group in groups {
                let mut payloads = [
                    group[0].payload.clone(),
                    group[1].payload.clone(),
                    group[2].payload.clone(),
                    group[3].payload.clone(),
                ];
                target.extend(group.iter().zip(&mut payloads).map(|(entry, payload)| Entry {
                    payload: std::mem::replace(payload, Payload::Blank),
                    ..*entry
                }));
            }
            target.extend_from_slice(rest);
        }
    }

    /// Returns a range of `cached`, which may wrap around the end of its buffer. Slices are
    /// cheaper to walk and to copy than the iterator of the queue.
    fn slices(&self, Range { start, end }: Range<usize>) -> [&[Entry]; 2] {
        let (front, back) = self.cached.as_slices();
        let split = front.len();
        let in_back = start.saturating_sub(split)..end.saturating_sub(split);
        [&front[start.min(split)..end.min(split)], &back[in_back]]
    }

    fn first_cached(&self) -> Index {
        self.cached.front().map_or_else(|| self.last_index.next(), |first| first.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a log whose entries have these terms, from index 1 on.
    fn log(terms: &[u64]) -> Log {
        let mut log = Log::default();
        for (index, &term) in (1..).zip(terms) {
            log.push(Entry { index: Index(index), term: Term(term), payload: Payload::Blank });
        }
        log
    }

    fn id(index: u64, term: u64) -> LogId {
        LogId { term: Term(term), index: Index(index) }
    }

    #[test]
    fn a_hint_skips_a_whole_divergent_term() {
        let log = log(&[1, 1, 1, 4, 4, 6, 6]);
        let cases = [
            (id(7, 6), id(7, 6)),
            (id(7, 5), id(5, 4)),
            (id(5, 3), id(3, 1)),
            (id(9, 6), id(7, 6)),
            (id(2, 1), id(2, 1)),
            (id(7, 0), id(0, 0)),
        ];
        for (asked, expect) in cases {
            assert_eq!(log.last_at_or_before(asked), expect, "asked for {asked}");
        }
    }

    #[test]
    fn a_truncation_removes_terms_and_lowers_the_durable_index() {
        let mut log = log(&[1, 1, 2, 3]);
        log.handle_durable(Index(4));
        log.truncate_suffix(Index(3));
        assert_eq!((log.last(), log.durable_index()), (id(2, 1), Index(2)));
        assert_eq!(log.term_at(Index(3)), None);
        log.truncate_suffix(Index(1));
        assert_eq!((log.last(), log.term_at(Index(0))), (id(0, 0), Some(Term(0))));
    }

    #[test]
    fn a_compacted_log_knows_the_term_before_its_first_entry() {
        for first in 1..=8 {
            let mut log = log(&[1, 1, 2, 3, 3]);
            log.compact(Index(first));
            let start = first.min(6) - 1;
            assert_eq!(log.start().index, Index(start));
            for (index, term) in (0..).zip([0, 1, 1, 2, 3, 3]) {
                let expect = (start <= index).then_some(Term(term));
                assert_eq!(
                    log.term_at(Index(index)),
                    expect,
                    "{index} of a log that begins after {start}"
                );
            }
            assert_eq!(log.last(), id(5, 3));
        }
    }

    #[test]
    fn a_batch_has_its_entries_and_their_size_wherever_the_cache_wraps_around() {
        let entry = |index: u8| {
            let payload = Payload::Data(vec![0; usize::from(index % 7)].into());
            Entry { index: Index(index.into()), term: Term(1), payload }
        };
        let mut log = Log::default();
        for last in 1..40_u8 {
            log.push(entry(last));
            log.handle_durable(log.last_index());
            log.evict(200);
            for from in last.saturating_sub(4).max(1)..=last {
                let cached = |max_bytes| log.cached(Index(from.into()), Index(99), max_bytes);
                for end in from..=last {
                    let expect = Batch::new((from..=end).map(entry).collect());
                    assert_eq!(cached(expect.bytes), Some(expect), "{from} to {end} of {last}");
                }
            }
        }
    }

    #[test]
    fn only_durable_entries_are_evicted() {
        let mut log = Log::default();
        for index in 1..=4 {
            let payload = Payload::Data(vec![0; 10].into());
            log.push(Entry { index: Index(index), term: Term(1), payload });
        }
        log.handle_durable(Index(2));
        log.evict(0);
        assert_eq!(log.first_cached(), Index(3));
        let count = |from, last, max_bytes| {
            log.cached(Index(from), Index(last), max_bytes).map(|batch| batch.entries.len())
        };
        assert_eq!(count(2, 4, 1000), None);
        assert_eq!(count(3, 4, 0), Some(1));
        assert_eq!(count(3, 4, 2 * (10 + 32)), Some(2));
        assert_eq!(count(3, 3, 1000), Some(1));
        assert_eq!(count(5, 9, 1000), None);
    }
}
