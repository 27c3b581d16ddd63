//! Compacts the files of a replica by key, with the compaction of the write-ahead log.
//!
//! ```text
//! mark the log as compacted --> remove replaced values --> raise the horizon --> remove tombstones
//! ```
//!
//! Each step is durable before the next begins, so the stored horizon is right after any crash.

use std::{fmt, io};

use quorate_core::{Disk, StorageError};
use quorate_wal::maintenance::{Compacted, CompactionError, Keying};
use quorate_wal::{Batch, Compaction, Directory};

use super::LogStore;
use super::header::Header;
use crate::primary::replica::bounds::Bounds;
use crate::primary::{Index, Replica};

/// A [compaction by key](crate::primary#compaction-by-key) that a replica has allowed. Get it from
/// [`LogStore::compaction_by_key`], and run it on a thread that may block.
#[must_use = "a compaction does nothing until `run` is called"]
pub struct KeyCompaction<D: Disk = Directory> {
    store: LogStore<D>,
    bounds: Bounds,
    /// Changes when the log is reset.
    shift: u64,
}

/// The result of one pass over the files.
struct Pass {
    compacted: Compacted,
    /// The last tombstone that is old enough, but was kept because it is after the horizon.
    last_expired: Option<Index>,
}

impl<D: Disk + 'static> LogStore<D> {
    /// Prepares a compaction by key of the entries before `end`, as far as `replica` has delivered
    /// them. Returns `None` if there are none, or if the replica has yet to compare its log with
    /// that of the primary. Does not block.
    ///
    /// Call it from time to time at every replica. All replicas need a `LogStore`.
    #[doc(alias = "log compaction")]
    pub fn compaction_by_key(&self, replica: &mut Replica, end: Index) -> Option<KeyCompaction<D>> {
        let bounds = replica.begin_key_compaction(end)?;
        let shift = self.shared.files.header.lock().shift;
        Some(KeyCompaction { store: self.clone(), bounds, shift })
    }
}

impl<D: Disk + 'static> KeyCompaction<D> {
    /// Keeps only the newest value of each key, and removes old tombstones. Blocks, while appends
    /// and reads continue. Only sealed segments take part: see [`LogStore::roll`].
    ///
    /// `keying` finds the keys in the data of an entry, and must agree at all replicas. `wall_ms`
    /// is the wall time, from which tombstones get their age. [`quorate_wal::Wal::compact`] has
    /// the costs; removing tombstones takes a second pass.
    ///
    /// # Errors
    ///
    /// See [`CompactionError`]. It is `Overtaken` if the log was truncated or reset meanwhile.
    pub fn run(
        self,
        policy: &Compaction,
        wall_ms: u64,
        keying: &mut impl Keying,
    ) -> Result<Compacted, CompactionError> {
        // Readers take a gap for corruption until the header says that the log is compacted.
        self.raise_horizon(Index(0))?;
        let first = self.pass(policy, wall_ms, keying)?;

        let horizon = first.last_expired.unwrap_or_default().min(self.bounds.max_horizon);
        if horizon <= self.check_header()?.outline.horizon.index {
            return Ok(first.compacted);
        }
        self.raise_horizon(horizon)?;

        let mut total = self.pass(policy, wall_ms, keying)?.compacted;
        total.removed += first.compacted.removed;
        total.replaced += first.compacted.replaced;
        total.made += first.compacted.made;
        Ok(total)
    }

    /// Keeps the tombstones after `index`, because a reader has not seen them yet.
    pub fn keep_tombstones_after(&mut self, index: Index) {
        self.bounds.max_horizon = self.bounds.max_horizon.min(index);
    }

    /// Removes replaced values, and old tombstones up to the stored horizon.
    fn pass(
        &self,
        policy: &Compaction,
        wall_ms: u64,
        keying: &mut impl Keying,
    ) -> Result<Pass, CompactionError> {
        let header = self.check_header()?;
        let end = self.bounds.last.index.next();
        let tombstones_end = end.min(header.outline.horizon.index.next());
        let compactor = self.store.shared.files.wal.compactor(policy, wall_ms)?;
        let mut compactor =
            compactor.within(header.record_of(end), header.record_of(tombstones_end));

        loop {
            // After a truncation, uncommitted entries may get the indexes before `end`.
            self.check_header()?;
            if !compactor.step_with(keying)? {
                break;
            }
        }

        let last_expired = compactor.last_expired_tombstone().map(|it| header.entry_of(it));
        Ok(Pass { compacted: compactor.compacted(), last_expired })
    }

    /// Durably marks the log as compacted, with a horizon of at least `index`.
    fn raise_horizon(&self, index: Index) -> Result<(), CompactionError> {
        let _sync_guard = self.store.shared.unwritten.lock();
        let mut header = self.check_header()?;
        let former = header.outline.horizon;
        header.outline.horizon.index = former.index.max(index);
        header.outline.horizon.generation = former.generation.max(self.bounds.generation);
        if header.outline.horizon == former {
            return Ok(());
        }

        // Recovery drops a corrupt last batch as torn, so write the horizon twice.
        for _ in 0..2 {
            let batch = Batch::new().set_state(header.to_bytes());
            self.store.shared.files.commit(batch, header.clone()).map_err(|error| match error {
                StorageError::Full => CompactionError::DiskFull,
                error => CompactionError::Write(io::Error::other(error)),
            })?;
        }
        Ok(())
    }

    /// Returns the present header, if the log still has the entries that the replica has allowed.
    fn check_header(&self) -> Result<Header, CompactionError> {
        let header = self.store.shared.files.header.lock();
        if header.shift != self.shift || !header.outline.holds(self.bounds.last) {
            return Err(CompactionError::Overtaken);
        }
        Ok(header.clone())
    }
}

impl<D: Disk> fmt::Debug for KeyCompaction<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyCompaction").field("last", &self.bounds.last).finish_non_exhaustive()
    }
}
