//! The errors of each operation, and the description of corruption.

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use quorate_core::Certainty;
use thiserror::Error;

use crate::config::ConfigError;
use crate::entry_log::VERSION as ENTRIES_VERSION;
use crate::format::name::{Merged, Name};
use crate::format::{CHECKSUM, CODEC, VERSION};
use crate::index::Index;

/// Bytes on the disk that differ from those that were written.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Damage {
    /// The sequence of the segment. For a compacted segment, the first sequence that it replaces.
    /// [`file`](Self::file) returns the name of the file.
    pub segment: u64,
    /// The rest of the file's name, for a compacted segment.
    pub(crate) merged: Option<Merged>,
    /// The offset in the file, in bytes, where the corrupt frame, header or trailer begins.
    pub offset: u64,
    /// The index of the corrupt record, or of the record that is expected there. `None` if no
    /// record can be there.
    pub index: Option<Index>,
    /// What is wrong.
    pub why: Why,
}

impl Damage {
    pub(crate) fn new(name: Name, offset: u64, index: Option<u64>, why: Why) -> Self {
        let segment = name.first;
        let merged = name.merged;
        Self { segment, merged, offset, index: index.map(Index), why }
    }

    /// Returns the parsed name of the file.
    pub(crate) const fn name(&self) -> Name {
        Name { first: self.segment, merged: self.merged }
    }

    /// Returns the name of the file.
    #[must_use]
    pub fn file(&self) -> String {
        self.name().to_string()
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}", self.file(), self.offset)?;
        if let Some(index) = self.index {
            write!(f, ", record {index}")?;
        }
        write!(f, ": {}", self.why)
    }
}

/// What is wrong with bytes on disk.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Why {
    /// The magic number, checksum or salt of a segment's header is wrong.
    #[error("the header of the segment is corrupt")]
    Header,
    /// The caller's state after the header has a wrong checksum.
    #[error("the state after the header is corrupt")]
    State,
    /// The file ends within a frame.
    #[error("the file ends before the frame does")]
    Short,
    /// The checksum of a frame's head is wrong, so the length of the frame is unknown.
    #[error("the checksum of the frame's head does not match")]
    Head,
    /// The checksum of a payload is wrong. The head is right and has the index of the record.
    #[error("the checksum of the payload does not match")]
    Payload,
    /// The bytes between a payload and the next frame are not zero.
    #[error("the padding after the payload is not zero")]
    Padding,
    /// The checksums of the frame are right, but this version does not know its kind or flags.
    #[error("the frame has an unknown kind or unknown flags")]
    Unknown,
    /// The checksums of the frame are right, but it has an unexpected index, or truncates at an
    /// index outside of the log.
    #[error("the frame does not belong here")]
    Misplaced,
    /// A frame certifies as durable more than the bytes before it.
    #[error("the frame certifies bytes that follow it")]
    Promise,
    /// The last frame of a batch is missing, although later frames certify the batch.
    #[error("the batch has no end")]
    Unfinished,
    /// The footer of a sealed segment is wrong.
    #[error("the footer is corrupt, or belongs to another segment")]
    Footer,
    /// The last 16 bytes of a sealed segment are wrong.
    #[error("the trailer is corrupt")]
    Trailer,
    /// The file of the segment does not exist.
    #[error("the segment is missing")]
    Missing,
}

/// Records that [`Recovery::Salvage`](crate::Recovery::Salvage) did not find.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Lost {
    /// Their indexes.
    pub indexes: Range<Index>,
    /// The corruption that caused the loss.
    pub damage: Damage,
}

/// Why a log does not open. Nothing on the disk was changed, except that the file `LOCK` may be
/// new.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The disk returned an error. Opening again may succeed.
    #[error("cannot {doing}")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The error of the disk.
        source: io::Error,
    },
    /// The log is already open, in this process or in another.
    #[error("{path} is locked by another process or handle")]
    Locked {
        /// The path of the lock.
        path: String,
    },
    /// Acknowledged data is corrupt. Restore the log from a copy, or open it with
    /// [`Recovery::Salvage`](crate::Recovery::Salvage).
    #[error("the log is corrupt: {0}")]
    Corrupt(Damage),
    /// The directory has the data of a node or a host, which a change of the log would destroy.
    #[error("{path} is the data directory of a node: name another directory")]
    Owned {
        /// The directory with the node's owner file.
        path: String,
    },
    /// A segment with needed records does not exist. Restore it from a backup, or
    /// [`salvage`](crate::salvage) the other records. Empty the directory to begin a new log.
    #[error("segment {} is missing", Name::plain(*sequence))]
    MissingSegment {
        /// The sequence of the segment.
        sequence: u64,
    },
    /// A segment belongs to another log, or to a copy of this log that was changed separately, or
    /// has a wrong name.
    #[error("{path} does not belong to this log")]
    ForeignSegment {
        /// The path of the file.
        path: String,
    },
    /// The tail is torn, and [`Recovery::Strict`](crate::Recovery::Strict) does not cut it off.
    #[error("the tail is torn: {0}")]
    Torn(Damage),
    /// The log ends before [`Config::expect_at_least`](crate::Config::expect_at_least).
    #[error("the log ends at {found}, expected at least {expected}")]
    TailLost {
        /// The configured index.
        expected: Index,
        /// The next index of the log.
        found: Index,
    },
    /// The log ends before the mark that [`Storage::save_mark`](quorate_core::Storage::save_mark)
    /// has stored: its last file is corrupted, truncated or missing.
    #[error(
        "the log has lost synced records: it ends at {found}, and had reached {mark}; empty the \
         directory, so that the other nodes rebuild it, or recover from it if no other copy remains"
    )]
    SyncedRecordsLost {
        /// The index after the last record that is known to have been synced.
        mark: Index,
        /// The next index of the log.
        found: Index,
    },
    /// A newer version of this crate wrote the log. Open it with that version.
    #[error("the log has {0}")]
    Unsupported(Unsupported),
    /// The log is not corrupt, but was not written by an [`EntryLog`](crate::EntryLog). A torn tail
    /// was cut off.
    #[error("the log was not written by an `EntryLog`")]
    NotEntries,
    /// The configuration is invalid.
    #[error("the configuration is invalid")]
    Invalid(#[from] ConfigError),
}

