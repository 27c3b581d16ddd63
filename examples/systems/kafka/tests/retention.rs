//! Retention, and replicas that begin after it.

use mini_kafka::client::requests;

use crate::kit::{Kafka, LATEST, TOPIC, children, eventually};

#[tokio::test]
async fn retention_by_size_keeps_that_size_and_frees_the_rest() {
    let kafka = Kafka::alone(&[("retention.bytes", "2500000"), ("segment.bytes", "1024")]).await;
    kafka.fill(12).await;
    kafka.wait_for_start(9).await;
    assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, 8)).await.error_code, 1);
    assert_eq!(kafka.read(9).await.len(), 3);
    wait_for_size_below(&kafka, 1, 5_000_000).await;
}

#[tokio::test]
async fn an_expired_log_keeps_its_offset_and_its_producers_across_a_restart() {
    let mut kafka = Kafka::alone(&[("retention.ms", "1")]).await;
    kafka.produce(0, &["a", "b"]).await;
    kafka.wait_for_start(2).await;
    kafka.restart(1);
    assert_eq!(kafka.offset_at(LATEST).await, 2);
    assert_eq!(kafka.produce(0, &["a", "b"]).await, 0);
    assert_eq!(kafka.produce(2, &["c"]).await, 2);
}

#[tokio::test]
async fn a_replica_that_is_refilled_after_retention_knows_the_offset_and_the_producers() {
    let mut kafka =
        Kafka::three(&[1, 2], &[("retention.ms", "1"), ("min.insync.replicas", "1")]).await;
    kafka.produce(0, &["a", "b"]).await;
    kafka.wait_for_in_sync(&[1, 2]).await;
    kafka.wipe(1);
    kafka.wait_for_in_sync(&[2]).await;
    kafka.wait_for_start(2).await;

    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    assert_eq!(kafka.offset_at(LATEST).await, 2);
    assert_eq!(kafka.produce(0, &["a", "b"]).await, 0);
    assert_eq!(kafka.produce(2, &["c"]).await, 2);
}

#[tokio::test]
async fn an_expired_log_frees_its_last_segment_at_every_replica() {
    let kafka = Kafka::three(&[1, 2], &[("retention.ms", "1")]).await;
    kafka.fill(1).await;
    for broker in [1, 2] {
        wait_for_size_below(&kafka, broker, 500_000).await;
    }
    assert_eq!(kafka.produce(1, &["a"]).await, 1);
}

async fn wait_for_size_below(kafka: &Kafka, broker: u64, limit: u64) {
    eventually(async || {
        let files = children(&kafka.logs(broker)[0]);
        let bytes: u64 = files.iter().flat_map(|file| file.metadata()).map(|it| it.len()).sum();
        (bytes < limit).then_some(())
    })
    .await;
}
