//! A disk for bulk data, which leaves room for the log of its node, and can inject faults.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::quorate_core::{Disk, File};
use rustix::fs::statvfs;

/// A disk, or one of its files, that is full shortly before its file system is.
///
/// The node can therefore still write the command that deletes data.
#[derive(Debug)]
pub struct Guarded<T> {
    inner: T,
    root: Arc<Path>,
    injects_faults: bool,
    is_shrinking: Arc<AtomicBool>,
}

/// A fault of a [`Guarded`] disk.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum DiskFault {
    /// Writes find no space.
    Full,
    /// Reads, writes and syncs fail.
    Failing,
    /// Only the reserve is left.
    NearlyFull,
}

impl DiskFault {
    /// Returns the name of the file that turns this fault on.
    #[must_use]
    pub const fn file_name(self) -> &'static str {
        match self {
            Self::Full => "FULL",
            Self::Failing => "FAILING",
            Self::NearlyFull => "NEARLY_FULL",
        }
    }
}

impl<T> Guarded<T> {
    /// Wraps `inner`, which is on the file system of the directory `root`. With `injects_faults`,
    /// the disk has a [`DiskFault`] while `root` has the file of that fault.
    pub fn new(inner: T, root: &Path, injects_faults: bool) -> Self {
        Self { inner, root: root.into(), injects_faults, is_shrinking: Arc::default() }
    }

    /// Lets all writes use half of the reserve while `is_shrinking` is set. Some logs must write
    /// before they can free any space.
    #[must_use]
    pub fn with_shrinking(self, is_shrinking: Arc<AtomicBool>) -> Self {
        Self { is_shrinking, ..self }
    }

    fn wrap<F>(&self, inner: F) -> Guarded<F> {
        Guarded {
            inner,
            root: Arc::clone(&self.root),
            injects_faults: self.injects_faults,
            is_shrinking: Arc::clone(&self.is_shrinking),
        }
    }

    fn working(&self) -> io::Result<&T> {
        if self.has(DiskFault::Failing) {
            return Err(io::Error::other("injected failure of the disk"));
        }
        Ok(&self.inner)
    }

    fn writable(&self, bytes: u64) -> io::Result<&T> {
        if self.has(DiskFault::Full) || self.would_use_reserve(bytes) {
            return Err(ErrorKind::StorageFull.into());
        }
        self.working()
    }

    fn would_use_reserve(&self, bytes: u64) -> bool {
        // Without these numbers, the write itself finds out.
        let Ok(space) = statvfs(&*self.root) else { return false };
        let capacity = space.f_blocks.saturating_mul(space.f_frsize);
        let reserve = RESERVE_BYTES_MAX.min(capacity / 8);
        let mut free = space.f_bavail.saturating_mul(space.f_frsize);
        if self.has(DiskFault::NearlyFull) {
            free = free.min(reserve);
        }

        let is_urgent = bytes <= SHORT_WRITE_BYTES || self.is_shrinking.load(Ordering::Relaxed);
        let kept = if is_urgent { reserve / 2 } else { reserve };
        free.saturating_sub(bytes) < kept
    }

    fn has(&self, fault: DiskFault) -> bool {
        self.injects_faults && self.root.join(fault.file_name()).exists()
    }
}

impl<D: Disk> Disk for Guarded<D> {
    type File = Guarded<D::File>;
    type Lock = D::Lock;

    fn create_new(&self, name: &str) -> io::Result<Self::File> {
        Ok(self.wrap(self.writable(0)?.create_new(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Self::File> {
        Ok(self.wrap(self.working()?.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.working()?.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.working()?.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.working()?.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.working()?.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Self::Lock> {
        self.working()?.lock(name)
    }
}

impl<F: File> File for Guarded<F> {
    fn len(&self) -> io::Result<u64> {
        self.working()?.len()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        self.working()?.read_at(offset, out)
    }

    fn write_all_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.writable(bytes.len() as u64)?.write_all_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.working()?.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.working()?.sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<bool> {
        self.writable(len)?.allocate(len)
    }
}

/// Two segments of the log of a node.
const RESERVE_BYTES_MAX: u64 = 128 << 20;

/// Such writes may use half of the reserve, because a log needs them to open and to free space.
const SHORT_WRITE_BYTES: u64 = 4 << 10;
