//! One partition holds a day of one row a second, and expired rows free their room.

use quorate_harness::wait;

use super::cluster::{Cluster, SCRIPT_SECONDS};
use crate::report::{Report, ensure};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.rows(1, "ONE", &[CREATE_TABLE])?;
    report.case("a partition takes 86,400 rows with a TTL", run(cluster, "write"));

    let all = cluster.ids();
    cluster.processes.kill(&all)?;
    cluster.start(&all)?;
    report.case("after a kill of all nodes, pages and slices have the day", run(cluster, "read"));

    // The read was at ALL, so each node has the whole day.
    let day = stored_bytes(cluster)?;
    run(cluster, "expire")?;
    let freed = wait::until(SCRIPT_SECONDS, || {
        let bytes = stored_bytes(cluster)?;
        ensure(bytes.abs_diff(day) < day / 200, &format!("{bytes} bytes, and {day} for the day"))
    });
    report.case("two more hours expire, and free their room", freed);
    Ok(())
}

fn run(cluster: &Cluster<'_>, operation: &str) -> Result<(), String> {
    cluster.script("time_series.js", 1, operation)?.finish(DAY_SECONDS)?.success().map(drop)
}

fn stored_bytes(cluster: &Cluster<'_>) -> Result<u64, String> {
    cluster.ids().into_iter().map(|id| cluster.metric(id, "cassandra_store_bytes")).sum()
}

const CREATE_TABLE: &str = "CREATE TABLE shop.readings \
    (sensor text, at timestamp, value double, PRIMARY KEY (sensor, at)) \
    WITH CLUSTERING ORDER BY (at DESC) AND gc_grace_seconds = 0";

/// The time limit for writing or reading the day, which suffices for a debug build.
const DAY_SECONDS: u64 = 600;
