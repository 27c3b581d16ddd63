//! Runs outside clients against the servers of `systems/`, and against the originals as a control.

mod cassandra;
mod etcd;
mod files;
mod http;
mod install;
mod kafka;
mod patroni;
mod process;
mod processes;
mod report;
mod scripts;
mod shop;
mod sql;
mod zookeeper;

use std::env;
use std::path::{Path, PathBuf};

use self::install::Installer;
use self::report::Report;
use crate::metadata::Metadata;
use crate::shell;

/// Selects the cases to run.
#[derive(Clone, Copy, Debug)]
pub struct Choice<'a> {
    /// The system, or `None` for all.
    pub system: Option<&'a str>,
    /// A text that the name of a group must contain.
    pub case: Option<&'a str>,
    /// Whether slow groups also run against the original server.
    pub control: bool,
}

/// Returns the names of the systems.
pub fn names() -> impl Iterator<Item = &'static str> {
    SYSTEMS.iter().map(|system| system.name)
}

/// Runs the chosen groups, and prints one line for each case.
///
/// Outside programs stay in `target/clients`. After a failure, `target/clients/runs` has the data
/// and the output of all processes of the group.
///
/// # Errors
///
/// If a case fails or cannot run, or if `choice` matches no group.
pub fn run(root: &Path, choice: Choice<'_>) -> Result<(), String> {
    let target = Metadata::read(root)?.target_directory;
    let mut report = Report::new(target.join("clients/runs"));
    let installer = Installer { directory: target.join("clients") };
    let context = Context { root, target, installer, choice };
    for system in SYSTEMS {
        if choice.system.is_none_or(|name| name == system.name) {
            (system.run)(&context, &mut report)?;
        }
    }
    report.finish()
}

/// Installs `kcat` for a comparison of speed.
pub(crate) fn install_kcat(root: &Path) -> Result<kafka::Kcat, String> {
    let directory = Metadata::read(root)?.target_directory.join("clients");
    kafka::Kcat::install(&Installer { directory })
}

struct System {
    name: &'static str,
    run: fn(&Context<'_>, &mut Report) -> Result<(), String>,
}

/// The inputs that all systems share.
struct Context<'a> {
    root: &'a Path,
    target: PathBuf,
    installer: Installer,
    choice: Choice<'a>,
}

impl Context<'_> {
    /// Returns the groups that `--case` selects. If there is none, prints the names of all.
    fn chosen<'g, G>(&self, system: &str, groups: &'g [G], name: fn(&G) -> &str) -> Vec<&'g G> {
        let text = self.choice.case.unwrap_or_default().to_lowercase();
        let chosen: Vec<_> = groups.iter().filter(|group| name(group).contains(&text)).collect();
        if chosen.is_empty() {
            let names: Vec<_> = groups.iter().map(name).collect();
            println!("clients: the groups of {system} are {}", names.join(", "));
        }
        chosen
    }

    /// Builds a program of `systems/`, unless the environment `variable` has its path.
    fn server(&self, name: &str, variable: &str) -> Result<PathBuf, String> {
        if let Some(path) = env::var_os(variable).map(PathBuf::from) {
            let fail = |error| format!("{variable}={}: {error}", path.display());
            return path.canonicalize().map_err(fail);
        }
        let mut cargo = shell::cargo(self.root);
        cargo.args(["build", "--release", "--manifest-path", "systems/Cargo.toml", "--bin", name]);
        cargo.arg("--target-dir").arg(&self.target);
        if !cargo.status().is_ok_and(|status| status.success()) {
            return Err(format!("{name} cannot be built"));
        }
        Ok(self.target.join("release").join(name))
    }
}

const SYSTEMS: &[System] = &[
    System { name: "cassandra", run: cassandra::run },
    System { name: "etcd", run: etcd::run },
    System { name: "kafka", run: kafka::run },
    System { name: "shop", run: shop::run },
    System { name: "sql", run: sql::run },
    System { name: "zookeeper", run: zookeeper::run },
];
