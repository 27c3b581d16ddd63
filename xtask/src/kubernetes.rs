//! Builds the example `deploy`, and runs its manifest with the scripts in `xtask/kubernetes`.

use std::path::Path;
use std::process::Command;
use std::{env, fs, iter};

use crate::metadata::Metadata;
use crate::shell::{self, succeed};

/// Runs the manifest. The logs and the volumes stay in `target/kubernetes`.
///
/// # Errors
///
/// If the build or the test fails.
pub fn run(root: &Path) -> Result<(), String> {
    let target = Metadata::read(root)?.target_directory;
    let build = "build --release -p quorate-deploy -p quorate-cli";
    succeed(shell::cargo(root).args(build.split(' ')), "the build")?;

    let directory = target.join("kubernetes");
    // It does not exist before the first run.
    _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;

    let inherited = env::var_os("PATH").unwrap_or_default();
    let path =
        env::join_paths(iter::once(target.join("release")).chain(env::split_paths(&inherited)));
    let mut test = Command::new("unshare");
    test.args("--map-root-user --net --pid --kill-child --mount-proc python3 -B".split(' '));
    test.arg(root.join("xtask/kubernetes/run.py"));
    test.arg(root.join("examples/deploy/statefulset.yml")).arg(directory);
    succeed(test.env("PATH", path.map_err(|error| error.to_string())?), "the test")
}
