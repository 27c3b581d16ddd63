//! One client produces with each codec and each kind of acknowledgment.

use quorate_harness::wait;

use super::client::{Client, IDEMPOTENT, Sending};
use super::cluster::Cluster;
use super::fetch::Fetch;
use super::messages::{self, ensure_exactly_once};
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure_equal};

pub(super) fn check(cluster: &Cluster<'_>, client: Client, report: &mut Report) {
    report.case("a producer creates an unknown topic", create_by_producing(cluster, client));
    for acks in [0, 1, -1] {
        let result = round_trip(cluster, client, Sending { codec: "none", acks });
        report.case(&format!("acks {acks}: {COUNT} messages come back in order"), result);
    }
    // kafkajs has no other codec than gzip.
    let codecs = if client == Client::Kafkajs { &["gzip"] } else { &CODECS[1..] };
    for &codec in codecs {
        let result = round_trip(cluster, client, Sending { codec, acks: -1 });
        report.case(&format!("{codec}: batches are stored compressed, and come back"), result);
    }
}

fn create_by_producing(cluster: &Cluster<'_>, client: Client) -> Result<(), String> {
    let sent = messages::numbered(0..COUNT);
    client.produce(cluster, "unknown", IDEMPOTENT, &sent)?;
    ensure_exactly_once(&messages::read_all(cluster, "unknown")?, &sent)
}

/// Produces into a new topic, and reads it with the same client and with `kcat`.
fn round_trip(cluster: &Cluster<'_>, client: Client, sending: Sending) -> Result<(), String> {
    let topic = &format!("{}_{}", sending.codec, sending.acks);
    cluster.create(topic, 1, "")?;
    let sent = messages::numbered(0..COUNT);
    client.produce(cluster, topic, sending, &sent)?;
    let mut consumer = client.consume(cluster, topic)?;
    wait::until(COMMAND_SECONDS, || {
        consumer.ensure_running()?;
        ensure_exactly_once(&messages::parse(&consumer.stdout()?)?, &sent)
    })?;
    ensure_exactly_once(&messages::read_all(cluster, topic)?, &sent)?;

    // Clients may omit the compression without an error, depending on the broker's versions.
    let leader = cluster.wait_in_sync(topic)?[0];
    let stored = Fetch::send(&cluster.address(leader), topic, 0)?.first_codec()?;
    ensure_equal(CODECS.get(stored), Some(&sending.codec))
}

/// In the order of their numbers in a batch.
pub(super) const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

const COUNT: u64 = 2000;
