//! Deliberate mistakes that tests must detect.
//!
//! `<crate>/tests/mutants/*.toml` describes the mistakes as changes of source text. Each is applied
//! to a copy of the workspace in `target/mutants`, and then the tests that it names must fail.

mod list;
mod workshop;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::metadata::Metadata;
use crate::tree::Tree;

use list::Mutant;
pub(crate) use list::findings;
use workshop::{Verdict, Workshop};

/// The values of the argument `family`.
pub const NAMES: [&str; 13] = [
    "node",
    "raft",
    "consensus",
    "clocks",
    "coordination",
    "crdt",
    "membership",
    "object-store",
    "partitioning",
    "replication",
    "shards",
    "transactions",
    "wal",
];

/// Which mistakes to try.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choice<'a> {
    /// Only mistakes in the crates of this family. `None` for all crates.
    pub family: Option<&'a str>,
    /// Only mistakes whose name contains this.
    pub name: Option<&'a str>,
    /// Begins no further mistake after this many minutes.
    pub minutes: Option<u64>,
}

/// Tries one mistake after the other, and prints which tests detect it.
///
/// # Errors
///
/// If a mistake is not detected or cannot be applied, or if a test fails without a mistake.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
pub fn run(root: &Path, choice: Choice<'_>) -> Result<(), String> {
    let tree = Tree::read(root).map_err(|error| format!("the sources are unreadable: {error}"))?;
    let misplaced = findings(&tree);
    if !misplaced.is_empty() {
        return Err(misplaced.join("\n"));
    }
    let all = list::read(&tree).map_err(|(path, why)| format!("{path}: {why}"))?;
    let chosen: Vec<&Mutant> = all.iter().filter(|it| is_chosen(it, choice)).collect();
    if chosen.is_empty() {
        return Err("no mistake matches these arguments".into());
    }
    let mut workshop = Workshop::new(root, &Metadata::read(root)?.target_directory)?;
    let (began, mut sound, mut failures, mut tried) =
        (Instant::now(), BTreeSet::new(), Vec::new(), 0);
    let limit = choice.minutes.map_or(Duration::MAX, |minutes| Duration::from_secs(60 * minutes));
    for mutant in &chosen {
        if limit <= began.elapsed() {
            break;
        }
        if sound.insert(mutant.dir.as_str()) {
            let tests = chosen.iter().filter(|it| it.dir == mutant.dir);
            workshop.expect_sound(&mutant.dir, tests.copied())?;
        }
        let started = Instant::now();
        let verdict = workshop.plant(mutant)?;
        let took = started.elapsed().as_secs_f64();
        println!("{} {}: {verdict} ({took:.1} s)", mutant.dir, mutant.name);
        if !matches!(verdict, Verdict::Caught(_)) {
            failures.push(format!("{} {}: {verdict}", mutant.dir, mutant.name));
        }
        tried += 1;
    }
    if tried < chosen.len() {
        println!("mutants: {} were not tried for lack of time", chosen.len() - tried);
    }
    println!("mutants: {tried} planted, {} not caught", failures.len());
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn is_chosen(mutant: &Mutant, choice: Choice<'_>) -> bool {
    let dirs = choice.family.map(|name| match name {
        // Some rules of nodes and of sagas only matter with a store.
        "node" => vec!["quorate", "redb"],
        "transactions" => vec!["transactions", "postgres"],
        "raft" => vec!["consensus"],
        // The tests of many groups need their store.
        "shards" => vec!["shards", "raft-store"],
        _ => vec![name],
    });
    let is_in_crate =
        dirs.is_none_or(|dirs| dirs.contains(&mutant.dir.trim_start_matches("crates/")));
    // The handles of a family are tested in `quorate`, in lists with the name of that family.
    let is_of_handle =
        choice.family.is_some_and(|name| mutant.list.contains(&format!("/mutants/{name}")));
    (is_in_crate || is_of_handle) && choice.name.is_none_or(|name| mutant.name.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mistake_belongs_to_a_family() {
        let tree = Tree::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        for mutant in list::read(&tree).unwrap() {
            let has_it =
                |name| is_chosen(&mutant, Choice { family: Some(name), ..Choice::default() });
            assert!(NAMES.into_iter().any(has_it), "{}", mutant.dir);
        }
    }

    #[test]
    fn mistakes_are_selected_by_crate_and_name() {
        let tree = Tree::of(&[("wal/Cargo.toml", "[package]\n"), list::EXAMPLE]);
        let all = list::read(&tree).expect("the list is valid");
        let count = |family, name| {
            let choice = Choice { family, name, ..Choice::default() };
            all.iter().filter(|it| is_chosen(it, choice)).count()
        };
        assert_eq!(count(None, None), 2);
        assert_eq!((count(Some("wal"), None), count(Some("raft"), None)), (2, 0));
        assert_eq!(count(None, Some("sync")), 1);
    }
}
