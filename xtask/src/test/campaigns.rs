//! Finds the campaigns in the sources, so that no list of them can go stale.

use crate::tree::Tree;

/// The module of the tests that may have further seeds, as a filter of test names.
pub(super) const SIMULATIONS: &str = "simulation::";

/// Returns the names of the functions with [`ATTRIBUTE`] in the package in `dir`, as filters.
pub(super) fn ignored_tests<'a>(tree: &'a Tree, dir: &str) -> Vec<&'a str> {
    let tests = format!("{dir}/tests/");
    let files = tree.files().filter(|(path, _)| path.starts_with(&tests));
    let after_attributes = files.flat_map(|(_, text)| text.split(ATTRIBUTE).skip(1));
    after_attributes.filter_map(first_function).collect()
}

/// Returns whether `cargo test` runs only some seeds of a simulation of the package in `dir`.
pub(super) fn has_further_seeds(tree: &Tree, dir: &str) -> bool {
    let simulations = format!("{dir}/tests/simulation");
    tree.files().any(|(path, text)| path.starts_with(&simulations) && text.contains(SEEDS_CALL))
}

/// Returns the campaigns that `cargo xtask test` would not find, so that they would never run.
pub(crate) fn findings(tree: &Tree) -> Vec<String> {
    // The systems are a workspace of their own, whose tests `cargo xtask test` does not build.
    let is_searched =
        |path: &str| !path.starts_with("examples/systems/") && path.contains("/tests/");
    let mut findings = Vec::new();
    for (path, text) in tree.files() {
        // The files of `xtask` implement the campaigns, and so they name them.
        if !path.ends_with(".rs") || path.starts_with("xtask/") {
            continue;
        }
        if text.contains(ATTRIBUTE) && !is_searched(path) {
            findings.push(format!("{path}:1: a campaign must be in `tests` of a workspace member"));
        }
        if text.contains(SEEDS_CALL) && !(is_searched(path) && path.contains("/tests/simulation")) {
            findings
                .push(format!("{path}:1: only the module `simulation` may call `{SEEDS_CALL}`"));
        }
    }
    findings
}

fn first_function(code: &str) -> Option<&str> {
    let (_, signature) = code.split_once("fn ")?;
    Some(signature.split_once('(')?.0)
}

const ATTRIBUTE: &str = "#[ignore = \"campaign\"]";

const SEEDS_CALL: &str = "campaign::seeds";

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: &str = "#[test]\n#[ignore = \"campaign\"]\nasync fn long() {}\n";

    #[test]
    fn only_the_ignored_campaigns_of_the_package_are_found() {
        let child = "#[test]\n#[ignore = \"a child\"]\nfn child() {}\n";
        let tree = Tree::of(&[("a/tests/x/y.rs", LONG), ("b/tests/x.rs", child)]);
        assert_eq!(ignored_tests(&tree, "a"), ["long"]);
        assert!(ignored_tests(&tree, "b").is_empty());
    }

    #[test]
    fn a_campaign_that_would_never_run_is_a_finding() {
        let count = |path, text| findings(&Tree::of(&[(path, text)])).len();
        assert_eq!(count("a/tests/x.rs", LONG), 0);
        assert_eq!(count("a/src/x.rs", LONG), 1);
        assert_eq!(count("examples/systems/a/tests/x.rs", LONG), 1);
        assert_eq!(count("a/tests/simulation/x.rs", SEEDS_CALL), 0);
        assert_eq!(count("a/tests/x.rs", SEEDS_CALL), 1);

        assert!(has_further_seeds(&Tree::of(&[("a/tests/simulation.rs", SEEDS_CALL)]), "a"));
        assert!(!has_further_seeds(&Tree::of(&[("a/tests/simulation.rs", "")]), "a"));
    }
}
