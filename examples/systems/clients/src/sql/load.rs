//! Keeps one `pgbench` running at each node, and adds up their reports.

use std::collections::BTreeMap;

use quorate_harness::{Signal, wait};

use super::cluster::{Cluster, RECOVERY_SECONDS};
use super::programs::number_after;
use crate::process::Process;
use crate::report::ensure;

/// The script TPC-B in one query mode.
pub(super) struct Load {
    mode: &'static str,
    runs: BTreeMap<u64, Process>,
    totals: Totals,
}

#[derive(Default)]
pub(super) struct Totals {
    pub(super) acknowledged: u64,
    /// The number of clients that may have committed one more transaction.
    pub(super) in_doubt: u64,
    /// The messages of runs that have failed.
    pub(super) errors: Vec<String>,
}

impl Load {
    pub(super) fn new(mode: &'static str) -> Self {
        Self { mode, runs: BTreeMap::new(), totals: Totals::default() }
    }

    /// Ends all runs.
    pub(super) fn finish(mut self) -> Result<Totals, String> {
        for run in self.runs.values_mut() {
            // pgbench implements `--time` by this signal, and then prints its report.
            if run.ensure_running().is_ok() {
                run.signal(Signal::Alarm)?;
            }
        }
        for run in self.runs.into_values() {
            self.totals.add(run)?;
        }
        Ok(self.totals)
    }

    /// Repeats `attempt` under load until it succeeds.
    pub(super) fn until<T>(
        &mut self,
        cluster: &mut Cluster<'_>,
        mut attempt: impl FnMut(&Cluster<'_>) -> Result<T, String>,
    ) -> Result<T, String> {
        // The outer error ends the wait at once, so that no report is skipped.
        wait::until(RECOVERY_SECONDS, || match self.restart_ended_runs(cluster) {
            Ok(()) => attempt(cluster).map(Ok),
            Err(why) => Ok(Err(why)),
        })?
    }

    pub(super) fn wait_for_commits(&mut self, cluster: &mut Cluster<'_>) -> Result<(), String> {
        let count = |it: &Cluster<'_>| it.programs.count(it.any_port(), "pgbench_history");
        let wanted = self.until(cluster, count)? + COMMITS_PER_STEP;
        self.until(cluster, |it| ensure(count(it)? >= wanted, "pgbench makes no progress"))
    }

    /// pgbench never reconnects, and ends when all of its clients have given up.
    fn restart_ended_runs(&mut self, cluster: &mut Cluster<'_>) -> Result<(), String> {
        cluster.processes.ensure_running()?;
        for id in cluster.processes.running() {
            if self.runs.get_mut(&id).is_some_and(|run| run.ensure_running().is_ok()) {
                continue;
            }
            if let Some(ended) = self.runs.remove(&id) {
                self.totals.add(ended)?;
            }
            let mut command = cluster.programs.command("pgbench", cluster.port(id));
            command.args(["--no-vacuum", "--max-tries=1000", "--time=3600"]);
            command.args(["--protocol", self.mode, "--client", &CLIENTS.to_string()]);
            self.runs.insert(id, Process::start("pgbench", &mut command)?);
        }
        Ok(())
    }
}

impl Totals {
    fn add(&mut self, run: Process) -> Result<(), String> {
        let output = run.finish(RECOVERY_SECONDS)?;
        // Code 1 is a failure to begin, and code 2 says that clients have given up. A signal ends
        // only a run that has not begun.
        if matches!(output.code, Some(0 | 2)) {
            self.acknowledged += number_after::<u64>(&output.stdout, "actually processed:")?;
        }
        if output.code == Some(2) {
            self.in_doubt += CLIENTS;
        }
        if matches!(output.code, Some(1 | 2)) {
            self.errors.push(output.stderr);
        }
        Ok(())
    }
}

/// The clients at each node.
const CLIENTS: u64 = 2;

/// The commits before each fault, during it, and after it.
const COMMITS_PER_STEP: u64 = 100;
