//! Scans rows in one pass over the store, and leaves out those with nothing to report.

use std::ops::ControlFlow;

use bytes::Bytes;
use quorate::ClientError;
use quorate_clocks::Timestamp;
use quorate_core::Wire;
use quorate_transactions::percolator::{Read, Response, deletion_in_head};

use super::tombstones::Run;
use super::{RangeMemory, StoredRows};
use crate::form::Varint;
use crate::page::{PAGE_BYTES, PAGE_KEYS_MAX};
use crate::state::keys;
use crate::transactions::key_set::successor;
use crate::transactions::rows::Encoded;
use crate::{KeyRange, Page};

/// The search for the rows of one page.
#[derive(Default)]
struct Search {
    /// Rows that were deleted at or before this time are skipped. The collector skips none.
    snapshot: Option<Timestamp>,
    max_rows: usize,
    /// The keys, each with its head cell if it has one.
    found: Vec<(Bytes, Option<Bytes>)>,
    bytes: usize,
    pairs: usize,
    /// The prefix of the pairs of the present row, and their number so far.
    scope: Vec<u8>,
    row_pairs: usize,
    /// The deleted rows since the last found one. Its end is not set yet.
    open_run: Option<Run>,
    runs: Vec<Run>,
}

/// The reason why a pass over the store ends early.
enum Stop {
    PageFull {
        next: Bytes,
    },
    /// A seek is cheaper than reading all old versions of the present row.
    ManyVersions {
        next: Bytes,
    },
}

impl RangeMemory {
    /// Returns the encoded page, with the horizon.
    pub(super) fn scan(
        &mut self,
        rows: &StoredRows<'_>,
        wanted: KeyRange,
        max_keys: u64,
        read: Read,
    ) -> Result<Bytes, ClientError> {
        let (mut keys, next_range) = rows.meta.descriptor.part_of(wanted);
        let mut search = Search::new(read, max_keys);
        let mut next = self.search(rows, &keys, &mut search);

        let mut items = Vec::new();
        let mut bytes = 0;
        for (key, head) in search.found {
            // Old versions may be larger than the heads that the search has counted.
            if bytes >= PAGE_BYTES {
                next = Some(key);
                break;
            }
            let mut row = rows.row(&key);
            row.head = head;
            let response = row.read(read)?;
            if response != Response::Nothing {
                let answer = Encoded(response).to_bytes();
                bytes += key.len() + answer.len();
                items.push((key, answer));
            }
        }

        // A reserved key may have no row yet. One lock is enough, as the client repeats the page.
        keys.end = next.clone().or(keys.end);
        let reserved =
            self.reservations.first_lock(rows, &keys.start, |it| keys.contains(it), read)?;
        if let Some((key, lock)) = reserved {
            items = vec![(key, Encoded(Response::Locked(lock)).to_bytes())];
        }
        Ok((Page { items, next: next.or(next_range) }, Varint(rows.meta.horizon)).to_bytes())
    }

    /// Returns the first key that was not searched, unless that is the end of `keys`.
    fn search(
        &mut self,
        rows: &StoredRows<'_>,
        keys: &KeyRange,
        search: &mut Search,
    ) -> Option<Bytes> {
        let mut start = keys.start.clone();
        let mut next_page = None;
        while next_page.is_none() && keys.contains(&start) {
            let known = search.snapshot.and_then(|at| self.tombstones.next(&start, at));
            let known = known.filter(|run| keys.end.as_ref().is_none_or(|end| run.first < end));
            let end = known.map(|run| run.first.clone()).or_else(|| keys.end.clone());

            let span = keys::span(rows.meta.space, &KeyRange { start: start.clone(), end });
            match (rows.store.visit(&span, |key, value| search.visit(key, value)), known) {
                (Some(Stop::PageFull { next }), _) => next_page = Some(next),
                (Some(Stop::ManyVersions { next }), _) => start = next,
                (None, Some(run)) => {
                    search.skip(run);
                    start = run.end.clone();
                }
                (None, None) => break,
            }
        }

        // The run of the next page then touches this one, and the two are joined.
        if let (Some(run), Some(next)) = (&mut search.open_run, &next_page) {
            run.end = next.clone();
        }
        search.close_run();
        for run in search.runs.drain(..) {
            self.tombstones.insert(run);
        }
        next_page
    }
}

impl Search {
    fn new(read: Read, max_keys: u64) -> Self {
        let snapshot = match read {
            Read::Get { at } => Some(at),
            Read::Validate { owner, .. } => Some(owner.start),
            _ => None,
        };
        let max_rows = usize::try_from(max_keys.min(PAGE_KEYS_MAX)).unwrap_or(usize::MAX);
        Self { snapshot, max_rows, ..Self::default() }
    }

    fn visit(&mut self, stored: &[u8], value: &[u8]) -> ControlFlow<Stop> {
        self.pairs += 1;
        if !self.scope.is_empty() && stored.starts_with(&self.scope) {
            self.row_pairs += 1;
            if self.row_pairs > ROW_PAIRS_MAX || value.len() > SKIPPED_VALUE_BYTES_MAX {
                return ControlFlow::Break(Stop::ManyVersions {
                    next: successor(&keys::owner(stored)),
                });
            }
            return ControlFlow::Continue(());
        }

        if self.found.len() >= self.max_rows || self.bytes >= PAGE_BYTES || self.pairs > PAIRS_MAX {
            return ControlFlow::Break(Stop::PageFull { next: keys::owner(stored) });
        }

        // The head has the empty name, so it is the first pair of its row.
        let scope = keys::scope_of(stored);
        let head = (scope.len() == stored.len()).then_some(value);
        // `None` is less than every timestamp, so a search without a snapshot skips nothing.
        match head.and_then(deletion_in_head).filter(|at| Some(*at) <= self.snapshot) {
            Some(deleted_at) => self.extend_run(deleted_at, || keys::owner(stored)).rows += 1,
            None => {
                self.close_run();
                self.bytes += stored.len() + value.len();
                self.found.push((keys::owner(stored), head.map(Bytes::copy_from_slice)));
            }
        }

        scope.clone_into(&mut self.scope);
        self.row_pairs = 1;
        ControlFlow::Continue(())
    }

    /// Continues the open run through a known one, so that the two become one.
    fn skip(&mut self, known: &Run) {
        self.extend_run(known.deleted_at, || known.first.clone()).end = known.end.clone();
    }

    fn extend_run(&mut self, deleted_at: Timestamp, first: impl FnOnce() -> Bytes) -> &mut Run {
        let new = || Run { first: first(), end: Bytes::new(), deleted_at, rows: 0 };
        let run = self.open_run.get_or_insert_with(new);
        run.deleted_at = run.deleted_at.max(deleted_at);
        run
    }

    /// Ends the open run after the last row that was visited.
    fn close_run(&mut self) {
        if let Some(mut run) = self.open_run.take()
            && run.rows >= RUN_ROWS_MIN
        {
            run.end = run.end.max(successor(&keys::owner(&self.scope)));
            self.runs.push(run);
        }
    }
}

/// A page delays the other work of its node for a few milliseconds.
const PAIRS_MAX: usize = 32_768;
/// A seek costs about as much as reading this many pairs, or one value of this size.
const ROW_PAIRS_MAX: usize = 8;
const SKIPPED_VALUE_BYTES_MAX: usize = 16 << 10;
/// A shorter run is not worth a seek.
const RUN_ROWS_MIN: usize = 16;
