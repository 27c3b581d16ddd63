//! Programs that a test can use if they are built or installed.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::{env, thread};

/// Returns the path of the example `name`, in the profile of the running test.
///
/// # Panics
///
/// If the example is not built.
#[must_use]
pub fn example(name: &str) -> PathBuf {
    let test = env::current_exe().expect("the test has a path");
    let file = format!("examples/{name}{}", env::consts::EXE_SUFFIX);
    let found = test.ancestors().map(|folder| folder.join(&file)).find(|path| path.is_file());
    found.unwrap_or_else(|| {
        panic!("build it first: cargo build --features examples --example {name}")
    })
}

/// Looks for `program` on the path and then in `directories`, or reports the skipped test.
///
/// # Panics
///
/// If the program is missing although the environment has the variable `required_by`.
#[must_use]
pub fn find_program(
    program: &str,
    package: &str,
    required_by: &str,
    directories: &[PathBuf],
) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut files = env::split_paths(&path).chain(directories.to_vec()).map(|it| it.join(program));
    if cfg!(unix)
        && let Some(file) = files.find(|file| file.is_file())
    {
        return Some(file);
    }

    let reason = format!("{program} is missing: install the package {package}");
    assert!(env::var_os(required_by).is_none(), "{reason}");
    // The test harness would hide the output of `eprintln`.
    let test = thread::current().name().unwrap_or_default().to_owned();
    _ = io::stderr().write_all(format!("skipped {test}: {reason}\n").as_bytes());
    None
}
