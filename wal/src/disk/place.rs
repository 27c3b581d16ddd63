//! The location of a directory, which need not exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_core::Disk;

use super::Directory;
use super::mount::Mount;

/// A path in the file system, or on a [`Disk`] of the user. The checks and repairs of data
/// directories use only this type, so that they hold for both.
#[derive(Clone, Debug)]
pub struct Place {
    pub(super) path: PathBuf,
    pub(super) mount: Option<Mount>,
}

#[doc(hidden)]
impl Place {
    /// Returns the root of `disk`. Messages call it `path`.
    pub fn on(disk: impl Disk + 'static, path: PathBuf) -> Self {
        Self { path, mount: Some(Mount::new(disk)) }
    }

    /// Returns the place of the subdirectory `name`.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        Self { path: self.path.join(name), mount: self.mount.as_ref().map(|it| it.join(name)) }
    }

    /// Returns the path for messages.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path in the file system, or `None` on a disk of the user.
    #[must_use]
    pub fn system_path(&self) -> Option<&Path> {
        self.mount.is_none().then_some(&self.path)
    }

    /// Opens the directory, and creates it durably if it is missing.
    pub fn create(&self) -> io::Result<Directory> {
        let Some(mount) = &self.mount else { return Directory::new(&self.path) };
        mount.create()?;
        Ok(Directory::mounted(self.path.clone(), mount.clone()))
    }

    /// Opens the directory, or fails with `NotFound`. Changes nothing.
    pub fn open(&self) -> io::Result<Directory> {
        let Some(mount) = &self.mount else { return Directory::existing(&self.path) };
        if !mount.exists()? {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(Directory::mounted(self.path.clone(), mount.clone()))
    }

    /// Returns whether the directory has a file or a subdirectory `name`.
    pub fn has(&self, name: &str) -> io::Result<bool> {
        match &self.mount {
            Some(mount) => Ok(mount.entries()?.contains(name)),
            None => self.path.join(name).try_exists(),
        }
    }

    /// Returns the first of `STEM-1`, `STEM-2` and so on that the directory does not have.
    pub fn unused_name(&self, stem: &str) -> io::Result<String> {
        let entries = self.entries()?;
        let mut names = (1..=u64::MAX).map(|number| format!("{stem}-{number}"));
        Ok(names.find(|name| !entries.contains(name)).unwrap_or_default())
    }

    /// Returns the names of the files and the subdirectories.
    pub fn entries(&self) -> io::Result<BTreeSet<String>> {
        if let Some(mount) = &self.mount {
            return mount.entries();
        }
        let entries: Vec<_> = fs::read_dir(&self.path)?.collect::<Result<_, _>>()?;
        Ok(entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).collect())
    }

    /// Moves a file or a subdirectory into `to`, on the same disk. Sync both directories
    /// afterwards. If `name` still exists after a crash, repeat the call.
    pub fn move_entry(&self, name: &str, to: &Self, new_name: &str) -> io::Result<()> {
        match (&self.mount, &to.mount) {
            (Some(source), Some(target)) => source.move_entry(name, target, new_name),
            (None, None) => fs::rename(self.path.join(name), to.path.join(new_name)),
            _ => Err(io::ErrorKind::CrossesDevices.into()),
        }
    }

    /// Removes the subdirectory `name` with its content.
    pub fn remove_all(&self, name: &str) -> io::Result<()> {
        match &self.mount {
            Some(mount) => mount.join(name).remove_all(),
            None => fs::remove_dir_all(self.path.join(name)),
        }
    }
}

impl<P: AsRef<Path> + ?Sized> From<&P> for Place {
    fn from(path: &P) -> Self {
        Self { path: path.as_ref().to_owned(), mount: None }
    }
}

impl From<&Self> for Place {
    fn from(place: &Self) -> Self {
        place.clone()
    }
}
