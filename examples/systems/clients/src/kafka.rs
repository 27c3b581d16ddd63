//! The groups of cases for `mini-kafka`. Apache Kafka has no package, so there is no control.

mod administration;
mod client;
mod cluster;
mod compaction;
mod consumer_group;
mod failover;
mod fetch;
mod follower_reads;
mod jaeger;
mod limits;
mod membership;
mod messages;
mod producing;
mod programs;
mod retention;
mod streams;
mod times;
mod transactional_producer;
mod transactions;
mod usage;

use self::client::Client;
use self::cluster::Cluster;
use self::programs::Programs;
use crate::Context;
use crate::report::Report;

pub(crate) use self::programs::{Kcat, install_confluent};

/// Runs the chosen groups, each with a new cluster of three processes.
pub(crate) fn run(context: &Context<'_>, report: &mut Report) -> Result<(), String> {
    let groups = context.chosen("kafka", GROUPS, |group| group.name);
    if groups.is_empty() {
        return Ok(());
    }
    let programs = Programs::install(context)?;
    for group in groups {
        report.group(&format!("mini-kafka {}", group.name), |directory, report| {
            let mut cluster = Cluster::found(&programs, directory)?;
            match group.cases {
                Cases::Client(client) => {
                    producing::check(&cluster, client, report);
                    consumer_group::check(&mut cluster, client, report)?;
                }
                Cases::Transactions(client) => transactions::check(&mut cluster, client, report)?,
                Cases::Other(check) => check(&mut cluster, report)?,
            }
            cluster.processes.ensure_running()
        })?;
    }
    Ok(())
}

struct Group {
    name: &'static str,
    cases: Cases,
}

enum Cases {
    /// One client produces, and consumes in a group.
    Client(Client),
    Transactions(Client),
    Other(fn(&mut Cluster<'_>, &mut Report) -> Result<(), String>),
}

const GROUPS: &[Group] = &[
    Group { name: "kcat", cases: Cases::Client(Client::Kcat) },
    Group { name: "confluent-kafka", cases: Cases::Client(Client::Confluent) },
    Group { name: "kafka-python", cases: Cases::Client(Client::KafkaPython) },
    Group { name: "aiokafka", cases: Cases::Client(Client::Aiokafka) },
    Group { name: "kafkajs", cases: Cases::Client(Client::Kafkajs) },
    Group { name: "administration", cases: Cases::Other(administration::check) },
    Group { name: "times", cases: Cases::Other(times::check) },
    Group { name: "retention", cases: Cases::Other(retention::check) },
    Group { name: "group-protocol", cases: Cases::Other(consumer_group::newer_protocol) },
    Group { name: "transactions-confluent-kafka", cases: Cases::Transactions(Client::Confluent) },
    Group { name: "transactions-aiokafka", cases: Cases::Transactions(Client::Aiokafka) },
    Group { name: "transactions-kafkajs", cases: Cases::Transactions(Client::Kafkajs) },
    Group { name: "compaction", cases: Cases::Other(compaction::check) },
    Group { name: "quixstreams", cases: Cases::Other(streams::quixstreams::check) },
    Group { name: "faust", cases: Cases::Other(streams::faust::check) },
    Group { name: "follower-reads", cases: Cases::Other(follower_reads::check) },
    Group { name: "membership", cases: Cases::Other(membership::check) },
    Group { name: "jaeger", cases: Cases::Other(jaeger::check) },
    Group { name: "failover", cases: Cases::Other(failover::check) },
    Group { name: "limits-partitions", cases: Cases::Other(limits::partitions) },
    Group { name: "limits-fetches", cases: Cases::Other(limits::waiting_fetches) },
    Group { name: "limits-volume", cases: Cases::Other(limits::volume) },
];
