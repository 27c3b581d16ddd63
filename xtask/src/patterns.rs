//! `docs/patterns.toml` and `docs/patterns.md`, checked: every name in them exists, and every
//! pattern has a current page in the book.
//!
//! The first has for each pattern its types, tests, examples and benchmarks. The second is the page
//! for readers, with one row for each pattern:
//!
//! ```text
//! | pattern | kind | API | example | test |
//! |---|---|---|---|---|
//! | [Group Commit](book/group-commit.md) | type | `Ack` | [kv](../examples/kv/main.rs) | - |
//! ```

mod book;
mod excerpts;
mod item;

use std::path::Path;

use serde::Deserialize;

use crate::tidy::links;
use crate::tree::Tree;

pub(crate) use item::has_word;

/// Runs the scenes of the book, and prints everything that is stale or does not exist, and what
/// each pattern lacks. With `updates`, first copies code and pictures into the book.
///
/// # Errors
///
/// If a scene fails, a name or the target of a link does not exist, or a page is stale.
pub fn run(root: &Path, updates: bool) -> Result<(), String> {
    let sources = || Tree::read(root).map_err(|it| format!("the sources are unreadable: {it}"));
    if updates {
        book::update(root, &sources()?)?;
    }
    book::run_scenes(root, updates)?;
    let tree = sources()?;
    let patterns = read(&tree)?;
    for pattern in &patterns {
        let Pattern { name, missing, not_included, .. } = pattern;
        let empty = pattern.empty_lists().join(", ");
        if !empty.is_empty() {
            println!("{name}: no {empty}. {missing}");
        }
        if !not_included.is_empty() {
            println!("{name}: not included: {not_included}");
        }
    }
    println!("{} patterns", patterns.len());
    let findings = [findings(&tree), links::check(&tree)].concat();
    if findings.is_empty() { Ok(()) } else { Err(findings.join("\n")) }
}

