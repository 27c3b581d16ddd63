//! A Faust worker rebuilds its table from a compacted changelog.

use quorate_harness::wait;
use serde_json::json;

use crate::kafka::client::{Client, IDEMPOTENT};
use crate::kafka::cluster::{Cluster, RECOVERY_SECONDS};
use crate::kafka::{compaction, messages};
use crate::process::Process;
use crate::report::{Report, ensure, ensure_equal};
use crate::scripts::Scripts;

pub(in crate::kafka) fn check(
    cluster: &mut Cluster<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let scripts = super::install(cluster)?;
    cluster.create("deliveries", 1, "")?;
    cluster.create("totals", 1, "")?;

    let mut worker = start(cluster, &scripts)?;
    let steps =
        [("fig:2", 2), ("fig:3", 5), ("nut:1", 1), ("nut:-1", 0), ("pea:4", 4), ("pea:-4", 0)];
    report.case("a table adds and deletes", deliver(cluster, &mut worker, &steps));
    // Faust processes at least once, so only a committed offset prevents a repetition.
    wait::until(RECOVERY_SECONDS, || {
        ensure_equal(Client::Confluent.ask(cluster, "committed shop")?, json!(steps.len()))
    })?;
    drop(worker);
    report.case("its changelog is compacted", compact(cluster));

    // The recovery ends only at a record with the last offset, which is an expired tombstone here.
    cluster.restart_all(CHANGELOG)?;
    let mut worker = start(cluster, &scripts)?;
    let continued = deliver(cluster, &mut worker, &[("fig:1", 6), ("nut:7", 7), ("pea:8", 8)]);
    report.case("the table survives kill -9 of the worker and of all brokers", continued);
    Ok(())
}

fn start(cluster: &Cluster<'_>, scripts: &Scripts) -> Result<Process, String> {
    let mut command = scripts.command("stock_table.py", cluster.directory);
    command.env("BROKERS", cluster.bootstrap());
    Process::start("faust", command.args(["worker", "--without-web", "--loglevel", "info"]))
}

/// Sends each message, and waits for the total that belongs to it.
fn deliver(
    cluster: &Cluster<'_>,
    worker: &mut Process,
    steps: &[(&str, u64)],
) -> Result<(), String> {
    let before = messages::read_all(cluster, "totals")?.len();
    for (index, &(message, total)) in steps.iter().enumerate() {
        Client::Kcat.produce(cluster, "deliveries", IDEMPOTENT, &[message.to_owned()])?;
        let answer = wait::until(RECOVERY_SECONDS, || {
            worker.ensure_running()?;
            let answer = messages::read_all(cluster, "totals")?.into_iter().nth(before + index);
            answer.ok_or_else(|| format!("{message} has no total"))
        })?;
        let is_right = answer.text.ends_with(&format!(":{total}"));
        ensure(is_right, &format!("{message} gives {}, and not {total}", answer.text))?;
    }
    Ok(())
}

fn compact(cluster: &Cluster<'_>) -> Result<(), String> {
    cluster.alter(CHANGELOG, compaction::EAGER)?;
    wait::until(RECOVERY_SECONDS, || {
        let kept = messages::read_all(cluster, CHANGELOG)?;
        let count = |key: &str| kept.iter().filter(|it| it.text.contains(key)).count();
        ensure(count("fig") == 1 && count("nut") == 0, &format!("the changelog has {kept:?}"))
    })
}

const CHANGELOG: &str = "shop-stock-changelog";
