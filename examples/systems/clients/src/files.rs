//! File operations whose errors name the path.

use std::path::Path;
use std::{fs, io};

/// Returns the text of a file. Bytes that are not UTF-8 are replaced.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let bytes = fs::read(path).map_err(error_at(path))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(error_at(path))
}

/// Creates a directory with its parents, and deletes any earlier contents.
pub(crate) fn create_empty(path: &Path) -> Result<(), String> {
    remove_directory(path)?;
    fs::create_dir_all(path).map_err(error_at(path))
}

/// Removes a directory with its contents, if it exists.
pub(crate) fn remove_directory(path: &Path) -> Result<(), String> {
    if path.exists() {
        fs::remove_dir_all(path).map_err(error_at(path))?;
    }
    Ok(())
}

pub(crate) fn error_at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}
