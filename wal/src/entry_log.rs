//! A log of entries with terms, for Raft and similar protocols.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::Disk;
use thiserror::Error;

use crate::config::Config;
use crate::disk::Directory;
use crate::error::{OpenError, ReadError, Unsupported, WriteError};
use crate::index::Index;
use crate::log::Wal;
use crate::log::ack::Ack;
use crate::log::batch::Batch;
use crate::reading::records::{WINDOW_BYTES, WINDOW_BYTES_ONE};
use crate::recovery::Recovered;

/// A log whose entries have an index and a term.
///
/// All methods return the content of the log, durable or not. There is no second copy in memory
/// that could differ from it after a full disk.
///
/// ```text
/// boundary  entries                      state of the `Wal`         record of the `Wal`
///  3@3      4@4  5@5  6@5                 0  7  "ENTRIES"            0  8  term, u64
///   |        |                            7  1  version 1            8  n  data
///   |        first_index                  8  8  index of the boundary
///   last compacted entry                 16  8  term of the boundary
///                                        24  n  the caller's state
/// ```
///
/// Entries are written as `index@term`. Integers are little-endian. The boundary changes in the
/// same batch as the low-water mark of the log, so after any crash it is the entry before the first
/// one.
///
/// Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
/// section 5.3 for conflicting entries, section 7 for the boundary. Left out: a cache of terms;
/// `term` reads the entry.
///
/// # Invariants
///
/// `last_compacted().index` is one less than `first_index()`. Only this type changes the log: see
/// [`WriteError::Owned`].
///
#[doc = include_str!("entry_log.md")]
pub struct EntryLog<D: Disk = Directory> {
    wal: Wal<D>,
    /// The boundary of a corrupt, read-only log whose state is older than its low-water mark.
    salvaged: Option<LastCompacted>,
}

/// An entry. Its position in the log is its index.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by callers; a new field changes the format")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Entry {
    /// The term of the leader that created the entry.
    #[doc(alias = "generation clock")]
    pub term: u64,
    /// The content. Its maximum length is [`Config::record_bytes_max`] minus 8.
    pub data: Bytes,
}

/// The last compacted entry, which precedes the first entry of the log.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by callers; a new field changes the format")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct LastCompacted {
    /// The index of the entry. 0 if no entry was compacted.
    pub index: Index,
    /// The term of the entry. 0 if no entry was compacted, or if the term was lost in a corrupt
    /// log.
    pub term: u64,
}

/// Why entries were not compacted, or not replaced by a snapshot.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CompactError {
    /// The term of the new boundary cannot be read. Nothing was changed.
    #[error("the boundary's term cannot be read")]
    Read(#[from] ReadError),
    /// The log was not truncated.
    #[error("the log could not be truncated")]
    Write(#[from] WriteError),
}

impl EntryLog {
    /// Opens the log in the directory `path`, or creates it. See [`Wal::open`].
    ///
    /// # Errors
    ///
    /// The errors of [`open_on`](Self::open_on).
    pub fn open(path: impl AsRef<Path>, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered) = Wal::open(path, wrapped(config))?;
        Ok((Self::from_wal(wal, &recovered)?, recovered))
    }
}

