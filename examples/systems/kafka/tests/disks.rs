//! Full, failing, corrupt, emptied and outdated disks.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use mini_kafka::client::requests;
use quorate_systems::DiskFault;

use crate::kit::{Kafka, QUICK, TOPIC, children, eventually, outcome, produce};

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
    copy_directory(&directory, &copy);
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
    kafka.wait_for_unready(&[1], "no leader").await;
    kafka.cluster.start(1, &[QUICK, &["--take-over", TOPIC]].concat()).unwrap();
    assert_eq!(kafka.produce(0, &["new"]).await, 0);
    assert_eq!(kafka.read(0).await, ["new"]);
}

#[tokio::test]
async fn an_intact_replica_keeps_the_messages_that_a_restored_leader_lacks() {
    let mut kafka = Kafka::three(&[1, 2], &[]).await;
    produce_each(&kafka, 0..100).await;
    // The restored leader then has nothing to commit, so the roles keep broker 1 in sync.
    wait_for_stored_commit(&kafka, 2, 100).await;
    // Only the partition goes back, so the catalog notices nothing.
    let log = kafka.logs(2).remove(0);
    let copy = kafka.cluster.directory(2).with_extension("copy");
    copy_directory(&log, &copy);
    produce_each(&kafka, 100..200).await;

    kill_all_after_commit(&mut kafka, 1, 200).await;
    fs::remove_dir_all(&log).unwrap();
    fs::rename(copy, log).unwrap();
    kafka.restart(2);
    kafka.restart(3);
    assert_eq!(kafka.read(0).await.len(), 100);
    kafka.restart(1);
    kafka.wait_for_report(1, "the log has two histories").await;
    kafka.wait_for_report(1, "once with --take-over orders:0").await;
    kafka.wait_for_in_sync_everywhere(&[2]).await;
    kafka.wait_for_unready(&[1], "the log has two histories").await;

    kafka.cluster.start(1, &[QUICK, &["--take-over", "orders:0"]].concat()).unwrap();
    kafka.wait_for_report(1, "taking over").await;
    kafka.wait_for_leader(1).await;
    produce_each(&kafka, 200..201).await;
    expect_messages(&kafka, 0..201).await;
    kafka.wait_for_in_sync_everywhere(&[1, 2]).await;
    kafka.wait_for_unready(&[], "").await;
}

#[tokio::test]
async fn a_running_broker_without_its_replica_is_neither_in_sync_nor_ready() {
    // The roles keep all three in the in-sync set, and only one of the backups lags.
    let mut kafka = Kafka::three(&[1, 2, 3], &[("min.insync.replicas", "3")]).await;
    produce_each(&kafka, 0..1).await;
    kafka.cluster.kill(2);
    let log = kafka.logs(2).remove(0);
    let aside = kafka.cluster.directory(2).with_extension("aside");
    fs::rename(&log, &aside).unwrap();
    fs::write(&log, "no directory").unwrap();
    kafka.restart(2);
    kafka.wait_for_report(2, "offline").await;
    kafka.wait_for_in_sync_everywhere(&[1, 3]).await;
    kafka.wait_for_unready(&[2], "move this directory away").await;

    kafka.cluster.kill(2);
    fs::remove_file(&log).unwrap();
    fs::rename(aside, log).unwrap();
    kafka.restart(2);
    kafka.wait_for_in_sync_everywhere(&[1, 2, 3]).await;
    kafka.wait_for_unready(&[], "").await;
}

#[tokio::test]
async fn a_replica_without_its_last_segment_waits_for_the_intact_one() {
    let mut kafka = Kafka::three(&[1, 2], SHORT_SEGMENTS).await;
    produce_each(&kafka, 0..300).await;
    kill_all_after_commit(&mut kafka, 2, 300).await;
    fs::remove_file(segments(&kafka, 2).last().unwrap()).unwrap();

    kafka.restart(2);
    kafka.restart(3);
    kafka.wait_for_report(2, "the end of the log is missing").await;
    kafka.wait_for_report(2, "no leader: start one").await;
    kafka.restart(1);
    produce_each(&kafka, 300..301).await;
    expect_messages(&kafka, 0..301).await;
}

#[tokio::test]
async fn the_replica_that_has_left_last_leads_after_the_leader_has_lost_its_disk() {
    let mut kafka = Kafka::three(&[1, 2], &[]).await;
    produce_each(&kafka, 0..100).await;
    kafka.cluster.kill(2);
    kafka.wait_for_in_sync(&[1]).await;
    kafka.until(&produce(100, &["unacknowledged"]), |it| outcome(it) == Err(19)).await;
    expect_messages(&kafka, 0..100).await;

    kafka.wipe(1);
    kafka.restart(1);
    kafka.restart(2);
    produce_each(&kafka, 100..101).await;
    expect_messages(&kafka, 0..101).await;
}

