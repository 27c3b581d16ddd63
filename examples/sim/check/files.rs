//! Finds the files to check, and combines the results into an exit code.

use std::fmt::Display;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorate_kv::print_line;

/// The result of a file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Outcome {
    Valid,
    Invalid,
    /// The budget of the check was used up.
    Unknown,
}

/// Checks each file, and returns the exit code. If `check` fails for a file, the error is printed,
/// and the other files are still checked.
pub(super) fn check_each<E: Display>(
    paths: &[PathBuf],
    mut check: impl FnMut(&Path) -> Result<Outcome, E>,
) -> ExitCode {
    let mut is_invalid = false;
    let mut is_unknown = false;
    for path in paths {
        let files = files(path).unwrap_or_else(|error| {
            eprintln!("{}: {error}", path.display());
            is_unknown = true;
            Vec::new()
        });
        for file in files {
            match check(&file) {
                Ok(Outcome::Valid) => {}
                Ok(Outcome::Invalid) => is_invalid = true,
                Ok(Outcome::Unknown) => is_unknown = true,
                Err(error) => {
                    eprintln!("{}: {error}", file.display());
                    is_unknown = true;
                }
            }
        }
    }
    match (is_invalid, is_unknown) {
        (true, _) => ExitCode::from(1),
        (false, true) => ExitCode::from(2),
        (false, false) => ExitCode::SUCCESS,
    }
}

/// Prints the verdict of a file. Scripts parse the standard output, so the amount that was checked
/// goes to the standard error.
pub(super) fn print_verdict(path: &Path, verdict: &str, checked: impl Display) {
    print_line(format_args!("{} {verdict}", path.display()));
    eprintln!("{}: checked {checked}", path.display());
}

/// Returns `path` if it is a file, or the histories in a folder in the order of their names.
fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let extension = path.extension().and_then(|it| it.to_str());
        if path.is_file() && extension.is_some_and(is_known) {
            files.push(path);
        }
    }
    files.sort();
    if files.is_empty() {
        return Err(io::Error::other(format!("no file ends in {}", EXTENSIONS.join(", "))));
    }
    Ok(files)
}

fn is_known(extension: &str) -> bool {
    EXTENSIONS.iter().any(|known| known.eq_ignore_ascii_case(extension))
}

/// The extensions of files with histories, in upper or lower case. Other files in a folder, such as
/// licenses and notes, are skipped.
const EXTENSIONS: [&str; 4] = ["log", "txt", "json", "jsonl"];
