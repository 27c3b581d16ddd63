//! Writes and checks the chunks of a backup. The documentation of `Backup` has the format.

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::{Index, LogId, Term};
use quorate_transport::any_runtime::AnyRuntime;

use super::{BackupError, BackupInfo};
use crate::ClusterId;
use crate::codec::Spool;
use crate::engine::error::ReadError;
use crate::engine::state::disk::Stream;

/// A whole backup. Its chunk 0 is the head, and each further one a block.
#[derive(Clone)]
pub(crate) struct Pieces {
    head: Bytes,
    head_checksum: u32,
    content: Content,
}

/// The snapshot in a backup.
#[derive(Clone)]
pub(crate) enum Content {
    Whole(Bytes),
    /// A state in memory, whose encoding is in a temporary file.
    Spooled(Arc<Spool>),
    /// A state on disk, whose blocks must be read in their order.
    Streamed {
        stream: Arc<Mutex<Stream>>,
        bytes: u64,
    },
}

/// Checks the blocks of a backup, in their order.
pub(super) struct Checker {
    head_checksum: u32,
    next_block: u64,
    /// The size of the chunks that were checked.
    pub(super) offset: u64,
    /// `None` for a sharded cluster.
    total_bytes: Option<u64>,
    is_complete: bool,
}

impl Pieces {
    pub(crate) fn new(info: &BackupInfo, content: Content) -> Self {
        let (head, head_checksum) = encode_head(VERSION, info);
        Self { head, head_checksum, content }
    }

    /// Returns the size of the state, if these chunks keep a view of a store.
    pub(crate) const fn view_bytes(&self) -> Option<u64> {
        match self.content {
            Content::Streamed { bytes, .. } => Some(bytes),
            Content::Whole(_) | Content::Spooled(_) => None,
        }
    }

    /// Like [`piece`](Self::piece), without blocking the runtime.
    pub(crate) async fn fetch(
        self,
        number: u64,
        runtime: AnyRuntime,
    ) -> Result<Option<Bytes>, BackupError> {
        match self.content {
            Content::Whole(_) => self.piece(number),
            Content::Spooled(_) | Content::Streamed { .. } => {
                runtime.blocking(move || self.piece(number)).await.map_err(BackupError::Io)?
            }
        }
    }

    /// Returns the chunk with this `number`, or `None` after the last one.
    pub(crate) fn piece(&self, number: u64) -> Result<Option<Bytes>, BackupError> {
        let Some(block) = number.checked_sub(1) else { return Ok(Some(self.head.clone())) };
        let length = self.content.bytes();
        if block > length.div_ceil(BLOCK_BYTES_MAX as u64) {
            return Ok(None);
        }
        let start = length.min(block * BLOCK_BYTES_MAX as u64);
        let data = self.content.block_at(start).ok_or(ReadError::Stopped)?;
        Ok(Some(encode_block(self.head_checksum, block, &data)))
    }
}

impl Content {
    pub(crate) fn spooled(spool: Spool) -> Self {
        if spool.has_file() {
            return Self::Spooled(Arc::new(spool));
        }
        Self::Whole(spool.read_at(0, usize::MAX).expect("it has no file"))
    }

    pub(crate) fn streamed(stream: Stream, bytes: u64) -> Self {
        Self::Streamed { stream: Arc::new(Mutex::new(stream)), bytes }
    }

    /// Returns the size of the backup with this content.
    pub(crate) fn file_bytes(&self) -> u64 {
        let blocks = self.bytes().div_ceil(BLOCK_BYTES_MAX as u64) + 1;
        HEAD_BYTES as u64 + self.bytes() + blocks * 2 * FIELD_BYTES as u64
    }

    fn bytes(&self) -> u64 {
        match self {
            Self::Whole(snapshot) => snapshot.len() as u64,
            Self::Spooled(spool) => spool.bytes() as u64,
            Self::Streamed { bytes, .. } => *bytes,
        }
    }

    /// Returns `None` if the disk has failed, or if the stream is not at `start`.
    fn block_at(&self, start: u64) -> Option<Bytes> {
        match self {
            Self::Whole(snapshot) => {
                let rest = snapshot.slice(usize::try_from(start).ok()?..);
                Some(rest.slice(..rest.len().min(BLOCK_BYTES_MAX)))
            }
            Self::Spooled(spool) => spool.read_at(start.try_into().ok()?, BLOCK_BYTES_MAX).ok(),
            Self::Streamed { stream, .. } => {
                stream.lock().ok()?.read_at(start, BLOCK_BYTES_MAX).ok()?
            }
        }
    }
}

