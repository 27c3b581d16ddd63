//! A file that gets its name only when it is complete and durable.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use quorate_core::Disk as _;
use quorate_transport::any_runtime::ambient_runtime;
use quorate_wal::Directory;

use super::BackupError;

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
        let temporary = directory_of(&path).join(partial_name(ambient_runtime().random()));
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

pub(super) fn partial_name(random: u64) -> String {
    format!(".{random:016x}.partial")
}

pub(super) fn is_partial_name(name: &str) -> bool {
    let number = name.strip_prefix('.').and_then(|name| name.strip_suffix(".partial"));
    number.is_some_and(|number| u64::from_str_radix(number, 16).is_ok())
}

fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
