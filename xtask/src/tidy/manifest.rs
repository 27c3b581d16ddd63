//! Rules for a `Cargo.toml`.

use crate::tree::{Package, Tree};

/// Returns violations in manifests.
pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    // These rules do not apply to separate workspaces, such as the fuzz targets.
    for package in tree.packages().filter(|it| !it.manifest.contains("[workspace]")) {
        check_benches(tree, package, &mut findings);
        check_examples(tree, package, &mut findings);
        check_unit_tests(tree, package, &mut findings);
        if package.is_published() {
            check_publishing(tree, package, &mut findings);
            check_lints(package, &mut findings);
            check_dev_dependencies(package, &mut findings);
        }
    }
    findings
}

/// A package contains its licenses, and docs.rs builds its documentation with all features.
fn check_publishing(tree: &Tree, package: Package<'_>, findings: &mut Vec<String>) {
    let Package { dir, path, .. } = package;
    if !package.section("package.metadata.docs.rs").any(|line| line == "all-features = true") {
        let section = "[package.metadata.docs.rs] all-features = true";
        findings.push(format!("{path}:1: add `{section}`"));
    }
    for license in ["LICENSE-APACHE", "LICENSE-MIT"] {
        if !tree.has(&format!("{dir}/{license}")) {
            findings.push(format!("{path}:1: add a symbolic link to {license} in {dir}"));
        }
    }
}

fn check_lints(package: Package<'_>, findings: &mut Vec<String>) {
    if !package.section("lints").any(|line| line == "workspace = true") {
        let path = package.path;
        findings.push(format!("{path}:1: add `[lints] workspace = true`, no crate inherits it"));
    }
}

/// Unit tests of libraries do not understand the flags of criterion.
fn check_benches(tree: &Tree, package: Package<'_>, findings: &mut Vec<String>) {
    let Package { dir, path, .. } = package;
    let is_off = |header: &str| package.section(header).any(|line| line == "bench = false");
    let has = |header| package.manifest.lines().any(|line| line == header);
    let has_library = has("[lib]") || tree.has(&format!("{dir}/src/lib.rs"));
    for (is_there, header) in [(has_library, "lib"), (has("[[bin]]"), "[bin]")] {
        if is_there && !is_off(header) {
            findings.push(format!("{path}:1: add `[{header}] bench = false` or criterion fails"));
        }
    }
}

/// Cargo skips the unit tests of a library with `test = false`, and does not say so.
fn check_unit_tests(tree: &Tree, package: Package<'_>, findings: &mut Vec<String>) {
    let Package { dir, path, .. } = package;
    if !package.section("lib").any(|line| line == "test = false") {
        return;
    }
    let sources = format!("{dir}/src");
    let has_tests = |text: &str| text.lines().any(|line| line.trim() == "#[cfg(test)]");
    if let Some((file, _)) = tree.below(&sources).find(|(_, text)| has_tests(text)) {
        findings.push(format!("{path}:1: remove `test = false`, or the tests of {file} never run"));
    }
}

/// The tests of a crate must not have to build the commands for developers.
fn check_dev_dependencies(package: Package<'_>, findings: &mut Vec<String>) {
    if package.section("dev-dependencies").any(|line| line.starts_with("xtask")) {
        let path = package.path;
        findings.push(format!("{path}:1: remove `xtask`: shared code of tests is in its harness"));
    }
}

