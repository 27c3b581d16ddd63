//! Runs all tests of changed crates, and the quick tests of the others.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use crate::changes::Changes;
use crate::metadata::Metadata;
use crate::programs::{self, Program};
use crate::shell;
use crate::sim;
use crate::tree::Tree;

/// Builds all tests and examples of the workspace at `root`, and runs those that changes affect.
/// Examples check their own results with assertions.
///
/// # Errors
///
/// If the build, a test or an example fails. The error has their names.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
pub fn run(root: &Path, all: bool) -> Result<(), String> {
    let tree = Tree::read(root).map_err(|error| format!("the sources are unreadable: {error}"))?;
    let metadata = Metadata::read(root)?;
    let changes = if all { Changes::ALL } else { Changes::read(root) };
    let concerned = changes.packages(root, &tree, &metadata);
    let mut command = shell::cargo(root);
    command.args(["test", "--workspace", "--all-features", "--no-run", "--quiet"]);
    let programs = programs::build(&mut command)?;
    let mut failed = Vec::new();
    for program in programs.iter().filter(|it| !SERVERS.contains(&it.name())) {
        let folder = program.folder().strip_prefix(root).unwrap_or(program.folder());
        let name = format!("{} {}", folder.display(), program.name());
        let is_chosen = |dir: &Path| {
            let example = dir.join(program.name()).display().to_string();
            !program.is_example()
                || changes.concern(&dir.display().to_string(), "")
                || uses_any(&example, &tree, root, &concerned)
        };
        let is_concerned = concerned.contains(program.folder()) && is_chosen(folder);
        let Some(mut command) = chosen(program, is_concerned) else {
            println!("--- {name}: not run, because neither it nor a dependency has changed");
            continue;
        };
        println!("--- {name}");
        let began = Instant::now();
        if !command.status().is_ok_and(|status| status.success()) {
            failed.push(name.clone());
        }
        if is_concerned && program.name() == "main" && !holds_in_more_seeds(program, folder) {
            failed.push(format!("{name}, more seeds"));
        }
        println!("--- {name}: {:.1} s", began.elapsed().as_secs_f64());
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("these failed: {}", failed.join(", "))) }
}

/// Runs the simulations of the crate with more seeds than `cargo test` does.
fn holds_in_more_seeds(program: &Program, folder: &Path) -> bool {
    let Some((tests, seeds)) = sim::full_test(folder) else { return true };
    println!("--- {}, {seeds} seeds", folder.display());
    let mut command = program.command();
    command.arg(tests).env("SEEDS", format!("0..{seeds}"));
    command.status().is_ok_and(|status| status.success())
}

/// Returns whether the source of an example uses one of the `packages`.
fn uses_any(example: &str, tree: &Tree, root: &Path, packages: &BTreeSet<&Path>) -> bool {
    let (file, folder) = (format!("{example}.rs"), format!("{example}/"));
    let is_part = |path: &str| path == file || path.starts_with(&folder);
    let parts: Vec<&str> = tree.files().filter(|it| is_part(it.0)).map(|it| it.1).collect();
    let names = packages.iter().filter_map(|it| it.strip_prefix(root).ok()?.to_str());
    let mut names = names.map(|name| format!("quorate_{}::", name.replace('-', "_")));
    // An example whose source has another name may use anything.
    parts.is_empty() || names.any(|name| parts.iter().any(|text| text.contains(&name)))
}

/// Returns the command for the program, or `None` if it is left out.
fn chosen(program: &Program, is_concerned: bool) -> Option<Command> {
    let mut command = program.command();
    if program.is_example() {
        command
            .args(EXAMPLE_ARGUMENTS.iter().filter(|it| it.0 == program.name()).flat_map(|it| it.1));
        return is_concerned.then_some(command);
    }
    if !is_concerned {
        // Programs other than `main` and unit tests are slow. The exception is `tidy`, which checks
        // every file.
        if !["main", "tidy"].contains(&program.name()) && !program.has_unit_tests() {
            return None;
        }
        command.args(LONG.iter().flat_map(|module| ["--skip", module]));
    }
    Some(command)
}

/// The modules with the slowest tests: they run many seeds, schedules or processes.
const LONG: [&str; 4] = ["simulation::", "exhaustive::", "process::", "kit::"];

/// The examples that run until they are interrupted. They are only built.
const SERVERS: [&str; 2] = ["node_http", "member"];

/// Arguments with which an example takes seconds.
const EXAMPLE_ARGUMENTS: [(&str, &[&str]); 1] = [("kv", &["--json", "--writes", "2000"])];
