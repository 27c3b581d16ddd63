//! The checks that `cargo test --workspace` leaves out: it builds the examples but does not run
//! them, and it lacks the tests of features that no crate of the workspace enables.

use std::collections::BTreeSet;
use std::path::Path;

use super::Scope;
use crate::changes::Changes;
use crate::metadata::Package;
use crate::programs::{self, Program};
use crate::shell;
use crate::tree::Tree;

/// Runs the examples and the tests of optional features that changes affect, in the workspace at
/// `root`. No test of `cargo test --workspace` runs again.
///
/// # Errors
///
/// If the build, a test or an example fails. The error has their names.
pub fn run(root: &Path) -> Result<(), String> {
    let scope = Scope::read(root, Changes::read(root))?;
    let mut build = shell::cargo(root);
    build.args(["test", "--workspace", "--no-run", "--quiet"]);
    let usual = programs::build(&mut build)?;

    let mut failed = Vec::new();
    for example in usual.iter().filter(|it| it.is_example()) {
        if let Some(command) = super::chosen(example, scope.concerns(example))
            && !scope.passes(example, command)
        {
            failed.push(scope.name(example));
        }
    }
    for program in build_with_features(&scope, &usual)? {
        let names = additional_tests(&program, &usual)?;
        // Without a name, the program would run all its tests.
        if names.is_empty() {
            continue;
        }
        let mut command = program.command();
        command.arg("--exact").args(names);
        if !scope.passes(&program, command) {
            failed.push(scope.name(&program));
        }
    }
    super::outcome(&failed)
}

/// Builds, with all features, the tests of changed crates that lack a tested feature in `usual`.
fn build_with_features(scope: &Scope<'_>, usual: &[Program]) -> Result<Vec<Program>, String> {
    let mut arguments = Vec::new();
    for package in scope.metadata.published() {
        let Some(program) = usual.iter().find(|it| it.folder() == package.folder()) else {
            continue;
        };
        let dir = scope.dir(program);
        let lacks_tests =
            missing_features(package, program).any(|feature| is_tested(&scope.tree, &dir, feature));
        if lacks_tests && scope.concerns(program) {
            arguments.extend(["-p", &package.name]);
        }
    }
    if arguments.is_empty() {
        return Ok(Vec::new());
    }
    let mut build = shell::cargo(scope.root);
    build.args(["test", "--all-features", "--tests", "--no-run", "--quiet"]).args(arguments);
    programs::build(&mut build)
}

fn missing_features<'a>(package: &'a Package, built: &Program) -> impl Iterator<Item = &'a String> {
    package.features.keys().filter(|feature| !built.features.contains(feature))
}

/// Returns whether a test of the crate in `dir` depends on `feature`.
fn is_tested(tree: &Tree, dir: &str, feature: &str) -> bool {
    let condition = format!("feature = \"{feature}\"");
    tree.below(dir).any(|(path, text)| {
        let has_tests = path.contains("/tests/") || text.contains("#[test]");
        has_tests && text.contains(&condition)
    })
}

/// Returns the names of the tests that `program` has, and its counterpart in `usual` lacks.
fn additional_tests(program: &Program, usual: &[Program]) -> Result<BTreeSet<String>, String> {
    let mut names = tests(program)?;
    let is_counterpart =
        |other: &&Program| other.folder() == program.folder() && other.name() == program.name();
    if let Some(counterpart) = usual.iter().find(is_counterpart) {
        for name in tests(counterpart)? {
            names.remove(&name);
        }
    }
    Ok(names)
}

fn tests(program: &Program) -> Result<BTreeSet<String>, String> {
    let output = program.command().args(["--list", "--format", "terse"]).output();
    match output {
        Ok(output) if output.status.success() => {
            Ok(listed(&String::from_utf8_lossy(&output.stdout)))
        }
        _ => Err(format!("{} does not list its tests", program.path.display())),
    }
}

/// Returns the names in the output of `--list`.
fn listed(output: &str) -> BTreeSet<String> {
    output.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_is_tested_if_a_test_names_it() {
        let tree = Tree::of(&[
            ("a/src/lib.rs", "#[cfg(feature = \"tracing\")]\nmod events;\n"),
            ("a/src/pem.rs", "#[cfg(feature = \"pem\")]\n#[test]\nfn reads() {}\n"),
            ("a/tests/main.rs", "#[cfg(feature = \"tls\")]\nmod tls;\n"),
        ]);
        assert!(is_tested(&tree, "a", "tls"));
        assert!(is_tested(&tree, "a", "pem"));
        assert!(!is_tested(&tree, "a", "tracing"));
        assert!(!is_tested(&tree, "b", "tls"));
    }

    #[test]
    fn a_list_gives_the_names_of_tests() {
        let names = listed("tls::a: test\nspeed: benchmark\nb: test\n");
        assert_eq!(Vec::from_iter(names), ["b", "tls::a"]);
    }
}
