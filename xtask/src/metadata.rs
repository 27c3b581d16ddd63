//! The output of `cargo metadata`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::shell;

/// The part of `cargo metadata` that the commands use.
#[derive(Clone, Debug, Deserialize)]
pub struct Metadata {
    /// The members of the workspace.
    pub packages: Vec<Package>,
    /// The folder for build output.
    pub target_directory: PathBuf,
}

/// A member of the workspace.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Package {
    /// The name.
    pub name: String,
    /// The path of the manifest.
    pub manifest_path: PathBuf,
    /// The features, and what each of them enables.
    pub features: BTreeMap<String, Vec<String>>,
    /// The registries that it may be published to. Empty if it is private.
    pub publish: Option<Vec<String>>,
    /// The libraries, programs and tests.
    pub targets: Vec<Target>,
    /// The dependencies, including those of tests.
    pub dependencies: Vec<Dependency>,
}

/// A dependency of a package.
#[derive(Clone, Debug, Deserialize)]
pub struct Dependency {
    /// The name of the package.
    pub name: String,
    /// `dev`, `build`, or `None` for a normal dependency.
    pub kind: Option<String>,
}

/// A library, a program or a test.
#[derive(Clone, Debug, Deserialize)]
pub struct Target {
    /// The name.
    pub name: String,
    /// The kinds, such as `example`.
    pub kind: Vec<String>,
    /// The file at its root.
    pub src_path: PathBuf,
}

impl Metadata {
    /// Reads the metadata of the workspace at `root`.
    ///
    /// # Errors
    ///
    /// If cargo fails.
    pub fn read(root: &Path) -> Result<Self, String> {
        let arguments = ["metadata", "--no-deps", "--format-version", "1"];
        let output = shell::cargo(root)
            .args(arguments)
            .output()
            .map_err(|error| format!("cargo cannot be started: {error}"))?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Self::parse(&output.stdout)
    }

    fn parse(json: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(json).map_err(|error| format!("cargo metadata: {error}"))
    }

    /// Returns the packages of the library. The harness is packaged too, but only serves tests.
    pub fn published(&self) -> impl Iterator<Item = &Package> {
        let packages = self.packages.iter().filter(|it| it.name != "quorate-harness");
        packages.filter(|it| it.publish.as_ref().is_none_or(|it| !it.is_empty()))
    }
}

impl Package {
    /// Returns the folder of the package.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.manifest_path.parent().unwrap_or(&self.manifest_path)
    }
}

impl Dependency {
    /// Returns whether only tests, examples and benchmarks need it.
    #[must_use]
    pub fn is_for_tests(&self) -> bool {
        self.kind.as_deref() == Some("dev")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn published_packages_are_recognized() {
        let json = br#"{"target_directory": "/t", "packages": [
            {"name": "quorate-wal", "manifest_path": "/w/wal/Cargo.toml",
             "features": {}, "publish": null,
             "targets": [{"name": "own", "kind": ["example"], "src_path": "/w/wal/own.rs"}],
             "dependencies": [{"name": "bytes", "kind": null}, {"name": "a", "kind": "dev"}]},
            {"name": "quorate-examples", "manifest_path": "/w/examples/Cargo.toml",
             "features": {}, "publish": [], "targets": [],
             "dependencies": []}]}"#;
        let metadata = Metadata::parse(json).expect("it is what cargo prints");
        let published: Vec<_> = metadata.published().collect();
        let [wal] = published[..] else { panic!("one, not {published:?}") };
        assert_eq!((wal.name.as_str(), wal.folder()), ("quorate-wal", Path::new("/w/wal")));
        assert_eq!(wal.dependencies.iter().filter(|it| it.is_for_tests()).count(), 1);
        assert!(Metadata::parse(b"{}").is_err());
    }
}
