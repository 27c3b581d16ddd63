//! Keeps the first sector of a database in slots with checksums.
//!
//! redb overwrites its header in place, and assumes that each byte is old or new afterwards. A torn
//! write may leave any bytes, and a power failure may hit all nodes of a cluster at once.

use std::io;

use quorate_core::File;

use crate::backend::{corrupt, read_exact};

/// The first bytes of a database, as redb has last written them.
pub(crate) struct Head {
    pub(crate) bytes: [u8; HEAD_BYTES],
    /// The number of the newest slot. Slots are used in turn.
    sequence: u64,
}

impl Head {
    pub(crate) const EMPTY: Self = Self { bytes: [0; HEAD_BYTES], sequence: 0 };

    /// Reads the newest slot that is whole.
    pub(crate) fn load(file: &impl File) -> io::Result<Self> {
        let mut heads = Vec::new();
        for number in 0..SLOTS {
            let mut slot = [0; MAGIC.len() + 8 + HEAD_BYTES + 4];
            read_exact(file, number * SLOT_BYTES, &mut slot)?;
            let Some(content) = checked(&slot) else { continue };
            // The other slots may be older than this one, so none of them may be used.
            if !content.starts_with(MAGIC) && content.starts_with(NAME) {
                let reason = format!("the file has version {}", content[NAME.len()].escape_ascii());
                return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
            }
            heads.extend(Self::from_content(content));
        }
        heads
            .into_iter()
            .max_by_key(|head| head.sequence)
            .ok_or_else(|| corrupt("the file is no store"))
    }

    /// Writes the next slot. The caller syncs the file before the next call.
    pub(crate) fn save(&mut self, file: &impl File) -> io::Result<()> {
        self.sequence += 1;
        let mut slot = [MAGIC, &self.sequence.to_le_bytes(), &self.bytes].concat();
        slot.extend(crc32fast::hash(&slot).to_le_bytes());
        file.write_all_at(self.sequence % SLOTS * SLOT_BYTES, &slot)
    }

    fn from_content(content: &[u8]) -> Option<Self> {
        let (sequence, bytes) = content.strip_prefix(MAGIC)?.split_first_chunk()?;
        Some(Self { bytes: bytes.try_into().ok()?, sequence: u64::from_le_bytes(*sequence) })
    }
}

/// Returns the content of a slot, if its checksum is right.
fn checked(slot: &[u8]) -> Option<&[u8]> {
    let (content, checksum) = slot.split_last_chunk()?;
    (crc32fast::hash(content) == u32::from_le_bytes(*checksum)).then_some(content)
}

/// The header of redb has 320 bytes.
pub(crate) const HEAD_BYTES: usize = 512;

/// The offset of the database in its file.
pub(crate) const START: u64 = SLOTS * SLOT_BYTES;

/// After a failed sync, the newest slot may be readable but not durable. With only two slots, the
/// next process would then overwrite the durable one.
const SLOTS: u64 = 4;
const SLOT_BYTES: u64 = 4096;

/// The magic of every version is this name and a digit.
const NAME: &[u8] = b"quorstr";
const MAGIC: &[u8] = b"quorstr1";