impl Checker {
    /// Checks the first [`HEAD_BYTES`] of a backup, or all of a shorter one.
    pub(super) fn after_head(head: &[u8]) -> Result<(BackupInfo, Self), BackupError> {
        if !head.starts_with(MAGIC) && !MAGIC.starts_with(head) {
            return Err(BackupError::NoBackup);
        }
        if let Some(&version) = head.get(MAGIC.len())
            && ![VERSION, SHARDED_VERSION].contains(&version)
        {
            return Err(BackupError::Version { version });
        }
        if head.len() != HEAD_BYTES {
            return Err(BackupError::Cut { bytes: head.len() as u64 });
        }
        let (covered, mut checksum) = head.split_at(HEAD_BYTES - FIELD_BYTES);
        let head_checksum = checksum.get_u32_le();
        if crc32fast::hash(covered) != head_checksum {
            return Err(BackupError::Corrupt { offset: 0 });
        }
        let mut fields = &covered[MAGIC.len() + 1..];
        let cluster = fields.get_u64_le();
        let last = LogId { index: Index(fields.get_u64_le()), term: Term(fields.get_u64_le()) };
        let time = UNIX_EPOCH.checked_add(Duration::from_micros(fields.get_u64_le()));
        let time = time.ok_or(BackupError::Corrupt { offset: 0 })?;
        let info =
            BackupInfo { identity: ClusterId(cluster), last, time, bytes: fields.get_u64_le() };
        let checker = Self {
            head_checksum,
            next_block: 0,
            offset: HEAD_BYTES as u64,
            total_bytes: if is_sharded(head) { None } else { Some(info.bytes) },
            is_complete: false,
        };
        Ok((info, checker))
    }

    /// Returns the size of the block that begins with `length`.
    pub(super) fn block_bytes(&self, length: [u8; FIELD_BYTES]) -> Result<usize, BackupError> {
        match u32::from_le_bytes(length) as usize {
            length @ ..=BLOCK_BYTES_MAX => Ok(length + 2 * FIELD_BYTES),
            _ => Err(self.corrupt()),
        }
    }

    /// Checks the next block, and returns its part of the snapshot.
    pub(super) fn check_block<'a>(&mut self, block: &'a [u8]) -> Result<&'a [u8], BackupError> {
        let Some((covered, checksum)) = block.split_last_chunk::<FIELD_BYTES>() else {
            return Err(self.corrupt());
        };
        let expected = block_checksum(self.head_checksum, self.next_block, covered);
        let data = covered.get(FIELD_BYTES..).ok_or_else(|| self.corrupt())?;
        if self.is_complete || u32::from_le_bytes(*checksum) != expected {
            return Err(self.corrupt());
        }
        self.next_block += 1;
        self.offset += block.len() as u64;
        self.is_complete = data.is_empty();
        Ok(data)
    }

    /// Checks that no block is missing.
    pub(super) const fn check_end(&self) -> Result<(), BackupError> {
        if !self.is_complete {
            return Err(BackupError::Cut { bytes: self.offset });
        }
        if matches!(self.total_bytes, Some(total) if total != self.offset) {
            return Err(self.corrupt());
        }
        Ok(())
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the error for a backup that ends `bytes` after the checked chunks.
    pub(super) const fn ended_after(&self, bytes: usize) -> BackupError {
        let bytes = self.offset + bytes as u64;
        match self.total_bytes {
            // The backup has its full size, so a corrupt length has asked for more.
            Some(total) if bytes >= total => self.corrupt(),
            _ => BackupError::Cut { bytes },
        }
    }

    pub(super) const fn corrupt(&self) -> BackupError {
        BackupError::Corrupt { offset: self.offset }
    }
}

/// Returns the head of a backup, and its checksum.
pub(super) fn encode_head(version: u8, info: &BackupInfo) -> (Bytes, u32) {
    let micros = info.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    let mut head = BytesMut::with_capacity(HEAD_BYTES);
    head.extend_from_slice(MAGIC);
    head.put_u8(version);
    head.put_u64_le(info.identity.0);
    head.put_u64_le(info.last.index.0);
    head.put_u64_le(info.last.term.0);
    head.put_u64_le(u64::try_from(micros).unwrap_or(u64::MAX));
    head.put_u64_le(info.bytes);

    let checksum = crc32fast::hash(&head);
    head.put_u32_le(checksum);
    (head.freeze(), checksum)
}

pub(super) fn encode_block(head_checksum: u32, block: u64, data: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(data.len() + 2 * FIELD_BYTES);
    out.put_u32_le(u32::try_from(data.len()).expect("a block has at most 1 MiB"));
    out.extend_from_slice(data);

    let checksum = block_checksum(head_checksum, block, &out);
    out.put_u32_le(checksum);
    out.freeze()
}

/// Returns whether `head` begins the backup of a sharded cluster.
pub(super) fn is_sharded(head: &[u8]) -> bool {
    head.strip_prefix(MAGIC).is_some_and(|rest| rest.first() == Some(&SHARDED_VERSION))
}

fn block_checksum(head_checksum: u32, block: u64, length_and_data: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(head_checksum);
    hasher.update(&block.to_le_bytes());
    hasher.update(length_and_data);
    hasher.finalize()
}

const MAGIC: &[u8] = b"quorbkup";
const VERSION: u8 = 1;
pub(super) const SHARDED_VERSION: u8 = 2;

pub(super) const HEAD_BYTES: usize = 53;

/// The size of a length, and that of a checksum.
pub(super) const FIELD_BYTES: usize = 4;

/// A client fetches one block in each round trip.
pub(super) const BLOCK_BYTES_MAX: usize = 1 << 20;
