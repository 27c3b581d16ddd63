//! The content of the file `MARK`: two equal copies of these bytes.
//!
//! ```text
//! offset  bytes  field       meaning
//!      0      8  magic       "QRTMRK\r\n"
//!      8      8  log_id      as in the log
//!     16      8  next_index  all records before this index have been synced
//!     24      4  -           zeros; a later format may put its version here
//!     28      4  crc         of bytes 0..28, start value 0
//! ```

use crate::format::{crc, u32_at, u64_at};
use crate::index::Index;

/// How far a log has been synced.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Mark {
    pub(crate) log_id: u64,
    pub(crate) next_index: Index,
}

impl Mark {
    pub(crate) fn to_file(self) -> Vec<u8> {
        let mut copy = MAGIC.to_vec();
        copy.extend(self.log_id.to_le_bytes());
        copy.extend(self.next_index.0.to_le_bytes());
        copy.resize(CRC_AT, 0);
        copy.extend(crc(0, &copy).to_le_bytes());
        copy.repeat(2)
    }

    /// Returns the first copy that is intact, and of this format.
    pub(crate) fn from_file(bytes: &[u8]) -> Option<Self> {
        let is_intact = |copy: &&[u8]| {
            let is_known = copy.starts_with(MAGIC) && u32_at(copy, ZEROS_AT) == 0;
            is_known && crc(0, &copy[..CRC_AT]) == u32_at(copy, CRC_AT)
        };
        let (copies, _) = bytes.as_chunks::<{ FILE_BYTES / 2 }>();
        let copy = copies.iter().map(|copy| &copy[..]).find(is_intact)?;
        Some(Self { log_id: u64_at(copy, 8), next_index: Index(u64_at(copy, 16)) })
    }
}

pub(crate) const FILE_BYTES: usize = 64;

const MAGIC: &[u8] = b"QRTMRK\r\n";
const ZEROS_AT: usize = 24;
const CRC_AT: usize = 28;
