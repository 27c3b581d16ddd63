//! The *outline* of a log: which positions it contains, without the data of the entries.
//!
//! A generation covers a contiguous range of indexes, so its last position describes it fully. The
//! replica and its storage each keep an outline, and update it from the same records.

use std::fmt;

use super::horizon::Horizon;
use super::position::COUNTER_MAX;
use super::{Entries, Index, Position, Record, RestoreError};

/// # Invariants
///
/// Indexes increase strictly from `boundary` through `ends`, and so do the generations in `ends`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Outline {
    /// 0 before the replica has joined a log.
    pub(super) log_id: u64,
    pub(super) completeness: Completeness,
    /// The last compacted entry.
    pub(super) boundary: Position,
    /// The last entry of each generation after the boundary.
    pub(super) ends: Vec<Position>,
    pub(super) horizon: Horizon,
}

/// Whether a replica has all entries that it has confirmed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Completeness {
    /// The disk is new or has lost entries, and the replica has not caught up yet.
    #[default]
    Incomplete,
    /// Recovery truncated a corrupt tail, so the last confirmed entries may be missing.
    InDoubt,
    Complete,
}

impl Outline {
    pub(super) fn apply(&mut self, record: &Record) -> Result<(), RestoreError> {
        match *record {
            Record::Entries(ref entries) => self.append(entries)?,
            Record::Stored { last } if last.index.0 > COUNTER_MAX => return Err(self.mismatch()),
            Record::Stored { last } => self.extend(last)?,
            Record::Cut { last } => {
                let last = self.position(last).ok_or_else(|| self.mismatch())?;
                self.ends.retain(|end| end.index < last.index);
                if last != self.boundary {
                    self.ends.push(last);
                }
            }
            Record::Compact { first } => {
                self.boundary = self.position(first.previous()).ok_or_else(|| self.mismatch())?;
                self.ends.retain(|end| end.index >= first);
            }
            Record::Reset { boundary } => {
                self.boundary = boundary;
                self.ends.clear();
                self.horizon = Horizon::default();
            }
            Record::Identity { log_id } => self.log_id = log_id,
            Record::Complete => self.completeness = Completeness::Complete,
            Record::Doubt if self.is_complete() => self.completeness = Completeness::InDoubt,
            // Doubt must not upgrade an incomplete log.
            Record::Doubt => {}
        }
        Ok(())
    }

    /// Adds the entries up to `last`, which all have its generation.
    pub(super) fn extend(&mut self, last: Position) -> Result<(), RestoreError> {
        let before = self.last();
        if last.index <= before.index || last.generation < before.generation {
            return Err(self.mismatch());
        }
        match self.ends.last_mut() {
            Some(end) if end.generation == last.generation => *end = last,
            _ => self.ends.push(last),
        }
        Ok(())
    }

    pub(super) fn is_complete(&self) -> bool {
        self.completeness == Completeness::Complete
    }

    pub(super) const fn first(&self) -> Index {
        self.boundary.index.next()
    }

    pub(super) fn last(&self) -> Position {
        *self.ends.last().unwrap_or(&self.boundary)
    }

    /// Returns the position of the entry or the boundary at `index`.
    pub(super) fn position(&self, index: Index) -> Option<Position> {
        if index <= self.boundary.index {
            return (index == self.boundary.index).then_some(self.boundary);
        }
        let end = self.ends.get(self.ends.partition_point(|end| end.index < index))?;
        Some(Position { generation: end.generation, index })
    }

    pub(super) fn holds(&self, position: Position) -> bool {
        self.position(position.index) == Some(position)
    }

    /// Returns the greatest position of this log up to `limit`, comparing generations first.
    /// Returns `None` if even the boundary is greater.
    pub(super) fn floor(&self, limit: Position) -> Option<Position> {
        if self.holds(limit) {
            return Some(limit);
        }
        let earlier = &self.ends[..self.ends.partition_point(|end| *end <= limit)];
        let found = *earlier.last().unwrap_or(&self.boundary);
        (found <= limit).then_some(found)
    }

    /// Returns whether this log may have a value whose tombstone is missing from `next`.
    pub(super) fn misses_tombstones(&self, next: &Entries) -> bool {
        !self.ends.is_empty() && self.horizon.misses_tombstones(self.last().index, next)
    }

    fn append(&mut self, entries: &Entries) -> Result<(), RestoreError> {
        let is_stamp = entries.is_empty() && entries.horizon.is_compacted();
        if is_stamp || !entries.is_empty() {
            self.horizon = self.horizon.after(self.last().index, entries);
        }
        if self.ends.is_empty() {
            // An empty log has no deleted values. A replay restores the horizon in this way too.
            self.horizon.index = entries.horizon.index;
        }

        for entry in entries {
            if !entries.may_follow(self.last().index, entry) {
                return Err(self.mismatch());
            }
            self.extend(entry.position())?;
        }
        Ok(())
    }

    fn mismatch(&self) -> RestoreError {
        RestoreError::Records { last: self.last().index }
    }
}

impl fmt::Display for Completeness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Incomplete => "incomplete",
            Self::InDoubt => "in doubt",
            Self::Complete => "complete",
        })
    }
}
