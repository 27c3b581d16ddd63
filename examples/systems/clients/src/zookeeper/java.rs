//! Finds Debian's Java libraries, and starts small virtual machines.

use std::path::Path;
use std::process::Command;

use crate::report::ensure;
use crate::{install, process};

/// Names the package of the real server and of `zkCli.sh`, if it is missing.
pub(super) fn require_zookeeper() -> Result<(), String> {
    require_file(ZKCLI, "zookeeper")?;
    install::require("java", "-version", "default-jre-headless")
}

/// Names the packages that programs with Curator need, if one is missing.
pub(super) fn require_curator() -> Result<(), String> {
    require_file(&jar("curator-recipes"), "libcurator-recipes-java")?;
    install::require("javac", "-version", "default-jdk-headless")
}

/// Returns the command for `main_class`, which is in `libraries` or in `directory`.
pub(super) fn command(main_class: &str, libraries: &[&str], directory: &Path) -> Command {
    let mut command = process::isolated("java", directory);
    command.args(OPTIONS).args(["-cp", &class_path(libraries), main_class]);
    command
}

/// Returns a class path with `libraries` and the working directory.
pub(super) fn class_path(libraries: &[&str]) -> String {
    let jars: Vec<_> = libraries.iter().map(|library| jar(library)).collect();
    format!(".:{}", jars.join(":"))
}

fn jar(library: &str) -> String {
    format!("/usr/share/java/{library}.jar")
}

fn require_file(path: &str, package: &str) -> Result<(), String> {
    ensure(Path::new(path).exists(), &format!("{path} is missing: install the package {package}"))
}

pub(super) const ZKCLI: &str = "/usr/share/zookeeper/bin/zkCli.sh";

/// The optimizing compiler and a parallel collector cost more than they save in such short runs.
pub(super) const OPTIONS: [&str; 4] =
    ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xmx256m"];