/// Cargo does not build an example that the manifest does not name.
fn check_examples(tree: &Tree, package: Package<'_>, findings: &mut Vec<String>) {
    let Package { dir, path, manifest } = package;
    if dir != "examples" && !dir.starts_with("examples/") {
        return;
    }
    for (file, text) in tree.below(dir).filter(|(file, _)| file.ends_with(".rs")) {
        let is_of_another = tree.packages().any(|other| {
            dir.len() < other.dir.len() && file.starts_with(&format!("{}/", other.dir))
        });
        let is_program = text
            .lines()
            .any(|line| line.starts_with("fn main(") || line.starts_with("async fn main("));
        let name = &file[dir.len() + 1..];
        let is_found_by_cargo = name == "build.rs" || name.starts_with("src/bin/");
        let is_quiet = is_of_another || !is_program || is_found_by_cargo;
        if !is_quiet && !manifest.contains(&format!("path = \"{name}\"")) {
            findings.push(format!("{path}:1: no `[[example]]` has the path `{name}`"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    const GOOD: &str = "[package]\nname = \"quorate-wal\"\n\n\
        [package.metadata.docs.rs]\nall-features = true\n\n[lib]\nbench = false\n\n\
        [dependencies]\nquorate-core.workspace = true\n\n\
        [dev-dependencies]\nquorate-sim.workspace = true\n\n[lints]\nworkspace = true\n";

    const MIT: (&str, &str) = ("wal/LICENSE-MIT", "MIT");
    const APACHE: (&str, &str) = ("wal/LICENSE-APACHE", "Apache");

    #[test]
    fn a_package_without_a_license_is_found() {
        let files = [("wal/Cargo.toml", GOOD), ("wal/src/lib.rs", ""), MIT];
        expect(check, &files, &["symbolic link to LICENSE-APACHE in wal"]);
    }

    #[test]
    fn each_violation_in_a_manifest_is_found() {
        let finds = |text: &str, rules: &[&str]| {
            let files = [("wal/Cargo.toml", text), ("wal/src/lib.rs", ""), MIT, APACHE];
            expect(check, &files, rules);
        };
        finds(GOOD, &[]);
        finds(&GOOD.replace("all-features", "some"), &["`[package.metadata.docs.rs] all-features"]);
        finds(&GOOD.replace("[lints]", "[lint]"), &["`[lints] workspace = true`"]);
        finds(&GOOD.replace("bench = false", ""), &["`[lib] bench = false`"]);
        finds(&GOOD.replace("[lib]\nbench = false\n", ""), &["`[lib] bench = false`"]);
        finds(&GOOD.replace("quorate-sim.workspace", "xtask.workspace"), &["remove `xtask`"]);
    }

    #[test]
    fn unit_tests_that_never_run_are_found() {
        let manifest = GOOD.replace("bench = false", "bench = false\ntest = false");
        let finds = |manifest: &str, source: &str, rules: &[&str]| {
            let files = [("wal/Cargo.toml", manifest), ("wal/src/log.rs", source), MIT, APACHE];
            expect(check, &files, rules);
        };
        let tested = "#[cfg(test)]\nmod tests;\n";
        finds(&manifest, tested, &["the tests of wal/src/log.rs never run"]);
        finds(&manifest, "", &[]);
        finds(GOOD, tested, &[]);
    }

    #[test]
    fn a_program_that_criterion_would_start_is_found() {
        let tool = "[package]\nname = \"xtask\"\npublish = false\n[[bin]]\nname = \"xtask\"\n";
        expect(check, &[("xtask/Cargo.toml", tool)], &["`[[bin]] bench = false`"]);
        let own = format!("{tool}[workspace]\n");
        expect(check, &[("xtask/fuzz/Cargo.toml", &own)], &[]);
    }

    #[test]
    fn an_example_that_is_not_built_is_found() {
        let manifest = "[package]\nname = \"quorate-examples\"\npublish = false\n\
            [[example]]\nname = \"kv\"\npath = \"kv/main.rs\"\n";
        let finds = |file: &str, text: &str, rules: &[&str]| {
            let nested =
                ("examples/mini/Cargo.toml", "[package]\npath = \"main.rs\"\npublish = false");
            expect(check, &[("examples/Cargo.toml", manifest), (file, text), nested], rules);
        };
        finds("examples/kv/main.rs", "//! K.\nfn main() {}\n", &[]);
        finds("examples/kv/node.rs", "//! K.\nfn f() {}\n", &[]);
        finds("examples/mini/main.rs", "//! K.\nfn main() {}\n", &[]);
        finds("examples/wal.rs", "//! K.\nfn main() {}\n", &["the path `wal.rs`"]);
        finds("examples/w/main.rs", "//! K.\nasync fn main() {}\n", &["the path `w/main.rs`"]);
    }
}
