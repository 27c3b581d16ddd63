//! The backups of sharded clusters, whose content only `quorate-shards` understands.

use std::fmt;
use std::io::Read;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use quorate_consensus::LogId;

use super::format::{BLOCK_BYTES_MAX, SHARDED_VERSION, encode_block, encode_head};
use super::restore::{check_empty, keep};
use super::{Backup, BackupError, BackupInfo, Blocks, StagedReader};
use crate::engine::config::NodeConfig;
use crate::engine::server::directory;
use crate::{ClientError, ClusterId, StartError};

/// The content of the backup that a restore has left in the directory.
pub struct StagedBackup(Blocks<StagedReader>);

/// Cuts content of an unknown size into blocks.
struct Framer {
    content: BoxStream<'static, Result<Bytes, ClientError>>,
    unsent: Bytes,
    head_checksum: u32,
    next_block: u64,
    is_complete: bool,
}

/// Returns the backup of the cluster `identity` with `content`.
pub(crate) async fn sharded_backup(
    config: &NodeConfig,
    identity: u64,
    content: BoxStream<'static, Result<Bytes, ClientError>>,
) -> Result<Backup, BackupError> {
    let time = UNIX_EPOCH + config.runtime().time_since_1970();
    let info = BackupInfo { identity: ClusterId(identity), last: LogId::default(), time, bytes: 0 };
    let (head, head_checksum) = encode_head(SHARDED_VERSION, &info);

    let framer =
        Framer { content, unsent: Bytes::new(), head_checksum, next_block: 0, is_complete: false };
    // The stream ends at its first error, so a failed backup never gets its last block.
    let blocks = stream::try_unfold(framer, |mut framer| async {
        let block = framer.next_block().await.map_err(BackupError::Interrupted)?;
        Ok(block.map(|block| (block, framer)))
    });
    Backup::from_pieces(stream::iter([Ok(head)]).chain(blocks).boxed()).await
}

/// Verifies a backup, and copies it into the empty directory for the next start.
pub(super) fn stage(config: &NodeConfig, source: impl Read) -> Result<BackupInfo, BackupError> {
    let mut blocks = Blocks::open(source)?;
    let mut copy = keep(config, None, &blocks.piece)?;
    while blocks.next_block()?.is_some() {
        copy = keep(config, Some(copy), &blocks.piece)?;
    }

    let now = UNIX_EPOCH + config.runtime().time_since_1970();
    if let Ok(behind) = blocks.info.time.duration_since(now)
        && !behind.is_zero()
    {
        return Err(BackupError::Clock { behind });
    }

    // A pipe may have taken long, and a node may have run meanwhile.
    let _lock = directory::lock(config)?;
    check_empty(config)?;

    let finish = || {
        directory::begin_restore(config)?;
        directory::write_sharded(config)?;
        directory::remove_notes(config)?;
        let path = directory::restored_path(config);
        copy.finish().map_err(|source| StartError::Folder { path, source })?;
        directory::end_restore(config)
    };
    finish().map_err(|source| BackupError::Unfinished { path: config.data.clone(), source })?;
    Ok(blocks.info)
}

#[doc(hidden)]
impl StagedBackup {
    /// Returns `None` if no restore is pending.
    pub fn open(config: &NodeConfig) -> Result<Option<Self>, BackupError> {
        let Some(reader) = StagedReader::open(config)? else { return Ok(None) };
        Ok(Some(Self(Blocks::open(reader)?)))
    }

    /// Deletes the backup, once the store has committed all of it.
    pub fn remove(config: &NodeConfig) -> Result<(), StartError> {
        directory::remove_restored(config)
    }

    pub fn next_block(&mut self) -> Result<Option<Bytes>, BackupError> {
        self.0.next_block()
    }
}

impl Framer {
    async fn next_block(&mut self) -> Result<Option<Bytes>, ClientError> {
        if self.is_complete {
            return Ok(None);
        }

        // Only the last block may be empty.
        while self.unsent.is_empty() && !self.is_complete {
            match self.content.try_next().await? {
                Some(more) => self.unsent = more,
                None => self.is_complete = true,
            }
        }

        let data = self.unsent.split_to(self.unsent.len().min(BLOCK_BYTES_MAX));
        let block = encode_block(self.head_checksum, self.next_block, &data);
        self.next_block += 1;
        Ok(Some(block))
    }
}

impl fmt::Debug for StagedBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.info.fmt(f)
    }
}