/// A part of the format that this version does not support.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Unsupported {
    /// The version of the format.
    #[error("version {0}, but only {VERSION} is supported")]
    Version(u16),
    /// The algorithm of the checksums.
    #[error("checksum {0}, but only {CHECKSUM} is supported")]
    Checksum(u8),
    /// The encoding of the payloads.
    #[error("codec {0}, but only {CODEC} is supported")]
    Codec(u8),
    /// Bytes of a header that are reserved, and not zero.
    #[error("unknown fields in its header")]
    Reserved,
    /// The version of the state of an [`EntryLog`](crate::EntryLog).
    #[error("entries of version {0}, but only {ENTRIES_VERSION} is supported")]
    Entries(u8),
}

/// Why a change was not made, or may not have been made.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum WriteError {
    /// A write or a sync failed, or a disk operation panicked. This log takes no further changes:
    /// close it and open it again. Only then it is known which of the records from `since` on
    /// survived.
    ///
    /// A failed sync is not repeated. The kernel may have dropped the unwritten pages, and then
    /// reports the next sync as successful (Rebello et al., "Can Applications Recover from fsync
    /// Failures?", ATC 2020).
    #[error("the log failed, records from {since} on are in doubt")]
    Poisoned {
        /// The first index that is in doubt. Records below it can still be read.
        since: Index,
        /// The error of the disk.
        source: Arc<io::Error>,
    },
    /// The disk is full. All records that were not durable are dropped, and
    /// [`next_index`](crate::Wal::next_index) is lower than before. The log works again once there
    /// is room.
    #[error("no room on the disk")]
    DiskFull,
    /// The next segment cannot be created, for example because too many files are open, or a
    /// segment was deleted. As with [`DiskFull`](Self::DiskFull), all records that were not durable
    /// are dropped. The log works again once the next segment can be created. It does not recover
    /// from a deletion, but its records stay readable, so that you can copy them.
    #[error("a segment was deleted, or the next one cannot be created")]
    NoSegment {
        /// The error of the disk.
        source: Arc<io::Error>,
    },
    /// [`Config::backlog_bytes_max`](crate::Config::backlog_bytes_max) would be exceeded, or a
    /// truncation is about to free a full disk. Nothing was appended: wait for an earlier
    /// [`Ack`](crate::Ack).
    #[error("{bytes} bytes are already waiting for the disk: sync the log, then retry")]
    Backlog {
        /// How many bytes wait.
        bytes: usize,
    },
    /// A record, a batch or a state exceeds its limit. Nothing was appended.
    #[error("{bytes} bytes are over the limit of {max}")]
    TooLarge {
        /// Its length.
        bytes: usize,
        /// The limit in [`Config`](crate::Config).
        max: usize,
    },
    /// The log cannot be truncated at this index, or skip to it. Nothing was changed.
    #[error("{index} is outside of {first}..={last}")]
    OutOfRange {
        /// The index of the call.
        index: Index,
        /// The smallest valid index.
        first: Index,
        /// The largest valid index.
        last: Index,
    },
    /// A [`Hold`](crate::Hold) keeps records that would be removed. Nothing was changed: drop the
    /// hold first.
    #[error("the records from {from} on are held")]
    Held {
        /// The first record that is held.
        from: Index,
    },
    /// The truncation is durable, but the file of a removed segment is still there. Truncate again,
    /// or leave the file to the next opening of the log.
    #[error("a segment below the low-water mark cannot be removed")]
    NotFreed {
        /// The error of the disk.
        source: Arc<io::Error>,
    },
    /// The log is read-only, because the disk is, or because more is corrupt than payloads of
    /// records. In the latter case, copy the intact records into a new log: see
    /// [`copy`](crate::copy()).
    #[error("the log is read-only{}", because(damage.as_ref()))]
    ReadOnly {
        /// The first corruption that is not in a payload. `None` if the disk is read-only.
        damage: Option<Damage>,
    },
    /// The log belongs to an [`EntryLog`](crate::EntryLog), and only that can change it. Nothing
    /// was changed.
    #[error("only its `EntryLog` can change the log")]
    Owned,
    /// Another handle closed the log.
    #[error("the log is closed")]
    Closed,
}

impl Certainty for WriteError {
    /// Returns `false` for [`Poisoned`](Self::Poisoned), after which the change may survive, and
    /// for [`NotFreed`](Self::NotFreed), after which it is durable.
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Poisoned { .. } | Self::NotFreed { .. })
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::TooLarge { .. } | Self::OutOfRange { .. } | Self::Owned)
    }
}

fn because(damage: Option<&Damage>) -> String {
    damage.map_or_else(String::new, |damage| format!(": {damage}"))
}

/// Why a record cannot be read.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The record is below the low-water mark, a compaction removed it, or its index was skipped.
    /// [`records`](crate::Wal::records) returns the records that are left.
    #[error("the record was removed, the log begins at {first_index}")]
    Compacted {
        /// The low-water mark.
        first_index: Index,
    },
    /// The record is corrupt. Other records can be read.
    #[error("the record is corrupt: {0}")]
    Corrupt(Damage),
    /// The disk returned an error. Reading again may succeed.
    #[error("a segment cannot be read")]
    Io(#[from] io::Error),
}
