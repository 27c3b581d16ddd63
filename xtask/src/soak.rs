//! Builds and runs the soak test, whose program is in `xtask/soak`.

use std::path::Path;
use std::process::Command;

use crate::metadata::Metadata;
use crate::shell::{self, succeed};

/// Runs the soak test with `arguments`. Its logs and samples stay in `target/soak`.
///
/// # Errors
///
/// If the build or the test fails.
pub fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let target = Metadata::read(root)?.target_directory;
    // The test issues its certificates with the program of `cli`.
    let build = "build --release -p quorate-soak --example soak -p quorate-cli --bin quorate";
    succeed(shell::cargo(root).args(build.split(' ')), "the build")?;
    let mut soak = Command::new(target.join("release/examples/soak"));
    succeed(soak.arg("--directory").arg(target.join("soak")).args(arguments), "the test")
}
