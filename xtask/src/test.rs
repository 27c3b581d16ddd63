//! Runs all tests of changed crates, and the quick tests of the others.

pub mod remaining;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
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
pub fn run(root: &Path, all: bool) -> Result<(), String> {
    let scope = Scope::read(root, if all { Changes::ALL } else { Changes::read(root) })?;
    let mut command = shell::cargo(root);
    command.args(["test", "--workspace", "--all-features", "--no-run", "--quiet"]);
    let mut failed = Vec::new();
    for program in &programs::build(&mut command)? {
        let name = scope.name(program);
        let is_concerned = scope.concerns(program);
        let Some(command) = chosen(program, is_concerned) else {
            println!("--- {name}: not run");
            continue;
        };
        if !scope.passes(program, command) {
            failed.push(name.clone());
        }
        if is_concerned && program.name() == "main" && !holds_in_more_seeds(&scope, program) {
            failed.push(format!("{name}, more seeds"));
        }
    }
    outcome(&failed)
}

/// A workspace, and the parts of it that have changed.
struct Scope<'a> {
    root: &'a Path,
    tree: Tree,
    metadata: Metadata,
    changes: Changes,
    /// The directories of the changed packages, and of those that depend on them.
    concerned: BTreeSet<PathBuf>,
}

impl<'a> Scope<'a> {
    fn read(root: &'a Path, changes: Changes) -> Result<Self, String> {
        let tree =
            Tree::read(root).map_err(|error| format!("the sources are unreadable: {error}"))?;
        let metadata = Metadata::read(root)?;
        let concerned = changes.packages(root, &tree, &metadata);
        let concerned = concerned.into_iter().map(Path::to_owned).collect();
        Ok(Self { root, tree, metadata, changes, concerned })
    }

    /// Returns whether a change affects `program`.
    fn concerns(&self, program: &Program) -> bool {
        if !self.concerned.contains(program.folder()) {
            return false;
        }
        // The package of the examples depends on all crates, but each example only on a few.
        !program.is_example()
            || self.changes.concern(&self.dir(program), "")
            || self.uses_changed_crate(program)
    }

    fn uses_changed_crate(&self, example: &Program) -> bool {
        let source = example.source().strip_prefix(self.root).unwrap_or(example.source());
        // An example with several files has a directory of its own.
        let own = if source.ends_with("main.rs") { source.parent() } else { Some(source) };
        let is_own = |path: &str| own.is_some_and(|own| Path::new(path).starts_with(own));
        let mut texts = self.tree.files().filter(|(path, _)| is_own(path)).map(|(_, text)| text);
        let changed = self.metadata.published().filter(|it| self.concerned.contains(it.folder()));
        let names: Vec<String> = changed.map(|it| it.name.replace('-', "_") + "::").collect();
        texts.any(|text| names.iter().any(|name| text.contains(name)))
    }

    /// Runs `command`, which starts `program`, and prints its time.
    #[expect(clippy::disallowed_methods, reason = "a person waits for this")]
    fn passes(&self, program: &Program, mut command: Command) -> bool {
        let name = self.name(program);
        println!("--- {name}");
        let began = Instant::now();
        let has_passed = command.status().is_ok_and(|status| status.success());
        println!("--- {name}: {:.1} s", began.elapsed().as_secs_f64());
        has_passed
    }

    fn name(&self, program: &Program) -> String {
        format!("{} {}", self.dir(program), program.name())
    }

    /// Returns the directory of the package of `program`, relative to the workspace.
    fn dir(&self, program: &Program) -> String {
        let folder = program.folder();
        folder.strip_prefix(self.root).unwrap_or(folder).display().to_string()
    }
}

fn outcome(failed: &[String]) -> Result<(), String> {
    if failed.is_empty() { Ok(()) } else { Err(format!("these failed: {}", failed.join(", "))) }
}

/// Runs the simulations of the crate with more seeds than `cargo test` does.
fn holds_in_more_seeds(scope: &Scope<'_>, program: &Program) -> bool {
    let Some((tests, seeds)) = sim::full_test(Path::new(&scope.dir(program))) else { return true };
    let mut command = program.command();
    command.arg(tests).env("SEEDS", format!("0..{seeds}"));
    scope.passes(program, command)
}

/// Returns the command for the program, or `None` if it is left out.
fn chosen(program: &Program, is_concerned: bool) -> Option<Command> {
    if SERVERS.contains(&program.name()) {
        return None;
    }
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
