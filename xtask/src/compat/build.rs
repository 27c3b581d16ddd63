//! Builds the released sources and today's.
//!
//! All builds keep their intermediate files in the target directory of the workspace, so that they
//! share the dependencies. Cargo identifies a package by its name, its version and its path within
//! its workspace. Each copy of released sources therefore gets a version of its own, such as
//! `0.1.2+d9b9b5a3.source`.

use std::env::consts::EXE_SUFFIX;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::files::{self, succeed};
use super::release::Release;
use crate::shell;

/// The workspace and its target directory.
pub(super) struct Builder<'a> {
    pub(super) root: &'a Path,
    pub(super) target: &'a Path,
}

/// The executables of one version.
pub(super) struct Build {
    /// `None` for today's.
    pub(super) release: Option<Release>,
    directory: PathBuf,
}

impl Builder<'_> {
    /// Builds `kv` and `member` with today's crates.
    pub(super) fn today(&self) -> Result<Build, String> {
        let names = ["kv", "member"];
        let mut cargo = shell::cargo(self.root);
        // With `--workspace`, the libraries have the features of `cargo test --workspace`.
        cargo.args(["build", "--quiet", "--workspace", "--features", "quorate-compat/programs"]);
        for name in names {
            cargo.args(["--example", name]);
        }
        succeed(&mut cargo).map_err(|why| format!("today's programs do not build: {why}"))?;

        // A copy stays the same while another cargo command builds.
        let built = Build { release: None, directory: self.target.join("debug/examples") };
        let copied = Build { release: None, directory: self.target.join("compat/today") };
        for name in names {
            files::copy(&built.executable(name), &copied.executable(name))?;
        }
        Ok(copied)
    }

    /// Builds the `kv` and the `member` that `release` has.
    pub(super) fn released(&self, release: Release) -> Result<Build, String> {
        let workspace = self.export(release, "source")?;
        let mut cargo = self.cargo(&workspace);
        cargo.args(["build", "--quiet", "--workspace", "--features", "quorate-compat/unreleased"]);
        cargo.args(["--example", "kv", "--example", "member"]);
        succeed(&mut cargo).map_err(|why| format!("{release} does not build: {why}"))?;
        Ok(Build { release: Some(release), directory: executables(&workspace).join("examples") })
    }

    /// Writes the files of `release` into a new directory for one `purpose`, and returns it. They
    /// get the time of the commit, so cargo does not build them twice.
    pub(super) fn export(&self, release: Release, purpose: &str) -> Result<PathBuf, String> {
        let workspace = self.target.join("compat").join(release.commit()).join(purpose);
        files::remove_directory(&workspace)?;
        files::create_directory(&workspace)?;

        let archive = workspace.join("source.tar");
        let mut git = Command::new("git");
        git.current_dir(self.root).args(["archive", release.commit(), "--output"]).arg(&archive);
        succeed(&mut git).map_err(|why| format!("cannot export {release}; fetch it: {why}"))?;
        succeed(Command::new("tar").current_dir(&workspace).arg("-xf").arg(&archive))?;

        self.share_dependencies(&workspace, "Cargo.toml", &format!("{release}.{purpose}"))?;
        Ok(workspace)
    }

    /// Returns cargo for an exported `workspace`. Its programs appear in [`executables`], so they
    /// do not replace today's of the same name.
    pub(super) fn cargo(&self, workspace: &Path) -> Command {
        let mut cargo = shell::cargo(workspace);
        cargo.env("CARGO_TARGET_DIR", workspace.join("target"));
        cargo.env("CARGO_BUILD_BUILD_DIR", self.target);
        // Released sources never change, and there are hundreds of examples.
        cargo.env("CARGO_INCREMENTAL", "0").env("CARGO_PROFILE_DEV_DEBUG", "false");
        cargo
    }

    /// Adds `metadata` to the version of `workspace`, and gives it the profiles of today's
    /// `manifest`. With other profiles, cargo would build the dependencies again.
    pub(super) fn share_dependencies(
        &self,
        workspace: &Path,
        manifest: &str,
        metadata: &str,
    ) -> Result<(), String> {
        let mut today = files::read_toml(&self.root.join(manifest))?;
        files::edit_toml(&workspace.join("Cargo.toml"), |released| {
            released.extend(today.remove_entry("profile"));
            let version = &mut released["workspace"]["package"]["version"];
            *version = format!("{}+{metadata}", version.as_str().unwrap_or_default()).into();
        })
    }
}

impl Build {
    pub(super) fn executable(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}{EXE_SUFFIX}"))
    }
}

/// Returns the directory with the programs of an exported `workspace`.
pub(super) fn executables(workspace: &Path) -> PathBuf {
    workspace.join("target/debug")
}
