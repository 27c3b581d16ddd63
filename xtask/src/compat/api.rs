//! Compares the public API of each published library with that of the last release.
//!
//! By itself, `cargo semver-checks` builds each crate twice, each time with all its dependencies.
//! This module documents each workspace once instead, and passes the JSON of rustdoc to the tool.
//! That JSON lacks features and the items of other crates, so features and re-exports are compared
//! here.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::build::Builder;
use super::cases::Report;
use super::files::{self, succeed};
use super::release::Release;
use crate::metadata::{Metadata, Package};
use crate::shell;

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    succeed(shell::cargo(builder.root).args(["semver-checks", "--version"]))
        .map_err(|why| format!("install `cargo-semver-checks`, as `.ci/run --all` does: {why}"))?;

    let release = Release::LAST;
    let released = builder.export(release, "api")?;
    let released_packages = Metadata::read(&released)?;
    let packages = Metadata::read(builder.root)?;

    let old_output = released.join("target");
    // Not `target/doc`, which belongs to the HTML of `cargo doc`.
    let new_output = builder.target.join("compat/api");
    document(builder, &released, &old_output)?;
    document(builder, builder.root, &new_output)?;

    for old in released_packages.published().filter(|it| is_library(it)) {
        report.run(&format!("api {} of {release}", old.name), || {
            let new = packages.published().find(|new| new.name == old.name);
            compare_features(old, new.ok_or("the crate is gone")?)?;

            let file = format!("doc/{}.json", old.name.replace('-', "_"));
            let old_file = old_output.join(&file);
            let new_file = new_output.join(&file);
            compare_items(builder.root, &old_file, &new_file)?;
            let count = compare_names(&old_file, &new_file)?;
            Ok(format!("its features, its {count} names and their items are kept"))
        });
    }
    Ok(())
}

/// Writes the JSON of the libraries in `workspace` to `doc` below `output`.
fn document(builder: &Builder<'_>, workspace: &Path, output: &Path) -> Result<(), String> {
    let mut cargo = builder.cargo(workspace);
    cargo.env("CARGO_TARGET_DIR", output);
    cargo.args(["doc", "--quiet", "--lib", "--no-deps", "--all-features"]);
    for package in Metadata::read(workspace)?.published().filter(|it| is_library(it)) {
        cargo.args(["--package", &package.name]);
    }

    // The format is unstable. `cargo semver-checks` uses the same variable and flags.
    cargo.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", RUSTDOC_FLAGS);
    // Build scripts watch that variable, so in the shared directory all tests would be built again.
    cargo.env("CARGO_BUILD_BUILD_DIR", builder.target.join("compat/api-build"));
    succeed(&mut cargo).map_err(|why| format!("cannot document {}: {why}", workspace.display()))
}

fn is_library(package: &Package) -> bool {
    package.targets.iter().any(|target| target.kind == ["lib"])
}

fn compare_features(old: &Package, new: &Package) -> Result<(), String> {
    match old.features.keys().find(|feature| !new.features.contains_key(*feature)) {
        Some(feature) => Err(format!("the feature `{feature}` is gone")),
        None => Ok(()),
    }
}

fn compare_items(root: &Path, old: &Path, new: &Path) -> Result<(), String> {
    let mut cargo = shell::cargo(root);
    // This release type allows additions and refuses breaks, independent of the versions.
    cargo.args(["semver-checks", "--release-type", "minor"]);
    cargo.arg("--baseline-rustdoc").arg(old).arg("--current-rustdoc").arg(new);

    let output = cargo.output().map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Returns the number of released names.
fn compare_names(old: &Path, new: &Path) -> Result<usize, String> {
    let read = |path| {
        let json = serde_json::from_str(&files::read(path)?).map_err(|error| error.to_string())?;
        Ok::<_, String>(public_names(&json))
    };
    let old = read(old)?;
    let new = read(new)?;
    if old.is_empty() {
        return Err("no name was found: rustdoc has changed its format".to_owned());
    }

    let gone = Vec::from_iter(old.difference(&new));
    if !gone.is_empty() {
        return Err(format!("these names are gone: {gone:?}"));
    }
    Ok(old.len())
}

/// Returns the paths of the items and re-exports in the public modules of a crate.
fn public_names(json: &Value) -> BTreeSet<String> {
    let item = |id: &Value| &json["index"][id.to_string()];
    let mut names = BTreeSet::new();
    let mut modules = vec![(String::new(), item(&json["root"]))];
    while let Some((prefix, module)) = modules.pop() {
        let children = module["inner"]["module"]["items"].as_array().into_iter().flatten();
        for child in children.map(item).filter(|child| is_public(child)) {
            let name = child["name"].as_str().or_else(|| child["inner"]["use"]["name"].as_str());
            let path = format!("{prefix}{}", name.unwrap_or_default());
            if child["inner"]["module"].is_object() {
                modules.push((format!("{path}::"), child));
            }
            names.insert(path);
        }
    }
    names
}

fn is_public(item: &Value) -> bool {
    item["visibility"] == "public" && !item["attrs"].to_string().contains("doc(hidden)")
}

/// The tool needs private and hidden items to tell whether users can build a type or implement a
/// trait.
const RUSTDOC_FLAGS: &str = "-Z unstable-options --output-format=json --document-private-items \
                             --document-hidden-items --cap-lints=allow";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn re_exports_are_names_and_hidden_or_private_items_are_not() {
        let module = |items: &[u8]| json!({"module": {"items": items}});
        let json = json!({"root": 0, "index": {
            "0": {"inner": module(&[1, 3, 4])},
            "1": {"name": "raft", "visibility": "public", "inner": module(&[2])},
            "2": {"visibility": "public", "inner": {"use": {"name": "Bytes"}}},
            "3": {"name": "parts", "visibility": "public", "attrs": [{"other": "#[doc(hidden)]"}]},
            "4": {"name": "relay", "visibility": "crate", "inner": module(&[2])},
        }});
        assert_eq!(Vec::from_iter(public_names(&json)), ["raft", "raft::Bytes"]);
    }
}
