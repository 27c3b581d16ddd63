//! The facts that a replica publishes for readers.

use quorate_replication::Generation;
use quorate_replication::primary::Index;

use super::entry::Mark;
use crate::errors::{Error, Result};

#[derive(Clone, Copy)]
pub(crate) struct View {
    /// The error for clients, unless this replica leads and has committed its inherited entries.
    pub(crate) leadership: Result<()>,
    pub(crate) generation: Generation,
    /// The first retained entry. Retention never removes the last one.
    pub(crate) first: Option<Mark>,
    /// The last delivered entry. Before the first delivery, only its index is known.
    pub(crate) committed: Mark,
    /// The last committed checkpoint, with the index 0 if none is known.
    pub(crate) checkpoint: Mark,
    /// At a leader, the offset of the next record.
    pub(crate) end_offset: i64,
    /// The start of the oldest open transaction.
    pub(crate) first_open: Option<End>,
    /// The first entry of the newest open transaction.
    pub(crate) last_opened: Option<Index>,
    /// The last abort marker, or 0.
    pub(crate) last_abort: Index,
    pub(crate) deleted_before: i64,
    /// Whether the four fields above are right. After a gap, they wait for the next checkpoint.
    pub(crate) is_exact: bool,
    /// Whether this replica is in sync, and hears its leader.
    pub(crate) is_working_follower: bool,
    /// Whether this replica will lead as soon as its take-over is finished.
    pub(crate) is_taking_over: bool,
}

/// A place between two entries.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct End {
    /// The entry after this place.
    pub(crate) index: Index,
    pub(crate) offset: i64,
    /// The size of all earlier batches.
    pub(crate) total_bytes: u64,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Isolation {
    ReadUncommitted,
    /// Hides aborted transactions, and stops at the oldest open one.
    ReadCommitted,
}

impl View {
    /// Returns the view of a replica whose deliveries will begin at `resume_at`.
    pub(super) fn new(generation: Generation, first: Option<Mark>, resume_at: Index) -> Self {
        Self {
            leadership: Err(Error::NotLeaderOrFollower),
            generation,
            first,
            committed: Mark { index: Index(resume_at.0 - 1), ..Mark::default() },
            checkpoint: Mark::default(),
            end_offset: 0,
            first_open: None,
            last_opened: None,
            last_abort: Index(0),
            deleted_before: 0,
            is_exact: resume_at == Index(1),
            is_working_follower: false,
            is_taking_over: false,
        }
    }

    pub(crate) fn start_offset(&self) -> i64 {
        let retained = self.first.map_or(self.committed.end_offset, |first| first.offset);
        retained.max(self.deleted_before)
    }

    /// Returns where consumers stop.
    pub(crate) fn end(&self, isolation: Isolation) -> End {
        let Mark { index, end_offset, total_bytes, .. } = self.committed;
        match self.first_open {
            // Retention may have removed the start of the transaction.
            Some(start) if isolation == Isolation::ReadCommitted => {
                End { offset: start.offset.max(self.start_offset()), ..start }
            }
            _ => End { index: index.next(), offset: end_offset, total_bytes },
        }
    }

    pub(crate) fn last_stable_offset(&self) -> i64 {
        self.end(Isolation::ReadCommitted).offset
    }

    pub(crate) const fn high_water_mark(&self) -> i64 {
        self.committed.end_offset
    }
}

impl Isolation {
    pub(crate) const fn from_level(level: i8) -> Self {
        if level == 0 { Self::ReadUncommitted } else { Self::ReadCommitted }
    }
}
