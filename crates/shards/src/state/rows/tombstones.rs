//! Remembers the spans in which a scan has found only deleted keys.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_clocks::Timestamp;

use crate::transactions::key_set::successor;

/// Runs of deleted keys, by their first keys. No two of them overlap.
#[derive(Default)]
pub(super) struct Tombstones(BTreeMap<Bytes, Run>);

/// No key from `first` on and before `end` has a stored lock, or a value from `deleted_at` on.
#[derive(Clone)]
pub(super) struct Run {
    pub(super) first: Bytes,
    pub(super) end: Bytes,
    pub(super) deleted_at: Timestamp,
    /// About the number of rows that a scan saves.
    pub(super) rows: usize,
}

impl Tombstones {
    /// Joins `run` with the runs that it overlaps or touches.
    pub(super) fn insert(&mut self, mut run: Run) {
        while let Some(other) = self.last_from(&run.end).filter(|it| it.end >= run.first).cloned() {
            self.0.remove(&other.first);
            run.first = run.first.min(other.first);
            run.end = run.end.max(other.end);
            run.deleted_at = run.deleted_at.max(other.deleted_at);
            run.rows = run.rows.saturating_add(other.rows);
        }
        self.keep(run);
    }

    /// Takes a written key out of its run.
    pub(super) fn forget(&mut self, key: &[u8]) {
        let Some(run) = self.last_from(key).filter(|run| *key < run.end[..]).cloned() else {
            return;
        };
        self.0.remove(&run.first);

        let rows = run.rows / 2;
        self.keep(Run { end: Bytes::copy_from_slice(key), rows, ..run.clone() });
        self.keep(Run { first: successor(key), rows, ..run });
    }

    /// Returns the first run that ends after `key`, and is empty in the snapshot `at`.
    pub(super) fn next(&self, key: &[u8], at: Timestamp) -> Option<&Run> {
        self.0.values().find(|run| *key < run.end[..] && run.deleted_at <= at)
    }

    /// Returns the last run that begins at or before `key`.
    fn last_from(&self, key: &[u8]) -> Option<&Run> {
        let mut runs = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        runs.next_back().map(|(_, run)| run)
    }

    fn keep(&mut self, run: Run) {
        if run.first < run.end {
            self.0.insert(run.first.clone(), run);
        }
        if self.0.len() > RUNS_MAX
            && let Some(shortest) = self.0.values().min_by_key(|run| run.rows).cloned()
        {
            self.0.remove(&shortest.first);
        }
    }
}

/// For one range. A queue in a table needs one run.
const RUNS_MAX: usize = 64;
