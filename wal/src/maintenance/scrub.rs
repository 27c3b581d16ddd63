//! Verifying an open log one segment at a time. No part of the API.

use quorate_core::Disk;

use crate::error::{Damage, ReadError};
use crate::index::Index;
use crate::log::Wal;
use crate::maintenance::restore::RestoreError;
use crate::maintenance::verify::VerifiedSegment;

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

    /// Like [`restore`](Self::restore), and brings the findings up to date.
    pub fn mend(&self, index: Index, copy: &[u8]) -> Result<(), RestoreError> {
        self.restore(index, copy)?;

        // This corruption may have hidden a later one.
        if let Some(damage) = self.damages().iter().find(|damage| damage.index == Some(index)) {
            self.scrub_segment(damage.segment);
        }
        Ok(())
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
