//! The writes of a transaction, and the keys that its commit validates.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::check_size;
use crate::percolator::{Error, KeyRange};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Footprint {
    /// `None` is a deletion.
    pub(super) writes: BTreeMap<Bytes, Option<Bytes>>,
    /// Has no written key, because a prewrite checks more than a validation.
    pub(super) read_keys: BTreeSet<Bytes>,
    /// By their first keys. No two of them overlap or touch.
    pub(super) read_ranges: BTreeMap<Bytes, KeyRange>,
    pub(super) bytes: usize,
    max_bytes: usize,
}

impl Footprint {
    pub(super) const fn new(max_bytes: usize) -> Self {
        Self {
            writes: BTreeMap::new(),
            read_keys: BTreeSet::new(),
            read_ranges: BTreeMap::new(),
            bytes: 0,
            max_bytes,
        }
    }

    pub(super) fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Error> {
        let cost = |value: &Option<Bytes>| key_cost(&key) + value.as_ref().map_or(0, Bytes::len);
        let freed = match self.writes.get(&key) {
            Some(former) => cost(former),
            None if self.read_keys.contains(&key) => key_cost(&key),
            None => 0,
        };
        self.resize(freed, cost(&value))?;

        self.read_keys.remove(&key);
        self.writes.insert(key, value);
        Ok(())
    }

    pub(super) fn read_key(&mut self, key: Bytes) -> Result<(), Error> {
        if !self.writes.contains_key(&key) && !self.read_keys.contains(&key) {
            self.resize(0, key_cost(&key))?;
            self.read_keys.insert(key);
        }
        Ok(())
    }

    /// Joins `range` with its neighbors, so that the pages of a long scan take the room of one.
    pub(super) fn read_range(&mut self, mut range: KeyRange) -> Result<(), Error> {
        if range.is_empty() {
            return Ok(());
        }

        if let Some((_, before)) = self.read_ranges.range(..=range.first.clone()).next_back()
            && reaches(before, &range.first)
        {
            range.first = before.first.clone();
        }

        let mut joined = Vec::new();
        let mut freed = 0;
        for (first, other) in self.read_ranges.range(range.first.clone()..) {
            if !reaches(&range, first) {
                break;
            }
            // A range without an end is the longer one.
            range.end = range.end.zip(other.end.clone()).map(|(own, other)| own.max(other));
            freed += ENTRY_BYTES + other.bytes();
            joined.push(first.clone());
        }

        // The limit is checked first, so that a refusal changes nothing.
        self.resize(freed, ENTRY_BYTES + range.bytes())?;
        for first in joined {
            self.read_ranges.remove(&first);
        }
        self.read_ranges.insert(range.first.clone(), range);
        Ok(())
    }

    fn resize(&mut self, freed: usize, added: usize) -> Result<(), Error> {
        let bytes = self.bytes - freed + added;
        check_size("transaction", bytes, self.max_bytes)?;
        self.bytes = bytes;
        Ok(())
    }
}

/// Returns whether `range` ends at `key`, or later.
fn reaches(range: &KeyRange, key: &Bytes) -> bool {
    range.end.as_ref().is_none_or(|end| key <= end)
}

const fn key_cost(key: &Bytes) -> usize {
    ENTRY_BYTES + key.len()
}

/// The memory of an entry in a map, without its key and its value.
const ENTRY_BYTES: usize = 96;
