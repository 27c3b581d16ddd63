//! The file `RESERVE`, whose only purpose is to hold space for a start on a full disk.
//!
//! A node must write before it can delete: a log shrinks only after a snapshot, and a torn tail is
//! truncated only after that is recorded on disk. A start on a full disk deletes the reserve, and
//! so has room for both.

use std::fs;
use std::io;

use quorate_core::{Disk as _, File};

use super::{DataDir, not_found_as_none};

impl DataDir {
    /// Deletes the reserve if the disk has less free space than the reserve holds. Call it in a
    /// start, before the log is opened.
    pub fn use_reserve(&self) {
        if self.free_bytes().is_some_and(|free_bytes| free_bytes < self.reserve_bytes()) {
            // If this fails, the node starts as it would without a reserve.
            _ = self.remove(RESERVE);
        }
    }

    /// Grows the reserve toward a quarter of the size of the other files, but only up to an eighth
    /// of the free space. Blocks.
    pub fn keep_reserve(&self) {
        let held_bytes = self.reserve_bytes();
        let share = self.used_bytes().saturating_sub(held_bytes) / 4;
        let affordable_bytes = self.free_bytes().unwrap_or(0) / 8;
        if affordable_bytes < RESERVE_BYTES_MIN {
            return;
        }

        // Powers of two, so that the file seldom changes.
        let bytes = share.clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX).min(affordable_bytes);
        let wanted_bytes = 1 << bytes.ilog2();
        if held_bytes < wanted_bytes {
            // The next call tries again.
            _ = self.grow_reserve(held_bytes, wanted_bytes);
        }
    }

    /// Returns the size of the files, without those in subdirectories.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.bytes_of_files(|_| true)
    }

    /// Like [`used_bytes`](Self::used_bytes), for the files whose names `is_counted` selects.
    pub fn bytes_of_files(&self, is_counted: impl Fn(&str) -> bool) -> u64 {
        let names = self.disk.list().unwrap_or_default();
        names.iter().filter(|name| is_counted(name)).map(|name| self.file_bytes(name)).sum()
    }

    fn reserve_bytes(&self) -> u64 {
        self.file_bytes(RESERVE)
    }

    /// Returns 0 for a file that was deleted meanwhile.
    fn file_bytes(&self, name: &str) -> u64 {
        let bytes = match self.place().system_path() {
            // Closing a second descriptor would release the POSIX locks of a store.
            Some(path) => fs::metadata(path.join(name)).map(|file| file.len()),
            None => self.disk.open(name).and_then(|file| file.len()),
        };
        bytes.unwrap_or(0)
    }

    fn grow_reserve(&self, held_bytes: u64, wanted_bytes: u64) -> io::Result<()> {
        let file = match not_found_as_none(self.disk.open(RESERVE))? {
            Some(file) => file,
            None => self.disk.create_new(RESERVE)?,
        };
        if file.allocate(wanted_bytes)? {
            return file.set_len(wanted_bytes);
        }

        // This file system cannot preallocate, so write filler bytes.
        let block = [0xa5; 4096];
        for offset in (held_bytes..wanted_bytes).step_by(block.len()) {
            file.write_all_at(offset, &block)?;
        }
        Ok(())
    }
}

pub(super) const RESERVE: &str = "RESERVE";

/// Room for the small files of a start.
const RESERVE_BYTES_MIN: u64 = 128 << 10;

/// Room for a new segment with the snapshot of a small state.
const RESERVE_BYTES_MAX: u64 = 16 << 20;
