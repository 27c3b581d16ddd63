//! TPC-B keeps its balances equal while ranges split and move, and nodes are killed.

use super::cluster::{Cluster, FOUNDERS, RECOVERY_SECONDS, Range};
use super::load::Load;
use crate::process::{self, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    initialize(cluster, report)?;
    for phase in PHASES {
        let history = |it: &Cluster<'_>| it.programs.count(it.any_port(), "pgbench_history");
        let before = history(cluster)?;
        let mut load = Load::new(phase.mode);
        load.wait_for_commits(cluster)?;
        let event = format!("{} mode, {}", phase.mode, (phase.disturb)(cluster, &mut load)?);
        load.wait_for_commits(cluster)?;

        let sums = load.until(cluster, sums)?;
        let totals = load.finish()?;
        let result = ensure_balanced(&sums).and_then(|()| ensure_balanced(&self::sums(cluster)?));
        report.case(&format!("{event}: the four sums are equal, under load and after it"), result);

        // A commit that is reported as a conflict, and repeated, would exceed the upper bound.
        let rows = history(cluster)? - before;
        let expected = totals.acknowledged..=totals.acknowledged + totals.in_doubt;
        let name = format!("{event}: the history has all {} commits", totals.acknowledged);
        let why = format!("it has {rows} new rows, and not {expected:?}");
        report.case(&name, ensure(expected.contains(&rows), &why));
        if !phase.kills {
            let result = ensure(totals.errors.is_empty(), &totals.errors.join("\n"));
            report.case(&format!("{event}: clients get no error except conflicts"), result);
        }
    }
    Ok(())
}

fn initialize(cluster: &Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let programs = cluster.programs;
    let mut command = programs.command("pgbench", cluster.port(1));
    command.args(["--initialize", "--init-steps=dtpg", &format!("--scale={SCALE}")]);
    Process::start("pgbench", &mut command)?.finish(LOADING_SECONDS)?.success()?;
    let accounts = programs.count(cluster.port(2), "pgbench_accounts")?;
    report.case(
        &format!("-i -I dtpg loads {accounts} accounts"),
        ensure_equal(accounts, SCALE * 100_000),
    );

    let mut command = programs.command("pgbench", cluster.port(3));
    let output = process::run("pgbench", &mut command);
    let result = output.and_then(|it| ensure_contains(&it, "actually processed: 10/10"));
    report.case("a run without arguments, and so with VACUUM, succeeds", result);
    Ok(())
}

struct Phase {
    mode: &'static str,
    /// Returns what has happened.
    disturb: fn(&mut Cluster<'_>, &mut Load) -> Result<String, String>,
    kills: bool,
}

/// The restarts lower two limits, so ranges split and versions are collected under load.
fn restart_and_split(cluster: &mut Cluster<'_>, load: &mut Load) -> Result<String, String> {
    let before = load.until(cluster, settled_ranges)?.len();
    cluster.settings.max_range_bytes /= 4;
    cluster.settings.retention_seconds = 60;
    for id in FOUNDERS {
        cluster.processes.kill(&[id])?;
        load.wait_for_commits(cluster)?;
        cluster.start(&[id])?;
        load.wait_for_commits(cluster)?;
    }
    let after = load.until(cluster, |cluster| {
        let count = settled_ranges(cluster)?.len();
        ensure(count >= 2 * before, &format!("{before} ranges have split into only {count}"))?;
        Ok(count)
    })?;
    Ok(format!("each node is killed, and {before} ranges split into {after}"))
}

fn add_node(cluster: &mut Cluster<'_>, load: &mut Load) -> Result<String, String> {
    cluster.add(ADDED)?;
    let moved = load.until(cluster, |cluster| {
        let ranges = settled_ranges(cluster)?;
        let moved = count_at(&ranges, ADDED);
        ensure(
            2 * moved >= ranges.len(),
            &format!("{moved} of {} ranges have moved", ranges.len()),
        )?;
        Ok(moved)
    })?;
    Ok(format!("{moved} ranges move to an added node"))
}

fn remove_node(cluster: &mut Cluster<'_>, load: &mut Load) -> Result<String, String> {
    let moved = count_at(&load.until(cluster, settled_ranges)?, REMOVED);
    ensure(moved > 0, "the node to remove has no range")?;

    let removed = cluster.processes.release(REMOVED).ok_or("the node does not run")?;
    let sql = format!("ALTER CLUSTER REMOVE NODE {REMOVED}");
    let removal = cluster.programs.send(cluster.any_port(), &sql)?;
    load.until(cluster, |cluster| {
        ensure(count_at(&cluster.ranges()?, REMOVED) < moved, "no range leaves the removed node")
    })?;
    cluster.processes.kill(&[RESTARTED])?;
    cluster.start(&[RESTARTED])?;
    load.until(cluster, |cluster| {
        let left = count_at(&settled_ranges(cluster)?, REMOVED);
        ensure(left == 0, &format!("the removed node still has {left} ranges"))
    })?;
    removal.finish(RECOVERY_SECONDS)?.success()?;

    cluster.processes.await_success(REMOVED, removed, RECOVERY_SECONDS)?;
    ensure_contains(&cluster.processes.log(REMOVED), "removed from the cluster")?;
    Ok(format!("{moved} ranges leave a removed node while another one is killed"))
}

fn kill_all(cluster: &mut Cluster<'_>, _: &mut Load) -> Result<String, String> {
    let all = cluster.processes.running();
    cluster.processes.kill(&all)?;
    cluster.start(&all)?;
    Ok("all nodes are killed".to_owned())
}

fn settled_ranges(cluster: &Cluster<'_>) -> Result<Vec<Range>, String> {
    let ranges = cluster.ranges()?;
    let is_settled = |range: &Range| !range.is_changing && range.nodes.len() == FOUNDERS.len();
    ensure(ranges.iter().all(is_settled), "a range is changing, or has not three replicas")?;
    Ok(ranges)
}

fn count_at(ranges: &[Range], id: u64) -> usize {
    ranges.iter().filter(|range| range.nodes.contains(&id)).count()
}

/// Reads all sums in one transaction.
fn sums(cluster: &Cluster<'_>) -> Result<String, String> {
    cluster.programs.query(cluster.any_port(), SUMS)
}

fn ensure_balanced(sums: &str) -> Result<(), String> {
    let sums: Vec<_> = sums.lines().collect();
    let first = *sums.first().ok_or("there are no sums")?;
    ensure_equal(sums, vec![first; 4])
}

const SUMS: &str = "SELECT sum(abalance) FROM pgbench_accounts; \
    SELECT sum(tbalance) FROM pgbench_tellers; \
    SELECT sum(bbalance) FROM pgbench_branches; \
    SELECT sum(delta) FROM pgbench_history";

const PHASES: &[Phase] = &[
    Phase { mode: "extended", disturb: restart_and_split, kills: true },
    Phase { mode: "simple", disturb: add_node, kills: false },
    Phase { mode: "prepared", disturb: remove_node, kills: true },
    Phase { mode: "simple", disturb: kill_all, kills: true },
];

const SCALE: u64 = 1;
const LOADING_SECONDS: u64 = 300;
const ADDED: u64 = 4;
const REMOVED: u64 = 1;
const RESTARTED: u64 = 2;
