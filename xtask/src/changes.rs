//! Files that have changed since all checks passed, and the packages that they affect.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::metadata::{Metadata, Package};
use crate::shell::git;
use crate::tree::Tree;

/// The files that differ from the commit that [`PASSED`] names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    /// `None` if this is unknown. Then every file may have changed.
    files: Option<Vec<String>>,
}

impl Changes {
    /// Every file has changed.
    pub(crate) const ALL: Self = Self { files: None };

    /// Asks git for the changed files.
    pub(crate) fn read(root: &Path) -> Self {
        let since = fs::read_to_string(root.join(PASSED)).unwrap_or_default().trim().to_owned();
        Self { files: since_passed(root, &since) }
    }

    #[cfg(test)]
    pub(crate) fn of(files: &[&str]) -> Self {
        let files = Some(files.iter().map(|file| (*file).to_owned()).collect());
        Self { files }
    }

    /// Returns whether this file has changed.
    pub(crate) fn has(&self, file: &str) -> bool {
        self.files.as_ref().is_none_or(|files| files.iter().any(|it| it == file))
    }

    /// Returns the folders of the packages that contain a changed file, and of those that depend on
    /// them. A package whose tests need a changed one is included, but not its own dependents.
    pub(crate) fn packages<'a>(
        &self,
        root: &Path,
        tree: &Tree,
        metadata: &'a Metadata,
    ) -> BTreeSet<&'a Path> {
        let all = || metadata.packages.iter();
        let Some(files) = &self.files else { return all().map(Package::folder).collect() };
        let dir = |package: &Package| {
            let folder = package.folder();
            folder.strip_prefix(root).unwrap_or(folder).to_string_lossy().into_owned()
        };
        let owner = |file: &str| {
            let owners = all().filter(|it| file.starts_with(&format!("{}/", dir(it))));
            owners.max_by_key(|it| dir(it).len()).map(|it| it.name.as_str())
        };
        let sources =
            files.iter().filter(|file| !file.ends_with(".md") || file.ends_with("README.md"));
        let sources: Vec<&String> = sources.collect();
        let borrowers = all().filter(|package| {
            let dir = dir(package);
            let mut borrowed = tree.below(&dir).flat_map(|(path, text)| borrowed(path, text));
            borrowed.any(|path| sources.iter().any(|file| **file == path))
        });
        let mut concerned: BTreeSet<&str> = sources.iter().filter_map(|file| owner(file)).collect();
        let borrowers: Vec<&str> = borrowers.map(|package| package.name.as_str()).collect();
        let needs = |package: &Package, found: &BTreeSet<&str>, for_tests: bool| {
            let mut needed =
                package.dependencies.iter().filter(|it| it.is_for_tests() == for_tests);
            needed.any(|it| found.contains(it.name.as_str()))
        };
        loop {
            let found = concerned.len();
            let more: Vec<_> = all().filter(|it| needs(it, &concerned, false)).collect();
            concerned.extend(more.iter().map(|it| it.name.as_str()));
            if concerned.len() == found {
                break;
            }
        }
        let tested = all().filter(|it| {
            let name = it.name.as_str();
            concerned.contains(name) || borrowers.contains(&name) || needs(it, &concerned, true)
        });
        tested.map(Package::folder).collect()
    }

    /// Returns whether a file of the workspace in `dir`, or of a dependency in its `manifest`,
    /// changed.
    pub(crate) fn concern(&self, dir: &str, manifest: &str) -> bool {
        let Some(files) = &self.files else { return true };
        let mut folders: Vec<_> = paths(manifest).map(|path| joined(dir, path)).collect();
        // Every crate depends on `core`.
        folders.extend([dir.to_owned(), "core".to_owned()]);
        let mut sources = files.iter().filter(|file| !file.ends_with(".md"));
        sources.any(|file| folders.iter().any(|it| file.starts_with(&format!("{it}/"))))
    }
}

/// Returns the checked-out commit, if no file differs from it.
pub(crate) fn commit(root: &Path) -> Option<String> {
    let is_clean = git(root, &["status", "--porcelain"])?.is_empty();
    git(root, &["rev-parse", "HEAD"]).filter(|_| is_clean)
}

/// Records that all checks passed on the commit `tested`, if the files still belong to it.
pub(crate) fn note_passed(root: &Path, tested: Option<&str>) -> Result<(), String> {
    let Some(commit) = commit(root).filter(|commit| tested == Some(commit)) else {
        println!("ci: {PASSED} is not updated, because files were changed and not committed");
        return Ok(());
    };
    fs::write(root.join(PASSED), commit).map_err(|error| format!("{PASSED}: {error}"))
}

fn since_passed(root: &Path, commit: &str) -> Option<Vec<String>> {
    if commit.is_empty() {
        return None;
    }
    let grows = |file: &&str| {
        let difference = git(root, &["diff", "--unified=0", commit, "--", file]);
        difference.is_some_and(|text| has_only_grown(&text))
    };
    if !COMMON.iter().all(grows) {
        return None;
    }
    let differ = git(root, &["diff", "--name-only", "--no-renames", commit])?;
    let untracked = git(root, &["ls-files", "--others", "--exclude-standard"])?;
    Some(differ.lines().chain(untracked.lines()).map(str::to_owned).collect())
}

