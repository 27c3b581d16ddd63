//! The contract between a replica and its storage.

use std::fmt;
use std::ops::Range;

use super::horizon::Horizon;
use super::{Entries, Index, Position};

/// A change of the durable state of a replica.
///
/// A storage may replay the records as they were written. To start without reading the entries, it
/// replays a summary instead: `Identity`, `Complete` if that was written, `Reset` with the last
/// compacted position, and one `Stored` for each generation.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a storage must handle every kind")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Record {
    /// Appends these entries to the log.
    Entries(Entries),
    /// Removes the entries after `last`.
    Cut { last: Index },
    /// Removes the entries before `first`.
    Compact { first: Index },
    /// Removes all entries. The log continues after `boundary`, which may be lower than before.
    Reset { boundary: Position },
    /// The replica belongs to the log with this id.
    Identity { log_id: u64 },
    /// The replica has every entry that it ever confirmed, including those on a replaced disk.
    Complete,
    /// Only in a replay: the log continues up to `last`, with entries of that generation.
    Stored { last: Position },
    /// Only at the end of a replay: durable records may be missing, because the end of the log was
    /// corrupt. Every replay must have it, until a later `Complete` is durable.
    Doubt,
}

/// A read from the storage.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a storage must handle every kind")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Query {
    /// Asks for the first entries of `range` that fit into `max_bytes`, but at least one.
    Entries { range: Range<Index>, max_bytes: usize },
}

/// The result of a [`Query`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a reader must handle every kind")]
pub enum Answer {
    /// The entries. The list is empty if the log ends before the range, or if the first entry is
    /// corrupt and awaits repair.
    Entries(Entries),
    /// The first entry of the range is compacted.
    Gone,
}

impl Record {
    /// Returns the record that precedes a `Reset` which loses nothing, because the primary has a
    /// newer version of the whole log. It appends no entries, so any storage can apply it.
    pub(super) fn outdated() -> Self {
        Self::Entries(Entries::default())
    }

    /// Returns the record that marks a log as compacted in the generation of `horizon`, and limits
    /// its horizon to that index. It appends no entries either.
    pub(super) fn stamp(horizon: Horizon) -> Self {
        Self::Entries(Entries::default().with_horizon(horizon))
    }

    #[cfg(feature = "wal")]
    pub(super) fn is_outdated(&self) -> bool {
        let Self::Entries(entries) = self else { return false };
        entries.is_empty() && !entries.horizon.is_compacted()
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entries(entries) => write!(f, "entries {entries}"),
            Self::Cut { last } => write!(f, "cut after {last}"),
            Self::Compact { first } => write!(f, "compact before {first}"),
            Self::Reset { boundary } => write!(f, "reset to {boundary}"),
            Self::Identity { .. } => f.write_str("identity"),
            Self::Complete => f.write_str("complete"),
            Self::Stored { last } => write!(f, "stored up to {last}"),
            Self::Doubt => f.write_str("doubt"),
        }
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Entries { range, .. } = self;
        write!(f, "entries {} to {}", range.start, range.end.previous())
    }
}
