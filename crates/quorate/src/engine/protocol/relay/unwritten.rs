//! The part of an encoded snapshot that is not in the log yet.

use std::sync::Arc;

use bytes::Bytes;

use crate::codec::Spool;
use crate::engine::protocol::header::Header;
use crate::engine::state::replicated::{Unreadable, decode_start};

/// The rest of a snapshot. The core takes chunks from its buffer, and another thread refills it.
#[derive(Clone, Debug)]
pub struct Unwritten {
    /// The bytes from `offset` on, as far as they are loaded.
    buffer: Bytes,
    offset: usize,
    /// The whole snapshot. `None` once the buffer reaches its end.
    spool: Option<Arc<Spool>>,
}

impl Unwritten {
    /// Loads the beginning of a snapshot, which includes its header. May wait for the disk.
    pub(crate) fn open(spool: Spool) -> Result<Self, String> {
        let (_, header_bytes) = decode_start(&spool, |bytes| Ok(Header::decode(bytes)?))
            .map_err(|error| error.to_string())?;
        let unloaded = Self { buffer: Bytes::new(), offset: 0, spool: Some(Arc::new(spool)) };
        unloaded.refill(header_bytes)
    }

    /// Loads at least `min_bytes`, or all that is left. May wait for the disk.
    pub(crate) fn refill(mut self, min_bytes: usize) -> Result<Self, String> {
        let Some(spool) = &self.spool else { return Ok(self) };
        self.buffer = spool
            .read_at(self.offset, min_bytes.max(BUFFER_BYTES))
            .map_err(|error| Unreadable::from(error).to_string())?;
        if self.buffer.len() == self.bytes() {
            self.spool = None;
        }
        Ok(self)
    }

    /// Removes `max_bytes`, or fewer at the end. Returns `None` if the buffer needs a refill.
    pub(super) fn take_piece(&mut self, max_bytes: usize) -> Option<Bytes> {
        let bytes = max_bytes.min(self.bytes());
        if bytes > self.buffer.len() {
            return None;
        }
        self.offset += bytes;
        Some(self.buffer.split_to(bytes))
    }

    /// Returns the number of bytes that are left.
    pub(crate) fn bytes(&self) -> usize {
        self.spool.as_ref().map_or(self.buffer.len(), |spool| spool.bytes() - self.offset)
    }

    /// Returns the size of the header. Call it before the first chunk is taken.
    pub(super) fn header_bytes(&self) -> usize {
        let mut after_header = self.buffer.clone();
        _ = Header::decode(&mut after_header);
        self.buffer.len() - after_header.len()
    }

    pub(super) const fn has_spool(&self) -> bool {
        self.spool.is_some()
    }
}

impl From<Bytes> for Unwritten {
    fn from(buffer: Bytes) -> Self {
        Self { buffer, offset: 0, spool: None }
    }
}

/// Spools are compared by their identity, because a core reads no file.
impl PartialEq for Unwritten {
    fn eq(&self, other: &Self) -> bool {
        self.offset == other.offset
            && self.buffer == other.buffer
            && self.spool.as_ref().map(Arc::as_ptr) == other.spool.as_ref().map(Arc::as_ptr)
    }
}

/// The size of one refill: eight usual chunks.
const BUFFER_BYTES: usize = 2 << 20;
