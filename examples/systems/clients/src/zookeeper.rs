//! The groups of cases for `mini-zookeeper`. The control is ZooKeeper 3.8.0.

mod comparisons;
mod driver;
mod ensemble;
mod java;
mod recipes;

use serde_json::{Value, json};

use self::ensemble::{Ensemble, MEMBERS, Server, Setup, Timing};
use crate::report::Report;
use crate::scripts::Scripts;
use crate::{Context, patroni};

/// Runs the chosen groups, each with new ensembles of three processes.
pub(crate) fn run(context: &Context<'_>, report: &mut Report) -> Result<(), String> {
    let groups = context.chosen("zookeeper", GROUPS, |group| group.name);
    if groups.is_empty() {
        return Ok(());
    }
    java::require_zookeeper()?;
    let scripts = &Scripts::install(context, "zookeeper", PYTHON_PACKAGES, &[])?;
    let mini_zookeeper = &context.server("mini-zookeeper", "MINI_ZOOKEEPER_BIN")?;
    for group in groups {
        let servers: &[Server] = match group.control {
            Control::Compared | Control::OnRequest if !context.choice.control => &[Server::Mini],
            Control::Compared | Control::OnRequest | Control::Separate => {
                &[Server::ZooKeeper, Server::Mini]
            }
        };
        for &server in servers {
            report.group(&format!("{server} {}", group.name), |directory, report| {
                let setup = Setup { context, scripts, mini_zookeeper, server, directory };
                let mut ensemble = Ensemble::found(setup, "tested", group.timing)?;
                (group.cases)(&mut ensemble, report)?;
                ensemble.processes.ensure_running()
            })?;
        }
    }
    Ok(())
}

struct Group {
    name: &'static str,
    control: Control,
    timing: Timing,
    cases: fn(&mut Ensemble<'_>, &mut Report) -> Result<(), String>,
}

/// The way in which a group uses real ZooKeeper.
enum Control {
    /// The group compares the answers of two ensembles. With `--control`, it also compares two
    /// real ones, which shows that it asks for nothing that varies between runs.
    Compared,
    /// The group runs once for each server.
    Separate,
    /// The group is slow, and runs for ZooKeeper only with `--control`.
    OnRequest,
}

fn check_patroni(ensemble: &mut Ensemble<'_>, report: &mut Report) -> Result<(), String> {
    let Setup { context, directory, .. } = ensemble.setup;
    patroni::check(&context.installer, directory, ensemble, report)
}

impl patroni::Store for Ensemble<'_> {
    const KIND: &'static str = "zookeeper";

    fn configuration(&self) -> Value {
        json!({ "hosts": MEMBERS.map(|member| self.address(member)) })
    }

    fn crash_each(&mut self) -> Result<(), String> {
        MEMBERS.into_iter().try_for_each(|member| self.crash(&[member]))
    }

    fn crash_all(&mut self) -> Result<(), String> {
        self.crash(&MEMBERS)
    }

    fn kill_leader(&mut self) -> Result<(), String> {
        self.processes.kill(&[self.leader()?])
    }
}

const GROUPS: &[Group] = &[
    Group { name: "random", control: Control::Compared, timing: STILL, cases: comparisons::random },
    Group { name: "zkcli", control: Control::Compared, timing: STILL, cases: comparisons::zkcli },
    Group { name: "kazoo", control: Control::Separate, timing: QUICK, cases: recipes::kazoo },
    Group { name: "curator", control: Control::Separate, timing: QUICK, cases: recipes::curator },
    Group { name: "patroni", control: Control::OnRequest, timing: STILL, cases: check_patroni },
];

/// The default tick. No container is removed, so that only requests change the tree.
const STILL: Timing = Timing { tick_ms: 2_000, container_check_ms: 3_600_000 };

/// Sessions may last from 2 s to 20 s, which is still much longer than an election.
const QUICK: Timing = Timing { tick_ms: 1_000, container_check_ms: 500 };

const PYTHON_PACKAGES: &[&str] = &["kazoo==2.11.0"];
