//! A small file system: one directory of files.

use std::io;

/// A directory that contains only files.
///
/// Names are plain file names. Creating, renaming and removing a file survives a crash only after
/// [`sync_dir`](Self::sync_dir). Data written to a file survives only after [`File::sync_data`].
///
/// # Errors
///
/// Callers tell errors apart by their kind: [`NotFound`](io::ErrorKind::NotFound) if the named file
/// does not exist, [`StorageFull`](io::ErrorKind::StorageFull) if the disk is full, and the kinds
/// that the documentation of a method names.
///
/// After a failed sync of a file or of the directory, it is unknown which changes are durable.
/// Never retry a failed sync: see [`StorageError`](crate::StorageError).
#[expect(clippy::missing_errors_doc, reason = "one contract for all methods, above")]
pub trait Disk: Send + Sync {
    /// An open file.
    type File: File;
    /// A lock, held until this value is dropped.
    type Lock: Send + Sync;

    /// Creates the empty file `name` and opens it. Fails with
    /// [`AlreadyExists`](io::ErrorKind::AlreadyExists) if the file exists.
    fn create_new(&self, name: &str) -> io::Result<Self::File>;

    /// Opens `name` for reading and writing. If the caller may only read the file, it is opened
    /// for reading, and writes fail with [`PermissionDenied`](io::ErrorKind::PermissionDenied).
    fn open(&self, name: &str) -> io::Result<Self::File>;

    /// Renames the file `from` to `to`. An existing file `to` is replaced.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes `name`.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the names of all files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes all creations, renames and removals of files durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Takes the lock called `name`. The lock is also released if the process is killed. Fails with
    /// [`WouldBlock`](io::ErrorKind::WouldBlock) if this or another process holds the lock.
    ///
    /// The lock may be an empty file with this name, which [`list`](Self::list) then returns.
    fn lock(&self, name: &str) -> io::Result<Self::Lock>;
}

/// An open file of a [`Disk`]. Offsets and lengths are in bytes.
///
/// # Errors
///
/// The errors of [`Disk`].
#[expect(clippy::len_without_is_empty, reason = "asking for the length can fail")]
#[expect(clippy::missing_errors_doc, reason = "one contract for all methods, above")]
pub trait File: Send + Sync {
    /// Returns the length of the file.
    fn len(&self) -> io::Result<u64>;

    /// Reads from `offset` into `out`, and returns the number of bytes read. It is 0 only at the
    /// end of the file, or if `out` is empty.
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`. After an error, a part of them may have been written. If
    /// `offset` is beyond the end of the file, the gap is filled with zeros.
    fn write_all_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates the file to `len` bytes, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes the content and the length of the file durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Reserves disk space, so that writes below `len` do not fail because the disk is full. The
    /// length and the content of the file stay the same.
    ///
    /// Returns `false` if the file system does not support this.
    fn allocate(&self, len: u64) -> io::Result<bool> {
        _ = len;
        Ok(false)
    }

    /// Returns whether the file has certainly lost its name since it was opened, so that a restart
    /// would not find it. The default is `false`.
    fn is_deleted(&self) -> bool {
        false
    }
}