/// Returns whether the diff only adds lines, as a new crate does. New lines in a profile do not
/// count, because they change how other crates are built.
fn has_only_grown(difference: &str) -> bool {
    if difference.lines().any(|line| line.starts_with("+[profile")) {
        return false;
    }
    let mut gone = difference.lines().filter(|it| it.starts_with('-') && !it.starts_with("---"));
    gone.all(|line| line.starts_with("-members = "))
}

/// Returns the files outside its folder that the source file at `path` includes as modules.
fn borrowed<'a>(path: &'a str, text: &'a str) -> impl Iterator<Item = String> + 'a {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let is_source = path.ends_with(".rs");
    let outside =
        text.split("#[path = \"").skip(1).filter(move |it| is_source && it.starts_with(".."));
    outside.filter_map(|rest| rest.split('"').next()).map(move |path| joined(folder, path))
}

/// Returns the folders of the dependencies in a manifest.
fn paths(manifest: &str) -> impl Iterator<Item = &str> {
    manifest.split("path = \"").skip(1).filter_map(|rest| rest.split('"').next())
}

/// Returns the relative `path` as seen from the root, if it starts in `dir`.
fn joined(dir: &str, path: &str) -> String {
    let mut names: Vec<_> = dir.split('/').collect();
    for name in path.split('/') {
        if name == ".." {
            names.pop();
        } else {
            names.push(name);
        }
    }
    names.join("/")
}

/// The file with the last commit on which all checks passed.
const PASSED: &str = ".ci/passed";

/// Files that affect every package.
const COMMON: [&str; 3] = ["Cargo.toml", "Cargo.lock", "rust-toolchain.toml"];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Dependency;

    const MANIFEST: &str = "[dependencies]\nquorate-wal = { path = \"../../wal\" }\n";

    #[test]
    fn a_workspace_is_affected_by_its_dependencies() {
        for (file, expected) in [
            ("benches/peers/src/main.rs", true),
            ("wal/src/log.rs", true),
            ("core/src/lib.rs", true),
            ("benches/wal.rs", false),
            ("wal/CHANGELOG.md", false),
            ("walrus/lib.rs", false),
            ("consensus/src/raft.rs", false),
        ] {
            assert_eq!(Changes::of(&[file]).concern("benches/peers", MANIFEST), expected, "{file}");
        }
        assert!(!Changes::of(&[]).concern("benches/peers", MANIFEST));
        assert!(Changes::ALL.concern("benches/peers", MANIFEST));
    }

    #[test]
    fn a_package_is_affected_by_its_dependencies() {
        let package = |name: &str, needs: &[(&str, bool)]| {
            let dependencies = needs.iter().map(|(name, is_for_tests)| Dependency {
                name: (*name).to_owned(),
                kind: is_for_tests.then(|| "dev".to_owned()),
            });
            Package {
                name: name.into(),
                manifest_path: format!("/w/{name}/Cargo.toml").into(),
                dependencies: dependencies.collect(),
                ..Package::default()
            }
        };
        let packages = vec![
            package("core", &[]),
            package("sim", &[("core", false)]),
            package("wal", &[("core", false), ("sim", true)]),
            package("transport", &[("core", false)]),
            package("examples", &[("wal", false)]),
        ];
        let metadata = Metadata { packages, target_directory: "/t".into() };
        let tree =
            Tree::of(&[("transport/tests/a.rs", "#[path = \"../../examples/b.rs\"]\nmod b;")]);
        for (files, expected) in [
            (&["core/src/lib.rs"][..], "core examples sim transport wal"),
            (&["sim/src/lib.rs"], "sim wal"),
            (&["wal/src/lib.rs", "wal/CHANGELOG.md"], "examples wal"),
            (&["examples/b.rs"], "examples transport"),
            (&["wal/README.md"], "examples wal"),
            (&["docs/patterns.md"], ""),
        ] {
            let found = Changes::of(files).packages(Path::new("/w"), &tree, &metadata);
            let names = found.iter().filter_map(|it| it.file_name()?.to_str());
            assert_eq!(names.collect::<Vec<_>>().join(" "), expected, "{files:?}");
        }
    }

    #[test]
    fn a_new_crate_affects_no_other() {
        assert!(has_only_grown(
            "--- a/Cargo.lock\n+++ b/Cargo.lock\n@@ -3,0 +4 @@\n+[[package]]\n"
        ));
        assert!(has_only_grown("-members = [\"a\"]\n+members = [\"a\", \"b\"]\n"));
        assert!(!has_only_grown("+[profile.release.package.bytes]\n+opt-level = 0\n"));
        assert!(!has_only_grown("-version = \"1.0.1\"\n+version = \"1.0.2\"\n"));
    }

    #[test]
    fn without_git_every_file_has_changed() {
        assert!(Changes::read(Path::new("/no/such/folder")).has("a"));
    }
}
