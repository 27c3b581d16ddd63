//! Closing a log, by a call or by dropping its last handle.
//!
//! Both normally end the log with a Mark frame. Without it, recovery could not tell a corrupt last
//! record from an interrupted write, and would cut it off.

use std::sync::Arc;

use quorate_core::{Certainty as _, Disk, File as _};

use super::tip::Tip;
use super::{Shared, Wal};
use crate::config::Preallocate;
use crate::error::WriteError;
use crate::log::ack::wake;

impl<D: Disk> Wal<D> {
    /// Makes all records durable, closes the log for all handles, and releases the lock file.
    /// Appends a Mark frame, which proves that the records before it were synced. Later corruption
    /// of those records is then not mistaken for a torn write.
    ///
    /// # Errors
    ///
    /// The errors of [`sync`](Self::sync). The log is closed all the same.
    pub fn close(self) -> Result<(), WriteError> {
        let discarded_writes = {
            let mut state = self.shared.state.lock();
            if state.is_closed {
                // The result is `Closed`, or the error that has poisoned the log.
                return state.check_open();
            }
            state.is_closed = true;
            self.report_drops(&mut state)
        };
        let outcome = self.shared.finish_writes(discarded_writes);

        // Wait for a truncation that is still removing segments.
        let _removing = self.shared.removing.lock();
        let (spares, file_to_trim) = {
            let mut state = self.shared.state.lock();
            let is_recycled = matches!(self.shared.config.preallocate, Preallocate::Recycle { .. });
            let active = &state.segments.active;

            // A recycled file may have old bytes after the end of the log, which would look like a
            // torn tail. A sealed file has already been trimmed.
            let has_old_bytes = is_recycled && active.sealed.is_none();
            let file_to_trim = if has_old_bytes && !state.is_read_only() && outcome.is_ok() {
                Some((Arc::clone(&active.file), active.content.end))
            } else {
                None
            };
            (std::mem::take(&mut state.spares), file_to_trim)
        };

        // Delete the files that were kept for recycling. If that fails, the next open deletes them.
        for spare in &spares {
            spare.remove(&self.shared.disk);
        }
        if let Some((file, end)) = file_to_trim {
            _ = file.set_len(end).and_then(|()| file.sync_data());
        }

        // Release the lock file, and tell waiting readers that no more records will come.
        let mut state = self.shared.state.lock();
        state.lock = None;
        state.watchers.wake_all();
        let wakers = state.watchers.take_wakers();
        drop(state);
        wake(wakers);
        outcome
    }

    /// Drops this handle, and turns off the final sync and Mark for all handles. The files then
    /// look like those of a killed process, for a test of recovery.
    pub fn abandon(self) {
        self.shared.state.lock().is_abandoned = true;
    }
}

impl<D: Disk> Shared<D> {
    /// Syncs all staged changes, and then appends the closing Mark unless something has failed.
    /// Returns the first error, which may be the one in `earlier`.
    fn finish_writes(&self, earlier: Result<(), WriteError>) -> Result<(), WriteError> {
        let synced = self.sync_staged();
        earlier?;
        synced?;
        self.append_mark()?;

        if self.state.lock().stats.rolls > 0 {
            // Make the last rename of the file `NEWEST` durable. Ignore a failure, because no
            // record depends on it.
            _ = self.disk.sync_dir();
        }
        Ok(())
    }

    /// Returns the first error. Keeps waiting after it, so that no write is in flight when the lock
    /// file is released.
    fn sync_staged(&self) -> Result<(), WriteError> {
        let mut outcome = Ok(());
        loop {
            let mut state = self.state.lock();
            if outcome.is_ok()
                && let Some(poison) = &state.poison
            {
                outcome = Err(poison.clone());
            }
            let is_last = state.queue.is_empty() && state.in_flight.is_none();
            let Some(group) = state.sync_group() else { return outcome };
            drop(state);

            let settled = self.wait(&group);
            outcome = outcome.and(settled);
            // The sync of a deleted segment fails each time, so the last one is not repeated.
            if is_last {
                return outcome;
            }
        }
    }

    fn append_mark(&self) -> Result<(), WriteError> {
        let mark = self.state.lock().stage_mark();
        match mark.map_or(Ok(()), |group| self.wait(&group)) {
            // All records are durable, so a Mark that was not written is not an error.
            Err(error) if error.is_definite() => Ok(()),
            outcome => outcome,
        }
    }
}

impl<D: Disk> Drop for Shared<D> {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        // A forked child has a stale copy of the state, and would overwrite its parent's records.
        let is_fork = self.process != process_id();
        if state.is_abandoned || is_fork || state.check_open().is_err() {
            return;
        }

        // Recovery had no room to copy this segment, so a Mark would first rewrite acknowledged
        // records in place. A power cut could tear them, which is worse than a missing Mark.
        if state.segments.active.doubtful.is_some() {
            return;
        }

        // Nobody has waited for the queued changes, and nobody could hear of their failure.
        state.queue.clear();
        state.tip = Tip::written(&state.segments);
        drop(state);
        _ = self.finish_writes(Ok(()));
    }
}

/// Returns the id of this process, or 0 on a system that cannot fork.
pub(super) fn process_id() -> u32 {
    if cfg!(unix) { std::process::id() } else { 0 }
}
