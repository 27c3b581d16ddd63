//! Measures the stated limits of a broker. The name of each case has its figures.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_harness::wait;

use super::client::{Client, IDEMPOTENT};
use super::cluster::{Cluster, LATEST, RECOVERY_SECONDS};
use super::fetch::Fetch;
use super::{messages, usage};
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_equal};

/// Every broker has a replica of each of 100 partitions.
pub(super) fn partitions(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.create(TOPIC, PARTITIONS, "")?;
    let result = write_to_all_partitions(cluster, 0);
    let memory = usage::greatest(|id| usage::peak_memory_bytes(cluster, id))? / MEGABYTE;
    report.case(&format!("each broker serves {PARTITIONS} partitions, within {memory} MB"), result);

    cluster.processes.kill(&[1])?;
    report.case("they continue after a broker is killed", write_to_all_partitions(cluster, 1));
    cluster.start(&[1])?;
    report.case("the broker returns to every in-sync set", cluster.wait_in_sync(TOPIC).map(drop));
    Ok(())
}

fn write_to_all_partitions(cluster: &Cluster<'_>, round: u64) -> Result<(), String> {
    let end = (round + 1) * ROUND_MESSAGES;
    let new = messages::numbered(round * ROUND_MESSAGES..end);
    Client::Confluent.produce(cluster, TOPIC, IDEMPOTENT, &new)?;
    let consumed = messages::read_all(cluster, TOPIC)?;
    messages::ensure_exactly_once(&consumed, &messages::numbered(0..end))?;
    let used: BTreeSet<_> = consumed.iter().map(|message| message.partition).collect();
    ensure_equal(used, (0..PARTITIONS).collect())
}

/// A thousand connections wait at the end of one partition.
pub(super) fn waiting_fetches(
    cluster: &mut Cluster<'_>,
    report: &mut Report,
) -> Result<(), String> {
    cluster.create(TOPIC, 1, "")?;
    Client::Kcat.produce(cluster, TOPIC, IDEMPOTENT, &messages::numbered(0..1))?;
    let leader = cluster.wait_in_sync(TOPIC)?[0];
    let idle = percent_of_a_core(cluster, leader)?;
    let fetches = (0..FETCHES).map(|_| Fetch::send(&cluster.address(leader), TOPIC, 1));
    let fetches = fetches.collect::<Result<Vec<_>, _>>()?;
    let waiting = percent_of_a_core(cluster, leader)?;
    report.case(
        &format!("{waiting:.1} % of a core with {FETCHES} waiting fetches, {idle:.1} % without"),
        ensure(waiting < 1.0, "the limit is 1 %"),
    );

    // A fetch that has ended during the measurement has no record.
    Client::Kcat.produce(cluster, TOPIC, IDEMPOTENT, &messages::numbered(1..2))?;
    let answered = fetches.into_iter().try_for_each(|fetch| fetch.first_codec().map(drop));
    report.case("all of them receive the next message", answered);
    Ok(())
}

fn percent_of_a_core(cluster: &Cluster<'_>, id: u64) -> Result<f64, String> {
    wait::pause(SETTLING);
    let before = usage::processor_time(cluster, id)?;
    wait::pause(OBSERVATION);
    Ok(100.0 * (usage::processor_time(cluster, id)? - before).div_duration_f64(OBSERVATION))
}

/// Ten gigabytes pass through three replicas that keep one. Then all brokers restart.
pub(super) fn volume(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.create(TOPIC, 1, &format!("retention.bytes={GIGABYTE}"))?;
    let mut peaks = [0; 10];
    for peak in &mut peaks {
        cluster.workload(&format!("fill {TOPIC} {} {VALUE_BYTES}", GIGABYTE / VALUE_BYTES))?;
        *peak = usage::greatest(|id| usage::peak_memory_bytes(cluster, id))? / MEGABYTE;
    }
    // Retention begins to remove entries during the second gigabyte.
    let [_, second, .., last] = peaks;
    report.case(
        &format!("10 GB pass a retention of 1 GB; peak memory after each GB: {peaks:?} MB"),
        ensure(last <= second + GROWTH_MEGABYTES_MAX, "the memory grows"),
    );

    let mut kept = 0;
    let result = wait::until(RECOVERY_SECONDS, || {
        kept = usage::greatest(|id| usage::disk_bytes(cluster, id))? / MEGABYTE;
        ensure((900..1300).contains(&kept), "the directory does not have about 1 GB")
    });
    report.case(&format!("a broker keeps {kept} MB on disk"), result);

    cluster.restart_all(TOPIC)?;
    let end = 10 * GIGABYTE / VALUE_BYTES;
    ensure_equal(Client::Kcat.offset_at(cluster, TOPIC, LATEST)?, end.cast_signed())?;
    let last = cluster.kcat(&format!("-C -t {TOPIC} -p 0 -o -1 -c 1 -f %o:%S"))?;
    ensure_equal(last.finish(COMMAND_SECONDS)?.success()?, format!("{}:{VALUE_BYTES}", end - 1))?;
    cluster.workload(&format!("fill {TOPIC} 1 {VALUE_BYTES}"))?;
    // A node also reads its own executable once.
    let read = usage::greatest(|id| usage::read_bytes(cluster, id))? / MEGABYTE;
    report.case(
        &format!("after kill -9, a broker serves again after reading {read} MB of any files"),
        ensure(read < kept / 4, "the limit is a quarter of the log"),
    );
    Ok(())
}

const TOPIC: &str = "load";
const PARTITIONS: u64 = 100;
const ROUND_MESSAGES: u64 = 50_000;
const FETCHES: usize = 1000;
const VALUE_BYTES: u64 = 10_000;
const MEGABYTE: u64 = 1_000_000;
const GIGABYTE: u64 = 1000 * MEGABYTE;

/// Room for the allocator and for one more burst: 0.2 % of the data that passes meanwhile.
const GROWTH_MEGABYTES_MAX: u64 = 16;

/// The time in which a broker reads the requests that were sent before a measurement.
const SETTLING: Duration = Duration::from_secs(1);

/// One tick of the processor time is 0.1 % of this.
const OBSERVATION: Duration = Duration::from_secs(10);
