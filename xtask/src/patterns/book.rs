//! The pages in `docs/book`: each one is complete, listed and current.

use std::fs;
use std::path::Path;

use super::excerpts;
use crate::shell;
use crate::tree::Tree;

/// Copies the code of the examples into the pages. `findings` reports the pages with a mistake.
pub(super) fn update(root: &Path, tree: &Tree) -> Result<(), String> {
    for (path, text) in pages(tree) {
        if let Ok(fresh) = excerpts::refreshed(tree, text)
            && fresh != text
        {
            fs::write(root.join(path), fresh).map_err(|error| format!("{path}: {error}"))?;
        }
    }
    Ok(())
}

/// Runs the scenes, which compare or redraw their pictures.
pub(super) fn run_scenes(root: &Path, redraws: bool) -> Result<(), String> {
    let mut command = shell::cargo(root);
    command
        .args(["test", "--quiet", "-p", "quorate-book", "--features", "examples"])
        .env_remove("REDRAW");
    if redraws {
        command.env("REDRAW", "1");
    }
    let is_good = command.status().is_ok_and(|status| status.success());
    if is_good { Ok(()) } else { Err("a scene of the book has failed".to_owned()) }
}

pub(super) fn findings(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    let summary = tree.text(SUMMARY).unwrap_or_default();
    let index = tree.text(super::PAGE).unwrap_or_default();
    for (path, text) in pages(tree) {
        let mut find = |what: &str| findings.push(format!("{path}:1: {what}"));
        let name = file_name(path);
        if !summary.contains(&format!("]({name})")) {
            find("list the page in SUMMARY.md");
        }
        match excerpts::refreshed(tree, text) {
            Ok(fresh) if fresh.lines().eq(text.lines()) => {}
            Ok(_) => find("the code is stale: run `cargo xtask patterns --update`"),
            Err(why) => find(&why),
        }
        // The prose of the index also links to topics that Quorate does not implement.
        let link = format!("](book/{name})");
        let is_pattern = index.lines().any(|line| line.starts_with('|') && line.contains(&link));
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in PARTS.iter().filter(|part| is_pattern && !text.contains(**part)) {
            find(&format!("the page of a pattern needs `{part}`"));
        }
    }
    for (path, _) in tree.below("docs/book/pictures") {
        let name = file_name(path);
        if !pages(tree).any(|(_, text)| text.contains(&format!("](pictures/{name})"))) {
            findings.push(format!("{path}:1: no page shows this picture"));
        }
        let stem = name.trim_end_matches(".svg");
        let stem = stem.trim_end_matches("-without").trim_end_matches("-with");
        if !tree.below("docs/scenes/tests").any(|(_, text)| text.contains(&format!("\"{stem}\""))) {
            findings.push(format!("{path}:1: no scene draws this picture"));
        }
    }
    findings
}

fn pages(tree: &Tree) -> impl Iterator<Item = (&str, &str)> {
    tree.below("docs/book").filter(|(path, _)| path.ends_with(".md") && *path != SUMMARY)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

const SUMMARY: &str = "docs/book/SUMMARY.md";

const PARTS: [&str; 13] = [
    "Also called",
    "**Problem.**",
    "-without.svg)",
    "-with.svg)",
    "**Solution.**",
    excerpts::MARK,
    "**Guarantees.**",
    "**Cost.**",
    "**When not to use it.**",
    "**Used in.**",
    "**Paper.**",
    "**Related.**",
    "**In Quorate.**",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_of_a_page_is_found() {
        let parts = PARTS.join("\n").replace(excerpts::MARK, "");
        let code = "<!-- code: examples/a.rs a -->\n```rust\nnew\n```\n";
        let page = format!("{parts}\n![](pictures/a-with.svg)\n{code}");
        let good = [
            ("docs/book/a.md", page.as_str()),
            ("docs/book/pictures/a-with.svg", ""),
            ("docs/patterns.md", "| [A](book/a.md) |"),
            (SUMMARY, "[A](a.md)"),
            ("docs/scenes/tests/a.rs", "contrast(\"a\")"),
            ("examples/a.rs", "// book: a\nnew\n// book: end\n"),
        ];
        assert_eq!(findings(&Tree::of(&good)), [""; 0]);
        for (old, new, finding) in [
            ("[A](a.md)", "", "list the page"),
            ("rust\nnew", "rust\nold", "the code is stale"),
            ("**Cost.**", "", "needs `**Cost.**`"),
            ("![](pictures/a-with.svg)", "", "no page shows"),
            ("\"a\"", "", "no scene draws"),
        ] {
            let files = good.map(|(path, text)| (path, text.replace(old, new)));
            let files = files.each_ref().map(|(path, text)| (*path, text.as_str()));
            let found = findings(&Tree::of(&files));
            assert!(found.len() == 1 && found[0].contains(finding), "{found:?}");
        }
    }
}
