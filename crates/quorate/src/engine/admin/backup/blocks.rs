//! Reads the blocks of a backup from a file or a pipe.

use std::io::Read;

use bytes::Bytes;

use super::format::{Checker, FIELD_BYTES, HEAD_BYTES};
use super::{BackupError, BackupInfo};

/// A backup whose head has been read.
pub(crate) struct Blocks<R> {
    pub(crate) info: BackupInfo,
    /// The head or the last block, as it was read.
    pub(super) piece: Vec<u8>,
    source: R,
    checker: Checker,
}

impl<R: Read> Blocks<R> {
    pub(crate) fn open(mut source: R) -> Result<Self, BackupError> {
        let mut piece = Vec::new();
        fill(&mut source, &mut piece, HEAD_BYTES)?;
        let (info, checker) = Checker::after_head(&piece)?;
        Ok(Self { info, piece, source, checker })
    }

    /// Returns the next part of the snapshot, or `None` if the backup has ended, and is whole.
    pub(crate) fn next_block(&mut self) -> Result<Option<Bytes>, BackupError> {
        let Self { info, piece, source, checker } = self;
        piece.clear();
        if checker.is_complete() {
            checker.check_end()?;
            if fill(source, piece, 1)? > 0 {
                return Err(checker.corrupt());
            }
            info.bytes = checker.offset;
            return Ok(None);
        }
        fill(source, piece, FIELD_BYTES)?;
        let length = piece.first_chunk().ok_or_else(|| checker.ended_after(piece.len()))?;
        let block_bytes = checker.block_bytes(*length)?;
        fill(source, piece, block_bytes)?;
        if piece.len() < block_bytes {
            return Err(checker.ended_after(piece.len()));
        }
        Ok(Some(Bytes::copy_from_slice(checker.check_block(piece)?)))
    }
}

/// Extends `piece` to `bytes`, unless the source ends.
fn fill(source: &mut impl Read, piece: &mut Vec<u8>, bytes: usize) -> Result<usize, BackupError> {
    source.take((bytes - piece.len()) as u64).read_to_end(piece).map_err(BackupError::Io)
}