impl<D: Disk> EntryLog<D> {
    /// Opens the log on `disk`, or creates it. See [`Wal::open_on`].
    ///
    /// [`Config::initial_state`] is the caller's state. The boundary takes 24 bytes of
    /// [`Config::state_bytes_max`].
    ///
    /// # Errors
    ///
    /// [`OpenError`]; [`OpenError::NotEntries`] if the log was not written by an `EntryLog`.
    pub fn open_on(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered) = Wal::open_on(disk, wrapped(config))?;
        Ok((Self::from_wal(wal, &recovered)?, recovered))
    }

    fn from_wal(wal: Wal<D>, recovered: &Recovered) -> Result<Self, OpenError> {
        let state = wal.state();
        let fixed = state.get(..FIXED_BYTES).ok_or(OpenError::NotEntries)?;
        if fixed[..MAGIC.len()] != MAGIC {
            return Err(OpenError::NotEntries);
        }
        let version = fixed[MAGIC.len()];
        if version != VERSION {
            return Err(OpenError::Unsupported(Unsupported::Entries(version)));
        }
        let (boundary, _) = split(state);
        let index = Index(wal.first_index().0 - 1);
        let is_damaged =
            matches!(recovered.read_only, Some(WriteError::ReadOnly { damage: Some(_) }));
        if boundary.index != index && !is_damaged {
            return Err(OpenError::NotEntries);
        }
        let salvaged = (boundary.index != index).then_some(LastCompacted { index, term: 0 });
        wal.shared().state.lock().is_owned = true;
        Ok(Self { wal, salvaged })
    }

    /// Replaces all entries from the index `from` on by `entries`. After a crash, the log has
    /// either the old entries or the new ones.
    ///
    /// Entries below the first index are ignored: they are compacted, so they are committed and
    /// equal. If `entries` is empty, the log is truncated at `from`. The change is durable when the
    /// [`Ack`] resolves. It costs as much as [`Wal::write`].
    ///
    /// # Errors
    ///
    /// The errors of [`Wal::write`], and [`WriteError::OutOfRange`] if `from` is beyond the next
    /// index, or below the first one while `entries` is empty.
    pub fn append(&self, from: Index, entries: &[Entry]) -> Result<Ack<D>, WriteError> {
        let mut records: Vec<Bytes> = entries.iter().map(encode).collect();
        self.wal.change(|state| {
            let first = Index(state.tip.first_index);
            let next = Index(state.tip.next_index);
            let skip = usize::try_from(first.0.saturating_sub(from.0)).unwrap_or(usize::MAX);
            if from < first && records.is_empty() {
                return Err(WriteError::OutOfRange { index: from, first, last: next });
            }
            if skip > 0 && records.len() <= skip {
                return Ok(None);
            }
            let batch = Batch { records: records.split_off(skip), ..Batch::default() };
            let from = from.max(first);
            Ok(Some(if from == next { batch } else { batch.truncate_suffix(from) }))
        })
    }

    /// Removes all entries up to and including `index`, and returns when that is durable. The entry
    /// `index` becomes the boundary. Nothing changes if the boundary is already there or later.
    ///
    /// Reads one entry, and costs as much as [`Wal::truncate_prefix`].
    ///
    /// # Errors
    ///
    /// [`CompactError`]; [`WriteError::OutOfRange`] if `index` is beyond the last entry.
    pub fn compact_to(&self, index: Index) -> Result<(), CompactError> {
        let mut tries = 0;
        loop {
            let epoch = self.wal.epoch();
            let boundary = self.last_compacted();
            if index <= boundary.index {
                break;
            }
            let next = self.next_index();
            let term = match self.term(index) {
                Ok(Some(term)) => term,
                Ok(None) => {
                    let first = boundary.index;
                    let last = Index(next.0.saturating_sub(1));
                    return Err(WriteError::OutOfRange { index, first, last }.into());
                }
                // Another call compacted the log in the meantime.
                Err(ReadError::Compacted { .. }) if self.last_compacted() != boundary => continue,
                Err(error) => return Err(error.into()),
            };
            let to = LastCompacted { index, term };
            match self.move_to(to, epoch, Following::Kept, &mut tries) {
                Err(MoveError::Retry) => {}
                Err(MoveError::Refused(error)) => return Err(error.into()),
                Ok(()) => break,
            }
        }
        Ok(self.wal.free_below(index.plus(1))?)
    }

    /// Sets the boundary, and waits until that is durable. Returns [`MoveError::Retry`] if entries
    /// up to it changed after `epoch`.
    fn move_to(
        &self,
        boundary: LastCompacted,
        epoch: u64,
        following: Following,
        tries: &mut u32,
    ) -> Result<(), MoveError> {
        let first = boundary.index.plus(1);
        let ack = self.wal.change(|state| {
            let is_there = boundary.index.0 < state.tip.next_index;
            let is_cut = state.watchers.cut_since(epoch) <= boundary.index.0
                || is_there && matches!(following, Following::Absent);
            if is_cut || first.0 < state.tip.first_index {
                return Err(MoveError::Retry);
            }
            let (_, caller) = split(state.tip.state.clone());
            let batch = match following {
                Following::Kept => Batch::new(),
                Following::Removed | Following::Absent => {
                    Batch::new().truncate_suffix(Index(state.tip.first_index))
                }
            };
            let batch = batch.truncate_prefix(first);
            Ok(Some(batch.set_state(join(boundary, &caller))))
        });
        let is_made = self.wal.is_truncated(first, ack?.wait(), tries)?;
        if is_made { Ok(()) } else { Err(MoveError::Retry) }
    }

    /// Replaces the start of the log by a snapshot up to and including `boundary`, and returns when
    /// that is durable. For a snapshot from another node: write it durably before.
    ///
    /// If the log has an entry with the index and the term of `boundary`, the later entries stay,
    /// as in [`compact_to`](Self::compact_to). Otherwise all entries are removed, and the next one
    /// follows the boundary.
    ///
    /// # Errors
    ///
    /// [`CompactError`]; [`WriteError::OutOfRange`] if the current boundary is later.
    pub fn install(&self, boundary: LastCompacted) -> Result<(), CompactError> {
        let mut tries = 0;
        loop {
            let epoch = self.wal.epoch();
            let before = self.last_compacted();
            if boundary.index < before.index || Index::MAX <= boundary.index {
                let index = boundary.index;
                let first = before.index;
                let last = Index::MAX;
                return Err(WriteError::OutOfRange { index, first, last }.into());
            }
            let following = match self.term(boundary.index) {
                Ok(Some(term)) if term == boundary.term => Following::Kept,
                Err(ReadError::Compacted { .. }) if self.last_compacted() != before => continue,
                Err(error) => return Err(error.into()),
                Ok(Some(_)) => Following::Removed,
                Ok(None) => Following::Absent,
            };
            if boundary == before {
                break;
            }
            match self.move_to(boundary, epoch, following, &mut tries) {
                Err(MoveError::Retry) => {}
                Err(MoveError::Refused(error)) => return Err(error.into()),
                Ok(()) => break,
            }
        }
        Ok(self.wal.free_below(boundary.index.plus(1))?)
    }

    /// Replaces the caller's state, such as a vote and a term. See [`Wal::set_state`].
    ///
    /// # Errors
    ///
    /// The errors of [`Wal::set_state`].
    pub fn set_state(&self, state: &[u8]) -> Result<Ack<D>, WriteError> {
        self.wal.change(|log| {
            let (boundary, _) = split(log.tip.state.clone());
            Ok(Some(Batch::new().set_state(join(boundary, state))))
        })
    }

    /// Returns the caller's state as it was last set, durable or not.
    #[must_use]
    pub fn state(&self) -> Bytes {
        self.parts().1
    }

    /// Returns the last compacted entry.
    #[must_use]
    pub fn last_compacted(&self) -> LastCompacted {
        self.parts().0
    }

    /// Returns the index of the first entry. If there is none, the index of the next one.
    #[must_use]
    pub fn first_index(&self) -> Index {
        self.wal.first_index()
    }

    /// Returns the index that the next entry takes.
    #[must_use]
    pub fn next_index(&self) -> Index {
        self.wal.next_index()
    }

    /// Returns the term of the entry `index`, or of the boundary. `None` if the log ends before
    /// `index`.
    ///
    /// Reads the entry from memory, if it is there, or else 4 KiB of a file.
    ///
    /// # Errors
    ///
    /// [`ReadError::Compacted`] below the boundary, and those of [`Wal::read`].
    pub fn term(&self, index: Index) -> Result<Option<u64>, ReadError> {
        loop {
            let boundary = self.last_compacted();
            if index == boundary.index {
                return Ok(Some(boundary.term));
            }
            match self.wal.read(index) {
                // It may have become the boundary in the meantime.
                Err(ReadError::Compacted { .. }) if self.last_compacted() != boundary => {}
                read => return read?.map(|record| Ok(decode(record)?.term)).transpose(),
            }
        }
    }

    /// Returns entries of `range` in order. Stops before an entry that cannot be read, and before
    /// the data exceeds `max_bytes`, but returns at least one entry if there is one. All of them
    /// were in the log at the same time.
    ///
    /// Each read takes 256 KiB, or `max_bytes` if that is less, but at least 4 KiB. The entries
    /// share that memory.
    ///
    /// # Errors
    ///
    /// [`ReadError::Compacted`] if the range begins below the first index, or at an entry that a
    /// compaction by key removed, and those of [`Wal::read`].
    pub fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
        loop {
            let epoch = self.wal.epoch();
            let entries = self.read_entries(range.clone(), max_bytes);
            let count = entries.as_ref().map_or(0, Vec::len) as u64;
            // Otherwise, some entries may be older and some newer than an overwrite.
            if range.start.0.saturating_add(count) <= self.wal.cut_since(epoch) {
                return entries;
            }
        }
    }

    fn read_entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Vec<Entry>, ReadError> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut due = range.start;
        let window_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
        let window_bytes = window_bytes.clamp(WINDOW_BYTES_ONE, WINDOW_BYTES);
        for item in self.wal.records_by(range.clone(), window_bytes) {
            let entry = item.and_then(|(index, record)| Ok((index, decode(record)?)));
            let (index, entry) = match entry {
                // Return the entries before it. The next call, which begins here, returns the
                // error.
                Err(_) if !entries.is_empty() => break,
                entry => entry?,
            };
            bytes += entry.data.len() as u64;
            if index != due || !entries.is_empty() && max_bytes < bytes {
                break;
            }
            due = index.plus(1);
            entries.push(entry);
        }
        if entries.is_empty() && range.start < range.end {
            // Find out whether the log ends here, or the entry was removed.
            self.wal.read(range.start)?;
        }
        Ok(entries)
    }

    /// Returns the log, to sync and follow it, and to open its snapshots. It refuses changes: see
    /// [`WriteError::Owned`].
    #[must_use]
    pub const fn wal(&self) -> &Wal<D> {
        &self.wal
    }

    /// Makes all entries durable, and closes the log. See [`Wal::close`].
    ///
    /// # Errors
    ///
    /// The errors of [`Wal::close`].
    pub fn close(self) -> Result<(), WriteError> {
        self.wal.close()
    }

    fn parts(&self) -> (LastCompacted, Bytes) {
        let (boundary, caller) = split(self.wal.state());
        (self.salvaged.unwrap_or(boundary), caller)
    }
}

