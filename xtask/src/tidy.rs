//! Rules for the files of the workspace that no compiler checks.

mod decoders;
mod floors;
mod front;
pub(crate) mod links;
mod manifest;
mod places;
mod scripts;
mod source;

use std::path::Path;

use crate::tree::Tree;
use crate::{mutants, patterns, test};

/// Prints the violations of rules in the workspace at `root`.
///
/// # Errors
///
/// If there are any.
pub fn run(root: &Path) -> Result<(), String> {
    let findings = findings(root)?;
    findings.iter().for_each(|finding| println!("{finding}"));
    match findings.len() {
        0 => Ok(()),
        count => Err(format!("rules are broken in {count} places")),
    }
}

/// Returns the violations in the workspace at `root`, as `path:line: what to do instead`.
///
/// # Errors
///
/// If the sources cannot be read.
pub fn findings(root: &Path) -> Result<Vec<String>, String> {
    let tree = Tree::read(root).map_err(|error| format!("the sources are unreadable: {error}"))?;
    let rules = [
        source::check,
        manifest::check,
        floors::check,
        front::check,
        scripts::check,
        decoders::check,
        places::check,
        links::check,
        patterns::findings,
        mutants::findings,
        test::findings,
    ];
    Ok(rules.iter().flat_map(|rule| rule(&tree)).collect())
}

/// Returns whether the file implements `Protocol`.
fn is_protocol(path: &str, text: &str) -> bool {
    let is_impl = |line: &str| line.starts_with("impl") && line.contains(" Protocol for ");
    path.rsplit('.').next() == Some("rs") && text.lines().any(is_impl)
}

/// Asserts that `rule` reports exactly the violations with the texts `expected`, in this order.
#[cfg(test)]
fn expect(rule: fn(&Tree) -> Vec<String>, files: &[(&str, &str)], expected: &[&str]) {
    let findings = rule(&Tree::of(files));
    assert_eq!(findings.len(), expected.len(), "{expected:?}: {findings:?}");
    for (finding, expected) in findings.iter().zip(expected) {
        assert!(finding.contains(expected), "{expected:?}: {findings:?}");
    }
}
