//! The copy of a backup that a restore leaves in the directory, until a start fills the store.

use std::io::{self, Read};

use quorate_core::{Disk as _, File as _};
use quorate_wal::Directory;
use quorate_wal::disk::DirectoryFile;

use super::file::{is_partial_name, partial_name};
use crate::StartError;
use crate::engine::config::NodeConfig;
use crate::engine::server::directory::RESTORED;

/// Dropping an unfinished copy deletes it.
pub(super) struct StagedWriter {
    directory: Directory,
    file: DirectoryFile,
    /// Its name until it is finished.
    temporary: String,
    offset: u64,
}

pub(crate) struct StagedReader {
    file: DirectoryFile,
    offset: u64,
}

impl StagedWriter {
    pub(super) fn create(config: &NodeConfig) -> io::Result<Self> {
        let directory = config.place().create()?;
        for name in directory.list()?.iter().filter(|name| is_partial_name(name)) {
            // A killed process has left this file. A failure only wastes room.
            _ = directory.remove(name);
        }

        let temporary = partial_name(config.runtime().random());
        let file = directory.create_new(&temporary)?;
        Ok(Self { directory, file, temporary, offset: 0 })
    }

    pub(super) fn append(mut self, piece: &[u8]) -> io::Result<Self> {
        self.file.write_all_at(self.offset, piece)?;
        self.offset += piece.len() as u64;
        Ok(self)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.file.sync_data()?;
        self.directory.rename(&self.temporary, RESTORED)?;
        self.directory.sync_dir()
    }
}

impl Drop for StagedWriter {
    fn drop(&mut self) {
        // After the rename, there is no such file.
        _ = self.directory.remove(&self.temporary);
    }
}

impl StagedReader {
    /// Returns `None` if no restore has left a copy.
    pub(crate) fn open(config: &NodeConfig) -> Result<Option<Self>, StartError> {
        match config.place().open().and_then(|directory| directory.open(RESTORED)) {
            Ok(file) => Ok(Some(Self { file, offset: 0 })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(StartError::Folder { path: config.data.join(RESTORED), source }),
        }
    }
}

impl Read for StagedReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(self.offset, out)?;
        self.offset += count as u64;
        Ok(count)
    }
}
