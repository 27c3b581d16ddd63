//! Backups, as streams and as files.

mod blocks;
mod error;
mod file;
mod format;
mod restore;
mod sharded;
mod staged;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use file::PartialFile;
use format::Checker;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _};
use quorate_consensus::LogId;
use quorate_transport::any_runtime::ambient_runtime;

use crate::ClusterId;

pub(crate) use blocks::Blocks;
pub use error::BackupError;
pub(crate) use format::{Content, Pieces};
pub use restore::restore_node;
pub use restore::{restore, verify_backup};
#[cfg(feature = "coordination")]
pub(crate) use restore::{restore_after, restore_main};
pub(crate) use restore::{restored_records, snapshot_records};
pub use sharded::StagedBackup;
pub(crate) use sharded::sharded_backup;
pub(crate) use staged::StagedReader;

/// A backup that is being taken, from [`Node::backup`](crate::Node::backup) or
/// [`Client::backup`](crate::Client::backup).
///
/// [`save`](Self::save) it as a file, or pass its chunks to a pipe or an object store. The chunks
/// in their order are that file. [`restore`] makes a cluster of it.
///
/// # Format
///
/// ```text
/// backup   head | block, .. | empty block
/// head     "quorbkup" | u8 1 | u64 cluster | u64 index | u64 term | u64 microseconds since 1970
///          | u64 size of the backup | u32 CRC-32 of these bytes
/// block    u32 length, at most 1 MiB | part of a snapshot | u32 CRC-32
/// ```
///
/// Integers are little-endian. The checksum of a block continues that of the head, and covers the
/// number of the block as `u64`, its length and its data. So it also detects blocks in a wrong
/// order, and those of another backup.
///
/// The backup of a sharded cluster has version 2. Its index, term and size are 0, and its blocks
/// hold the records that `quorate-shards` describes.
///
/// # Examples
///
/// ```
/// use std::io::{Write, stdout};
///
/// use quorate::Backup;
///
/// async fn pipe(mut backup: Backup) -> Result<(), Box<dyn std::error::Error>> {
///     while let Some(piece) = backup.next_piece().await? {
///         stdout().write_all(&piece)?;
///     }
///     Ok(stdout().flush()?)
/// }
/// ```
pub struct Backup {
    info: BackupInfo,
    /// The first chunk, until it is taken.
    head: Option<Bytes>,
    blocks: BoxStream<'static, Result<Bytes, BackupError>>,
    checker: Checker,
    /// Frees the backup at a remote node.
    pub(crate) release: Option<BoxFuture<'static, ()>>,
}

/// The description of a backup.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct BackupInfo {
    /// The identity of the cluster.
    pub identity: ClusterId,
    /// The last entry that the backup contains. `0@0` for a sharded cluster, which has many logs.
    pub last: LogId,
    /// When it was made, by the clock of its node.
    pub time: SystemTime,
    /// The size of the whole backup. For a sharded cluster, it is 0 until the last chunk is taken.
    pub bytes: u64,
}

impl Backup {
    /// Takes the head from `pieces`.
    pub(crate) async fn from_pieces(
        mut pieces: BoxStream<'static, Result<Bytes, BackupError>>,
    ) -> Result<Self, BackupError> {
        let head = pieces.next().await.ok_or(BackupError::Cut { bytes: 0 })??;
        let (info, checker) = Checker::after_head(&head)?;
        Ok(Self { info, head: Some(head), blocks: pieces.fuse().boxed(), checker, release: None })
    }

    /// Returns the next chunk, of about 1 MiB, or `None` once the backup is complete.
    ///
    /// # Errors
    ///
    /// [`BackupError`] if the node or the connection has failed. Discard the chunks, and begin a
    /// new backup. A node keeps a backup for ten minutes after its last chunk was taken, or for 30
    /// s if it has two backups and a third one begins.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, BackupError> {
        if let Some(head) = self.head.take() {
            return Ok(Some(head));
        }
        match self.blocks.next().await {
            Some(Ok(block)) => {
                self.checker.check_block(&block)?;
                if self.checker.is_complete() && self.info.bytes == 0 {
                    self.info.bytes = self.checker.offset;
                }
                Ok(Some(block))
            }
            // The backup is whole, and only the end of its transfer has failed.
            Some(Err(_)) if self.checker.is_complete() => Ok(None),
            Some(Err(error)) => Err(error),
            None => self.checker.check_end().map(|()| None),
        }
    }

    /// Writes the backup to a file that only this user can read. The file gets the name `path`, and
    /// replaces an older one, only when it is complete and durable.
    ///
    /// # Errors
    ///
    /// [`BackupError`] if the node or the disk has failed. An older file is then unchanged.
    pub async fn save(self, path: impl AsRef<Path>) -> Result<BackupInfo, BackupError> {
        self.save_with_progress(path, |_| {}).await
    }

    /// Like [`save`](Self::save), and passes the number of written bytes to `progress`.
    ///
    /// # Errors
    ///
    /// As for [`save`](Self::save).
    pub async fn save_with_progress(
        mut self,
        path: impl AsRef<Path>,
        progress: impl FnMut(u64),
    ) -> Result<BackupInfo, BackupError> {
        let path = path.as_ref().to_owned();
        let saved = self.write_file(path, progress).await;
        if let Err(BackupError::File { .. }) = saved {
            self.cancel().await;
        }
        saved
    }

    /// Gives the backup up, and frees it at its node. The backup of a client that is only dropped
    /// keeps one of the node's two places for 30 s.
    pub async fn cancel(self) {
        if let Some(release) = self.release {
            release.await;
        }
    }

    /// Returns the description of the backup.
    #[must_use]
    pub const fn info(&self) -> BackupInfo {
        self.info
    }

    async fn write_file(
        &mut self,
        path: PathBuf,
        mut progress: impl FnMut(u64),
    ) -> Result<BackupInfo, BackupError> {
        let mut file = blocking(move || PartialFile::create(path)).await?;
        let mut written = 0;
        while let Some(piece) = self.next_piece().await? {
            written += piece.len() as u64;
            file = blocking(move || file.append(&piece)).await?;
            progress(written);
        }
        if written != self.info.bytes {
            // The caller has taken some chunks already.
            return Err(BackupError::Cut { bytes: written });
        }
        blocking(move || file.finish()).await?;
        Ok(self.info)
    }
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").field("info", &self.info).finish_non_exhaustive()
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, BackupError> {
    ambient_runtime().blocking(work).await.map_err(BackupError::Io)?
}