/// Returns what is wrong in both files, as `path:line: what to do instead`.
#[must_use]
pub fn findings(tree: &Tree) -> Vec<String> {
    let patterns = match read(tree) {
        Ok(patterns) => patterns,
        Err(why) => return vec![format!("{DATA}:1: {why}")],
    };
    let text = tree.text(DATA).unwrap_or_default();
    let mut findings = Vec::new();
    for pattern in &patterns {
        let head = format!("name = {:?}", pattern.name);
        let line = text.lines().position(|line| line == head).map_or(1, |index| index + 1);
        findings.extend(pattern.findings(tree).map(|what| format!("{DATA}:{line}: {what}")));
    }
    findings.extend(page_findings(tree.text(PAGE).unwrap_or_default(), &patterns));
    findings.extend(book::findings(tree));
    findings
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Data {
    pattern: Vec<Pattern>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Pattern {
    name: String,
    /// Public items, such as `quorate_wal::Wal::append`.
    types: Vec<String>,
    source: String,
    /// Paths. `path::word` also requires that the file has the word.
    scripts: Vec<String>,
    simulations: Vec<String>,
    examples: Vec<String>,
    benches: Vec<String>,
    /// Why a list is empty.
    #[serde(default)]
    missing: String,
    /// Features of the pattern that the crate does not have.
    #[serde(default)]
    not_included: String,
}

impl Pattern {
    fn lists(&self) -> [(&'static str, &[String]); 4] {
        [
            ("scripts", &self.scripts),
            ("simulations", &self.simulations),
            ("examples", &self.examples),
            ("benches", &self.benches),
        ]
    }

    fn empty_lists(&self) -> Vec<&'static str> {
        self.lists().into_iter().filter(|(_, list)| list.is_empty()).map(|(name, _)| name).collect()
    }

    fn findings(&self, tree: &Tree) -> impl Iterator<Item = String> {
        let mut findings = Vec::new();
        for item in self.types.iter().filter(|item| !item::exists(tree, item)) {
            findings.push(format!("no crate has a public `{item}`"));
        }
        for (list, names) in self.lists() {
            let unknown = names.iter().filter(|name| !is_in(tree, name));
            findings.extend(unknown.map(|name| format!("{list}: there is no `{name}`")));
        }
        if self.types.is_empty() || self.source.is_empty() {
            findings.push("name the types and the source".to_owned());
        }
        let empty = self.empty_lists().join(", ");
        if !empty.is_empty() && self.missing.is_empty() {
            findings.push(format!("say in `missing` why there are no {empty}"));
        }
        findings.into_iter()
    }

    /// Returns whether the page may call one of the types `short`.
    fn has_type(&self, short: &str) -> bool {
        self.types.iter().any(|it| it.strip_suffix(short).is_some_and(|it| it.ends_with("::")))
    }

    /// Returns whether the data names the file `path`.
    fn has_file(&self, path: &str) -> bool {
        let names = self.lists().into_iter().flat_map(|(_, names)| names);
        names.into_iter().any(|name| name.split("::").next() == Some(path))
    }
}

fn read(tree: &Tree) -> Result<Vec<Pattern>, String> {
    let text = tree.text(DATA).ok_or_else(|| format!("there is no {DATA}"))?;
    let data: Data = toml::from_str(text).map_err(|error| error.message().to_owned())?;
    Ok(data.pattern)
}

/// Returns whether there is a file or directory `path`; or, for `path::word`, the word in the file.
fn is_in(tree: &Tree, name: &str) -> bool {
    match name.split_once("::") {
        None => tree.has(name),
        Some((path, word)) => tree.text(path).is_some_and(|text| has_word(text, word)),
    }
}

/// Checks that the page has one row for each pattern, with a kind and with names from its data.
fn page_findings(page: &str, patterns: &[Pattern]) -> Vec<String> {
    let mut findings = Vec::new();
    let mut listed = Vec::new();
    for (index, line) in page.lines().enumerate() {
        let mut find = |what: String| findings.push(format!("{PAGE}:{}: {what}", index + 1));
        let Some([name, kind, types, example, test]) = cells(line) else { continue };
        if name == "pattern" || name.starts_with("---") {
            continue;
        }
        let Some((name, _)) = name.strip_prefix('[').and_then(|it| it.split_once("](book/")) else {
            find(format!("link `{name}` to its page in the book"));
            continue;
        };
        let Some(pattern) = patterns.iter().find(|pattern| pattern.name == name) else {
            find(format!("{DATA} has no pattern `{name}`"));
            continue;
        };
        listed.push(name);
        if !KINDS.contains(&kind) {
            find(format!("give `{name}` one of these kinds: {}", KINDS.join(", ")));
        }

        let shorts = types.split('`').skip(1).step_by(2);
        for short in shorts.filter(|short| !pattern.has_type(short)) {
            find(format!("{DATA} has no type `{short}` for this pattern"));
        }
        let links = [example, test].into_iter().filter_map(|cell| cell.split_once("](../"));
        for path in links.map(|(_, rest)| rest.trim_end_matches(')')) {
            if !pattern.has_file(path) {
                find(format!("{DATA} does not name {path} for this pattern"));
            }
        }
    }
    for pattern in patterns.iter().filter(|pattern| !listed.contains(&&*pattern.name)) {
        findings.push(format!("{PAGE}:1: add a row for `{}`", pattern.name));
    }
    findings
}

fn cells(line: &str) -> Option<[&str; 5]> {
    let inner = line.trim().strip_prefix('|')?.strip_suffix('|')?;
    let cells: Vec<_> = inner.split('|').map(str::trim).collect();
    cells.try_into().ok()
}

const DATA: &str = "docs/patterns.toml";
const PAGE: &str = "docs/patterns.md";

/// How much of a pattern the crates provide. The top of the page explains each kind.
const KINDS: [&str; 3] = ["type", "recipe", "demo"];

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
[[pattern]]
name = "Generation Clock"
types = ["quorate_a::Term"]
source = "Joshi"
scripts = ["a/tests/scripts/vote"]
simulations = ["a/tests/simulation.rs::it_holds"]
examples = ["examples/a.rs"]
benches = []
missing = "It is a number."
"#;
    const ROW: &str = "| pattern | kind | API | example | test |\n|---|---|---|---|---|\n\
        | [Generation Clock](book/a.md) | type | `Term` | \
        [a](../examples/a.rs) | [vote](../a/tests/scripts/vote) |\n";

    fn found(data: &str, page: &str) -> Vec<String> {
        findings(&Tree::of(&[
            (DATA, data),
            (PAGE, page),
            ("a/Cargo.toml", "[package]\nname = \"quorate-a\"\n"),
            ("a/src/term.rs", "//! T.\n\npub struct Term(pub u64);\n"),
            ("a/tests/scripts/vote", "n1: Vote\n"),
            ("a/tests/simulation.rs", "fn it_holds() {}\n"),
            ("examples/a.rs", ""),
        ]))
    }

    #[test]
    fn names_that_exist_are_accepted() {
        assert_eq!(found(GOOD, ROW), [""; 0]);
    }

    #[test]
    fn every_wrong_name_in_the_data_is_found() {
        for (old, new, finding) in [
            ("quorate_a::Term", "quorate_a::Termite", "no crate has a public `quorate_a::Termite`"),
            ("scripts/vote", "scripts/veto", "scripts: there is no `a/tests/scripts/veto`"),
            ("it_holds", "it_hold", "simulations: there is no `a/tests/simulation.rs::it_hold`"),
            ("examples/a.rs", "examples/b.rs", "examples: there is no `examples/b.rs`"),
            ("\"Joshi\"", "\"\"", "name the types and the source"),
            ("missing = \"It is a number.\"", "", "say in `missing` why there are no benches"),
        ] {
            let findings = found(&GOOD.replace(old, new), ROW);
            let first = findings.first().map(String::as_str);
            assert_eq!(first, Some(&*format!("{DATA}:3: {finding}")), "{findings:?}");
        }
        assert!(found("[[pattern]]\n", ROW)[0].contains("missing field"));
        assert!(findings(&Tree::default())[0].contains("there is no docs/patterns.toml"));
    }

    #[test]
    fn the_page_has_the_patterns_of_the_data() {
        for (old, new, finding) in [
            ("(book/", "(", "to its page in the book"),
            ("[Generation", "[Generous", "has no pattern `Generous Clock`"),
            ("| type |", "| |", "one of these kinds: type, recipe, demo"),
            ("| type |", "| crate |", "one of these kinds: type, recipe, demo"),
            ("`Term`", "`Terms`", "has no type `Terms`"),
            ("../examples/a.rs", "../examples/b.rs", "does not name examples/b.rs"),
        ] {
            let findings = found(GOOD, &ROW.replace(old, new));
            assert!(findings[0].starts_with("docs/patterns.md:3: "), "{findings:?}");
            assert!(findings[0].contains(finding), "{findings:?}");
        }
        assert_eq!(found(GOOD, ""), ["docs/patterns.md:1: add a row for `Generation Clock`"]);
        // A row that lacks the column of the kind counts as missing.
        assert_eq!(found(GOOD, &ROW.replace("| type |", "|")), found(GOOD, ""));
    }
}
