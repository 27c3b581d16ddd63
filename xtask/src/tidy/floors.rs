//! Imports point downwards only: between the crates, and between the top modules of `quorate`. A
//! *floor* is one layer of that order.

use crate::tree::{Package, Tree};

/// Returns the dependencies and the imports that point upwards or sideways.
pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for package in tree.packages().filter(Package::is_published) {
        check_crate(package, &mut findings);
    }
    for (path, text) in tree.below(SOURCES).filter(|(path, _)| path.ends_with(".rs")) {
        check_module(path, text, &mut findings);
    }
    findings
}

/// Optional dependencies count too, so no feature can lift a crate above its floor.
fn check_crate(package: Package<'_>, findings: &mut Vec<String>) {
    let path = package.path;
    let from = short_name(package.name());
    let Some(floor) = floor_of(CRATES, from) else {
        findings.push(format!("{path}:1: give {from} a floor in {HERE}"));
        return;
    };

    let is_ours = |name: &&str| ["quorate", "xtask"].contains(name) || name.starts_with("quorate-");
    for to in package.dependencies().filter(is_ours).map(short_name) {
        let is_below = floor_of(CRATES, to).is_some_and(|other| other < floor);
        let is_listed = BESIDE.iter().any(|(name, allowed)| *name == from && allowed.contains(&to));
        if !is_below && !is_listed {
            findings.push(format!("{path}:1: {from} must not depend on {to}, which is not below"));
        }
    }
}

fn check_module(path: &str, text: &str, findings: &mut Vec<String>) {
    let inside = &path[SOURCES.len() + 1..];
    let from = inside.split(['/', '.']).next().unwrap_or_default();
    let is_root = from == "lib";
    let Some(floor) = floor_of(MODULES, from).or(is_root.then_some(FLOOR_OF_ROOT)) else {
        findings.push(format!("{path}:1: give the module {from} a floor in {HERE}"));
        return;
    };

    // The unit tests at the end of a file are one level deeper, and may import anything.
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    let lines = Vec::from_iter(lines.filter(|line| !line.trim_start().starts_with("//")));

    // Give each path that begins at the root of the crate the same prefix.
    let mut code = lines.join("\n");
    if is_root {
        code = code.replace("pub use error::Error;", "");
        code = code.replace("self::", "crate::").replace("use ", "use crate::");
    } else {
        code = code.replace(&"super::".repeat(inside.split('/').count()), "crate::");
    }

    for to in code.split("crate::").skip(1).flat_map(first_segments) {
        if to != from && floor_of(MODULES, to).is_some_and(|other| other >= floor) {
            findings.push(format!("{path}:1: {from} must not import {to}, which is not below"));
        }
    }
}

/// Returns the first name of the path at the start of `code`, or of each path in its braces.
fn first_segments(code: &str) -> Vec<&str> {
    let Some(list) = code.strip_prefix('{') else { return vec![first_name(code)] };
    let mut names = vec![first_name(list)];
    let mut depth = 0;
    for (at, character) in list.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => names.push(first_name(&list[at + 1..])),
            _ => {}
        }
    }
    names
}

fn first_name(code: &str) -> &str {
    let is_in_name = |character: char| character.is_alphanumeric() || character == '_';
    code.trim_start().split(|character| !is_in_name(character)).next().unwrap_or_default()
}

fn floor_of(floors: &[&[&str]], name: &str) -> Option<usize> {
    floors.iter().position(|names| names.contains(&name))
}

fn short_name(package: &str) -> &str {
    package.strip_prefix("quorate-").unwrap_or(package)
}

/// The floors of the crates, the lowest first. ARCHITECTURE.md has their jobs.
const CRATES: &[&[&str]] = &[
    &["codec", "core"],
    &[
        "check",
        "clocks",
        "consensus",
        "crdt",
        "membership",
        "object-store",
        "partitioning",
        "pool",
        "postgres",
        "raft-store",
        "replication",
        "resilience",
        "sim",
        "transactions",
        "transport",
        "wal",
    ],
    &["quorate"],
    &["cli", "redb", "shards", "testing"],
];

