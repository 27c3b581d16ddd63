//! Checks that programs, directories and running clusters of the releases work with today's code.

mod build;
mod cluster;
mod directories;
mod load;
mod program;
mod upgrade;

use std::fs;
use std::path::Path;

use self::build::Builder;
use self::program::Program;
use crate::metadata::Metadata;

/// Compiles the examples and benchmarks of each release against the current crates, opens
/// directories that the released programs have written, and upgrades running clusters.
///
/// The released programs stay in `target/compat`. After a failure, `target/compat/clusters` has the
/// directories and the output of the nodes.
///
/// # Errors
///
/// If a check fails, or git does not have a released commit.
pub fn run(root: &Path) -> Result<(), String> {
    let target = Metadata::read(root)?.target_directory;
    let builder = Builder { root, target: &target };
    for release in [FIRST, SECOND] {
        builder.check_programs_of(release)?;
        println!("compat: the examples and benchmarks of {release} compile");
    }

    builder.run_mixed(SECOND)?;
    println!("compat: replicators of {SECOND} and of today converge in one group");

    let first = builder.released(FIRST, &["kv"])?;
    let second = builder.released(SECOND, &["kv", "member"])?;
    let today = builder.today(&["kv", "member", "linearizable"])?;
    let clusters = target.join("compat/clusters");
    remove_directory(&clusters)?;
    directories::check(&clusters, &Program::kv(&first), &Program::kv(&today))?;
    for program in [Program::kv, Program::member] {
        directories::check(&clusters, &program(&second), &program(&today))?;
        upgrade::check(&clusters, &program(&second), &program(&today))?;
    }
    remove_directory(&clusters)
}

/// Removes a directory with its contents, if it exists.
fn remove_directory(path: &Path) -> Result<(), String> {
    if path.exists() {
        fs::remove_dir_all(path).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(())
}

/// The first release. Its clusters are stopped for an upgrade.
const FIRST: &str = "2aad4e2";

/// The second release. Its clusters are upgraded one node at a time.
const SECOND: &str = "6f20824";
