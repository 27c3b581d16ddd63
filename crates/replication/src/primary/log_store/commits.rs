//! Detects a log that has lost committed entries, and saves committed entries before a truncation.
//!
//! Both checks compare the log with the commit in the file `COMMIT`. A replica that has lost
//! entries is marked *incomplete*, which keeps it from leading until it has caught up.

use std::collections::VecDeque;
use std::io;

use quorate_core::{Disk, File as _, StorageError};

use super::Problem;
use super::files::Files;
use crate::primary::commit::Commit;
use crate::primary::outline::Completeness;
use crate::primary::{Answer, Index, Position, Record};

/// A log that ended at `last` when it was opened, although `committed` had been committed.
#[derive(Clone, Copy)]
pub(super) struct LostEnd {
    committed: Position,
    last: Position,
    /// Whether the header on the disk shows that the log is incomplete.
    is_stored: bool,
}

impl<D: Disk> Files<D> {
    /// Makes the replica incomplete if its log lacks the stored commit. Changes no file.
    pub(super) fn check_end(&mut self) {
        let outline = &mut self.header.get_mut().outline;
        let noted = self.commit_file.noted.get_mut();
        let committed = noted.position;
        if committed.index < outline.first() || outline.holds(committed) {
            return;
        }

        // A log is in doubt if recovery truncated a corrupt tail. The protocol has its own rules
        // for that case, so keep the state.
        if outline.completeness != Completeness::InDoubt {
            outline.completeness = Completeness::Incomplete;
        }

        // Fall back to a commit that the log still has. Its last entry qualifies only if it
        // precedes the lost commit in the same generation.
        let last = outline.last();
        noted.position = if last.generation == committed.generation && last < committed {
            last
        } else {
            outline.boundary
        };

        // Keep the old commit: it is the only evidence of the loss until the header is written.
        self.commit_file.set_frozen(true);
        *self.lost_end.get_mut() = Some(LostEnd { committed, last, is_stored: false });
    }

    /// Durably records a loss that `check_end` found, before new entries can hide it.
    pub(super) fn store_lost_end(&self) -> Result<(), StorageError> {
        let Some(lost) = *self.lost_end.lock() else { return Ok(()) };
        if lost.is_stored {
            return Ok(());
        }

        self.rewrite_header()?;
        self.commit_file.set_frozen(false);
        self.commit_file.save(self.wal.disk()).map_err(storage_error)?;
        *self.lost_end.lock() = Some(LostEnd { is_stored: true, ..lost });
        Ok(())
    }

    /// Records `commit` in memory, and returns whether it is new. A lower commit is ignored,
    /// because only a truncation may lower it.
    pub(super) fn note_commit(&self, commit: Commit) -> bool {
        let mut noted = self.commit_file.noted.lock();
        let is_new = commit != *noted && commit.position.index >= noted.position.index;
        if is_new {
            *noted = commit;
        }
        is_new
    }

    /// Checks whether `records` would truncate committed entries. If so, returns the last index
    /// that they keep.
    pub(super) fn truncation_below_commit(&self, records: &VecDeque<Record>) -> Option<Index> {
        let committed = self.commit_file.noted.lock().position.index;
        let earlier = records.iter().take_while(|record| !record.is_outdated());
        let kept = earlier.filter_map(|record| match record {
            Record::Cut { last } => Some(*last),
            // A reset beyond the commit loses nothing: it only mirrors the primary's compaction.
            Record::Reset { boundary } if boundary.index <= committed => Some(Index(0)),
            _ => None,
        });
        kept.min().filter(|last| *last < committed)
    }

    /// Forgets the commit if `records` declare the log outdated. The reset that follows then counts
    /// as no loss, and saves nothing.
    pub(super) fn forget_outdated_commit(
        &self,
        records: &mut VecDeque<Record>,
    ) -> Result<(), StorageError> {
        if records.iter().any(Record::is_outdated) {
            self.commit_file.lower(self.wal.disk(), Position::default()).map_err(storage_error)?;
            records.retain(|record| !record.is_outdated());
        }
        Ok(())
    }

    /// Copies the entries after `kept` into a file, and then lowers the commit to `kept`.
    pub(super) fn save_entries_after(&self, kept: Index) -> Result<(), StorageError> {
        let disk = self.wal.disk();
        let outline = self.header.lock().outline.clone();
        let first = kept.next().max(outline.first());
        let last = outline.last();

        // The stored commit may lag, so save all entries up to the end of the log.
        if first <= last.index {
            // A crash may have left this file.
            _ = disk.remove(TEMPORARY_FILE);
            if let Err(error) = self.copy_entries(first, last.index) {
                // The disk may be full, and the log needs the space.
                _ = disk.remove(TEMPORARY_FILE);
                return Err(error);
            }
            let name = format!("cut-{first}-to-{last}{EXTENSION}");
            disk.rename(TEMPORARY_FILE, &name)
                .and_then(|()| disk.sync_dir())
                .map_err(storage_error)?;
        }

        let position = outline.position(kept).unwrap_or_default();
        self.commit_file.lower(disk, position).map_err(storage_error)
    }

    /// Saves the commit, and returns the problems that concern committed entries.
    pub(super) fn inspect_commits(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let is_complete = self.header.lock().outline.is_complete();
        if !is_complete && let Some(LostEnd { committed, last, .. }) = *self.lost_end.lock() {
            problems.push(Problem::LostEnd { committed, last });
        }

        let mut files = self.wal.disk().list().unwrap_or_default();
        files.retain(|file| file.ends_with(EXTENSION));
        problems.extend(files.into_iter().map(|file| Problem::Cut { file }));

        // The driver reports a full disk.
        if let Err(error) = self.commit_file.save(self.wal.disk())
            && error.kind() != io::ErrorKind::StorageFull
        {
            problems.push(Problem::Unsaved { cause: error.to_string() });
        }
        problems
    }

    /// Writes the entries from `next` through `last` to the temporary file, and syncs it.
    fn copy_entries(&self, mut next: Index, last: Index) -> Result<(), StorageError> {
        let file = self.wal.disk().create_new(TEMPORARY_FILE).map_err(storage_error)?;
        let mut offset = 0;
        while next <= last {
            let mut bytes = Vec::new();
            match self.read_or_skip(next..last.next(), COPIED_BYTES)? {
                Answer::Entries(entries) if !entries.is_empty() => {
                    for entry in &entries {
                        let heading = format!("{} {}\n", entry.position(), entry.data.len());
                        bytes.extend(heading.bytes());
                        bytes.extend_from_slice(&entry.data);
                        bytes.push(b'\n');
                    }
                    next = entries.last_index().next();
                }
                // The entry is unreadable. Record that, and continue with the next one.
                _ => {
                    bytes.extend(format!("{next} corrupt\n").bytes());
                    next = next.next();
                }
            }

            file.write_all_at(offset, &bytes).map_err(storage_error)?;
            offset += bytes.len() as u64;
        }
        file.sync_data().map_err(storage_error)
    }
}

fn storage_error(error: io::Error) -> StorageError {
    match error.kind() {
        io::ErrorKind::StorageFull => StorageError::Full,
        _ => StorageError::failed(error),
    }
}

const EXTENSION: &str = ".entries";
const TEMPORARY_FILE: &str = "cut.tmp";
/// The size of each read while entries are copied.
const COPIED_BYTES: usize = 1 << 20;
