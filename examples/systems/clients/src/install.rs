//! Installs outside programs below `target/clients`, from the sources that the machine uses.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files;
use crate::process::{self, Process};
use crate::report::ensure;

/// Installs each set of packages once, in a directory of its own.
pub(crate) struct Installer {
    pub(crate) directory: PathBuf,
}

impl Installer {
    /// Unpacks packages of a Debian release, without their dependencies. Returns their `bin`.
    pub(crate) fn debian(
        &self,
        name: &str,
        suite: &str,
        packages: &[&str],
    ) -> Result<PathBuf, String> {
        let description = format!("{} of Debian {suite}", packages.join(" and "));
        let directory = self.once(name, &description, |directory| {
            let apt = directory.join("apt");
            files::create_empty(&apt.join("lists/partial"))?;
            files::create_empty(&apt.join("parts"))?;
            let mirror = debian_mirror(&apt)?;
            files::write(&apt.join("sources.list"), &format!("deb {mirror} {suite} main\n"))?;
            run(private_apt(&apt).arg("update"), &apt)?;
            run(private_apt(&apt).arg("download").args(packages), &apt)?;
            for entry in fs::read_dir(&apt).map_err(files::error_at(&apt))? {
                let path = entry.map_err(files::error_at(&apt))?.path();
                if path.extension().is_some_and(|extension| extension == "deb") {
                    run(Command::new("dpkg").arg("-x").arg(path).arg(directory), &apt)?;
                }
            }
            files::remove_directory(&apt)
        })?;
        Ok(directory.join("usr/bin"))
    }

    /// Installs packages of conda-forge, and returns their `bin`.
    pub(crate) fn conda(&self, name: &str, packages: &[&str]) -> Result<PathBuf, String> {
        let description = format!("{} of conda-forge", packages.join(" and "));
        let directory = self.once(name, &description, |directory| {
            require("micromamba", "--version", "micromamba")?;
            let mut command = Command::new("micromamba");
            command.args(["create", "--yes", "--override-channels", "--channel", "conda-forge"]);
            run(command.arg("--prefix").arg(directory.join("prefix")).args(packages), directory)
        })?;
        Ok(directory.join("prefix/bin"))
    }

    /// Installs packages with pip for the interpreter `python`, and returns their `PYTHONPATH`.
    pub(crate) fn pip(
        &self,
        name: &str,
        python: &str,
        packages: &[&str],
    ) -> Result<PathBuf, String> {
        let description = format!("{} of PyPI for {python}", packages.join(" and "));
        let directory = self.once(name, &description, |directory| {
            require("pip3", "--version", "python3-pip")?;
            let mut command = Command::new("pip3");
            command.args(["--python", python, "install", "--target", "packages"]);
            run(command.args(packages), directory)
        })?;
        Ok(directory.join("packages"))
    }

    /// Installs packages of npm, and returns their `NODE_PATH`.
    pub(crate) fn npm(&self, name: &str, packages: &[&str]) -> Result<PathBuf, String> {
        let description = format!("{} of npm", packages.join(" and "));
        let directory = self.once(name, &description, |directory| {
            require("npm", "--version", "npm")?;
            let mut command = Command::new("npm");
            command.args(["install", "--ignore-scripts", "--no-audit", "--prefix"]).arg(directory);
            run(command.args(packages), directory)
        })?;
        Ok(directory.join("node_modules"))
    }

    /// Calls `install`, unless an installation with the same description is complete.
    fn once(
        &self,
        name: &str,
        description: &str,
        install: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<PathBuf, String> {
        let directory = self.directory.join(name);
        let marker = directory.join("installed");
        if !files::read(&marker).is_ok_and(|installed| installed == description) {
            println!("clients: installing {description}");
            files::create_empty(&directory)?;
            install(&directory).map_err(|why| format!("cannot install {description}: {why}"))?;
            files::write(&marker, description)?;
        }
        Ok(directory)
    }
}

/// Names the missing `package`, unless `program` succeeds with `argument`.
pub(crate) fn require(program: &str, argument: &str, package: &str) -> Result<(), String> {
    let output = Command::new(program).arg(argument).output();
    let is_installed = output.is_ok_and(|output| output.status.success());
    ensure(is_installed, &format!("{program} is missing: install the package {package}"))
}

/// Returns the interpreter behind `python3`, which may be a shim that needs the environment.
pub(crate) fn python(directory: &Path) -> Result<String, String> {
    require("python3", "--version", "python3")?;
    let mut command = Command::new("python3");
    command.args(["-c", "import sys; print(sys.executable)"]).current_dir(directory);
    Ok(process::run("python3", &mut command)?.trim().to_owned())
}

/// Returns the address from which the machine gets its own Debian release.
fn debian_mirror(directory: &Path) -> Result<String, String> {
    let mut command = Command::new("apt-get");
    command.args(["indextargets", "--no-release-info", "--format", "$(RELEASE) $(REPO_URI)"]);
    let sources = process::run("apt-get", command.current_dir(directory))?;
    let mut sources = sources.lines().filter_map(|line| line.split_once(' '));
    // Vendors name their suites after Debian's too, but have no suite for updates.
    let source = sources.clone().find(|(suite, _)| suite.ends_with("-updates"));
    let source = source.or_else(|| sources.find(|(_, address)| address.ends_with("/debian/")));
    let (_, address) = source.ok_or("the sources of apt have no Debian mirror")?;
    Ok(address.to_owned())
}

/// Returns an `apt-get` that has its sources and lists in `directory`.
fn private_apt(directory: &Path) -> Command {
    let mut command = Command::new("apt-get");
    for (option, name) in [
        ("Dir::Etc::SourceList", "sources.list"),
        ("Dir::Etc::SourceParts", "parts"),
        ("Dir::State::Lists", "lists"),
        ("Dir::Cache", "."),
    ] {
        command.arg("-o").arg(format!("{option}={}", directory.join(name).display()));
    }
    command
}

fn run(command: &mut Command, directory: &Path) -> Result<(), String> {
    Process::start("install", command.current_dir(directory))?.finish(STEP_SECONDS)?.success()?;
    Ok(())
}

/// The time limit of one step. Kubernetes is a download of several hundred megabytes.
const STEP_SECONDS: u64 = 900;
