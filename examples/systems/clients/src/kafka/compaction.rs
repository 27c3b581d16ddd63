//! All clients read compacted topics. Each topic has the name of its codec.

use quorate_harness::wait;

use super::client::{Client, IDEMPOTENT, LIBRARIES};
use super::cluster::{Cluster, LATEST, RECOVERY_SECONDS};
use super::messages::{self, Consumed};
use super::producing::CODECS;
use super::transactional_producer::TransactionalProducer;
use crate::process::{COMMAND_SECONDS, Process};
use crate::report::{Report, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let mut producer = TransactionalProducer::start(cluster, Client::Confluent)?;
    for codec in CODECS {
        fill(cluster, codec)?;
        producer.run(&format!("begin; send {codec} 0 10; abort"))?;
    }
    for codec in CODECS {
        let name = format!("{codec}: only the last committed value of each key stays");
        report.case(&name, wait_compacted(cluster, codec));
    }

    cluster.restart_all(CODECS[0])?;
    for codec in CODECS {
        let name =
            format!("{codec}: after a restart, clients read up to and past the removed tail");
        report.case(&name, read_with_all_clients(cluster, codec));
    }
    Ok(())
}

/// Writes 100 keys, deletes the last 10, and writes the remaining even ones again.
fn fill(cluster: &Cluster<'_>, codec: &str) -> Result<(), String> {
    cluster.create(codec, 1, &format!("cleanup.policy=compact {EAGER}"))?;
    let tombstones: Vec<_> = (90..100).map(|key| format!("{key:08}:")).collect();
    let updates: Vec<_> = updates().collect();
    for batch in [messages::numbered(0..100), tombstones, updates] {
        // With -Z, an empty value is sent as null.
        let producer = cluster.kcat(&format!("-P -t {codec} -K: -Z -z {codec}"))?;
        producer.send(&(batch.join("\n") + "\n"))?;
        producer.finish(COMMAND_SECONDS)?.success()?;
    }
    Ok(())
}

fn updates() -> impl Iterator<Item = String> {
    (0..90).step_by(2).map(|key| format!("{key:08}:{key:x>200}"))
}

/// Returns the messages that compaction must keep, at their original offsets.
fn survivors() -> Vec<Consumed> {
    let odd = (0..).zip(messages::numbered(0..90)).skip(1).step_by(2);
    let even = (110..).zip(updates());
    odd.chain(even).map(|(offset, text)| Consumed { partition: 0, offset, text }).collect()
}

fn wait_compacted(cluster: &Cluster<'_>, topic: &str) -> Result<(), String> {
    wait::until(RECOVERY_SECONDS, || {
        let stored = messages::read_with(cluster, topic, "-X isolation.level=read_uncommitted")?;
        ensure_same(&stored, &survivors())
    })
}

fn read_with_all_clients(cluster: &Cluster<'_>, codec: &str) -> Result<(), String> {
    // Another replica may lead since the restart.
    wait_compacted(cluster, codec)?;
    ensure_equal(Client::Kcat.offset_at(cluster, codec, LATEST)?, END.cast_signed())?;

    let mut expected = survivors();
    let mut consumers = Vec::new();
    for client in [Client::Kcat].into_iter().chain(LIBRARIES) {
        // kafkajs has no other codec than gzip.
        if client != Client::Kafkajs || ["none", "gzip"].contains(&codec) {
            let group = format!("{client}-{codec}");
            consumers.push((client, client.consume_in(cluster, codec, &group)?));
        }
    }
    wait_consumed(&mut consumers, &expected)?;

    let next = messages::numbered(100..101);
    Client::Kcat.produce(cluster, codec, IDEMPOTENT, &next)?;
    expected.push(Consumed { partition: 0, offset: END, text: next[0].clone() });
    wait_consumed(&mut consumers, &expected)
}

fn wait_consumed(consumers: &mut [(Client, Process)], expected: &[Consumed]) -> Result<(), String> {
    for (client, consumer) in consumers {
        let result = wait::until(COMMAND_SECONDS, || {
            consumer.ensure_running()?;
            ensure_same(&messages::parse(&consumer.stdout()?)?, expected)
        });
        result.map_err(|why| format!("{client}: {why}"))?;
    }
    Ok(())
}

/// Compares the offsets first, because their difference is easier to read.
fn ensure_same(found: &[Consumed], expected: &[Consumed]) -> Result<(), String> {
    let offsets = |all: &[Consumed]| all.iter().map(|it| it.offset).collect::<Vec<_>>();
    ensure_equal(offsets(found), offsets(expected))?;
    ensure_equal(found, expected)
}

/// Settings with which old values and tombstones vanish within seconds.
pub(super) const EAGER: &str =
    "segment.ms=500 min.cleanable.dirty.ratio=0.01 delete.retention.ms=1000";

/// The offset after the first values, the tombstones, the updates, the aborted values and a marker.
const END: u64 = 100 + 10 + 45 + 10 + 1;
