//! Opens the files of a `LogStore`, and writes records as atomic `Wal` batches.
//!
//! The data of each entry becomes one `Wal` record. Everything else, such as the generations, is in
//! the `Header`, which is stored as the state of the `Wal`.

use std::collections::VecDeque;
use std::ops::Range;

use parking_lot::{Mutex, RwLock};
use quorate_core::{Disk, StorageError};
use quorate_wal::recovery::Why;
use quorate_wal::{Batch, Config, Durability, Wal, WriteError};

use super::OpenError;
use super::commit_file::CommitFile;
use super::commits::LostEnd;
use super::flaws::Flaws;
use super::header::Header;
use crate::primary::outline::Completeness;
use crate::primary::{Index, Record};

pub(super) struct Files<D: Disk> {
    pub(super) wal: Wal<D>,
    pub(super) is_read_only: bool,
    /// The metadata of the durable part of the log.
    pub(super) header: Mutex<Header>,
    /// Excludes readers during a truncation or reset, which lets other entries reuse indexes.
    pub(super) truncation: RwLock<()>,
    pub(super) commit_file: CommitFile<D>,
    /// Set if committed entries were missing when the log was opened.
    pub(super) lost_end: Mutex<Option<LostEnd>>,
    /// The entries that are known to be corrupt.
    pub(super) flaws: Mutex<Flaws>,
}

impl<D: Disk> Files<D> {
    pub(super) fn open(disk: D, mut config: Config) -> Result<Self, OpenError> {
        config.durability = Durability::Always;
        config.initial_state = Header::default().to_bytes();
        // Room for `BATCH_BYTES`, one more entry and the state.
        config.record_bytes_max = 16 << 20;
        config.state_bytes_max = 16 << 20;
        config.batch_bytes_max = 64 << 20;
        config.backlog_bytes_max = 64 << 20;

        // The log is in doubt if recovery truncated a corrupt tail that may have been durable.
        let (wal, recovered, is_in_doubt) = Wal::open_doubting(disk, config)?;
        let mut header = Header::load(wal.state(), recovered.range)?;
        let lacks_segment = recovered.damaged.iter().any(|damage| damage.why == Why::Missing);
        if lacks_segment {
            // Unlike a corrupt tail, a whole segment is certain to have been durable.
            header.outline.completeness = Completeness::Incomplete;
        } else if is_in_doubt && header.outline.is_complete() {
            header.outline.completeness = Completeness::InDoubt;
        }

        let commit_file = CommitFile::open(wal.disk())
            .map_err(|source| quorate_wal::OpenError::Io { doing: "read COMMIT", source })?;
        let mut files = Self {
            wal,
            is_read_only: recovered.read_only.is_some(),
            header: Mutex::new(header),
            truncation: RwLock::new(()),
            commit_file,
            lost_end: Mutex::default(),
            flaws: Mutex::default(),
        };
        files.check_end();
        if lacks_segment && !files.is_read_only {
            // The next opening would find only the doubt. On a full disk, the doubt must do.
            _ = files.rewrite_header();
        }
        Ok(files)
    }

    /// Makes `records` durable, and removes them. After an error, the unwritten ones remain.
    pub(super) fn write(&self, records: &mut VecDeque<Record>) -> Result<(), StorageError> {
        if records.is_empty() {
            return Ok(());
        }

        self.store_lost_end()?;
        if let Some(last_kept) = self.truncation_below_commit(records) {
            // Committed entries are about to be truncated. Free space, then save them in a file.
            self.compact_early(records)?;
            self.save_entries_after(last_kept)?;
        }

        self.forget_outdated_commit(records)?;
        drop_before_reset(records);
        self.compact_early(records)?;

        while let Some(record) = records.front() {
            match record {
                Record::Entries(entries) if !entries.is_empty() => {
                    // This call removes the written records from the queue itself.
                    self.write_entries(records)?;
                    continue;
                }
                Record::Compact { first } => self.compact(*first)?,
                Record::Stored { .. } | Record::Doubt => {
                    return Err(StorageError::failed(format!("`{record}` is only for replays")));
                }
                _ => self.write_header(record)?,
            }
            records.pop_front();
        }
        Ok(())
    }

    pub(super) fn roll(&self) -> Result<(), StorageError> {
        self.wal.roll().map_err(storage_error)
    }

    pub(super) fn rewrite_header(&self) -> Result<(), StorageError> {
        let header = self.header.lock().clone();
        self.commit(Batch::new().set_state(header.to_bytes()), header)
    }

    pub(super) fn close(&self) {
        // A failed save leaves an older commit, which is still valid. Later writes are forbidden,
        // because another process may own the directory by then.
        _ = self.commit_file.save(self.wal.disk());
        self.commit_file.set_frozen(true);

        // All acknowledged writes are already durable, so a failure only slows down the next open.
        _ = self.wal.clone().close();
    }

    pub(super) fn range(&self) -> Range<Index> {
        let outline = &self.header.lock().outline;
        outline.first()..outline.last().index.next()
    }

    /// Returns records that restore a replica without reading any entry.
    pub(super) fn summary(&self) -> Vec<Record> {
        let outline = &self.header.lock().outline;
        let mut records = vec![
            Record::Identity { log_id: outline.log_id },
            Record::Reset { boundary: outline.boundary },
        ];
        if outline.horizon.is_compacted() {
            records.push(Record::stamp(outline.horizon));
        }
        records.extend(outline.ends.iter().map(|&last| Record::Stored { last }));
        match outline.completeness {
            Completeness::Incomplete => {}
            Completeness::InDoubt => records.extend([Record::Complete, Record::Doubt]),
            Completeness::Complete => records.push(Record::Complete),
        }
        records
    }

