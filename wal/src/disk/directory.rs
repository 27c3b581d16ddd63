//! A directory of the operating system.

#[cfg(unix)]
mod unix;
#[cfg(not(any(unix, windows)))]
mod unsupported;
#[cfg(windows)]
mod windows;

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::{Disk, File};
#[cfg(unix)]
use unix as system;
#[cfg(not(any(unix, windows)))]
use unsupported as system;
#[cfg(windows)]
use windows as system;

use super::mount::{Mount, MountedFile, MountedLock};
use super::{Place, private};
use crate::data_dir::find_owned;
use crate::error::OpenError;
use crate::format::name::Name;

/// A directory, and the files in it. Links to files count as files.
///
/// It stays the same directory if the process changes its working directory.
///
/// On Unix, new directories get the mode 700, and new files 600. An existing directory keeps its
/// mode. When a writer takes a lock in it, other users lose their rights to its data files.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    folder: Backend<fs::File, Mount>,
}

/// A file of a [`Directory`].
#[derive(Debug)]
pub struct DirectoryFile {
    file: Backend<SystemFile, MountedFile>,
}

/// An exclusive lock, against openers in this process and in others. It lasts until it is dropped.
///
/// Dropping it releases the lock, even if a child process still has a copy of the descriptor. If
/// the owner is killed, the lock lasts until each of its forks has ended or started another
/// program.
#[derive(Debug)]
pub struct DirectoryLock {
    _lock: Backend<SystemLock, MountedLock>,
}

/// Only a host makes mounted directories, so that its parts have the same types on any disk.
#[derive(Debug)]
enum Backend<S, M> {
    System(S),
    Mounted(M),
}

#[derive(Debug)]
struct SystemFile {
    path: PathBuf,
    file: fs::File,
    is_writable: bool,
    /// Some network file systems report 0 links for every file.
    counts_links: bool,
    /// The directory that had the file when it was opened, if the system can identify it.
    folder: Option<FolderId>,
    /// The time in nanoseconds until which the directory counts as not moved.
    unmoved_until: AtomicU64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct FolderId {
    device: u64,
    inode: u64,
}

#[derive(Debug)]
struct SystemLock {
    file: fs::File,
    /// The process that took the lock.
    owner: u32,
}

impl Directory {
    /// Opens the directory `path`. Creates it and its missing parents, and syncs the directories
    /// that they are in.
    ///
    /// # Errors
    ///
    /// Those of the file system. They name the path.
    pub fn new(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        if let Some(file) = path.ancestors().find(|it| it.is_file()) {
            let reason = format!("{} is a file: name a directory", file.display());
            return Err(io::Error::new(io::ErrorKind::NotADirectory, reason));
        }

        let is_missing = |it: &&Path| !it.is_dir();
        let missing = path.ancestors().take_while(is_missing).count();
        repeat(|| private::create_directories(&path)).map_err(name(&path))?;
        for made in path.ancestors().take(missing) {
            sync_parent(made)?;
        }
        if missing == 0 {
            // The process that created the directory may have been killed before it synced the
            // parent. If the parent cannot be opened, assume that it was synced.
            _ = sync_parent(&path);
        }
        let folder = system::open_folder(&path).map_err(name(&path))?;
        Ok(Self { path, folder: Backend::System(folder) })
    }

    /// Like [`new`](Self::new), but refuses the data directory of a node or a host. Every
    /// constructor of a log that takes a path calls this one.
    ///
    /// # Errors
    ///
    /// [`OpenError::Owned`], or the error of the file system.
    pub fn for_log(path: impl AsRef<Path>) -> Result<Self, OpenError> {
        let failed = |source| OpenError::Io { doing: "open the directory", source };
        let directory = Self::new(path).map_err(failed)?;
        match find_owned(directory.path()).map_err(failed)? {
            Some(owned) => Err(OpenError::Owned { path: owned.display().to_string() }),
            None => Ok(directory),
        }
    }

    /// Opens the directory `path`, and changes nothing.
    pub(crate) fn existing(path: &Path) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        let folder = system::open_folder(&path).map_err(name(&path))?;
        Ok(Self { path, folder: Backend::System(folder) })
    }

    pub(super) const fn mounted(path: PathBuf, mount: Mount) -> Self {
        Self { path, folder: Backend::Mounted(mount) }
    }

    /// Returns the absolute path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Disk for Directory {
    type File = DirectoryFile;
    type Lock = DirectoryLock;

    fn create_new(&self, name: &str) -> io::Result<DirectoryFile> {
        if let Some(mount) = self.mount() {
            return Ok(DirectoryFile { file: Backend::Mounted(mount.create_new(name)?) });
        }

        let path = self.path.join(name);
        let file =
            private::file_options().create_new(true).open(&path).map_err(self::name(&path))?;
        Ok(DirectoryFile { file: Backend::System(SystemFile::new(path, file, true)) })
    }

