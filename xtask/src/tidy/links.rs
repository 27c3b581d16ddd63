//! Links between documents: each has a target, and docs.rs can show those of a published README.

use crate::tree::{Package, Tree};

/// Returns the links in documents that lead nowhere, here or on docs.rs.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    let published: Vec<_> = tree.packages().filter(Package::is_published).collect();
    for (name, text) in tree.files().filter(|(name, _)| name.ends_with(".md")) {
        let is_page = published.iter().any(|it| name.strip_prefix(it.dir) == Some("/README.md"));
        for (index, line) in text.lines().enumerate() {
            let at = index + 1;
            for target in targets(line) {
                let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
                let path = resolve(name, file);
                // Rustdoc adds anchors of its own to the pages that it includes.
                let is_for_rustdoc = file.is_empty() && (is_page || name.contains("/src/"));
                if is_for_rustdoc {
                    continue;
                }

                if !tree.has(&path) || !has_anchor(tree, &path, anchor) {
                    findings.push(format!("{name}:{at}: there is no `{target}`"));
                } else if is_page {
                    let instead = "write the path, and that it is in the repository";
                    findings.push(format!("{name}:{at}: docs.rs has no `{target}`: {instead}"));
                }
            }
        }
    }
    findings
}

/// Returns where the links of a line lead, but for those to other sites and to items of Rust.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    let ends = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    ends.filter(|it| !it.is_empty() && !it.contains("://") && !it.contains("::"))
}

/// Returns the path from the root to `target`, which is relative to the file `from`.
pub(crate) fn resolve(from: &str, target: &str) -> String {
    if target.is_empty() {
        return from.to_owned();
    }

    let mut names: Vec<_> = from.split('/').collect();
    names.pop();
    for name in target.split('/') {
        match name {
            "." | "" => {}
            ".." => {
                names.pop();
            }
            name => names.push(name),
        }
    }
    names.join("/")
}

fn has_anchor(tree: &Tree, path: &str, anchor: &str) -> bool {
    // The live pages of the book keep a run in the fragment, as `key=value`.
    if anchor.is_empty() || anchor.contains('=') {
        return true;
    }
    let lines = tree.text(path).unwrap_or_default().lines();
    lines.filter(|line| line.starts_with('#')).any(|heading| anchor_of(heading) == anchor)
}

/// Returns the anchor that GitHub and mdBook give to a heading.
fn anchor_of(heading: &str) -> String {
    let mut anchor = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    anchor.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));
    anchor
}

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    #[test]
    fn a_link_that_leads_nowhere_is_found() {
        let finds = |text: &str, rules: &[&str]| {
            let other = ("docs/b/c.md", "# Part\n## 2. A `Node`, again\n");
            expect(check, &[("docs/a.md", text), ("STYLE.md", ""), other], rules);
        };
        finds("[s](../STYLE.md), [b](b/) and [c](./b/c.md#part)\n", &[]);
        finds("[out](https://example.org/x), [here](#part), [it](crate::Wal)\n# Part\n", &[]);
        finds("[c](b/c.md#2-a-node-again) [c](b/c.md#gone)\n", &["there is no `b/c.md#gone`"]);
        finds("[here](#gone)\n", &["there is no `#gone`"]);
        finds("\n[s](STYLE.md)\n", &["docs/a.md:2: there is no `STYLE.md`"]);
        finds("[c](b/c.md) [d](b/d.md)\n", &["there is no `b/d.md`"]);
    }

    #[test]
    fn a_published_page_has_no_link_to_a_file() {
        let finds = |manifest: &str, rules: &[&str]| {
            let readme = ("a/README.md", "[s](../STYLE.md), [w](https://example.org/w)\n");
            expect(check, &[("a/Cargo.toml", manifest), readme, ("STYLE.md", "")], rules);
        };
        finds("[package]\n", &["a/README.md:1: docs.rs has no `../STYLE.md`"]);
        finds("[package]\npublish = false\n", &[]);
    }
}
