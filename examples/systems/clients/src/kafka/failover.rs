//! An idempotent producer sends a million messages while the leader is killed twice.

use std::time::Duration;

use quorate_harness::wait;
use serde_json::{Value, json};

use super::cluster::{Cluster, WORKLOAD_SECONDS};
use crate::http::complete_messages;
use crate::process::Process;
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.create(TOPIC, 1, "min.insync.replicas=2")?;
    let mut producer = cluster.script("workloads.py", &format!("sequence {TOPIC}"))?;
    for first in [0, HALF] {
        let leader = cluster.wait_in_sync(TOPIC)?[0];
        producer.send(&format!("{HALF}\n"))?;
        wait_for_acknowledgments(&mut producer, first + HALF / 10)?;
        cluster.processes.kill(&[leader])?;
        wait::pause(REPORT_DELAY);
        let count = acknowledged(&producer)?;
        report.case(
            &format!("leader {leader} is killed under load, after {count} acknowledgments"),
            ensure(count < first + HALF, "the producer was idle already"),
        );
        wait_for_acknowledgments(&mut producer, first + HALF)?;
        cluster.start(&[leader])?;
    }
    let sent = last_value(&producer.finish(WORKLOAD_SECONDS)?.success()?);
    ensure_equal(&sent["count"], &json!(2 * HALF))?;
    let name = format!("{} messages come back with SHA-256 {}", sent["count"], sent["sha256"]);
    report.case(&name, compare(cluster, &sent));

    cluster.restart_all(TOPIC)?;
    report.case("the checksum is the same after all brokers were killed", compare(cluster, &sent));
    Ok(())
}

fn wait_for_acknowledgments(producer: &mut Process, wanted: u64) -> Result<(), String> {
    wait::until(WORKLOAD_SECONDS, || {
        let count = acknowledged(producer)?;
        let is_over = count >= wanted || producer.ensure_running().is_err();
        ensure(is_over, &format!("{count} of {wanted} messages are acknowledged"))
    })?;
    producer.ensure_running()
}

fn acknowledged(producer: &Process) -> Result<u64, String> {
    Ok(last_value(&producer.stdout()?).as_u64().unwrap_or_default())
}

fn compare(cluster: &Cluster<'_>, sent: &Value) -> Result<(), String> {
    ensure_equal(&last_value(&cluster.workload(&format!("checksum {TOPIC}"))?), sent)
}

fn last_value(output: &str) -> Value {
    complete_messages(output.as_bytes()).pop().unwrap_or_default()
}

const TOPIC: &str = "million";
const HALF: u64 = 500_000;

/// The time in which the producer prints the last acknowledgments of a killed leader.
const REPORT_DELAY: Duration = Duration::from_millis(200);
