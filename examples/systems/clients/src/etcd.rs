//! The groups of cases for `mini-etcd`. The control is etcd 3.5.16.

mod cluster;
mod etcdctl;
mod faults;
mod gateway;
mod kubernetes;
mod operations;
mod outages;

use std::path::{Path, PathBuf};

use serde_json::json;

use self::cluster::{Cluster, FOUNDERS, Server, Setup};
use crate::install::Installer;
use crate::report::{Report, ensure, ensure_contains};
use crate::{Context, patroni, process};

/// Runs the chosen groups.
pub(crate) fn run(context: &Context<'_>, report: &mut Report) -> Result<(), String> {
    let groups = context.chosen("etcd", GROUPS, |group| group.name);
    if groups.is_empty() {
        return Ok(());
    }
    let mini_etcd = &context.server("mini-etcd", "MINI_ETCD_BIN")?;
    let tool = &context.tool()?;
    let installer = &context.installer;
    let original = &install(installer)?;
    for group in groups {
        let servers: &[Server] = match group.control {
            Control::Separate => &[Server::Etcd, Server::Mini],
            Control::OnRequest if context.choice.control => &[Server::Etcd, Server::Mini],
            Control::OnRequest | Control::Compared | Control::None => &[Server::Mini],
        };
        for &server in servers {
            report.group(&format!("{server} {}", group.name), |directory, report| {
                ensure_version(original, CONTROL_VERSION, directory)?;
                let setup = Setup { installer, mini_etcd, tool, original, server, directory };
                (group.run)(setup, report)
            })?;
        }
    }
    Ok(())
}

/// Installs the original, and returns the directory with `etcd` and `etcdctl`.
pub(crate) fn install(installer: &Installer) -> Result<PathBuf, String> {
    installer.debian("etcd-3.5", "trixie", &["etcd-server", "etcd-client"])
}

struct Group {
    name: &'static str,
    control: Control,
    run: fn(Setup<'_>, &mut Report) -> Result<(), String>,
}

/// The way in which a group uses real etcd.
enum Control {
    /// The group starts both servers, and compares their answers.
    Compared,
    /// The group runs once for each server.
    Separate,
    /// The group is slow, and runs for etcd only with `--control`.
    OnRequest,
    /// The group passes flags that only a newer etcd has.
    None,
}

/// Checks the version of the `etcdctl` in `bin`, because Debian may update its packages.
fn ensure_version(bin: &Path, version: &str, directory: &Path) -> Result<(), String> {
    let mut command = process::isolated(bin.join("etcdctl"), directory);
    ensure_contains(&process::run("version", command.arg("version"))?, version)
}

fn current_etcdctl(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    etcdctl::compare(setup, &setup.original.join("etcdctl"), "3.5", report)
}

fn older_etcdctl(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let bin = setup.installer.debian("etcd-3.4", "bookworm", &["etcd-client"])?;
    ensure_version(&bin, "3.4.23", setup.directory)?;
    etcdctl::compare(setup, &bin.join("etcdctl"), "3.4", report)
}

fn check_perf(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let cluster = Cluster::found(setup, "store")?;
    let output = cluster.spawn(&FOUNDERS, "check perf --load=s")?.finish(PERF_SECONDS)?;
    // The verdict follows a progress bar.
    let verdict = output.stdout.rsplit('\r').next().unwrap_or_default();
    let has_passed = output.code == Some(0) && verdict.lines().last() == Some("PASS");
    report.case("check perf --load=s prints PASS", ensure(has_passed, verdict));
    Ok(())
}

fn check_patroni(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let mut cluster = Cluster::found(setup, "store")?;
    patroni::check(setup.installer, setup.directory, &mut cluster, report)
}

impl patroni::Store for Cluster<'_> {
    const KIND: &'static str = "etcd3";

    fn configuration(&self) -> serde_json::Value {
        json!({ "hosts": FOUNDERS.map(|member| format!("127.0.0.1:{}", self.client_port(member))) })
    }

    fn crash_each(&mut self) -> Result<(), String> {
        FOUNDERS.into_iter().try_for_each(|member| self.crash(&[member]))
    }

    fn crash_all(&mut self) -> Result<(), String> {
        self.crash(&FOUNDERS)
    }

    fn kill_leader(&mut self) -> Result<(), String> {
        self.processes.kill(&[self.leader()?])
    }
}

const GROUPS: &[Group] = &[
    Group { name: "etcdctl-3.5", control: Control::Compared, run: current_etcdctl },
    Group { name: "etcdctl-3.4", control: Control::Compared, run: older_etcdctl },
    Group { name: "gateway", control: Control::Compared, run: gateway::compare },
    Group { name: "faults", control: Control::Separate, run: faults::check },
    Group { name: "operations", control: Control::Separate, run: operations::check },
    Group { name: "outages", control: Control::OnRequest, run: outages::check },
    Group { name: "perf", control: Control::OnRequest, run: check_perf },
    Group { name: "kubernetes", control: Control::OnRequest, run: kubernetes::check },
    Group { name: "kubeadm", control: Control::None, run: kubernetes::kubeadm::check },
    Group { name: "patroni", control: Control::OnRequest, run: check_patroni },
    Group { name: "patroni-outages", control: Control::OnRequest, run: outages::check_patroni },
];

const CONTROL_VERSION: &str = "3.5.16";

/// mini-etcd reports a later patch release, because kubeadm insists on it.
const REPORTED_VERSION: &str = "3.5.24";

/// The time limit of `check perf`, which writes for 60 s.
const PERF_SECONDS: u64 = 120;
