//! One session inserts and deletes at QUORUM, while nodes are killed, restarted and emptied.

use std::collections::BTreeSet;

use quorate_harness::wait;

use super::cluster::{Cluster, RECOVERY_SECONDS};
use crate::files;
use crate::process::Process;
use crate::report::{Report, ensure};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.rows(1, "ONE", &["CREATE TABLE shop.events (k int, n int, PRIMARY KEY (k, n))"])?;
    let mut writer = cluster.script("workloads.py", 1, "write")?;
    wait_for_writes(&mut writer)?;
    let mut verify = |cluster: &Cluster<'_>, id, fault: &str| -> Result<(), String> {
        let acknowledged = wait_for_writes(&mut writer)?;
        let count = acknowledged.lines().count();
        // A read may fail while the failure detector lags, but must never be wrong.
        let rows = wait::until(RECOVERY_SECONDS, || cluster.rows(id, "QUORUM", &[SCAN]))?;
        let name = format!("{fault}: none of {count} acknowledged writes is lost");
        report.case(&name, compare(&acknowledged, &rows));
        Ok(())
    };

    cluster.processes.kill(&[3])?;
    verify(cluster, 1, "n3 is killed")?;
    // The hints of n1 are lost with its process, so n3 returns with stale data.
    cluster.processes.kill(&[1])?;
    cluster.start(&[3])?;
    verify(cluster, 3, "n1 is killed, and n3 restarts")?;
    cluster.start(&[1])?;

    // No read comes between these restarts, because its repairs would hide an incomplete refill.
    let all = cluster.ids();
    for &id in &all {
        cluster.processes.kill(&[id])?;
        files::create_empty(&cluster.data(id))?;
        cluster.start(&[id])?;
    }
    verify(cluster, 1, "each node in turn restarts with an empty disk")?;
    cluster.processes.kill(&all)?;
    cluster.start(&all)?;
    verify(cluster, 2, "all nodes are killed and restart")
}

/// Waits for further acknowledgments, and returns the complete lines of all so far.
fn wait_for_writes(writer: &mut Process) -> Result<String, String> {
    let wanted = writer.stdout()?.lines().count() + WRITES_PER_FAULT;
    wait::until(RECOVERY_SECONDS, || {
        writer.ensure_running()?;
        let mut output = writer.stdout()?;
        output.truncate(output.rfind('\n').unwrap_or_default());
        ensure(output.lines().count() >= wanted, "the writer makes no progress")?;
        Ok(output)
    })
}

fn compare(acknowledged: &str, rows: &[String]) -> Result<(), String> {
    let found: BTreeSet<_> = rows.iter().map(String::as_str).collect();
    ensure(found.len() == rows.len(), "the scan has returned a row twice")?;
    let is_lost = |line: &&str| match line.split_once(' ') {
        Some(("inserted", number)) => !found.contains(number),
        Some(("deleted", number)) => found.contains(number),
        _ => true,
    };
    let lost: Vec<_> = acknowledged.lines().filter(is_lost).collect();
    ensure(lost.is_empty(), &format!("lost {}: {lost:?}", lost.len()))
}

const SCAN: &str = "SELECT n FROM shop.events";
const WRITES_PER_FAULT: usize = 500;
