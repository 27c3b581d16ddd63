//! Kills the nodes at each step by which a host takes over a directory of release 0.1.

use std::process::Command;

use quorate_harness::wait;

use crate::compat::cluster::{Cluster, TIMEOUT_SECONDS};
use crate::compat::program::Program;

/// Starts `nodes` once for each step, until one of them reaches it. Returns the number of steps.
pub(super) fn kill_at_each_step<'a>(
    cluster: &mut Cluster<'a>,
    nodes: &[u64],
    program: Program<'a>,
) -> Result<usize, String> {
    let is_standalone = !cluster.data(nodes[0]).join("host.owner").exists();
    let files: &[&str] = if is_standalone {
        &["_host/host.owner", "_host/host.catalog", "PART"]
    } else {
        &["host.catalog"]
    };

    for file in files {
        for calls in REPLACEMENT {
            for &node in nodes {
                let mut strace = Command::new("strace");
                strace.args(["--daemonize", "--follow-forks", "--output=/dev/null"]);
                strace.arg(format!("--trace={calls}")).arg(format!("--inject={calls}:signal=KILL"));
                strace.arg("--trace-path").arg(cluster.data(node).join(format!("{file}.new")));
                cluster.start_under(strace, node, program)?;
            }

            wait::until(TIMEOUT_SECONDS, || {
                let killed = nodes.iter().find(|node| cluster.was_killed(**node));
                killed.ok_or_else(|| format!("no node has reached `{calls}` of {file}"))
            })?;
            cluster.kill_all();
        }
    }
    Ok(files.len() * REPLACEMENT.len())
}

/// The system calls that replace a file through a temporary one.
const REPLACEMENT: [&str; 4] = ["/^open", "/write", "/sync$", "/^rename"];