/// The allowed dependencies within a floor. All others are refused, so that each crate stays small.
const BESIDE: &[(&str, &[&str])] = &[
    ("cli", &["shards"]),
    ("consensus", &["transport"]),
    ("crdt", &["clocks"]),
    ("object-store", &["clocks", "transport"]),
    ("pool", &["membership", "partitioning", "resilience", "transport"]),
    ("postgres", &["object-store", "resilience", "transactions"]),
    ("raft-store", &["consensus", "wal"]),
    ("replication", &["clocks", "wal"]),
    ("sim", &["check"]),
    ("transactions", &["clocks", "transport"]),
    ("transport", &["wal"]),
];

/// The floors of the top modules of `quorate`, the lowest first.
const MODULES: &[&[&str]] = &[
    &["server"],
    &["running"],
    &["host"],
    &["engine"],
    &["admin", "client", "state"],
    &["internal", "simulated"],
    &["consensus", "coordination", "crdt", "membership", "replication", "transactions"],
    &["error", "Error"],
];

/// `lib.rs` re-exports only from the floors below this one. All their names are defined in the
/// engine or below it, so importing `crate::Name` never points upwards. `Error` is the exception,
/// and so has a floor of its own.
const FLOOR_OF_ROOT: usize = 5;

const SOURCES: &str = "crates/quorate/src";

const HERE: &str = "xtask/src/tidy/floors.rs";

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    #[test]
    fn a_crate_depends_only_on_lower_floors_and_its_listed_neighbors() {
        let finds = |name: &str, rest: &str, rules: &[&str]| {
            let manifest = format!("[package]\nname = \"{name}\"\n{rest}\n");
            expect(check, &[("a/Cargo.toml", &manifest)], rules);
        };
        let optional = "[dependencies]\nquorate = { optional = true }";
        finds("quorate-cli", optional, &[]);
        finds("quorate-crdt", optional, &["crdt must not depend on quorate"]);
        finds("quorate-wal", "[dependencies]\nquorate.workspace = true", &["depend on quorate"]);
        finds("quorate-wal", "[dev-dependencies]\nquorate.workspace = true", &[]);

        let clocks_on_unix = "[target.'cfg(unix)'.dependencies]\nquorate-clocks = \"1\"";
        finds("quorate-crdt", clocks_on_unix, &[]);
        finds("quorate-wal", clocks_on_unix, &["wal must not depend on clocks"]);

        finds("quorate-new", "", &["give new a floor"]);
        finds("quorate-new", "publish = false", &[]);
    }

    #[test]
    fn a_module_imports_only_lower_floors() {
        let finds = |file: &str, code: &str, rules: &[&str]| {
            expect(check, &[(&format!("{SOURCES}/{file}"), code)], rules);
        };
        finds("crdt/value.rs", "use crate::{Host, crdt::Value, engine::state::Task};", &[]);
        finds("engine/node.rs", "/// See [`crate::crdt`].\nuse super::client::Client;", &[]);
        finds("engine/node.rs", "fn f() { crate::crdt::g() }", &["engine must not import crdt"]);
        finds("engine/node.rs", "use crate::{a::{crdt, c},\n internal::D};", &["import internal"]);
        finds("engine/node.rs", "use super::super::crdt::B;", &["engine must not import crdt"]);
        finds("lib.rs", "pub use crate::crdt::B;", &["lib must not import crdt"]);
        finds("crdt.rs", "pub use super::membership::Cluster;", &["not import membership"]);
        finds("lib.rs", "pub use {admin::A, crdt::B};", &["lib must not import crdt"]);
        finds("crdt.rs", "use crate::Error;", &["crdt must not import Error"]);
        finds("new.rs", "", &["give the module new a floor"]);
    }
}
