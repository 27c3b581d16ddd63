//! The directories of the releases.

use std::net::SocketAddr;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{CreateTopicsRequest, OffsetFetchRequest, OffsetFetchResponse};
use mini_kafka::client::{Connection, call, requests};
use quorate_systems::releases::{self, Release, Stored, Subject, Target};
use quorate_systems::{Failure, Ports};

use crate::clients::{ABORT, COMMIT, COMMITTED, Producer, consume, stable_offset};
use crate::groups::{GROUP, committing};
use crate::kit::{Kafka, PATIENT, TOPIC, batch, new_topic, outcome, text};

#[test]
fn kafka_opens_stored_directories() {
    releases::open_stored::<Brokers>().unwrap();
    open_transactions();
}

#[test]
#[ignore = "`cargo xtask compat record` builds the release"]
fn kafka_records_missing_directories() {
    let release = Release::from_environment().unwrap();
    releases::record::<Brokers>(&release).unwrap();
    record_transactions(&release);
}

#[tokio::main(flavor = "current_thread")]
async fn open_transactions() {
    let stored = Stored::new(Brokers::PACKAGE, "d9b9b5a3-transactions");
    let mut kafka = stopped_broker();
    stored.unpack(&kafka.cluster.directory(1)).unwrap();
    kafka.restart(1);

    // The successor of the producer aborts its open transaction.
    Producer::new(&kafka, "worker").await;
    stable_offset(&kafka).await;
    let expected = stored.contents().unwrap() + " 5:abort";
    assert_eq!(consume(&kafka, 0, COMMITTED).await.join(" "), expected);
}

/// Leaves an aborted transaction, a committed one and an open one.
#[tokio::main(flavor = "current_thread")]
async fn record_transactions(release: &Release) {
    let stored = Stored::new(Brokers::PACKAGE, &format!("{}-transactions", release.commit()));
    if stored.exists() {
        return;
    }

    let mut kafka = stopped_broker();
    kafka.cluster.set_program(release.program(Brokers::PROGRAM));
    kafka.restart(1);
    kafka.create(&[1], &[("retention.ms", "-1")]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    for (value, commits) in [("aborted", ABORT), ("committed", COMMIT)] {
        producer.send(&kafka, &[value]).await;
        producer.finish(&kafka, commits).await;
    }
    producer.send(&kafka, &["open"]).await;

    let contents = consume(&kafka, 0, COMMITTED).await.join(" ");
    kafka.cluster.kill(1);
    stored.pack(&kafka.cluster.directory(1), &contents).unwrap();
}

fn stopped_broker() -> Kafka {
    let mut kafka = Kafka::start(0, PATIENT);
    kafka.cluster.add(1, Ports::reserve(2).unwrap());
    kafka.brokers = vec![1];
    kafka
}

pub(crate) struct Brokers;

impl Subject for Brokers {
    const PROGRAM: &str = crate::kit::PROGRAM;
    const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
    const FIRST_PORT: u16 = 32_020;

    async fn create(target: Target<'_>) -> Result<(), Failure> {
        create_topic(target, TOPIC).await
    }

    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure> {
        // Each item has an idempotent producer of its own.
        let request = requests::produce(TOPIC, 0, batch(item.into(), 0, &[&Self::value(item)]));
        let leader = leader(target, &partition(target).await?)?;
        let produced = outcome(&call(leader, &request).await?);
        produced.map_err(|code| format!("Produce has failed with the error {code}"))?;
        Ok(())
    }

    async fn vary(target: Target<'_>) -> Result<(), Failure> {
        for broker in target.all {
            if call(*broker, &committing(7)).await?.topics[0].partitions[0].error_code == 0 {
                return Ok(());
            }
        }
        Err("no broker commits the offset".into())
    }

    /// Returns the messages with their offsets, and the committed offset of a group.
    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure> {
        // Only the leader serves messages. The other brokers have them if they are in sync.
        let partition = partition(target).await?;
        if partition.isr_nodes.len() < partition.replica_nodes.len() {
            return Err(format!("only {:?} are in sync", partition.isr_nodes).into());
        }

        let mut lines = messages(leader(target, &partition)?).await?;
        lines.push(format!("committed {:?}", committed_offset(target).await?));
        Ok(lines)
    }
}

async fn create_topic(target: Target<'_>, name: &str) -> Result<(), Failure> {
    // The items fill several segments, and never expire.
    let settings = [("segment.bytes", "1024"), ("retention.ms", "-1")];
    let topic = new_topic(name, &settings)
        .with_num_partitions(1)
        .with_replication_factor(target.all.len().try_into()?);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    match call(target.address, &request).await?.topics[0].error_code {
        0 | TOPIC_ALREADY_EXISTS => Ok(()),
        code => Err(format!("CreateTopics has failed with the error {code}").into()),
    }
}

async fn partition(target: Target<'_>) -> Result<MetadataResponsePartition, Failure> {
    let request = requests::metadata(TOPIC).with_allow_auto_topic_creation(false);
    let mut response = call(target.address, &request).await?;
    Ok(response.topics[0].partitions.pop().ok_or("the topic is unknown")?)
}

fn leader(
    target: Target<'_>,
    partition: &MetadataResponsePartition,
) -> Result<SocketAddr, Failure> {
    let index = usize::try_from(partition.leader_id.0 - 1).map_err(|_| "there is no leader")?;
    Ok(target.all[index])
}

async fn messages(leader: SocketAddr) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    let mut next = 0;
    loop {
        let mut response = call(leader, &requests::fetch(TOPIC, 0, next)).await?;
        let fetched = response.responses[0].partitions.remove(0);
        if fetched.error_code != 0 {
            return Err(format!("Fetch has failed with the error {}", fetched.error_code).into());
        }

        for (offset, value) in requests::decode(fetched.records)? {
            lines.push(format!("{offset} {value}"));
            next = offset + 1;
        }
        if next >= fetched.high_watermark {
            return Ok(lines);
        }
    }
}

async fn committed_offset(target: Target<'_>) -> Result<Option<i64>, Failure> {
    let request = OffsetFetchRequest::default().with_group_id(text(GROUP)).with_topics(None);
    for broker in target.all {
        let mut connection = Connection::open(*broker).await?;
        let id = connection.send(&request, OFFSET_FETCH_VERSION).await?;
        let response: OffsetFetchResponse = connection.receive(id, OFFSET_FETCH_VERSION).await?;
        if response.error_code == 0 {
            return Ok(response.topics.first().map(|topic| topic.partitions[0].committed_offset));
        }
    }
    Err("no broker coordinates the group".into())
}

const TOPIC_ALREADY_EXISTS: i16 = 36;

const OFFSET_FETCH_VERSION: i16 = 5;