#[tokio::test]
async fn a_corrupt_batch_is_mended_while_a_good_copy_exists() {
    let mut kafka = Kafka::three(&[1, 2], SHORT_SEGMENTS).await;
    produce_each(&kafka, 0..1200).await;
    corrupt_message(&kafka, 2, 150);
    kafka.restart(2);
    kafka.wait_for_report(2, "a corrupt batch was repaired").await;
    kafka.wait_for_report(2, "the problem has ended").await;

    kafka.wipe(1);
    kafka.restart(1);
    produce_each(&kafka, 1200..1201).await;
    expect_messages(&kafka, 0..1201).await;
}

#[tokio::test]
async fn a_batch_without_a_good_copy_stops_no_other_one() {
    let mut kafka = Kafka::three(&[1, 2], SHORT_SEGMENTS).await;
    // The binary search for an offset begins at the corrupt batch.
    produce_each(&kafka, 0..300).await;
    kafka.wipe(1);
    corrupt_message(&kafka, 2, 150);
    kafka.restart(2);
    kafka.restart(1);
    produce_each(&kafka, 300..301).await;

    // The refilled replica shows the loss in the same way.
    for leader in [2, 1] {
        kafka.wait_for_report(leader, "must continue at offset 151").await;
        let before = kafka.fetch(&requests::fetch(TOPIC, 0, 149)).await;
        assert_eq!(requests::decode(before.records).unwrap(), [(149, message(149))]);
        assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, 150)).await.error_code, 56);
        expect_messages(&kafka, 151..301).await;
        kafka.wait_for_leader(1).await;
    }
}

#[tokio::test]
async fn an_only_replica_continues_with_corrupt_batches_in_its_last_segment() {
    let mut kafka = Kafka::start(1, QUICK);
    kafka.create(&[1], &[]).await;
    produce_each(&kafka, 0..5).await;
    kafka.cluster.kill(1);
    for number in [0, 2] {
        corrupt_message(&kafka, 1, number);
    }

    kafka.restart(1);
    produce_each(&kafka, 5..6).await;
    for lost in [0, 2] {
        kafka.wait_for_report(1, &format!("must continue at offset {}", lost + 1)).await;
        assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, lost)).await.error_code, 56);
    }
    expect_messages(&kafka, 3..6).await;
}

#[tokio::test]
async fn a_replica_with_a_deleted_segment_acknowledges_nothing() {
    let mut kafka = Kafka::three(&[1, 2], &[]).await;
    produce_each(&kafka, 0..1).await;
    fs::remove_file(&segments(&kafka, 2)[0]).unwrap();
    kafka.wait_for_report(2, "was deleted or replaced").await;
    assert!(matches!(kafka.try_produce(&produce(1, &[&message(1)])).await, Err(7 | 19 | 20)));

    kafka.cluster.kill(2);
    fs::rename(&kafka.logs(2)[0], kafka.cluster.directory(2).with_extension("moved")).unwrap();
    kafka.restart(2);
    produce_each(&kafka, 1..2).await;
    expect_messages(&kafka, 0..2).await;
}

fn message(number: i32) -> String {
    format!("message {number}:{}", "x".repeat(10_000))
}

async fn produce_each(kafka: &Kafka, numbers: Range<i32>) {
    for number in numbers {
        assert_eq!(kafka.produce(number, &[&message(number)]).await, i64::from(number));
    }
}

async fn expect_messages(kafka: &Kafka, numbers: Range<i32>) {
    let found = kafka.read(numbers.start.into()).await;
    assert_eq!(found.len(), numbers.len());
    assert!(found.into_iter().eq(numbers.map(message)));
}

/// Kills all brokers, once `id` has noted that the entry `index` is committed.
async fn kill_all_after_commit(kafka: &mut Kafka, id: u64, index: u64) {
    wait_for_stored_commit(kafka, id, index).await;
    for id in 1..=3 {
        kafka.cluster.kill(id);
    }
}

async fn wait_for_stored_commit(kafka: &Kafka, id: u64, index: u64) {
    let file = kafka.logs(id)[0].join("COMMIT");
    let is_noted = |slot: &[u8]| u64::from_le_bytes(slot[24..32].try_into().unwrap()) >= index;
    eventually(async || fs::read(&file).ok().filter(|it| it.chunks(4096).any(is_noted))).await;
}

fn corrupt_message(kafka: &Kafka, id: u64, number: i32) {
    corrupt(kafka, id, format!("message {number}:").as_bytes());
}

/// Flips a bit at the first place of the log that has `text`.
pub(crate) fn corrupt(kafka: &Kafka, id: u64, text: &[u8]) {
    for segment in segments(kafka, id) {
        let bytes = fs::read(&segment).unwrap();
        if let Some(at) = bytes.windows(text.len()).position(|it| it == text) {
            let file = fs::File::options().write(true).open(segment).unwrap();
            return file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
        }
    }
    panic!("no segment has the message");
}

fn segments(kafka: &Kafka, id: u64) -> Vec<PathBuf> {
    let mut files = children(&kafka.logs(id)[0]);
    files.retain(|file| file.extension().is_some_and(|it| it == "wal"));
    files
}

fn copy_directory(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-R").args([from, to]).status().unwrap().success());
}

const SHORT_SEGMENTS: &[(&str, &str)] = &[("segment.bytes", "1048576")];
