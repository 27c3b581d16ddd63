//! Rules for the changelog, and for the README and the tests of a crate.

use crate::tree::{Package, Tree};

/// Returns missing parts of the changelog and of published crates.
pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    check_changelog(tree, &mut findings);
    for package in tree.packages().filter(Package::is_published) {
        check_page(tree, package, &mut findings);
        check_tests(tree, package, &mut findings);
    }
    findings
}

/// All crates have one version, so they share one changelog.
fn check_changelog(tree: &Tree, findings: &mut Vec<String>) {
    if !tree.text("CHANGELOG.md").is_some_and(|text| text.contains("## [Unreleased]")) {
        findings.push("CHANGELOG.md:1: add `## [Unreleased]`".to_owned());
    }
    for (path, _) in tree.files().filter(|(path, _)| path.ends_with("/CHANGELOG.md")) {
        findings.push(format!("{path}:1: move these changes to the `CHANGELOG.md` of the root"));
    }
}

fn check_page(tree: &Tree, package: Package<'_>, findings: &mut Vec<String>) {
    let Package { dir, path, .. } = package;
    let read = |file: &str| tree.text(&format!("{dir}/{file}")).unwrap_or_default();
    // The README of a program has commands in place of Rust.
    let is_library = !tree.has(&format!("{dir}/src/main.rs"));
    if is_library && !read("src/lib.rs").starts_with("#![doc = include_str!(\"../README.md\")]\n") {
        findings.push(format!("{path}:1: include the README as the documentation of `lib.rs`"));
    }
    let page = read("README.md");
    // The page of such a crate only names the one to add.
    if page.contains("Do not add this crate.") {
        return;
    }
    let command = format!("cargo add {} --git URL", package.name());
    let mut first_screen = page.lines().take(FIRST_SCREEN_LINES);
    if is_library && !first_screen.any(|line| line.starts_with(&command)) {
        findings.push(format!("{path}:1: the first screen of the README lacks `{command}`"));
    }
    let example = if is_library { "```rust" } else { "```sh" };
    for section in ["## What it promises", "## What it does not do", "## Trade-offs", example] {
        if !page.contains(section) {
            findings.push(format!("{path}:1: the README lacks `{section}`"));
        }
    }
    // Rustdoc adds a missing `fn main`, but a user who pastes the program gets an error.
    if let Some((_, rest)) = page.split_once("```rust")
        && let Some((program, _)) = rest.split_once("```")
        && !program.contains("fn main")
    {
        findings.push(format!("{path}:1: the first program of the README lacks `fn main`"));
    }
}

/// A crate with a protocol has four kinds of tests, with the same names in every crate.
fn check_tests(tree: &Tree, Package { dir, path, .. }: Package<'_>, findings: &mut Vec<String>) {
    if !tree.below(&format!("{dir}/src")).any(|(path, text)| super::is_protocol(path, text)) {
        return;
    }
    for kind in ["scripts", "properties", "simulation", "conformance"] {
        if !tree.has(&format!("{dir}/tests/{kind}.rs")) {
            findings.push(format!("{path}:1: add `tests/{kind}.rs`"));
        }
    }
}

/// The lines of a README that a terminal shows without scrolling.
const FIRST_SCREEN_LINES: usize = 24;

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    const PAGE: &str = "# A\ncargo add a --git URL\n```rust\nfn main() {}\n```\n\
        ## What it promises\n## What it does not do\n## Trade-offs\n";

    #[test]
    fn each_missing_part_of_a_crate_is_found() {
        let good = [
            ("CHANGELOG.md", "## [Unreleased]\n"),
            ("a/Cargo.toml", "[package]\nname = \"a\"\n"),
            ("a/README.md", PAGE),
            ("a/src/a.rs", "//! A.\n\nimpl Protocol for A {}\n"),
            ("a/src/lib.rs", "#![doc = include_str!(\"../README.md\")]\n\nmod a;\n"),
            ("a/tests/conformance.rs", ""),
            ("a/tests/properties.rs", ""),
            ("a/tests/scripts.rs", ""),
            ("a/tests/simulation.rs", ""),
        ];
        expect(check, &good, &[]);
        let shorter = PAGE.replace("## Trade-offs", "## Prices");
        let without_main = PAGE.replace("fn main() {}", "let a = 1;");
        let other_crate = PAGE.replace("add a ", "add a-b ");
        let far_down = "\n".repeat(FIRST_SCREEN_LINES) + PAGE;
        for (at, text, rule) in [
            (0, "## 1.0\n", "add `## [Unreleased]`"),
            (2, shorter.as_str(), "lacks `## Trade-offs`"),
            (2, without_main.as_str(), "lacks `fn main`"),
            (2, other_crate.as_str(), "lacks `cargo add a --git URL`"),
            (2, far_down.as_str(), "lacks `cargo add a --git URL`"),
            (4, "//! A.\n", "include the README as the documentation"),
        ] {
            let mut files = good;
            files[at].1 = text;
            expect(check, &files, &[rule]);
        }
        expect(check, &good[..8], &["add `tests/simulation.rs`"]);
        let plain: Vec<_> = good[..5].iter().filter(|it| it.0 != "a/src/a.rs").copied().collect();
        expect(check, &plain, &[]);
    }

    #[test]
    fn only_the_root_has_a_changelog() {
        let files = [("CHANGELOG.md", "## [Unreleased]\n"), ("a/CHANGELOG.md", "")];
        expect(check, &files, &["a/CHANGELOG.md:1: move these changes"]);
        expect(check, &[], &["CHANGELOG.md:1: add `## [Unreleased]`"]);
    }
}
