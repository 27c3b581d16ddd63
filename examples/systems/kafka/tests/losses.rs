//! Groups and transactions in a partition that has lost entries.

use mini_kafka::client::requests;

use crate::brokers::recover;
use crate::clients::{ABORT, COMMIT, COMMITTED, Producer, consume, quick_broker};
use crate::disks::corrupt;
use crate::kit::{Kafka, QUICK, TOPIC, eventually, produce};
use crate::transactions::{STABLE, attach, group_offset};

#[tokio::test]
async fn a_recovery_lowers_offsets_past_the_end() {
    let (mut kafka, _) = lose_a_consumed_tail().await;
    // The catalog of the survivor catches up, but its partition cannot.
    kafka.restart(2);
    kafka.wait_for_report(2, "no leader").await;
    kafka.cluster.kill(3);
    assert_eq!(recover(&mut kafka, 2).await, 0);

    kafka.restart(2);
    assert_eq!(kafka.produce(1, &["new"; 5]).await, 1);
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(1));
}

#[tokio::test]
async fn a_take_over_lowers_committed_and_pending_offsets_once() {
    let (mut kafka, mut producer) = lose_a_consumed_tail().await;
    take_over(&mut kafka, 2);
    assert_eq!(kafka.produce(1, &["new"; 5]).await, 1);
    assert_eq!(group_offset(&kafka, !STABLE).await, Ok(1));
    producer.finish(&kafka, COMMIT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(1));
    kafka.wait_for_report(2, "was past the end, 1").await;

    // As in Kafka, a group may commit any offset, and an ordinary election keeps it.
    attach(&kafka, &mut producer, 100).await;
    producer.finish(&kafka, COMMIT).await;
    let repeat = kafka.cluster.start(2, &["--take-over", TOPIC]).unwrap_err().to_string();
    assert!(repeat.contains("has used --take-over already"), "{repeat}");
    kafka.restart(2);
    kafka.produce(6, &["newer"]).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(100));
}

#[tokio::test]
async fn the_only_replica_after_a_take_over_replaces_a_lost_abort_marker() {
    let mut kafka = Kafka::start(5, QUICK);
    kafka.create(&[1, 2, 3], &[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["x"]).await;
    kafka.produce(0, &["plain"]).await;
    kafka.wait_for_in_sync(&[1, 2, 3]).await;
    kafka.cluster.kill(3);
    kafka.wait_for_in_sync(&[1, 2]).await;
    producer.finish(&kafka, ABORT).await;

    kafka.cluster.kill(1);
    kafka.cluster.kill(2);
    take_over(&mut kafka, 3);
    let read = async || Some(consume(&kafka, 0, COMMITTED).await).filter(|it| !it.is_empty());
    assert_eq!(eventually(read).await, ["1:plain", "2:abort"]);
    assert_eq!(kafka.try_produce(&produce(1, &["one copy"])).await, Err(19));
}

#[tokio::test]
async fn a_corrupt_abort_marker_hides_only_its_own_transaction() {
    let mut kafka = quick_broker(&[]).await;
    let mut aborting = Producer::new(&kafka, "aborting").await;
    let mut fast = Producer::new(&kafka, "fast").await;
    let mut slow = Producer::new(&kafka, "slow").await;
    aborting.send(&kafka, &["x"]).await;
    aborting.finish(&kafka, ABORT).await;
    aborting.send(&kafka, &["y"]).await;
    fast.send(&kafka, &["a"]).await;
    slow.send(&kafka, &["b"]).await;
    aborting.finish(&kafka, ABORT).await;
    fast.finish(&kafka, COMMIT).await;
    aborting.send(&kafka, &["z"]).await;
    aborting.finish(&kafka, ABORT).await;

    // The second marker has this serial, first offset, previous marker and offset.
    corrupt(&kafka, 1, &[2, 2, 2, 5].map(u64::to_be_bytes).concat());
    let read_before_loss = async |kafka: &Kafka| {
        let request = requests::fetch(TOPIC, 0, 0).with_isolation_level(COMMITTED);
        let mut served =
            kafka.until(&request, |it| it.responses[0].partitions[0].error_code == 0).await;
        let records = requests::decode(served.responses[0].partitions[0].records.take()).unwrap();
        records.into_iter().map(|(offset, _)| offset).collect::<Vec<_>>()
    };
    assert_eq!(read_before_loss(&kafka).await, [1, 3]);
    kafka.wait_for_report(1, "must continue at offset 6").await;

    slow.finish(&kafka, COMMIT).await;
    assert_eq!(read_before_loss(&kafka).await, [1, 3, 4]);
    kafka.restart(1);
    assert_eq!(read_before_loss(&kafka).await, [1, 3, 4]);
    assert_eq!(consume(&kafka, 6, COMMITTED).await, ["6:commit", "8:abort", "9:commit"]);
}

/// Leaves broker 2 with one of four messages, and only broker 3 running. The group has committed
/// the offset 3, and the producer's open transaction has the offset 4.
async fn lose_a_consumed_tail() -> (Kafka, Producer) {
    let mut kafka = Kafka::three(&[1, 2], &[("min.insync.replicas", "1")]).await;
    kafka.produce(0, &["kept"]).await;
    kafka.cluster.kill(2);
    kafka.wait_for_in_sync(&[1]).await;
    kafka.produce(1, &["lost"; 3]).await;

    let mut producer = Producer::new(&kafka, "worker").await;
    attach(&kafka, &mut producer, 3).await;
    producer.finish(&kafka, COMMIT).await;
    attach(&kafka, &mut producer, 4).await;
    kafka.cluster.kill(1);
    (kafka, producer)
}

fn take_over(kafka: &mut Kafka, id: u64) {
    kafka.cluster.start(id, &[QUICK, &["--take-over", TOPIC]].concat()).unwrap();
}