    /// Runs queued compactions ahead of the other records. On a full disk, those records may need
    /// the space that a compaction frees.
    fn compact_early(&self, records: &VecDeque<Record>) -> Result<(), StorageError> {
        // Only entries that are already written, and not about to be truncated, can be compacted.
        let mut unchanged_end = self.range().end;
        let mut new_first = Index(0);
        for record in records {
            match record {
                Record::Compact { first } => new_first = new_first.max(unchanged_end.min(*first)),
                Record::Cut { last } => unchanged_end = unchanged_end.min(last.next()),
                Record::Reset { .. } => break,
                _ => {}
            }
        }
        self.compact(new_first)
    }

    fn compact(&self, first: Index) -> Result<(), StorageError> {
        if first <= self.range().start {
            return Ok(());
        }
        let mut header = self.header.lock().clone();
        header.outline.apply(&Record::Compact { first }).map_err(StorageError::failed)?;
        self.free_segments(&header)?;
        *self.header.lock() = header;
        Ok(())
    }

    fn free_segments(&self, header: &Header) -> Result<(), StorageError> {
        match self.wal.truncate_prefix(header.record_of(header.outline.first())) {
            // The next compaction or opening removes the file.
            Err(WriteError::NotFreed { .. }) => Ok(()),
            outcome => outcome.map_err(storage_error),
        }
    }

    /// Writes the leading entry records as one batch of about `BATCH_BYTES` at most, and removes
    /// the written entries from `records`.
    fn write_entries(&self, records: &mut VecDeque<Record>) -> Result<(), StorageError> {
        let mut header = self.header.lock().clone();
        let former = header.outline.last();
        let former_horizon = header.outline.horizon;
        let mut batch = Batch::new();
        let mut bytes = 0;
        let mut whole_records = 0;
        for record in &*records {
            let Record::Entries(entries) = record else { break };
            let taken = entries.up_to(BATCH_BYTES - bytes);
            header.outline.apply(&Record::Entries(taken.clone())).map_err(StorageError::failed)?;
            for entry in &taken {
                batch = if taken.is_gap(entry) {
                    batch.skip_to(header.record_of(entry.index.next()))
                } else {
                    batch.append(entry.data.clone())
                };
                bytes += entry.weight();
            }
            if taken.len() < entries.len() {
                break;
            }
            whole_records += 1;
            if bytes >= BATCH_BYTES {
                break;
            }
        }

        // The header needs rewriting only for a new generation or horizon. The last index can be
        // derived from the end of the `Wal`.
        let last = header.outline.last();
        if last.generation != former.generation || header.outline.horizon != former_horizon {
            batch = batch.set_state(header.to_bytes());
        }
        self.commit(batch, header)?;

        // The last record may have fit only partly. Keep its remainder in the queue.
        records.drain(..whole_records);
        if let Some(Record::Entries(rest)) = records.front_mut() {
            *rest = rest.within(last.index.next()..Index(u64::MAX));
        }
        Ok(())
    }

    /// Applies a record to the header, and writes the header atomically with any truncation.
    fn write_header(&self, record: &Record) -> Result<(), StorageError> {
        let _guard = self.truncation.write();
        let mut header = self.header.lock().clone();
        header.outline.apply(record).map_err(StorageError::failed)?;

        let batch = match record {
            Record::Cut { last } => Batch::new().truncate_suffix(header.record_of(last.next())),
            Record::Reset { boundary } => {
                // A reset does not restart `Wal` indexes. Choose `shift` so that the entry after
                // `boundary` gets the next free one.
                let next = self.wal.next_index();
                header.shift = next.0.wrapping_sub(boundary.index.next().0);
                Batch::new().truncate_prefix(next)
            }
            _ => Batch::new(),
        };
        self.commit(batch.set_state(header.to_bytes()), header.clone())?;

        match record {
            Record::Reset { .. } => self.free_segments(&header),
            Record::Complete => self.wal.end_doubt().map_err(StorageError::failed),
            _ => Ok(()),
        }
    }

    /// Makes `batch` durable, and then publishes `header` to readers.
    pub(super) fn commit(&self, batch: Batch, header: Header) -> Result<(), StorageError> {
        self.wal.write(batch).and_then(|ack| ack.wait()).map_err(storage_error)?;
        *self.header.lock() = header;
        Ok(())
    }
}

/// Drops the records that the last queued reset makes obsolete, since a full disk would have no
/// room for them. Only `Identity` and `Complete` outlive a reset.
fn drop_before_reset(records: &mut VecDeque<Record>) {
    let Some(at) = records.iter().rposition(|record| matches!(record, Record::Reset { .. })) else {
        return;
    };
    let earlier: Vec<_> = records.drain(..at).collect();

    // Write `Complete` after the reset. Otherwise a crash between the two would leave the old log
    // marked as complete, without the entries that are dropped here.
    if earlier.contains(&Record::Complete) {
        records.insert(1, Record::Complete);
    }
    if let Some(identity) =
        earlier.into_iter().rfind(|record| matches!(record, Record::Identity { .. }))
    {
        records.push_front(identity);
    }
}

fn storage_error(error: WriteError) -> StorageError {
    match error {
        WriteError::DiskFull | WriteError::NoSegment { .. } => StorageError::Full,
        error => StorageError::failed(error),
    }
}

/// A longer batch saves little time, and makes its segment longer than configured.
const BATCH_BYTES: usize = 8 << 20;
