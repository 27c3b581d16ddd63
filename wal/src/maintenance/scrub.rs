//! Verifying an open log one segment at a time, and mending a record from a copy. No part of the
//! API.

use std::io;

use quorate_core::{Disk, File as _};

use crate::error::{Damage, ReadError};
use crate::format::frame::{HEAD_BYTES, Kind};
use crate::format::header::Header;
use crate::format::{crc, padded, to_usize};
use crate::index::Index;
use crate::log::Wal;
use crate::maintenance::verify::VerifiedSegment;
use crate::reading::source::Source;

/// The progress and the findings of the verification.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    /// The sequence of the segment that is verified next, or 0 between two passes.
    pub(crate) next_sequence: u64,
    /// The first corruption of each segment that has one.
    damages: Vec<Damage>,
}

#[doc(hidden)]
impl<D: Disk> Wal<D> {
    /// Verifies the next segment, and returns its length. The first one follows the last.
    #[must_use]
    pub fn scrub(&self) -> u64 {
        let sequence = self.shared().state.lock().scrub.next_sequence;
        let step = self.scrub_segment(sequence);
        self.shared().state.lock().scrub.next_sequence = step.next_sequence.unwrap_or(0);
        step.bytes
    }

    /// Returns the corruption that [`scrub`](Self::scrub) has found, and that is still in the log.
    #[must_use]
    pub fn damages(&self) -> Vec<Damage> {
        let state = &mut *self.shared().state.lock();
        state.scrub.damages.retain(|damage| state.segments.has(damage.name()));
        state.scrub.damages.clone()
    }

    /// Returns the name of a segment that was deleted. Writes fail until a later call finds it.
    #[must_use]
    pub fn find_deleted(&self) -> Option<String> {
        self.check_presence().map(|name| name.to_string())
    }

    /// Overwrites the corrupt record `index` with `copy`, durably. Returns `false` if the
    /// corruption is not in the payload, and fails if `copy` has another checksum than the record.
    pub fn mend(&self, index: Index, copy: &[u8]) -> io::Result<bool> {
        // The file of a removed segment may be reused for new records.
        let no_removal = self.shared().removing.lock();
        self.check_open().map_err(io::Error::other)?;
        let damage = match self.read(index) {
            Err(ReadError::Corrupt(damage)) => damage,
            Err(error) => return Err(io::Error::other(error)),
            Ok(_) => return Ok(true),
        };

        let file = self.shared().disk.open(&damage.file())?;
        let mut source = Source::peek(&file)?;
        let Ok(Ok(header)) = Header::read(&mut source, damage.merged)? else { return Ok(false) };
        let head = match source.head(damage.offset, header.salt())? {
            Ok(head) if head.kind == Kind::Data && head.index == index.0 => head,
            _ => return Ok(false),
        };
        let is_same_record = to_usize(head.payload_bytes) == copy.len()
            && head.payload_crc == crc(header.salt(), copy);
        if !is_same_record {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the copy is another record"));
        }

        // Only corrupt bytes change, so a crash during this write makes nothing worse.
        let mut payload = copy.to_vec();
        payload.resize(padded(copy.len()), 0);
        file.write_all_at(damage.offset + HEAD_BYTES as u64, &payload)?;
        file.sync_data()?;
        drop(no_removal);

        // This corruption may have hidden a later one.
        self.scrub_segment(damage.segment);
        Ok(true)
    }

    /// Returns the directory of the log, for small files that its lock also protects.
    #[must_use]
    pub fn disk(&self) -> &D {
        &self.shared().disk
    }

    fn scrub_segment(&self, sequence: u64) -> VerifiedSegment {
        let step = self.verify_segment(sequence);
        let found = match step.outcome {
            Ok(_) => None,
            Err(ReadError::Corrupt(damage)) => Some(damage),
            // Other errors, such as a lack of file handles, say nothing about the bytes.
            Err(_) => return step,
        };

        let verified = sequence..step.next_sequence.unwrap_or(u64::MAX);
        let damages = &mut self.shared().state.lock().scrub.damages;
        damages.retain(|damage| !verified.contains(&damage.name().last()));
        damages.extend(found);
        damages.sort_by_key(|damage| damage.segment);
        step
    }
}
