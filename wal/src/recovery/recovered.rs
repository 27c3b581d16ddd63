//! The report of opening a log.

use std::ops::Range;

use crate::error::{Damage, Lost, WriteError};
use crate::index::Index;

/// The report of opening a log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Recovered {
    /// The indexes of the records in the log, including gaps.
    pub range: Range<Index>,
    /// The torn tail that was cut off, if there was one.
    pub cut: Option<Cut>,
    /// The number of segments.
    pub segments: u64,
    /// Corruption that did not prevent opening:
    ///
    /// - Corrupt footers of sealed segments, which were rebuilt in memory.
    /// - Corrupt compacted segments, which were removed, because the segments that they replace
    ///   still existed.
    /// - Segments with corrupt headers that an interrupted removal may have left. They stay.
    /// - The newest segment of a replica's log, if it is missing. That log is in doubt.
    /// - With [`Recovery::Salvage`](crate::Recovery::Salvage), all other corruption.
    ///   [`Wal::restore`](crate::Wal::restore) repairs records whose [`Why`](crate::recovery::Why)
    ///   is [`Why::Payload`](crate::recovery::Why::Payload) or
    ///   [`Why::Padding`](crate::recovery::Why::Padding).
    pub damaged: Vec<Damage>,
    /// Records that were not found. May include a gap whose own frame is corrupt. Empty without
    /// [`Recovery::Salvage`](crate::Recovery::Salvage).
    pub lost: Vec<Lost>,
    /// Records that can be read, but may have been truncated or replaced: a corrupt head may have
    /// been that of a truncation. In this case, the state and the low-water mark may be old too.
    /// Empty without [`Recovery::Salvage`](crate::Recovery::Salvage).
    ///
    /// The list may be too short if corruption destroys a truncation together with every trace that
    /// the log [skips](crate::Batch::skip_to) indexes.
    pub doubtful: Vec<Range<Index>>,
    /// Why the log is read-only. `None` if it can be changed.
    pub read_only: Option<WriteError>,
}

/// A torn tail that was cut off. None of its records was acknowledged.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Cut {
    /// The first corrupt frame.
    pub damage: Damage,
    /// The offset in the segment from which on the tail was cut off.
    pub offset: u64,
    /// The length of the removed tail, without zeros at its end.
    pub bytes: u64,
    /// The name of the file with the removed bytes. `None` if it could not be written.
    pub kept: Option<String>,
}
