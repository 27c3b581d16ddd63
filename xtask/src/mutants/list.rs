//! Lists of deliberate mistakes.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::tidy::links;
use crate::tree::Tree;

/// A deliberate mistake.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Mutant {
    /// The folder of the crate.
    #[serde(skip)]
    pub(super) dir: String,
    /// The path of the list, relative to the root.
    #[serde(skip)]
    pub(super) list: String,
    pub(super) name: String,
    file: String,
    old: String,
    new: String,
    /// Further edits that are needed to build the mistake.
    #[serde(default)]
    also: Vec<Edit>,
    /// Tests that must fail, with their modules: see [`is_unit_test`].
    pub(super) tests: Vec<String>,
    /// The number of seeds, if it is not the default of the tests.
    pub(super) seeds: Option<u64>,
    /// A text that must be in the output of the failing tests.
    pub(super) says: Option<String>,
}

/// A replacement in a source file.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(deny_unknown_fields)]
pub(super) struct Edit {
    /// The path, relative to the folder of the crate.
    pub(super) file: String,
    /// The correct text, which occurs exactly once in the file.
    pub(super) old: String,
    pub(super) new: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct List {
    mutant: Vec<Mutant>,
}

impl Mutant {
    /// Returns the path of `file` from the root. It begins with `../` if it is in another crate.
    pub(super) fn path_of(&self, file: &str) -> String {
        links::resolve(&format!("{}/", self.dir), file)
    }

    pub(super) fn edits(&self) -> impl Iterator<Item = Edit> {
        let Self { file, old, new, .. } = self;
        let first = Edit { file: file.clone(), old: old.clone(), new: new.clone() };
        std::iter::once(first).chain(self.also.iter().cloned())
    }
}

/// Returns whether `test` is in a module `tests` of the library, and not in `tests/main.rs`.
pub(super) fn is_unit_test(test: &str) -> bool {
    test.split("::").any(|module| module == "tests")
}

/// Returns all mistakes, or the path of an invalid list with its error.
pub(super) fn read(tree: &Tree) -> Result<Vec<Mutant>, (String, String)> {
    let mut all = Vec::new();
    for package in tree.packages() {
        for (path, text) in tree.below(&format!("{}/tests/mutants", package.dir)) {
            let list: List =
                toml::from_str(text).map_err(|error| (path.to_owned(), error.to_string()))?;
            let known = |it| Mutant { dir: package.dir.to_owned(), list: path.to_owned(), ..it };
            all.extend(list.mutant.into_iter().map(known));
        }
    }
    Ok(all)
}

/// Returns the mistakes that cannot be applied or tested.
pub(crate) fn findings(tree: &Tree) -> Vec<String> {
    let all = match read(tree) {
        Ok(all) => all,
        Err((path, why)) => {
            return vec![format!("{path}: write it as CONTRIBUTING.md says: {why}")];
        }
    };
    let mut names = BTreeSet::new();
    let mut findings = Vec::new();
    for mutant in &all {
        let mut find =
            |what: String| findings.push(format!("{}: {}: {what}", mutant.list, mutant.name));
        if !names.insert((&mutant.dir, &mutant.name)) {
            find("another mistake has this name".into());
        }
        for edit in mutant.edits() {
            let path = mutant.path_of(&edit.file);
            match tree.text(&path).map(|text| text.matches(&edit.old).count()) {
                Some(1) if edit.old == edit.new => find("`new` changes nothing".into()),
                Some(1) => {}
                Some(count) => {
                    find(format!("`old` must occur once in {path}, and does so {count} times"));
                }
                None => find(format!("there is no {path}")),
            }
        }
        let is_there = |test: &String| {
            let function = format!("fn {}(", test.rsplit("::").next().unwrap_or_default());
            let folder = if is_unit_test(test) { "src" } else { "tests" };
            tree.below(&format!("{}/{folder}", mutant.dir))
                .any(|(_, text)| text.contains(&function))
        };
        if mutant.tests.is_empty() || !mutant.tests.iter().all(is_there) {
            find(format!("name tests of this crate, not {:?}", mutant.tests));
        }
    }
    findings
}

#[cfg(test)]
pub(super) const EXAMPLE: (&str, &str) = (
    "wal/tests/mutants/log.toml",
    "[[mutant]]\nname = \"ack_before_sync\"\nfile = \"src/log.rs\"\nold = 'sync()'\nnew = ''\n\
     tests = [\"a::b\"]\n\n[[mutant]]\nname = \"unlink\"\nfile = \"src/log.rs\"\nold = 'wait()'\n\
     new = ''\ntests = [\"a::b\"]\nseeds = 7\n\n[[mutant.also]]\nfile = \"src/free.rs\"\n\
     old = 'free()'\nnew = 'keep()'\n",
);

#[cfg(test)]
mod tests {
    use super::*;

    fn expect(files: &[(&str, &str)], expected: &[&str]) {
        let mut all = vec![("wal/Cargo.toml", "[package]\n")];
        all.extend(files);
        let findings = findings(&Tree::of(&all));
        assert_eq!(findings.len(), expected.len(), "{findings:?}");
        for (finding, expected) in findings.iter().zip(expected) {
            assert!(finding.contains(expected), "{expected}: {findings:?}");
        }
    }

    #[test]
    fn a_mistake_needs_its_text_and_its_tests() {
        let test = ("wal/tests/a.rs", "fn b() {}\n");
        let free = ("wal/src/free.rs", "free()");
        expect(&[EXAMPLE, test, free, ("wal/src/log.rs", "sync() wait()")], &[]);
        expect(&[EXAMPLE, test, free, ("wal/src/log.rs", "sync() sync() wait()")], &["2 times"]);
        expect(&[EXAMPLE, test, free, ("wal/src/log.rs", "wait()")], &["0 times"]);
        expect(
            &[EXAMPLE, test, ("wal/src/log.rs", "sync() wait()")],
            &["there is no wal/src/free"],
        );
        let expected = ["name tests", "name tests"];
        expect(&[EXAMPLE, free, ("wal/src/log.rs", "sync() wait()")], &expected);
    }

    #[test]
    fn an_invalid_list_is_reported() {
        let list = ("wal/tests/mutants/log.toml", "[[mutant]]\nname = 3\n");
        expect(&[list], &["wal/tests/mutants/log.toml: write it"]);
    }
}
