//! Judges histories of transactions that append to lists and read them.

use quorate_check::history::transactions;
use quorate_check::transactions::{AnomalyKind, ConsistencyModel, ListAppend, Time, Verdict};
use quorate_harness::{Signal, wait};

use super::cluster::{Cluster, FOUNDERS, RECOVERY_SECONDS};
use super::programs::Programs;
use crate::process::Process;
use crate::report::{Report, ensure};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let programs = cluster.programs;
    let ports = FOUNDERS.map(|id| cluster.port(id));
    create_lists(programs, ports[0])?;
    let ranges = wait::until(RECOVERY_SECONDS, || {
        let count = cluster.ranges()?.len();
        ensure(count >= RANGES_MIN, &format!("the lists are in only {count} ranges"))?;
        Ok(count)
    })?;

    let mut clients = Clients::start(programs, &ports, "SERIALIZABLE")?;
    clients.wait_for_commits()?;
    // Each node in turn, so that a fault hits every leader and the clients of every node.
    for id in FOUNDERS {
        cluster.processes.kill(&[id])?;
        clients.wait_for_commits()?;
        cluster.start(&[id])?;
        clients.wait_for_commits()?;
        cluster.processes.signal(id, Signal::Stop)?;
        clients.wait_for_commits()?;
        cluster.processes.signal(id, Signal::Continue)?;
        clients.wait_for_commits()?;
    }
    cluster.processes.kill(&FOUNDERS)?;
    cluster.start(&FOUNDERS)?;
    clients.wait_for_commits()?;

    let history = clients.finish()?;
    let name = format!("{} over {ranges} ranges, under SIGKILL and SIGSTOP", outcomes(&history));
    let result = judge(&history, ConsistencyModel::STRICT_SERIALIZABLE).map(drop);
    report.case(&format!("strictly serializable: {name}"), result);
    check_write_skew(programs, &ports, report)
}

pub(super) fn check_control(programs: &Programs<'_>, report: &mut Report) -> Result<(), String> {
    let ports = [programs.control.port(); FOUNDERS.len()];
    create_lists(programs, ports[0])?;
    let mut clients = Clients::start(programs, &ports, "SERIALIZABLE")?;
    clients.wait_for_commits()?;
    let history = clients.finish()?;
    let result = judge(&history, ConsistencyModel::SERIALIZABLE).map(drop);
    report.case(&format!("serializable: {}", outcomes(&history)), result);
    check_write_skew(programs, &ports, report)
}

/// Shows that this workload and this checker notice a weaker level.
fn check_write_skew(
    programs: &Programs<'_>,
    ports: &[u16],
    report: &mut Report,
) -> Result<(), String> {
    programs.query(ports[0], "DROP TABLE lists")?;
    create_lists(programs, ports[0])?;
    let mut clients = Clients::start(programs, ports, "REPEATABLE READ")?;
    let has_write_skew = |history: &str| {
        let verdict = judge(history, ConsistencyModel::SNAPSHOT)?;
        ensure(verdict.has(AnomalyKind::G2Item(Time::Any)), "the checker finds no write skew")
    };
    clients.wait_for_commits()?;
    // The finished history is judged below, with the same function.
    _ = wait::until(RECOVERY_SECONDS, || has_write_skew(&clients.history()?));
    let history = clients.finish()?;
    let name =
        format!("REPEATABLE READ is snapshot isolation, with write skew: {}", outcomes(&history));
    report.case(&name, has_write_skew(&history));
    Ok(())
}

fn create_lists(programs: &Programs<'_>, port: u16) -> Result<(), String> {
    programs.script(SCRIPT, &[port], &["create"])?.finish(RECOVERY_SECONDS)?.success().map(drop)
}

struct Clients {
    process: Process,
}

impl Clients {
    fn start(programs: &Programs<'_>, ports: &[u16], level: &str) -> Result<Self, String> {
        Ok(Self { process: programs.script(SCRIPT, ports, &[level])? })
    }

    /// Ends the clients, which then read all lists, and returns the history.
    fn finish(self) -> Result<String, String> {
        self.process.finish(RECOVERY_SECONDS)?.success()
    }

    fn wait_for_commits(&mut self) -> Result<(), String> {
        let wanted = count(&self.history()?, "ok") + COMMITS_PER_STEP;
        wait::until(RECOVERY_SECONDS, || {
            ensure(count(&self.history()?, "ok") >= wanted, "the clients make no progress")
        })
    }

    /// Returns the complete lines so far.
    fn history(&mut self) -> Result<String, String> {
        self.process.ensure_running()?;
        let mut output = self.process.stdout()?;
        output.truncate(output.rfind('\n').unwrap_or_default());
        Ok(output)
    }
}

fn judge(history: &str, model: ConsistencyModel) -> Result<Verdict, String> {
    let history = transactions::read(&ListAppend, history.as_bytes());
    let history = history.map_err(|error| error.to_string())?;
    let verdict = ListAppend.check(&history).map_err(|error| error.to_string())?;
    ensure(verdict.permits(model), &format!("{verdict:#}"))?;
    Ok(verdict)
}

fn outcomes(history: &str) -> String {
    let [commits, conflicts, unknown] = ["ok", "fail", "info"].map(|it| count(history, it));
    format!("{commits} commits, {conflicts} conflicts and {unknown} unknown outcomes")
}

fn count(history: &str, outcome: &str) -> usize {
    history.matches(&format!("\"type\": \"{outcome}\"")).count()
}

const SCRIPT: &str = "list_append.py";

/// The commits during each fault, and after it.
const COMMITS_PER_STEP: usize = 150;

/// The script has this number of lanes, with more rows between two of them than a range holds.
const RANGES_MIN: usize = 8;
