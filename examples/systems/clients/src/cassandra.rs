//! The groups of cases for `mini-cassandra`. Cassandra has no package, so there is no control.

mod cluster;
mod durability;
mod growth;
mod history;
mod partition;
mod statements;
mod time_series;
mod timeouts;

use self::cluster::{Cluster, SCRIPT_SECONDS};
use crate::Context;
use crate::report::Report;
use crate::scripts::{self, Scripts};

/// Runs the chosen groups, each with a new cluster of processes.
pub(crate) fn run(context: &Context<'_>, report: &mut Report) -> Result<(), String> {
    let groups = context.chosen("cassandra", GROUPS, |group| group.name);
    if groups.is_empty() {
        return Ok(());
    }
    let scripts = Scripts::install(context, "cassandra", PYTHON_PACKAGES, NODE_PACKAGES)?;
    let server = context.server("mini-cassandra", "MINI_CASSANDRA_BIN")?;
    for group in groups {
        report.group(&format!("mini-cassandra {}", group.name), |directory, report| {
            let mut cluster = Cluster::found(&server, &scripts, directory, group.nodes)?;
            match group.cases {
                Cases::Client { script, modes } => {
                    for mode in modes {
                        statements::check(&cluster, script, mode, report)?;
                    }
                    check_script(&cluster, script, report)?;
                }
                Cases::Script(script) => check_script(&cluster, script, report)?,
                Cases::Faults(check) => check(&mut cluster, report)?,
            }
            cluster.processes.ensure_running()
        })?;
    }
    Ok(())
}

struct Group {
    name: &'static str,
    nodes: u64,
    cases: Cases,
}

enum Cases {
    /// A client runs `statements.txt` in each mode, and then its own cases.
    Client {
        script: &'static str,
        modes: &'static [&'static str],
    },
    Script(&'static str),
    Faults(fn(&mut Cluster<'_>, &mut Report) -> Result<(), String>),
}

/// Reports the cases that a file of `drivers/` judges itself.
fn check_script(cluster: &Cluster<'_>, script: &str, report: &mut Report) -> Result<(), String> {
    let output = cluster.script(script, 1, "cases")?.finish(SCRIPT_SECONDS)?;
    scripts::report_cases(script, output, report)
}

/// With five nodes and three replicas, the coordinator of a request is not always a replica.
const GROUPS: &[Group] = &[
    Group {
        name: "cqlsh",
        nodes: 3,
        cases: Cases::Client { script: "with_cqlsh.py", modes: &["plain"] },
    },
    Group {
        name: "python",
        nodes: 5,
        cases: Cases::Client { script: "with_python.py", modes: &["plain", "prepared"] },
    },
    Group {
        name: "node",
        nodes: 5,
        cases: Cases::Client { script: "with_node.js", modes: &["plain", "prepared"] },
    },
    Group { name: "cqlengine", nodes: 5, cases: Cases::Script("models.py") },
    Group { name: "mapper", nodes: 5, cases: Cases::Script("mapper.js") },
    Group { name: "time-series", nodes: 3, cases: Cases::Faults(time_series::check) },
    Group { name: "growth", nodes: 3, cases: Cases::Faults(growth::check) },
    Group { name: "ring", nodes: 5, cases: Cases::Script("ring.py") },
    Group { name: "durability", nodes: 3, cases: Cases::Faults(durability::check) },
    Group { name: "durability-of-five", nodes: 5, cases: Cases::Faults(durability::check) },
    Group { name: "timeouts", nodes: 3, cases: Cases::Faults(timeouts::check) },
    Group { name: "partition", nodes: 3, cases: Cases::Faults(partition::check) },
];

const PYTHON_PACKAGES: &[&str] = &["cassandra-driver==3.30.1", "cqlsh==6.2.2"];
const NODE_PACKAGES: &[&str] = &["cassandra-driver@4.10.0"];
