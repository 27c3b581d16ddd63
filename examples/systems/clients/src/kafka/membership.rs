//! A fourth broker joins and the first one leaves, while a producer and a consumer run.

use quorate_harness::wait;

use super::cluster::{Cluster, RECOVERY_SECONDS};
use super::messages;
use crate::http::elements;
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.create(TOPIC, 4, "")?;
    let producer = cluster.script("workloads.py", &format!("steady {TOPIC}"))?;
    // A member of a group could repeat messages after a rebalance, so this consumer has no group.
    let line = format!("-C -t {TOPIC} -o beginning -u -E -q -X auto.offset.reset=error");
    let mut consumer = cluster.kcat(&line)?;
    wait_for_progress(&mut consumer)?;

    report.case("broker 4 joins under load, and gets replicas", join(cluster));
    wait_for_progress(&mut consumer)?;
    report.case("broker 1 hands over its replicas, and ends", leave(cluster));
    wait_for_progress(&mut consumer)?;

    let output = producer.interrupt()?.success()?;
    let count: u64 = output.trim().parse().map_err(|_| format!("no count in {output:?}"))?;
    let sent = messages::numbered(0..count);
    let consumed = wait::until(RECOVERY_SECONDS, || {
        messages::ensure_exactly_once(&messages::parse(&consumer.stdout()?)?, &sent)
    });
    report.case(&format!("the consumer has got {count} messages once, in order"), consumed);

    // Brokers 3 and 4 are a majority only if the catalog has changed its members too.
    cluster.restart_all(TOPIC)?;
    cluster.processes.kill(&[2])?;
    cluster.wait_in_sync(TOPIC)?;
    let kept = messages::ensure_exactly_once(&messages::read_all(cluster, TOPIC)?, &sent);
    report.case("after a restart, brokers 3 and 4 alone serve all messages", kept);
    Ok(())
}

fn join(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.join(4, 1)?;
    wait::until(MOVE_SECONDS, || {
        let partitions = cluster.partitions(4, TOPIC)?;
        for partition in &partitions {
            // A moving partition lists both its old and its new replicas.
            ensure_equal(elements(&partition["replicas"]).len(), 3)?;
        }
        let mut in_sync = partitions.iter().flat_map(|it| elements(&it["isrs"]));
        ensure(in_sync.any(|it| it["id"] == 4), "broker 4 is in no in-sync set")
    })
}

fn leave(cluster: &mut Cluster<'_>) -> Result<(), String> {
    let leaving = cluster.processes.release(1).ok_or("broker 1 does not run")?;
    let mut command = process::isolated(&cluster.programs.mini_kafka, cluster.directory);
    command.args(["--remove-broker", "1", "--bootstrap", &cluster.address(2)]);
    let output = Process::start("remove", &mut command)?.finish(MOVE_SECONDS)?.success()?;
    ensure_contains(&output, "broker 1 is removed")?;

    cluster.processes.await_success(1, leaving, COMMAND_SECONDS)?;
    cluster.wait_in_sync(TOPIC).map(drop)
}

fn wait_for_progress(consumer: &mut Process) -> Result<(), String> {
    let wanted = consumer.stdout()?.lines().count() + 1000;
    wait::until(RECOVERY_SECONDS, || {
        consumer.ensure_running()?;
        ensure(consumer.stdout()?.lines().count() >= wanted, "the load has stalled")
    })
}

const TOPIC: &str = "moving";

/// The time limit for moving all partitions, one after the other.
const MOVE_SECONDS: u64 = 120;
