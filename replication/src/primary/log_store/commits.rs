//! Detects a log that has lost committed entries, and saves committed entries before a truncation.

use std::collections::VecDeque;
use std::io;

use quorate_core::{Disk, File as _, StorageError};

use super::Problem;
use super::files::Files;
use crate::primary::commit::Commit;
use crate::primary::outline::Completeness;
use crate::primary::{Answer, Index, Position, Record};

/// The finding that a log ends before its commit.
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

        // A log in doubt has cut a corrupt tail, and the protocol recovers that.
        if outline.completeness != Completeness::InDoubt {
            outline.completeness = Completeness::Incomplete;
        }
        // The last entry is known to be committed only if it has the generation of the lost commit.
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

    /// Makes the finding of `check_end` durable, before new entries hide it.
    pub(super) fn store_lost_end(&self) -> Result<(), StorageError> {
        let Some(lost) = self.lost_end.lock().filter(|it| !it.is_stored) else { return Ok(()) };
        self.rewrite_header()?;
        self.commit_file.set_frozen(false);
        self.commit_file.save(self.wal.disk()).map_err(storage_error)?;
        *self.lost_end.lock() = Some(LostEnd { is_stored: true, ..lost });
        Ok(())
    }

    /// Returns whether `commit` is new. Only a cut lowers the commit, after saving its entries.
    pub(super) fn note_commit(&self, commit: Commit) -> bool {
        let mut noted = self.commit_file.noted.lock();
        let is_new = commit != *noted && commit.position.index >= noted.position.index;
        if is_new {
            *noted = commit;
        }
        is_new
    }

    /// Returns the last entry that stays, if `records` discard committed entries after it.
    pub(super) fn find_cut_commits(&self, records: &VecDeque<Record>) -> Option<Index> {
        let committed = self.commit_file.noted.lock().position.index;
        let kept = records.iter().filter_map(|record| match record {
            Record::Cut { last } => Some(*last),
            // A later boundary is a compaction, which the primary has made already.
            Record::Reset { boundary } if boundary.index <= committed => Some(Index(0)),
            _ => None,
        });
        kept.min().filter(|last| *last < committed)
    }

    /// Copies the entries after `kept` into a file, and then lowers the commit to `kept`.
    pub(super) fn save_cut_entries(&self, kept: Index) -> Result<(), StorageError> {
        let disk = self.wal.disk();
        let outline = self.header.lock().outline.clone();
        let first = kept.next().max(outline.first());
        let last = outline.last();

        // The stored commit may lag, so save all entries up to the end of the log.
        if first <= last.index {
            // A crash may have left this file.
            _ = disk.remove(UNFINISHED);
            if let Err(error) = self.copy_entries(first, last.index) {
                // The disk may be full, and the log needs the space.
                _ = disk.remove(UNFINISHED);
                return Err(error);
            }
            let name = format!("cut-{first}-to-{last}{EXTENSION}");
            disk.rename(UNFINISHED, &name).and_then(|()| disk.sync_dir()).map_err(storage_error)?;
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

    fn copy_entries(&self, mut next: Index, last: Index) -> Result<(), StorageError> {
        let file = self.wal.disk().create_new(UNFINISHED).map_err(storage_error)?;
        let mut offset = 0;
        while next <= last {
            let mut bytes = Vec::new();
            match self.read_or_skip(next..last.next(), COPIED_BYTES)? {
                Answer::Entries(entries) if !entries.is_empty() => {
                    for entry in &entries {
                        bytes
                            .extend(format!("{} {}\n", entry.position(), entry.data.len()).bytes());
                        bytes.extend_from_slice(&entry.data);
                        bytes.push(b'\n');
                    }
                    next = entries.last_index().next();
                }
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
const UNFINISHED: &str = "cut.tmp";
const COPIED_BYTES: usize = 1 << 20;
