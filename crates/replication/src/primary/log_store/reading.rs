//! Reads entries from the files. A compaction by key leaves gaps, which read as empty entries.

use std::ops::Range;

use quorate_core::{Bytes, Disk, StorageError};
use quorate_wal::{Index as RecordIndex, ReadError};

use super::files::Files;
use super::header::Header;
use crate::primary::entries::OVERHEAD_BYTES;
use crate::primary::{Answer, Entries, Entry, Index, Position};

/// Returns the result of a read whose first entry is corrupt.
type IfCorrupt = fn(ReadError) -> Result<Answer, StorageError>;

type NextRecord = Result<(RecordIndex, Bytes), ReadError>;

impl<D: Disk> Files<D> {
    pub(super) fn read(
        &self,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        self.read_with(range, max_bytes, |error| Err(StorageError::failed(error)))
    }

    /// Like `read`, but returns no entries if the first one is corrupt.
    pub(super) fn read_or_skip(
        &self,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        self.read_with(range, max_bytes, |_| Ok(Answer::Entries(Entries::default())))
    }

    fn read_with(
        &self,
        range: Range<Index>,
        max_bytes: usize,
        if_corrupt: IfCorrupt,
    ) -> Result<Answer, StorageError> {
        let _guard = self.truncation.read();
        loop {
            let header = self.header.lock().clone();
            if range.start < header.outline.first() {
                return Ok(Answer::Gone);
            }

            let end = range.end.min(header.outline.last().index.next());
            let answer = self.collect(&header, range.start.min(end)..end, max_bytes, if_corrupt);

            // If a compaction has moved the horizon meanwhile, neither one describes the entries.
            if self.header.lock().outline.horizon == header.outline.horizon {
                return answer;
            }
        }
    }

    fn collect(
        &self,
        header: &Header,
        mut unread: Range<Index>,
        max_bytes: usize,
        if_corrupt: IfCorrupt,
    ) -> Result<Answer, StorageError> {
        let range = header.record_of(unread.start)..header.record_of(unread.end);
        let mut records = self.wal.records(range).peekable();
        let mut entries = Vec::new();
        let mut bytes = 0;
        while !unread.is_empty() {
            let index = unread.start;
            let position = header.outline.position(index).expect("the index is in the range");
            let with_data = |data| Entry { index, generation: position.generation, data };

            let entry = match gap_before(header, &unread, records.peek()) {
                Some(last) => Entry::gap(last),
                None => match records.next() {
                    Some(Ok((found, data))) if found == header.record_of(index) => with_data(data),
                    // Return what has been read. The next read begins here, and gets the error.
                    _ if !entries.is_empty() => break,
                    Some(Err(ReadError::Compacted { .. })) => return Ok(Answer::Gone),
                    // Schedule a repair. A peer's copy may already be available in memory.
                    Some(Err(error @ ReadError::Corrupt(_))) => {
                        let Some(copy) = self.flaws.lock().note(position) else {
                            return if_corrupt(error);
                        };
                        // The records may end after an error, which would look like a gap.
                        entries.push(with_data(copy));
                        break;
                    }
                    Some(Err(error)) => return Err(StorageError::failed(error)),
                    _ => return Err(StorageError::failed(format!("entry {index} is missing"))),
                },
            };

            let weight = entry.data.len() + OVERHEAD_BYTES;
            bytes += weight;
            unread.start = entry.index.next();
            if bytes <= max_bytes || entries.is_empty() {
                entries.push(entry);
            }

            // The next entry probably has a similar size. Do not read it if it would not fit.
            if bytes + weight > max_bytes {
                break;
            }
        }
        Ok(Answer::Entries(Entries::from(entries).with_horizon(header.outline.horizon)))
    }
}

/// Returns the last position of the gap with which `unread` begins, if there is one.
fn gap_before(
    header: &Header,
    unread: &Range<Index>,
    next: Option<&NextRecord>,
) -> Option<Position> {
    let outline = &header.outline;
    if !outline.horizon.is_compacted() {
        return None;
    }

    let end = match next {
        None => unread.end,
        Some(Ok((record, _))) => header.entry_of(*record),
        Some(Err(ReadError::Corrupt(corruption))) => header.entry_of(corruption.index?),
        Some(Err(_)) => return None,
    };
    if end <= unread.start || end > unread.end {
        return None;
    }

    // Backups must learn where each generation ends, so a gap never spans two.
    let last = outline.ends[outline.ends.partition_point(|last| last.index < unread.start)];
    Some(Position { index: last.index.min(end.previous()), ..last })
}
