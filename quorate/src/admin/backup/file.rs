//! A file that gets its name only when it is complete and durable.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use quorate_core::Disk as _;
use quorate_wal::Directory;

use super::BackupError;
use crate::node::start::random;

/// Dropping an unfinished file deletes it.
pub(super) struct PartialFile {
    file: File,
    path: PathBuf,
    /// Its name until it is finished.
    temporary: PathBuf,
}

impl PartialFile {
    pub(super) fn create(path: PathBuf) -> Result<Self, BackupError> {
        // The rename would replace a link, a pipe or a device instead of writing to it.
        if fs::symlink_metadata(&path).is_ok_and(|found| !found.is_file()) {
            let source = io::Error::other("it exists, and is no regular file");
            return Err(BackupError::File { path, source });
        }
        let temporary = directory_of(&path).join(format!(".{:016x}.partial", random()));
        let mut options = File::options();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        match options.open(&temporary) {
            Ok(file) => Ok(Self { file, path, temporary }),
            Err(source) => Err(BackupError::File { path, source }),
        }
    }

    pub(super) fn append(mut self, data: &[u8]) -> Result<Self, BackupError> {
        self.file.write_all(data).map_err(|source| self.failed(source))?;
        Ok(self)
    }

    pub(super) fn finish(self) -> Result<(), BackupError> {
        let finish = || {
            self.file.sync_all()?;
            fs::rename(&self.temporary, &self.path)?;
            Directory::new(directory_of(&self.path))?.sync_dir()
        };
        finish().map_err(|source| self.failed(source))
    }

    fn failed(&self, source: io::Error) -> BackupError {
        BackupError::File { path: self.path.clone(), source }
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After the rename, there is no such file.
        _ = fs::remove_file(&self.temporary);
    }
}

/// Deletes the files that a killed process has left in `directory`. A failure only wastes room.
pub(super) fn remove_unfinished(directory: &Path) {
    for file in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = file.file_name();
        let number =
            name.to_str().and_then(|name| name.strip_prefix('.')?.strip_suffix(".partial"));
        if number.is_some_and(|number| u64::from_str_radix(number, 16).is_ok()) {
            _ = fs::remove_file(file.path());
        }
    }
}

fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
