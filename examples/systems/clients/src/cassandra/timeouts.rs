//! Requests at ALL wait for a stopped replica that the failure detector has not yet noticed.

use quorate_harness::{Signal, wait};

use super::cluster::{Cluster, RECOVERY_SECONDS};
use crate::process::{COMMAND_SECONDS, Process};
use crate::report::{Report, ensure_contains, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.rows(1, "ONE", &["CREATE TABLE shop.t (k int PRIMARY KEY)"])?;
    let writer = connect(cluster)?;
    let reader = connect(cluster)?;
    cluster.processes.signal(3, Signal::Stop)?;
    writer.send("INSERT INTO shop.t (k) VALUES (1)\n")?;
    reader.send(&format!("{SELECT}\n"))?;
    report.case("a write times out with 2 of 3 answers", expect_timeout(writer, "WriteTimeout"));
    report.case("a read times out with 2 of 3 answers", expect_timeout(reader, "ReadTimeout"));

    cluster.processes.signal(3, Signal::Continue)?;
    let is_spread = || ensure_equal(cluster.rows(3, "ONE", &[SELECT])?.concat().as_str(), "1");
    report.case("the write still spreads", wait::until(RECOVERY_SECONDS, is_spread));
    Ok(())
}

fn connect(cluster: &Cluster<'_>) -> Result<Process, String> {
    let client = cluster.script("workloads.py", 1, "at_contact ALL")?;
    client.send(&format!("{SELECT}\n"))?;
    client.wait_for("rows")?;
    Ok(client)
}

fn expect_timeout(client: Process, name: &str) -> Result<(), String> {
    let output = client.finish(COMMAND_SECONDS)?.success()?.replace(['\\', '\''], "");
    ensure_contains(&output, name)?;
    ensure_contains(&output, "consistency: ALL, required_responses: 3, received_responses: 2")
}

const SELECT: &str = "SELECT k FROM shop.t WHERE k = 1";
