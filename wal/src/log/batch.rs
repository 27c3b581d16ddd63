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
/// state is replaced, and then the records are appended.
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
        limit(total, config.batch_bytes_max)?;
        Ok(total)
    }
}
