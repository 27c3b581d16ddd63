//! Tells an incomplete write at the end of a log from a tail that may be corrupted.
//!
//! A disk writes each sector as a whole, and the space after the log has zeros. A power failure
//! therefore leaves a short file, or sectors whose new part is still zero. Any other bad frame was
//! garbled while it was written, or corrupted after it was synced.

use std::io;

use quorate_core::File;

use crate::error::{Damage, Why};
use crate::format::frame::{HEAD_BYTES, Kind};
use crate::format::seal::TRAILER_BYTES;
use crate::format::to_usize;
use crate::log::segment::Active;
use crate::reading::source::Source;

/// Returns whether the first bad frame of a torn tail, at `damage`, is more than incomplete.
pub(super) fn is_garbled<F: File>(active: &Active<F>, damage: Damage) -> io::Result<bool> {
    let mut source = Source::scan(&*active.file)?;
    let frame_bytes = match source.head(damage.offset, active.salt)? {
        Ok(head) if head.kind == Kind::Seal => head.frame_bytes() + TRAILER_BYTES,
        Ok(head) => head.frame_bytes(),
        // The length in a bad head means nothing.
        Err(_) => HEAD_BYTES,
    };
    let frame = source.bytes(damage.offset, frame_bytes)?;
    if frame.len() < frame_bytes {
        return Ok(false);
    }
    // A missing sector cannot put other bytes than zeros into the padding.
    if damage.why == Why::Padding {
        return Ok(true);
    }
    let to_boundary = SECTOR_BYTES - to_usize(damage.offset % SECTOR_BYTES as u64);
    let (first, rest) = frame.split_at(to_boundary.min(frame.len()));
    let mut parts = std::iter::once(first).chain(rest.chunks(SECTOR_BYTES));
    Ok(!parts.any(|part| part.iter().all(|byte| *byte == 0)))
}

/// The smallest unit that disks write atomically.
const SECTOR_BYTES: usize = 512;
