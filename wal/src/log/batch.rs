//! Changes that survive a crash together.

use bytes::Bytes;

use crate::config::Config;
use crate::error::WriteError;
use crate::format::frame::HEAD_BYTES;
use crate::format::padded;
use crate::index::Index;

/// Changes of a log that survive a crash as a whole or not at all.
///
/// They are applied in a fixed order: first the suffix is truncated, then the prefix, then the
/// state is replaced, and then records are appended and indexes skipped, in the order of the calls.
///
/// In a replicated log, a conflict is resolved by one batch, which removes the conflicting records
/// and appends those of the leader.
///
/// # Examples
///
/// ```
/// use quorate_wal::{Batch, Config, Index, Memory, Wal};
///
/// let (wal, _) = Wal::open_on(Memory::new(), Config::default())?;
/// wal.append_batch(["a", "b", "c"])?.wait()?;
///
/// // After a crash, the log has either a, b and c, or a and x.
/// wal.write(Batch::new().truncate_suffix(Index(2)).append("x"))?.wait()?;
/// assert_eq!(wal.read(Index(2))?.ok_or("no record")?, "x");
/// assert_eq!(wal.next_index(), Index(3));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Batch {
    pub(crate) truncate_suffix: Option<Index>,
    pub(crate) truncate_prefix: Option<Index>,
    pub(crate) state: Option<Bytes>,
    pub(crate) records: Vec<Bytes>,
    pub(crate) skips: Vec<Skip>,
}

/// A gap between the records of a batch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Skip {
    pub(crate) records_before: usize,
    pub(crate) next: Index,
}

impl Batch {
    /// Creates a batch without changes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a record after the others.
    #[must_use]
    pub fn append(mut self, record: impl Into<Bytes>) -> Self {
        self.records.push(record.into());
        self
    }

    /// Adds a copy of a borrowed `record`.
    #[must_use]
    pub fn append_slice(self, record: impl AsRef<[u8]>) -> Self {
        self.append(Bytes::copy_from_slice(record.as_ref()))
    }

    /// Leaves a gap, so that the next record gets the index `next`. Use it to copy a compacted log.
    ///
    /// The skipped indexes are like those of records that a compaction removed:
    /// [`Wal::records`](crate::Wal::records) and tails pass them, and
    /// [`Wal::read`](crate::Wal::read) returns [`ReadError::Compacted`](crate::ReadError). The
    /// low-water mark does not move. A gap takes 32 bytes of the batch, whatever its width.
    ///
    /// Does nothing if `next` is the next index already. If it is lower, or above half of
    /// [`Index::MAX`], writing the batch fails with [`WriteError::OutOfRange`].
    #[must_use]
    pub fn skip_to(mut self, next: Index) -> Self {
        self.skips.push(Skip { records_before: self.records.len(), next });
        self
    }

    /// Removes the records from `from` on. The first appended record gets this index.
    #[must_use]
    pub const fn truncate_suffix(mut self, from: Index) -> Self {
        self.truncate_suffix = Some(from);
        self
    }

    /// Removes the records before `to`. If `to` is beyond the end, the log is then empty and
    /// continues there.
    ///
    /// Only [`Wal::truncate_prefix`](crate::Wal::truncate_prefix) also removes files.
    #[must_use]
    pub const fn truncate_prefix(mut self, to: Index) -> Self {
        self.truncate_prefix = Some(to);
        self
    }

    /// Replaces the caller's state.
    #[must_use]
    pub fn set_state(mut self, state: impl Into<Bytes>) -> Self {
        self.state = Some(state.into());
        self
    }

    /// Checks the skips for a log that ends at `end`, and removes those that leave no gap.
    pub(crate) fn resolve_skips(&mut self, end: Index) -> Result<(), WriteError> {
        let end = self.truncate_suffix.unwrap_or(end);
        let next = self.truncate_prefix.map_or(end, |to| end.max(to));
        let mut previous = Skip { records_before: 0, next };

        for skip in std::mem::take(&mut self.skips) {
            let appended = (skip.records_before - previous.records_before) as u64;
            let first = Index(previous.next.0.saturating_add(appended));
            let last = JUMP_MAX.max(first);
            if !(first..=last).contains(&skip.next) {
                return Err(WriteError::OutOfRange { index: skip.next, first, last });
            }
            if first < skip.next {
                self.skips.push(skip);
            }
            previous = skip;
        }
        Ok(())
    }

    /// Returns the length of all frames, after checking the limits of each part.
    pub(crate) fn frame_bytes(&self, config: &Config) -> Result<usize, WriteError> {
        let limit = |bytes: usize, max: u32| {
            let max = max as usize;
            if bytes <= max { Ok(()) } else { Err(WriteError::TooLarge { bytes, max }) }
        };
        let cuts = [self.truncate_suffix, self.truncate_prefix];
        let mut total = cuts.iter().flatten().count() * (HEAD_BYTES + 8);
        if let Some(state) = &self.state {
            limit(state.len(), config.state_bytes_max)?;
            total += HEAD_BYTES + padded(state.len());
        }
        for record in &self.records {
            limit(record.len(), config.record_bytes_max)?;
            // Records may share their memory, so the sum can exceed a `usize` of 32 bits.
            total = total.saturating_add(HEAD_BYTES + padded(record.len()));
        }
        total = total.saturating_add(self.skips.len().saturating_mul(HEAD_BYTES + 8));
        limit(total, config.batch_bytes_max)?;
        Ok(total)
    }
}

/// The highest index to which a skip or a truncation may jump. The rest is left for later appends.
pub(super) const JUMP_MAX: Index = Index(Index::MAX.0 / 2);
