//! Operations that differ between operating systems, for Windows.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Opens a directory so that it can be synced, which requires write access. Without the permission,
/// it is opened for reading, and a sync fails.
pub(super) fn open_folder(path: &Path) -> io::Result<File> {
    let open = |is_writable| {
        let mut options = OpenOptions::new();
        options.read(true).write(is_writable).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
        options.open(path)
    };
    open(true).or_else(|_| open(false))
}

/// Opens the file without sharing it, so that no process can open it a second time.
pub(super) fn lock(options: &OpenOptions, path: &Path) -> io::Result<File> {
    options.clone().share_mode(0).open(path).map_err(|error| match error.raw_os_error() {
        Some(ERROR_SHARING_VIOLATION) => io::ErrorKind::WouldBlock.into(),
        _ => error,
    })
}

/// Does nothing: closing the file releases the lock, because child processes get no copy of the
/// handle.
pub(super) const fn unlock(_: &File) {}

/// The standard library has no such call.
pub(super) const fn free_bytes(_: &File) -> Option<u64> {
    None
}

/// The standard library does not report links on Windows.
pub(super) const fn has_no_links(_: &File) -> bool {
    false
}

pub(super) fn read_at(file: &File, offset: u64, out: &mut [u8]) -> io::Result<usize> {
    file.seek_read(out, offset)
}

pub(super) fn write_all_at(file: &File, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.seek_write(bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                offset += count as u64;
                bytes = &bytes[count..];
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) fn allocate(_: &File, _: u64) -> io::Result<bool> {
    Ok(false)
}

/// Required by `CreateFile` to open a directory.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

const ERROR_SHARING_VIOLATION: i32 = 32;
