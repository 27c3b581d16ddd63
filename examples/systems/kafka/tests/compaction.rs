//! Topics with `cleanup.policy=compact`.

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use crate::clients::{ABORT, COMMIT, COMMITTED, Producer, UNCOMMITTED, consume, put, quick_broker};
use crate::kit::{EARLIEST, Kafka, LATEST, TOPIC, eventually, text};

#[tokio::test]
async fn the_newest_record_of_each_key_stays_at_its_offset() {
    let settings = [COMPACT, ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    let mut kafka = quick_broker(&settings).await;
    assert_eq!(put(&kafka, 0, &["a=1"]).await, Ok(0));
    assert_eq!(put(&kafka, 1, &["a=2", "b=1", "c=1"]).await, Ok(1));
    assert_eq!(put(&kafka, 4, &["a=3", "a=4", "c="]).await, Ok(4));
    let expected = ["2:b=1", "5:a=4", "6:c="];
    wait_for_log(&kafka, &expected).await;
    assert_eq!([kafka.offset_at(EARLIEST).await, kafka.offset_at(LATEST).await], [0, 7]);

    kafka.restart(1);
    assert_eq!(consume(&kafka, 3, UNCOMMITTED).await, ["5:a=4", "6:c="]);
    assert_eq!(consume(&kafka, 0, UNCOMMITTED).await, expected);
    assert_eq!([kafka.offset_at(EARLIEST).await, kafka.offset_at(LATEST).await], [0, 7]);
}

#[tokio::test]
async fn a_batch_with_a_keyless_record_is_refused() {
    let kafka = Kafka::alone(&[COMPACT]).await;
    assert_eq!(put(&kafka, 0, &["a=1", "keyless"]).await, Err(87));
    assert_eq!(put(&kafka, 0, &["=empty key"]).await, Ok(0));
}

#[tokio::test]
async fn aborted_and_open_records_replace_nothing() {
    let kafka = quick_broker(&[EAGER]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    assert_eq!(put(&kafka, 0, &["keyless", "a=1", "a=2"]).await, Ok(0));
    producer.send(&kafka, &["a=aborted"]).await;
    producer.finish(&kafka, ABORT).await;
    producer.send(&kafka, &["a=open"]).await;

    // Only now, so that the compaction that removes the first value has met all these records.
    enable_compaction(&kafka).await;
    eventually(async || (consume(&kafka, 1, UNCOMMITTED).await[0] != "1:a=1").then_some(())).await;
    let expected = ["0:keyless", "2:a=2", "4:abort", "5:a=open"];
    assert_eq!(consume(&kafka, 0, UNCOMMITTED).await, expected);

    producer.finish(&kafka, COMMIT).await;
    let expected = ["0:keyless", "4:abort", "5:a=open"];
    wait_for_log(&kafka, &expected).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, expected);
}

#[tokio::test]
async fn consumers_pass_a_removed_tail_and_its_batches_stay_duplicates() {
    let mut kafka = quick_broker(&[COMPACT, EAGER, FORGETFUL]).await;
    assert_eq!(put(&kafka, 0, &["a=1"]).await, Ok(0));
    assert_eq!(put(&kafka, 1, &["b=1"]).await, Ok(1));
    assert_eq!(put(&kafka, 2, &["b="]).await, Ok(2));
    // The last record stays, even as an old tombstone.
    wait_for_log(&kafka, &["0:a=1", "2:b="]).await;

    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["a=aborted"]).await;
    producer.finish(&kafka, ABORT).await;
    wait_for_log(&kafka, &["0:a=1"]).await;

    kafka.restart(1);
    assert!(consume(&kafka, 2, COMMITTED).await.is_empty());
    assert_eq!(put(&kafka, 1, &["b=1"]).await, Ok(1));
    assert_eq!(put(&kafka, 3, &["c=1"]).await, Ok(5));
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:a=1", "5:c=1"]);
}

#[tokio::test]
async fn a_broker_that_has_missed_a_tombstone_brings_no_key_back() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[COMPACT, EAGER, FORGETFUL]).await;
    assert_eq!(put(&kafka, 0, &["a=1", "b=1"]).await, Ok(0));
    kafka.cluster.kill(1);
    assert_eq!(put(&kafka, 2, &["a="]).await, Ok(2));
    assert_eq!(put(&kafka, 3, &["c=1"]).await, Ok(3));
    wait_for_log(&kafka, &["1:b=1", "3:c=1"]).await;

    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["1:b=1", "3:c=1"]);
    assert_eq!([kafka.offset_at(EARLIEST).await, kafka.offset_at(LATEST).await], [0, 4]);
}

/// The log has no tombstone, which would make the broker copy it anyway.
#[tokio::test]
async fn a_broker_that_has_missed_a_marker_brings_no_aborted_record_back() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[COMPACT, EAGER, FORGETFUL]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    assert_eq!(put(&kafka, 0, &["a=1"]).await, Ok(0));
    producer.send(&kafka, &["a=aborted"]).await;
    kafka.cluster.kill(1);
    producer.finish(&kafka, ABORT).await;
    wait_for_log(&kafka, &["0:a=1"]).await;

    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:a=1"]);
}

async fn wait_for_log(kafka: &Kafka, expected: &[&str]) {
    eventually(async || {
        let found = consume(kafka, 0, UNCOMMITTED).await;
        (found.len() <= expected.len()).then_some(())
    })
    .await;
    assert_eq!(consume(kafka, 0, UNCOMMITTED).await, expected);
}

async fn enable_compaction(kafka: &Kafka) {
    let (name, value) = COMPACT;
    let setting = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let topic = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![setting]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    assert_eq!(kafka.call(1, &request).await.responses[0].error_code, 0);
}

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const EAGER: (&str, &str) = ("max.compaction.lag.ms", "1");
const FORGETFUL: (&str, &str) = ("delete.retention.ms", "1");
