//! Golden files: scripts with the expected output of the code.

use std::env;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_check::wording::as_utf8;

/// Runs every script in the folder `tests/scripts` of a crate and in its subfolders, and compares
/// the output with the file.
///
/// `tell` gets the path relative to that folder, such as `election/split_vote`, and the text of the
/// file. It returns the text that the file should have. If the environment variable
/// `UPDATE_GOLDENFILES` is set, files that differ are overwritten: review the changes before you
/// commit them.
///
/// # Panics
///
/// If the text of a script differs, or `tell` fails. The message has all such scripts, each with
/// the first line that differs. Also if there is no script, or a file cannot be read.
pub fn check_stories<E: Display>(tell: impl Fn(&str, &str) -> Result<String, E>) {
    let root = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from).unwrap_or_default();
    let folder = root.join("tests/scripts");
    let mut count = 0;
    let mut changed = Vec::new();
    for path in files(&folder) {
        let place = path.strip_prefix(&folder).unwrap_or(&path).display().to_string();
        let place = place.replace('\\', "/");
        let text = read_text(&path).unwrap_or_else(|error| panic!("{place}: {error}"));
        let expected = text.replace("\r\n", "\n");
        count += 1;
        match tell(&place, &expected) {
            Ok(told) if told == expected => {}
            Ok(told) if env::var_os("UPDATE_GOLDENFILES").is_some() => {
                fs::write(&path, told).unwrap_or_else(|error| panic!("{place}: {error}"));
            }
            Ok(told) => changed.push(format!("{place}:{}", first_difference(&expected, &told))),
            Err(error) => changed.push(format!("{place}: {error}")),
        }
    }
    assert!(0 < count, "there are no scripts in {}", folder.display());
    assert!(changed.is_empty(), "{}", changed.join("\n"));
}

/// Returns all files in `folder` and its subfolders, sorted.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let paths = entries.into_iter().map(|entry| entry.path());
    let mut found: Vec<_> =
        paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    found.sort();
    found
}

fn first_difference(expected: &str, told: &str) -> String {
    let at = expected.lines().zip(told.lines()).take_while(|(a, b)| a == b).count();
    let line = |text: &str| text.lines().nth(at).unwrap_or("(the end)").to_owned();
    format!("{}: {}\n  now: {}", at + 1, line(expected), line(told))
}

pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    io::read_to_string(as_utf8(fs::File::open(path)?))
}
