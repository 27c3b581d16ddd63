//! Idempotent producers.

use std::collections::BTreeSet;

use kafka_protocol::messages::InitProducerIdRequest;
use mini_kafka::client::requests;

use crate::kit::{Kafka, PATIENT, TOPIC, produce, text};

#[tokio::test]
async fn sequences_and_epochs_decide_about_a_batch() {
    let kafka = Kafka::alone(&[]).await;
    let cases = [
        ("an unknown producer", 0, 5, Err(59)),
        ("first", 0, 0, Ok(0)),
        ("second", 0, 1, Ok(1)),
        ("a repeat", 0, 0, Ok(0)),
        ("a gap", 0, 3, Err(45)),
        ("a negative sequence", 0, -5, Err(87)),
        ("a new epoch", 1, 0, Ok(2)),
        ("an old epoch", 0, 2, Err(47)),
    ];
    for (case, epoch, sequence, expected) in cases {
        let mut records = requests::records(7, sequence, &[case]);
        records[0].producer_epoch = epoch;
        let request = requests::produce(TOPIC, 0, requests::encode(&records).unwrap());
        assert_eq!(kafka.try_produce(&request).await, expected, "{case}");
    }
    assert_eq!(kafka.read(0).await, ["first", "second", "a new epoch"]);
}

#[tokio::test]
async fn the_repeat_of_a_refused_batch_is_appended() {
    let kafka = Kafka::alone(&[("min.insync.replicas", "2")]).await;
    assert_eq!(kafka.try_produce(&produce(0, &["a"])).await, Err(19));
    // Error 59 would be fatal for a producer that has pipelined this batch.
    assert_eq!(kafka.try_produce(&produce(1, &["b"])).await, Err(45));
    assert_eq!(kafka.try_produce(&produce(0, &["a"]).with_acks(1)).await, Ok(0));
    assert_eq!(kafka.read(0).await, ["a"]);
}

#[tokio::test]
async fn a_duplicate_waits_for_the_copies_of_its_original() {
    let mut kafka = Kafka::start(3, PATIENT);
    kafka.create(&[1, 2], &[]).await;
    kafka.cluster.kill(2);
    assert_eq!(kafka.try_produce(&produce(0, &["a"]).with_acks(1)).await, Ok(0));
    assert_eq!(kafka.try_produce(&produce(0, &["a"]).with_timeout_ms(1000)).await, Err(7));
    kafka.restart(2);
    assert_eq!(kafka.produce(0, &["a"]).await, 0);
    assert_eq!(kafka.read(0).await, ["a"]);
}

#[tokio::test]
async fn producer_ids_do_not_repeat_after_a_restart() {
    let mut kafka = Kafka::start(1, PATIENT);
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let mut ids = BTreeSet::new();
    for _ in 0..2 {
        for _ in 0..3 {
            assert!(ids.insert(kafka.until(&request, |it| it.error_code == 0).await.producer_id));
        }
        kafka.restart(1);
    }

    let named = request.with_transactional_id(Some(text("t"))).with_transaction_timeout_ms(1000);
    assert!(ids.insert(kafka.until(&named, |it| it.error_code == 0).await.producer_id));
    assert_eq!(kafka.call(1, &named.with_transaction_timeout_ms(0)).await.error_code, 50);
}

#[tokio::test]
async fn producer_ids_do_not_repeat_in_a_new_cluster() {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let mut ids = BTreeSet::new();
    for _ in 0..2 {
        let kafka = Kafka::start(1, PATIENT);
        assert!(ids.insert(kafka.until(&request, |it| it.error_code == 0).await.producer_id));
    }
}
