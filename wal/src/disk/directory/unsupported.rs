//! Platforms without files, such as WebAssembly. `Directory` exists there because it is the default
//! disk of all types, but no directory can be opened.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

pub(super) fn open_folder(_: &Path) -> io::Result<File> {
    Err(no_files())
}

pub(super) fn lock(_: &OpenOptions, _: &Path) -> io::Result<File> {
    Err(no_files())
}

pub(super) fn unlock(_: &File) {}

pub(super) fn free_bytes(_: &File) -> Option<u64> {
    None
}

pub(super) fn has_no_links(_: &File) -> bool {
    false
}

pub(super) fn read_at(_: &File, _: u64, _: &mut [u8]) -> io::Result<usize> {
    Err(no_files())
}

pub(super) fn write_all_at(_: &File, _: u64, _: &[u8]) -> io::Result<()> {
    Err(no_files())
}

pub(super) fn allocate(_: &File, _: u64) -> io::Result<bool> {
    Err(no_files())
}

fn no_files() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "this platform has no files: call `open_on`")
}
