//! `DeleteRecords`.

use mini_kafka::client::requests;

use crate::clients::{
    ABORT, COMMITTED, Producer, UNCOMMITTED, consume, delete_before, put, stable_offset,
};
use crate::kit::{EARLIEST, Kafka, LATEST, TOPIC};

#[tokio::test]
async fn a_start_inside_a_batch_holds_for_fetches_and_times_also_after_a_restart() {
    let mut kafka = Kafka::alone(&[]).await;
    let mut records = requests::records(7, 0, &["a", "b", "c", "d"]);
    for (record, time) in records.iter_mut().zip([100, 900, 300, 400]) {
        record.timestamp = time;
    }
    let request = requests::produce(TOPIC, 0, requests::encode(&records).unwrap());
    assert_eq!(kafka.try_produce(&request).await, Ok(0));
    assert_eq!(delete_before(&kafka, 2).await, Ok(2));

    for restarts in [false, true] {
        if restarts {
            kafka.restart(1);
        }
        assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, 1)).await.error_code, 1);
        assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, 2)).await.log_start_offset, 2);
        assert_eq!(consume(&kafka, 2, UNCOMMITTED).await, ["2:c", "3:d"]);
        for (time, offset) in [(EARLIEST, 2), (0, 2), (301, 3), (900, -1)] {
            assert_eq!(kafka.offset_at(time).await, offset, "at the time {time}");
        }
    }
}

#[tokio::test]
async fn the_start_only_rises_and_at_most_to_the_end() {
    let mut kafka = Kafka::alone(&[]).await;
    kafka.produce(0, &["a", "b", "c"]).await;
    for (offset, expected) in [(4, Err(1)), (-2, Err(1)), (2, Ok(2)), (1, Ok(2)), (-1, Ok(3))] {
        assert_eq!(delete_before(&kafka, offset).await, expected, "before {offset}");
    }

    kafka.restart(1);
    assert_eq!([kafka.offset_at(EARLIEST).await, kafka.offset_at(LATEST).await], [3, 3]);
    assert_eq!(kafka.produce(0, &["a", "b", "c"]).await, 0);
    assert_eq!(kafka.produce(3, &["d"]).await, 3);
    assert_eq!(kafka.read(3).await, ["d"]);
}

#[tokio::test]
async fn the_rest_of_a_partly_deleted_transaction_stays_hidden() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["x"]).await;
    producer.send(&kafka, &["y"]).await;
    assert_eq!(delete_before(&kafka, 1).await, Ok(1));
    assert_eq!(stable_offset(&kafka).await, 1);
    assert!(consume(&kafka, 1, COMMITTED).await.is_empty());

    producer.finish(&kafka, ABORT).await;
    assert_eq!(consume(&kafka, 1, COMMITTED).await, ["2:abort"]);
}

#[tokio::test]
async fn a_topic_that_is_only_compacted_refuses_a_deletion() {
    let kafka = Kafka::alone(&[("cleanup.policy", "compact")]).await;
    assert_eq!(put(&kafka, 0, &["a=1"]).await, Ok(0));
    assert_eq!(delete_before(&kafka, 1).await, Err(44));
    assert_eq!(kafka.offset_at(EARLIEST).await, 0);
}
