//! Copies of data directories, as a snapshot of a volume makes them.

use std::path::Path;
use std::{fs, io};

/// Copies the contents of `from` into `to`, which is created if it is missing.
///
/// # Errors
///
/// If a file cannot be read or written.
pub fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}
