//! Builds the programs of the members.

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The newest released commit.
const RELEASED: &str = "6f20824";

/// Builds the `kv` of this checkout, unless `KV_BIN` has its path.
pub fn ours() -> io::Result<PathBuf> {
    env::var_os("KV_BIN").map_or_else(|| build(&root(), "kv"), |path| Ok(path.into()))
}

/// Builds the `kv` of the release.
pub fn released() -> io::Result<PathBuf> {
    let folder = target().join("released");
    fs::create_dir_all(&folder)?;
    let mut archive = Command::new("git")
        .args(["archive", RELEASED])
        .current_dir(root())
        .stdout(Stdio::piped())
        .spawn()?;
    let sources = archive.stdout.take().map_or_else(Stdio::null, Stdio::from);
    succeed(Command::new("tar").arg("x").current_dir(&folder).stdin(sources))?;
    if !archive.wait()?.success() {
        return Err(io::Error::other(format!("git does not know {RELEASED}")));
    }
    build(&folder, "kv-released")
}

/// Builds a program of the workspace `systems`, unless the environment has its path in `variable`.
pub fn system(name: &str, variable: &str) -> io::Result<PathBuf> {
    system_with_profile(name, variable, "release")
}

pub fn system_with_profile(name: &str, variable: &str, profile: &str) -> io::Result<PathBuf> {
    if let Some(path) = env::var_os(variable) {
        let path = PathBuf::from(path).canonicalize();
        return path.map_err(|error| io::Error::other(format!("{variable}: {error}")));
    }
    let target = root().join("target");
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--profile", profile, "--manifest-path", "examples/systems/Cargo.toml"]);
    cargo.args(["--bin", name, "--target-dir"]).arg(&target);
    succeed(cargo.current_dir(root()))?;
    Ok(target.join(profile).join(name))
}

/// Builds the program in `benches/peers/secured`, with or without TLS and metrics.
pub fn secured(has_features: bool) -> io::Result<PathBuf> {
    let target = target().join("secured");
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--release", "--target-dir"]).arg(&target);
    cargo.args(has_features.then_some("--features=secured"));
    succeed(cargo.current_dir(root().join("benches/peers/secured")))?;
    // The other build replaces the file.
    let copy = target.join(if has_features { "with-features" } else { "without-features" });
    fs::copy(target.join("release/secured-peer"), &copy)?;
    Ok(copy)
}

/// Issues new certificates for three nodes, and returns their directory.
pub fn certificates(domain: &str) -> io::Result<PathBuf> {
    let directory = target().join("certificates");
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    let mut cargo = Command::new("cargo");
    cargo.args(["run", "--quiet", "--package", "quorate-cli", "--"]);
    cargo.args(["certs", "--domain", domain, "--nodes", "1,2,3", "--out"]).arg(&directory);
    succeed(cargo.current_dir(root()).stdout(Stdio::null()))?;
    Ok(directory)
}

fn build(workspace: &Path, name: &str) -> io::Result<PathBuf> {
    let target = target().join(name);
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--release", "--package", "quorate-kv", "--example", "kv"]);
    cargo.arg("--target-dir").arg(&target);
    // As in the profile `dist`, which the released version does not have.
    cargo.env("CARGO_PROFILE_RELEASE_LTO", "fat").env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1");
    cargo.current_dir(workspace);
    succeed(&mut cargo)?;
    Ok(target.join("release/examples/kv"))
}

fn succeed(command: &mut Command) -> io::Result<()> {
    let status = command.status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("{command:?} failed"))) }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn target() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("target")
}