impl<D: Disk> fmt::Debug for EntryLog<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EntryLog").field("boundary", &self.last_compacted()).finish_non_exhaustive()
    }
}

/// What happens to the entries after a new boundary.
#[derive(Clone, Copy)]
enum Following {
    Kept,
    Removed,
    /// There are none, because the log ends before the boundary. All its entries are removed.
    Absent,
}

/// Why the boundary was not changed.
enum MoveError {
    /// The log changed in the meantime, or the disk was full. Try again.
    Retry,
    Refused(WriteError),
}

impl From<WriteError> for MoveError {
    fn from(error: WriteError) -> Self {
        Self::Refused(error)
    }
}

/// Adds the boundary of a new log to the caller's state.
fn wrapped(mut config: Config) -> Config {
    config.initial_state = join(LastCompacted::default(), &config.initial_state);
    config
}

fn join(boundary: LastCompacted, caller: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(FIXED_BYTES + caller.len());
    out.put_slice(&MAGIC);
    out.put_u8(VERSION);
    out.put_u64_le(boundary.index.0);
    out.put_u64_le(boundary.term);
    out.put_slice(caller);
    out.freeze()
}

/// Splits a state that was checked when the log was opened.
fn split(mut state: Bytes) -> (LastCompacted, Bytes) {
    state.advance(MAGIC.len() + 1);
    let boundary = LastCompacted { index: Index(state.get_u64_le()), term: state.get_u64_le() };
    (boundary, state)
}

fn encode(entry: &Entry) -> Bytes {
    let mut out = BytesMut::with_capacity(8 + entry.data.len());
    out.put_u64_le(entry.term);
    out.put_slice(&entry.data);
    out.freeze()
}

fn decode(mut record: Bytes) -> io::Result<Entry> {
    let term = record.try_get_u64_le().map_err(|_| {
        let found = format!("an entry has at least 8 bytes, found {}", record.len());
        io::Error::new(io::ErrorKind::InvalidData, found)
    })?;
    Ok(Entry { term, data: record })
}

/// The start of the state of each such log.
const MAGIC: [u8; 7] = *b"ENTRIES";

pub(crate) const VERSION: u8 = 1;

/// The length of a state without the caller's part.
const FIXED_BYTES: usize = 24;
