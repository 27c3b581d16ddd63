//! Files and commands, with errors that name them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use toml::Table;

use crate::shell;

pub(super) fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| describe(path, &error))
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), String> {
    create_directory(path.parent().unwrap_or(path))?;
    fs::write(path, text).map_err(|error| describe(path, &error))
}

pub(super) fn read_toml(path: &Path) -> Result<Table, String> {
    read(path)?.parse().map_err(|error| format!("{}: {error}", path.display()))
}

pub(super) fn edit_toml(path: &Path, change: impl FnOnce(&mut Table)) -> Result<(), String> {
    let mut table = read_toml(path)?;
    change(&mut table);
    write(path, &table.to_string())
}

/// Returns the sorted paths in `directory`.
pub(super) fn list(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let fail = |error| describe(directory, &error);
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).map_err(fail)? {
        paths.push(entry.map_err(fail)?.path());
    }
    paths.sort();
    Ok(paths)
}

/// Copies a file or a directory. The copies keep their times, so cargo does not build them again.
pub(super) fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let fail = |error| format!("cannot copy {} to {}: {error}", from.display(), to.display());
    if from.is_dir() {
        for entry in fs::read_dir(from).map_err(fail)? {
            let name = entry.map_err(fail)?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
        return Ok(());
    }

    create_directory(to.parent().unwrap_or(to))?;
    fs::copy(from, to).map_err(fail)?;
    let modified = fs::metadata(from).and_then(|it| it.modified()).map_err(fail)?;
    File::options().write(true).open(to).and_then(|file| file.set_modified(modified)).map_err(fail)
}

pub(super) fn create_directory(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path).map_err(|error| describe(path, &error))
}

/// Removes a directory with its contents, if it exists.
pub(super) fn remove_directory(path: &Path) -> Result<(), String> {
    if path.exists() {
        fs::remove_dir_all(path).map_err(|error| describe(path, &error))?;
    }
    Ok(())
}

/// Runs `command` to its end, and shows its output.
pub(super) fn succeed(command: &mut Command) -> Result<(), String> {
    let status = command.status();
    let program = command.get_program().display();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{program} has failed: {status}")),
        Err(error) => Err(format!("{program} cannot be started: {error}")),
    }
}

/// Runs `cargo test`, and returns the number of its tests. The error has its output.
pub(super) fn pass_tests(cargo: &mut Command) -> Result<u64, String> {
    let output = cargo.output().map_err(|error| error.to_string())?;
    let printed = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return Err(format!("{printed}{}", String::from_utf8_lossy(&output.stderr)));
    }

    // A name that matches no test is no error for cargo.
    match shell::tests_run(&printed) {
        0 => Err(format!("no test matches {:?}", cargo.get_args())),
        count => Ok(count),
    }
}

pub(super) fn describe(path: &Path, error: &io::Error) -> String {
    format!("{}: {error}", path.display())
}
