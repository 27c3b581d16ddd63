//! Removing the front of the log, and the files that have no other records.

use std::io;
use std::sync::Arc;

use quorate_core::Disk;

use super::Wal;
use crate::error::WriteError;
use crate::index::Index;
use crate::log::ack::{Ack, wake};
use crate::log::batch::Batch;
use crate::log::create::Spare;
use crate::log::segment::Segment;

impl<D: Disk> Wal<D> {
    /// Removes the records before `to`, and the files of segments that have no later ones. Returns
    /// when that is durable.
    ///
    /// If `to` is beyond the end, the log is then empty and continues there. If it is below the
    /// low-water mark, nothing changes. Costs two syncs, and one file operation for each segment.
    ///
    /// It works on a full disk if it frees a segment, because 1 KiB is reserved for it, except with
    /// [`Preallocate::None`](crate::Preallocate::None).
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append) and [`Ack::wait`], [`WriteError::Held`] and
    /// [`WriteError::NotFreed`].
    #[doc(alias = "low water mark")]
    pub fn truncate_prefix(&self, to: Index) -> Result<(), WriteError> {
        let mut tries = 0;
        if !self.try_truncate_prefix(to, &mut tries)? {
            self.shared.state.lock().urgent_truncations += 1;
            let mut is_done = Ok(false);
            while matches!(is_done, Ok(false)) {
                is_done = self.try_truncate_prefix(to, &mut tries);
            }
            self.shared.state.lock().urgent_truncations -= 1;
            is_done?;
        }
        self.free_below(to)
    }

    /// Returns `false` if the caller should try again.
    fn try_truncate_prefix(&self, to: Index, tries: &mut u32) -> Result<bool, WriteError> {
        let outcome = self.stage_prefix(to)?.map_or(Ok(()), Ack::wait);
        self.is_truncated(to, outcome, tries)
    }

    /// Removes the segments below `to`, after making the low-water mark durable. With some settings
    /// of `Durability`, an acknowledged mark is not durable yet.
    pub(crate) fn free_below(&self, to: Index) -> Result<(), WriteError> {
        if !self.is_mark_durable(to) {
            self.shared.sync()?;
        }
        self.free_segments(u64::MAX)
    }

    /// Returns whether the durable low-water mark is `to` or higher.
    pub(crate) fn is_mark_durable(&self, to: Index) -> bool {
        to.0 <= self.shared.state.lock().synced.first_index
    }

    /// Returns whether the truncation to `to` succeeded, or `false` if the caller should try again.
    /// A truncation that frees a segment has reserved space, but is dropped if another change
    /// before it finds the disk full.
    pub(crate) fn is_truncated(
        &self,
        to: Index,
        outcome: Result<(), WriteError>,
        tries: &mut u32,
    ) -> Result<bool, WriteError> {
        *tries += 1;
        match outcome {
            Err(WriteError::DiskFull)
                if *tries <= TRIES && self.shared.state.lock().frees_segment(to) =>
            {
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        }
    }

    /// Appends a truncation of the prefix, unless the low-water mark is already there.
    fn stage_prefix(&self, to: Index) -> Result<Option<Ack<D>>, WriteError> {
        let state = self.shared.state.lock();
        if to.0 <= state.tip.first_index {
            return Ok(None);
        }
        state.check_not_owned()?;
        self.stage(state, Batch::new().truncate_prefix(to)).map(Some)
    }

    /// Removes the segments below the durable low-water mark, oldest first. Keeps their files for
    /// new segments, if all files together then have at most `bytes_max`.
    pub(crate) fn free_segments(&self, bytes_max: u64) -> Result<(), WriteError> {
        let _removing = self.shared.removing.lock();
        let mut is_any_gone = false;
        let mut spares = Vec::new();
        let outcome = loop {
            match self.free_oldest(bytes_max, &mut spares) {
                Ok(true) => is_any_gone = true,
                outcome => break outcome,
            }
        };
        if let Err(error) = outcome {
            // It is unknown whether their old names are removed durably, so they cannot be reused.
            spares.iter().for_each(|spare| spare.remove(&self.shared.disk));
            return Err(error);
        }
        if is_any_gone {
            self.sync_removals()?;
        }
        // A file is reused only after the removal of its old name is durable. Otherwise, a crash
        // could leave a segment with the header of another.
        let over = {
            let mut state = self.shared.state.lock();
            state.spares.append(&mut spares);
            state.take_spares_over(bytes_max)
        };
        over.iter().for_each(|spare| spare.remove(&self.shared.disk));
        Ok(())
    }

    /// Removes the oldest segment if it is below the durable low-water mark. Returns whether it
    /// did.
    fn free_oldest(&self, bytes_max: u64, spares: &mut Vec<Spare>) -> Result<bool, WriteError> {
        let mut state = self.shared.state.lock();
        state.check_open()?;
        let first_index = state.synced.first_index;
        let Some(segment) = state.segments.take_dead(first_index) else { return Ok(false) };
        let before = spares.iter().map(|it| it.file_bytes).collect::<Vec<u64>>();
        let is_spare = state.takes_spare(&self.shared.config, &segment, &before, bytes_max);
        drop(state);
        match self.free(&segment, is_spare) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                self.shared.state.lock().segments.sealed.insert(0, segment);
                return Err(WriteError::NotFreed { source: Arc::new(error) });
            }
            spare => spares.extend(spare.ok().flatten()),
        }
        Ok(true)
    }

    fn sync_removals(&self) -> Result<(), WriteError> {
        let synced = self.shared.disk.sync_dir();
        let mut state = self.shared.state.lock();
        state.stats.syncs += 1;
        let Err(error) = synced else { return Ok(()) };
        // It is unknown what other changes of the directory are durable.
        let wakers = state.poison(None, error);
        let poisoned = state.check_open();
        drop(state);
        wake(wakers);
        poisoned
    }

    fn free(&self, segment: &Segment<D::File>, is_spare: bool) -> io::Result<Option<Spare>> {
        let disk = &self.shared.disk;
        if is_spare {
            return Spare::take(disk, segment.name, segment.file_bytes).map(Some);
        }
        disk.remove(&segment.name.to_string()).map(|()| None)
    }
}

/// With concurrent writers that keep failing on a full disk, a truncation usually needs a few
/// tries.
const TRIES: u32 = 100;
