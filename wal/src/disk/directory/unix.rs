//! Operations that differ between operating systems, for Linux, macOS and other Unix systems.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

pub(super) fn open_folder(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Locks the file with `flock`, whose locks belong to the open file, so that two openers in one
/// process exclude each other. Locks of `fcntl` belong to the process.
pub(super) fn lock(options: &OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.open(path)?;
    file.try_lock()?;
    Ok(file)
}

/// Releases the lock, even if a child process has a copy of the descriptor.
pub(super) fn unlock(file: &File) {
    // If this fails, the lock ends when the last descriptor is closed.
    _ = file.unlock();
}

pub(super) fn free_bytes(folder: &File) -> Option<u64> {
    let stats = rustix::fs::fstatvfs(folder).ok()?;
    // Some virtual file systems report no size at all.
    (stats.f_blocks > 0).then(|| stats.f_bavail.saturating_mul(stats.f_frsize))
}

/// Asks only for the links. A query of its times would make Linux update them at the next write.
#[cfg(target_os = "linux")]
pub(super) fn has_no_links(file: &File) -> bool {
    use rustix::fs::{AtFlags, StatxFlags, statx};

    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
    statx(file, c"", flags, StatxFlags::NLINK).is_ok_and(|status| status.stx_nlink == 0)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn has_no_links(file: &File) -> bool {
    rustix::fs::fstat(file).is_ok_and(|status| status.st_nlink == 0)
}

pub(super) fn read_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<usize> {
    file.read_at(out, offset)
}

pub(super) fn write_all_at(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

#[cfg(any(target_os = "linux", target_os = "android"))]
pub(super) fn allocate(file: &File, len: u64) -> io::Result<bool> {
    use rustix::fs::{FallocateFlags, fallocate};

    allocate_by(len, |offset, len| fallocate(file, FallocateFlags::KEEP_SIZE, offset, len))
}

/// Reserves `len` bytes. `fallocate` takes an offset and a length.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn allocate_by(
    len: u64,
    mut fallocate: impl FnMut(u64, u64) -> rustix::io::Result<()>,
) -> io::Result<bool> {
    use rustix::io::Errno;

    let mut offset = 0;
    let mut step = len;
    while offset < len {
        step = step.min(len - offset);
        match fallocate(offset, step) {
            Ok(()) => offset += step,
            // Some file systems release all that an interrupted call reserved. If signals are
            // frequent, only shorter calls succeed.
            Err(Errno::INTR) => step = (step / 2).max(ALLOCATE_BYTES_MIN),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(true)
}

/// A call for this length takes no longer than a page fault.
#[cfg(any(target_os = "linux", target_os = "android"))]
const ALLOCATE_BYTES_MIN: u64 = 64 << 10;

/// On other systems, reserving space would change the length of the file, or write to it.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(super) fn allocate(_: &File, _: u64) -> io::Result<bool> {
    Ok(false)
}

#[cfg(all(test, any(target_os = "linux", target_os = "android")))]
mod tests {
    use super::*;
    use rustix::io::Errno;

    #[test]
    fn space_is_reserved_completely_despite_signals() {
        for (len, longest) in [(1, 1), (64 << 20, 1 << 20), (5_000_000, 64 << 10), (100, 0)] {
            let mut reserved = 0;
            let mut interrupts = 0;
            let done = allocate_by(len, |offset, bytes| {
                assert_eq!(offset, reserved, "without a gap");
                assert!(0 < bytes && offset + bytes <= len, "within the file");
                if longest < bytes && interrupts < 1_000 {
                    interrupts += 1;
                    return Err(Errno::INTR);
                }
                reserved += bytes;
                Ok(())
            });
            assert!(done.expect("a signal is not an error"));
            assert_eq!(reserved, len);
        }
    }
}