    fn open(&self, name: &str) -> io::Result<DirectoryFile> {
        if let Some(mount) = self.mount() {
            return Ok(DirectoryFile { file: Backend::Mounted(mount.open(name)?) });
        }

        let path = self.path.join(name);
        let opened = match OpenOptions::new().read(true).write(true).open(&path) {
            Err(error) if is_read_only(&error) => fs::File::open(&path).map(|file| (file, false)),
            result => result.map(|file| (file, true)),
        };
        let (file, is_writable) = opened.map_err(self::name(&path))?;
        Ok(DirectoryFile { file: Backend::System(SystemFile::new(path, file, is_writable)) })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if let Some(mount) = self.mount() {
            return mount.rename(from, to);
        }

        let from = self.path.join(from);
        let to = self.path.join(to);
        repeat(|| fs::rename(&from, &to)).map_err(name(&to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if let Some(mount) = self.mount() {
            return mount.remove(name);
        }

        let path = self.path.join(name);
        repeat(|| fs::remove_file(&path)).map_err(self::name(&path))
    }

    /// Fails if a directory has the name of a segment, because the log could not create that
    /// segment.
    fn list(&self) -> io::Result<Vec<String>> {
        match &self.folder {
            Backend::System(_) => repeat(|| self.names()),
            Backend::Mounted(mount) => mount.list(),
        }
    }

    fn sync_dir(&self) -> io::Result<()> {
        match &self.folder {
            Backend::System(folder) => sync_folder(folder, &self.path),
            Backend::Mounted(mount) => mount.sync_dir(),
        }
    }

    fn lock(&self, name: &str) -> io::Result<DirectoryLock> {
        let lock = match &self.folder {
            Backend::System(_) => Backend::System(self.system_lock(name)?),
            Backend::Mounted(mount) => Backend::Mounted(mount.lock(name)?),
        };
        Ok(DirectoryLock { _lock: lock })
    }
}

impl Directory {
    /// Returns the free space on the disk, if the system tells it.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        match &self.folder {
            Backend::System(folder) => system::free_bytes(folder),
            Backend::Mounted(_) => None,
        }
    }

    pub(crate) fn place(&self) -> Place {
        Place { path: self.path.clone(), mount: self.mount().cloned() }
    }

    const fn mount(&self) -> Option<&Mount> {
        match &self.folder {
            Backend::System(_) => None,
            Backend::Mounted(mount) => Some(mount),
        }
    }

    fn system_lock(&self, name: &str) -> io::Result<SystemLock> {
        let path = self.path.join(name);
        let mut options = private::file_options();
        options.create(true).truncate(false);
        let locked = match repeat(|| system::lock(&options, &path)) {
            // On a read-only file system, an existing lock file can still be locked.
            Err(error) if is_read_only(&error) => {
                let held = repeat(|| system::lock(OpenOptions::new().read(true), &path));
                held.map_err(|it| if it.kind() == io::ErrorKind::NotFound { error } else { it })
            }
            result => result,
        };
        let file = locked.map_err(self::name(&path))?;
        private::tighten_files(&self.path);
        Ok(SystemLock { file, owner: std::process::id() })
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(name(&self.path))? {
            let entry = entry.map_err(name(&self.path))?;
            let path = entry.path();
            let Ok(file) = entry.file_name().into_string() else { continue };
            let kind = entry.file_type().map_err(name(&path))?;
            if kind.is_dir() && (Name::parse(&file).is_some() || Name::is_temporary(&file)) {
                let text = "a directory has the name of a segment: move or rename it";
                return Err(name(&path)(io::Error::new(io::ErrorKind::IsADirectory, text)));
            }
            // A link without a target is listed, so that opening it fails. Leaving it out would
            // hide a missing segment.
            let is_link = || fs::metadata(&path).map_or(true, |it| it.is_file());
            if kind.is_file() || kind.is_symlink() && is_link() {
                names.push(file);
            }
        }
        names.sort();
        Ok(names)
    }
}

impl Drop for SystemLock {
    fn drop(&mut self) {
        // In a forked child, dropping its copy must not release the lock of the parent.
        if self.owner == std::process::id() {
            system::unlock(&self.file);
        }
    }
}

impl DirectoryFile {
    fn inner(&self) -> &dyn File {
        match &self.file {
            Backend::System(file) => file,
            Backend::Mounted(file) => &file.0,
        }
    }
}

impl File for DirectoryFile {
    fn len(&self) -> io::Result<u64> {
        self.inner().len()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        self.inner().read_at(offset, out)
    }

    fn write_all_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner().write_all_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner().set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner().sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<bool> {
        self.inner().allocate(len)
    }

    fn is_deleted(&self) -> bool {
        self.inner().is_deleted()
    }
}

impl SystemFile {
    fn new(path: PathBuf, file: fs::File, is_writable: bool) -> Self {
        let counts_links = !system::has_no_links(&file);
        let folder = path.parent().and_then(|folder| FolderId::of(folder).ok());
        Self { path, file, is_writable, counts_links, folder, unmoved_until: AtomicU64::new(0) }
    }

