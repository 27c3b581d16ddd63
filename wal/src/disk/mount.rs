//! A directory on a [`Disk`] of the user, which has only files.
//!
//! The file `MARK` in the subdirectory `log` has the name `log+MARK`. The empty file `log+` shows
//! that the subdirectory exists.

use std::any::Any;
use std::collections::BTreeSet;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::{fmt, io};

use quorate_core::{Disk, File};

#[derive(Clone, Debug)]
pub(super) struct Mount {
    disk: Arc<Opaque<dyn AnyDisk>>,
    /// Empty for the root. Otherwise it ends with `SEPARATOR`.
    prefix: String,
}

pub(super) type MountedFile = Box<Opaque<dyn File>>;
pub(super) type MountedLock = Box<Opaque<dyn Any + Send + Sync>>;

/// Gives a value of the user the traits that `Directory` and its files have.
pub(super) struct Opaque<T: ?Sized>(pub(super) T);

impl Mount {
    pub(super) fn new(disk: impl Disk + 'static) -> Self {
        Self { disk: Arc::new(Opaque(disk)), prefix: String::new() }
    }

    pub(super) fn join(&self, name: &str) -> Self {
        Self { disk: Arc::clone(&self.disk), prefix: format!("{}{name}{SEPARATOR}", self.prefix) }
    }

    /// Creates this directory and its missing parents, durably.
    pub(super) fn create(&self) -> io::Result<()> {
        for (end, _) in self.prefix.match_indices(SEPARATOR) {
            match self.disk.0.create_new(&self.prefix[..=end]) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => self.sync_dir()?,
            }
        }
        Ok(())
    }

    pub(super) fn exists(&self) -> io::Result<bool> {
        Ok(self.prefix.is_empty() || self.disk.0.list()?.contains(&self.prefix))
    }

    /// Returns the names of the files and the subdirectories.
    pub(super) fn entries(&self) -> io::Result<BTreeSet<String>> {
        let names = self.descendants()?;
        let entries = names.iter().map(|name| name.strip_suffix(SEPARATOR).unwrap_or(name));
        Ok(entries.filter(|name| !name.contains(SEPARATOR)).map(str::to_owned).collect())
    }

    /// Moves a file or a subdirectory. After a crash, a subdirectory may have moved in part. It
    /// then still exists under its old name, and another call finishes the move.
    pub(super) fn move_entry(&self, name: &str, to: &Self, new_name: &str) -> io::Result<()> {
        let source = self.join(name);
        if !source.exists()? {
            return self.disk.0.rename(&self.name_of(name), &to.name_of(new_name));
        }

        let target = to.join(new_name);
        for file in source.descendants()? {
            self.disk.0.rename(&source.name_of(&file), &target.name_of(&file))?;
        }
        self.sync_dir()?;
        self.disk.0.rename(&source.prefix, &target.prefix)
    }

    /// Removes this subdirectory with its content.
    pub(super) fn remove_all(&self) -> io::Result<()> {
        for file in self.descendants()? {
            self.remove(&file)?;
        }
        self.sync_dir()?;
        self.disk.0.remove(&self.prefix)
    }

    pub(super) fn create_new(&self, name: &str) -> io::Result<MountedFile> {
        self.disk.0.create_new(&self.name_of(name))
    }

    pub(super) fn open(&self, name: &str) -> io::Result<MountedFile> {
        self.disk.0.open(&self.name_of(name))
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.0.rename(&self.name_of(from), &self.name_of(to))
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.0.remove(&self.name_of(name))
    }

    pub(super) fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.descendants()?;
        names.retain(|name| !name.contains(SEPARATOR));
        Ok(names)
    }

    pub(super) fn sync_dir(&self) -> io::Result<()> {
        self.disk.0.sync_dir()
    }

    pub(super) fn lock(&self, name: &str) -> io::Result<MountedLock> {
        self.disk.0.lock(&self.name_of(name))
    }

    /// Returns all files below this directory, without its prefix.
    fn descendants(&self) -> io::Result<Vec<String>> {
        let all = self.disk.0.list()?;
        let below = all.iter().filter_map(|name| name.strip_prefix(&self.prefix));
        Ok(below.filter(|name| !name.is_empty()).map(str::to_owned).collect())
    }

    fn name_of(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

/// `Disk` as a trait object.
trait AnyDisk: Send + Sync {
    fn create_new(&self, name: &str) -> io::Result<MountedFile>;
    fn open(&self, name: &str) -> io::Result<MountedFile>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    fn list(&self) -> io::Result<Vec<String>>;
    fn sync_dir(&self) -> io::Result<()>;
    fn lock(&self, name: &str) -> io::Result<MountedLock>;
}

impl<D: Disk + 'static> AnyDisk for D {
    fn create_new(&self, name: &str) -> io::Result<MountedFile> {
        Ok(Box::new(Opaque(Disk::create_new(self, name)?)))
    }

    fn open(&self, name: &str) -> io::Result<MountedFile> {
        Ok(Box::new(Opaque(Disk::open(self, name)?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Disk::rename(self, from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Disk::remove(self, name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Disk::list(self)
    }

    fn sync_dir(&self) -> io::Result<()> {
        Disk::sync_dir(self)
    }

    fn lock(&self, name: &str) -> io::Result<MountedLock> {
        Ok(Box::new(Opaque(Disk::lock(self, name)?)))
    }
}

// A disk must be usable after a crash at any point, so also after a panic.
impl<T: ?Sized> UnwindSafe for Opaque<T> {}
impl<T: ?Sized> RefUnwindSafe for Opaque<T> {}

impl<T: ?Sized> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// Valid in the file names of all systems, and used in none of ours.
const SEPARATOR: char = '+';
