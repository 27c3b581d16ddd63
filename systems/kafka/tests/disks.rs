//! Full, failing, corrupt, emptied and outdated disks.

use std::fs;
use std::process::Command;

use mini_kafka::client::requests;
use quorate_systems::DiskFault;

use crate::kit::{Kafka, QUICK, TOPIC, children, outcome, produce};

#[tokio::test]
async fn a_full_disk_moves_its_partitions_and_loses_nothing() {
    outlast(DiskFault::Full, "the disk is full").await;
}

#[tokio::test]
async fn a_failing_disk_moves_its_partitions_and_loses_nothing() {
    outlast(DiskFault::Failing, "injected failure").await;
}

#[tokio::test]
async fn a_new_topic_begins_without_a_replica_whose_disk_is_full() {
    let kafka = Kafka::start(3, QUICK);
    fs::write(kafka.cluster.directory(1).join(DiskFault::Full.file_name()), "").unwrap();
    kafka.until(&requests::metadata(TOPIC), |it| it.topics[0].error_code == 0).await;
    assert_eq!(kafka.produce(0, &["a"]).await, 0);
}

async fn outlast(fault: DiskFault, report: &str) {
    let kafka = Kafka::three(&[1, 2, 3], &[]).await;
    kafka.produce(0, &["before"]).await;
    let switch = kafka.cluster.directory(1).join(fault.file_name());
    fs::write(&switch, "").unwrap();
    assert_eq!(kafka.produce(1, &["during"]).await, 1);
    kafka.wait_for_in_sync(&[2, 3]).await;
    kafka.wait_for_report(1, report).await;
    assert_eq!(kafka.read(0).await, ["before", "during"]);

    fs::remove_file(switch).unwrap();
    kafka.wait_for_leader(1).await;
    assert_eq!(kafka.produce(2, &["after"]).await, 2);
    assert_eq!(kafka.read(0).await, ["before", "during", "after"]);
}

#[tokio::test]
async fn an_only_replica_with_a_full_disk_refuses_batches_and_serves_consumers() {
    let kafka = Kafka::alone(&[]).await;
    kafka.produce(0, &["a"]).await;
    let switch = kafka.cluster.directory(1).join(DiskFault::Full.file_name());
    fs::write(&switch, "").unwrap();
    let request = produce(1, &["b"]).with_timeout_ms(100);
    assert_eq!(outcome(&kafka.until(&request, |it| outcome(it) != Err(7)).await), Err(56));
    assert_eq!(kafka.read(0).await, ["a"]);
    fs::remove_file(switch).unwrap();
    assert_eq!(kafka.produce(1, &["b"]).await, 1);
    assert_eq!(kafka.read(0).await, ["a", "b"]);
}

#[tokio::test]
async fn a_leader_with_a_corrupt_batch_lets_another_replica_serve_it() {
    let kafka = Kafka::three(&[1, 2], &[("segment.bytes", "1024")]).await;
    kafka.fill(3).await;
    let files = children(&kafka.logs(1)[0]);
    let segment = files.iter().find(|file| file.metadata().unwrap().len() > 1_000_000).unwrap();
    let mut bytes = fs::read(segment).unwrap();
    bytes[500_000] ^= 1;
    fs::write(segment, bytes).unwrap();

    let request = requests::fetch(TOPIC, 0, 0);
    kafka.until(&request, |it| it.responses[0].partitions[0].error_code == 56).await;
    kafka.wait_for_report(1, "cannot read").await;
    let mut served =
        kafka.until(&request, |it| it.responses[0].partitions[0].error_code == 0).await;
    let records = served.responses[0].partitions[0].records.take();
    assert_eq!(requests::decode(records).unwrap().len(), 3);
}

#[tokio::test]
async fn a_leader_that_returns_with_an_empty_or_older_log_loses_nothing() {
    let mut kafka = Kafka::start(3, &[]);
    kafka.create(&[1, 2], &[]).await;
    kafka.produce(0, &["a"]).await;
    let log = kafka.logs(1).remove(0);
    let older: Vec<_> = children(&log).into_iter().map(|it| (fs::read(&it).unwrap(), it)).collect();
    kafka.produce(1, &["b"]).await;

    kafka.cluster.kill(1);
    for (bytes, file) in older {
        fs::write(file, bytes).unwrap();
    }
    kafka.restart(1);
    assert_eq!(kafka.produce(2, &["c"]).await, 2);

    kafka.wipe(2);
    kafka.restart(2);
    assert_eq!(kafka.produce(3, &["d"]).await, 3);
    assert_eq!(kafka.read(0).await, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_broker_on_an_old_copy_of_its_directory_names_the_remedy() {
    let mut kafka = Kafka::start(3, QUICK);
    let directory = kafka.cluster.directory(3);
    let copy = directory.with_extension("copy");
    kafka.cluster.kill(3);
    assert!(Command::new("cp").arg("-R").args([&directory, &copy]).status().unwrap().success());
    kafka.restart(3);
    kafka.create(&[3, 1], &[]).await;
    kafka.produce(0, &["a"]).await;

    kafka.wipe(3);
    fs::rename(copy, directory).unwrap();
    // If the others are still electing a leader, the first start only finds the old copy.
    let refusal = loop {
        match kafka.cluster.start(3, QUICK) {
            Ok(()) => kafka.wait_for_report(3, "start the node again").await,
            Err(refusal) => break refusal.to_string(),
        }
    };
    assert!(refusal.contains("is an old copy: move it away"), "{refusal}");

    kafka.wipe(3);
    kafka.restart(3);
    assert_eq!(kafka.produce(1, &["b"]).await, 1);
    assert_eq!(kafka.read(0).await, ["a", "b"]);
}

#[tokio::test]
async fn an_only_replica_that_has_lost_its_log_waits_for_the_operator() {
    let mut kafka = Kafka::start(1, QUICK);
    kafka.create(&[1], &[]).await;
    kafka.produce(0, &["lost"]).await;
    kafka.cluster.kill(1);
    fs::remove_dir_all(&kafka.logs(1)[0]).unwrap();
    kafka.restart(1);
    kafka.wait_for_report(1, "no leader").await;
    kafka.cluster.start(1, &[QUICK, &["--take-over", TOPIC]].concat()).unwrap();
    assert_eq!(kafka.produce(0, &["new"]).await, 0);
    assert_eq!(kafka.read(0).await, ["new"]);
}
