//! Consumers read from the replica in their own rack.

use quorate_harness::wait;

use super::client::{Client, IDEMPOTENT};
use super::cluster::{BROKERS, Cluster};
use super::messages;
use crate::http::complete_messages;
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    cluster.processes.kill(&BROKERS)?;
    cluster.set_flags(|id| format!("--rack rack-{id}"));
    cluster.start(&BROKERS)?;
    cluster.create(TOPIC, 1, "")?;
    Client::Kcat.produce(cluster, TOPIC, IDEMPOTENT, &messages::numbered(0..COUNT))?;

    for id in BROKERS {
        report.case(&format!("broker {id} serves its rack"), ensure_source(cluster, id, id));
    }
    let leader = cluster.wait_in_sync(TOPIC)?[0];
    report.case("the leader serves a rack without a broker", ensure_source(cluster, 9, leader));

    let follower = leader % 3 + 1;
    cluster.processes.kill(&[follower])?;
    let leader = cluster.wait_in_sync(TOPIC)?[0];
    let served = ensure_source(cluster, follower, leader);
    report.case("the leader serves the rack of a dead follower", served);
    Ok(())
}

/// Fails unless a consumer in `rack` gets all messages from `broker`.
fn ensure_source(cluster: &Cluster<'_>, rack: u64, broker: u64) -> Result<(), String> {
    let options = format!("-c {COUNT} -X client.rack=rack-{rack}");
    // A follower learns the high-water mark after its leader.
    wait::until(COMMAND_SECONDS, || {
        let consumer = cluster.kcat(&format!("-C -t {TOPIC} -o beginning -J {options}"))?;
        let output = consumer.finish(COMMAND_SECONDS)?.success()?;
        let mut sources: Vec<_> =
            complete_messages(output.as_bytes()).iter().map(|it| it["broker"].as_u64()).collect();
        sources.dedup();
        ensure_equal(sources, vec![Some(broker)])
    })?;

    let consumed = messages::read_with(cluster, TOPIC, &options)?;
    messages::ensure_exactly_once(&consumed, &messages::numbered(0..COUNT))
}

const TOPIC: &str = "nearby";
const COUNT: u64 = 100;
