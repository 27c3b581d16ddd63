//! The aborted transactions of a partition, as far as readers need them.
//!
//! Each abort marker names the previous one. A reader follows this chain back to its own position,
//! so none is read at startup, and a consumer at the end of the log reads few.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_replication::primary::Index;
use quorate_transactions::streams::Serial;

use super::entry::{Content, Entry};
use crate::errors::{Error, Result};

#[derive(Clone, Default)]
pub(super) struct Aborts {
    /// The first aborted offset for each loaded marker.
    first_offsets: BTreeMap<Marker, i64>,
    /// The last loaded marker.
    newest: Index,
    /// The marker before the loaded ones, or 0 if the chain ends there.
    unloaded: Index,
    /// At this size, the cache is cleared and reloaded on demand.
    capacity: usize,
}

/// A late batch opens its transaction again, so one serial can have several markers.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Marker {
    serial: Serial,
    offset: i64,
}

/// One step of the chain. The default ends it.
#[derive(Default)]
pub(super) struct Link {
    /// The offset of the marker.
    pub(super) offset: i64,
    /// The first offset of each transaction that is aborted there.
    pub(super) aborted: Vec<(Serial, i64)>,
    pub(super) previous: Index,
}

impl Aborts {
    /// Loads the markers in `needed`, which must begin above 0 and end with an abort marker.
    pub(super) fn load(
        &mut self,
        needed: Range<Index>,
        read: impl Fn(Index) -> Result<Link>,
    ) -> Result<()> {
        let last = Index(needed.end.0 - 1);
        if self.first_offsets.len() >= self.capacity {
            *self = Self { newest: last, unloaded: last, ..Self::default() };
        }

        // Add the markers that were appended since the last call, and then the older ones.
        let mut next = last;
        while next > self.newest {
            next = self.insert(read(next)?);
        }
        self.newest = self.newest.max(last);
        let needs_older = self.unloaded >= needed.start;
        while self.unloaded >= needed.start {
            self.unloaded = self.insert(read(self.unloaded)?);
        }

        if needs_older {
            self.capacity = CAPACITY_MIN.max(2 * self.first_offsets.len());
        }
        Ok(())
    }

    /// Returns whether all markers in `needed` are loaded.
    pub(super) fn covers(&self, needed: &Range<Index>) -> bool {
        self.unloaded < needed.start && self.newest.next() >= needed.end
    }

    /// Returns whether `entry` is an aborted batch.
    pub(super) fn contains(&self, entry: &Entry) -> bool {
        let Content::Transactional { serial, .. } = entry.content else { return false };
        let offset = entry.mark.offset;
        let next = self.first_offsets.range(Marker { serial, offset }..).next();
        next.is_some_and(|(marker, first)| marker.serial == serial && *first <= offset)
    }

    /// Adds a marker, and returns the index of the previous one.
    fn insert(&mut self, link: Link) -> Index {
        for (serial, first_offset) in link.aborted {
            self.first_offsets.insert(Marker { serial, offset: link.offset }, first_offset);
        }
        link.previous
    }
}

impl Link {
    /// `entry` is `None` if retention or compaction has removed the marker.
    pub(super) fn of(entry: Option<Entry>) -> Result<Self> {
        // A marker is removed only after all aborted batches before it.
        let Some(Entry { mark, content }) = entry else { return Ok(Self::default()) };
        match content {
            Content::Marker { serial, abort: Some(abort), .. } if abort.previous < mark.index => {
                let aborted = vec![(serial, abort.first_offset)];
                Ok(Self { offset: mark.offset, aborted, previous: abort.previous })
            }
            // A take-over has replaced the log during this read.
            _ => Err(Error::NotLeaderOrFollower),
        }
    }
}

/// This many markers take about 50 KiB.
const CAPACITY_MIN: usize = 1024;