    /// Returns whether the directory of the file is certainly no longer at its path.
    #[expect(clippy::disallowed_methods, reason = "the files of the system are in real time")]
    fn is_moved(&self) -> bool {
        let now = quorate_core::system::now().as_nanos();
        if now < self.unmoved_until.load(Ordering::Relaxed) {
            return false;
        }

        let (Some(opened), Some(path)) = (self.folder, self.path.parent()) else { return false };
        let is_moved = match FolderId::of(path) {
            Ok(present) => present != opened,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if !is_moved {
            self.unmoved_until.store(now + MOVE_CHECK_NANOS, Ordering::Relaxed);
        }
        is_moved
    }

    /// Returns the file, if it was opened for writing.
    fn writable(&self) -> io::Result<&fs::File> {
        if self.is_writable { Ok(&self.file) } else { Err(io::ErrorKind::PermissionDenied.into()) }
    }

    fn write(&self, write: impl FnOnce(&fs::File) -> io::Result<()>) -> io::Result<()> {
        self.writable().and_then(write).map_err(name(&self.path))
    }
}

impl File for SystemFile {
    fn len(&self) -> io::Result<u64> {
        repeat(|| self.file.metadata()).map(|it| it.len()).map_err(name(&self.path))
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        repeat(|| system::read_at(&self.file, offset, out)).map_err(name(&self.path))
    }

    fn write_all_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write(|file| system::write_all_at(file, offset, bytes))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.write(|file| file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data().map_err(name(&self.path))
    }

    fn allocate(&self, len: u64) -> io::Result<bool> {
        let allocated = self.writable().and_then(|file| system::allocate(file, len));
        allocated.map_err(name(&self.path))
    }

    fn is_deleted(&self) -> bool {
        (self.counts_links && system::has_no_links(&self.file)) || self.is_moved()
    }
}

impl FolderId {
    #[cfg(unix)]
    fn of(path: &Path) -> io::Result<Self> {
        use std::os::unix::fs::MetadataExt as _;

        let metadata = fs::metadata(path)?;
        Ok(Self { device: metadata.dev(), inode: metadata.ino() })
    }

    /// Windows does not let a directory with open files be moved.
    #[cfg(not(unix))]
    fn of(_: &Path) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Syncs the parent directory of the absolute `path`. The root has none.
fn sync_parent(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent() else { return Ok(()) };
    sync_folder(&system::open_folder(parent).map_err(name(parent))?, parent)
}

fn sync_folder(folder: &fs::File, path: &Path) -> io::Result<()> {
    folder.sync_all().map_err(|error| match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => {
            let path = path.display();
            let text = format!(
                "{path}: this file system cannot sync a directory, so a new file may be gone \
                 after a power cut; choose a directory on another file system ({error})"
            );
            io::Error::new(io::ErrorKind::Unsupported, text)
        }
        _ => name(path)(error),
    })
}

fn is_read_only(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

/// Repeats `call` while signals interrupt it. The standard library does so only when it opens,
/// truncates or syncs a file.
fn repeat<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Adds `path` to the text of an error. An exhausted quota becomes [`io::ErrorKind::StorageFull`];
/// other kinds stay the same.
fn name(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| {
        let kind = match error.kind() {
            io::ErrorKind::QuotaExceeded => io::ErrorKind::StorageFull,
            kind => kind,
        };
        io::Error::new(kind, format!("{}: {error}", path.display()))
    }
}

/// The pause between two lookups of a directory. One after each sync would add 4 % on a fast disk.
const MOVE_CHECK_NANOS: u64 = 1_000_000;

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    /// A forked child process has a copy of the descriptor until it starts another program.
    #[test]
    fn a_lock_ends_with_its_owner_even_if_another_descriptor_is_open() {
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let directory = Directory::new(folder.path()).expect("the folder exists");
        let lock = directory.system_lock("LOCK").expect("it is free");
        let copy = lock.file.try_clone().expect("there are descriptors");
        let refused = directory.lock("LOCK").map_err(|error| error.kind());
        assert_eq!(refused.err(), Some(io::ErrorKind::WouldBlock));
        drop(lock);
        let again = directory.system_lock("LOCK").expect("its owner was dropped");
        // A fork of the former owner cannot release this lock.
        drop(SystemLock { file: copy, owner: 0 });
        drop(SystemLock {
            file: again.file.try_clone().expect("there are descriptors"),
            owner: std::process::id() + 1,
        });
        assert!(directory.lock("LOCK").is_err(), "it is held");
    }

    #[test]
    fn an_interrupted_call_is_repeated_and_another_error_is_returned() {
        let mut results = [io::ErrorKind::Interrupted, io::ErrorKind::NotFound].into_iter();
        let failed = repeat(|| results.next().map_or(Ok(()), |kind| Err(kind.into())));
        assert_eq!(failed.map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
        let mut tries = 0;
        let done = repeat(|| {
            tries += 1;
            if tries < 5 { Err(io::ErrorKind::Interrupted.into()) } else { Ok(tries) }
        });
        assert_eq!(done.expect("it is repeated"), 5);
    }
}
