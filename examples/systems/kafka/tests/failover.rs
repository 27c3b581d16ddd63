//! The high-water mark, and changes of the leader.

use mini_kafka::client::requests;

use crate::kit::{Kafka, LATEST, PATIENT, QUICK, TOPIC, outcome, produce};

#[tokio::test]
async fn consumers_see_nothing_above_the_high_water_mark() {
    let mut kafka = Kafka::start(3, PATIENT);
    kafka.create(&[1, 2], &[]).await;
    kafka.produce(0, &["copied"]).await;
    for other in [2, 3] {
        assert_eq!(outcome(&kafka.call(other, &produce(1, &["misdirected"])).await), Err(6));
    }
    kafka.cluster.kill(2);
    assert_eq!(kafka.try_produce(&produce(1, &["alone"]).with_acks(1)).await, Ok(1));
    assert_eq!(kafka.read(0).await, ["copied"]);
    assert_eq!(kafka.offset_at(LATEST).await, 1);
    assert_eq!(kafka.fetch(&requests::fetch(TOPIC, 0, 2)).await.error_code, 0);
}

#[tokio::test]
async fn a_new_leader_never_reports_a_lower_high_water_mark() {
    let mut kafka = Kafka::three(&[1, 2], &[]).await;
    kafka.produce(0, &["a", "b", "c"]).await;
    // Without its stored commit index, the restarted leader can commit nothing until its dead
    // backup has left the in-sync set.
    kafka.cluster.kill(2);
    kafka.cluster.kill(1);
    std::fs::write(kafka.logs(1)[0].join("COMMIT"), "").unwrap();
    kafka.restart(1);
    assert_eq!(kafka.offset_at(LATEST).await, 3);
    assert_eq!(kafka.try_produce(&produce(3, &["d"])).await, Err(19));
}

#[tokio::test]
async fn a_successor_knows_duplicates_and_the_preferred_leader_returns() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[]).await;
    kafka.produce(0, &["a"]).await;
    kafka.cluster.kill(1);
    assert_eq!(kafka.produce(0, &["a"]).await, 0);
    assert_eq!(kafka.produce(1, &["b"]).await, 1);
    kafka.wait_for(|partition| partition.offline_replicas == [1]).await;

    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    assert_eq!(kafka.produce(1, &["b"]).await, 1);
    assert_eq!(kafka.read(0).await, ["a", "b"]);
}

#[tokio::test]
async fn a_topic_that_is_created_as_its_leader_dies_finds_another_one() {
    let mut kafka = Kafka::start(3, QUICK);
    let controller = kafka.until(&requests::metadata("other"), |it| it.brokers.len() == 3).await;
    kafka.cluster.kill(if controller.controller_id == 3 { 2 } else { 3 });
    let request = requests::metadata(TOPIC);
    let waiting = kafka.until(&request, |it| {
        it.topics[0].partitions.iter().filter(|partition| partition.error_code == 0).count() == 3
    });
    waiting.await;
    assert_eq!(kafka.produce(0, &["a"]).await, 0);
}

#[tokio::test]
async fn a_broker_hands_its_leaders_over_before_it_stops() {
    let mut kafka = Kafka::start(3, PATIENT);
    kafka.create(&[1, 2], &[]).await;
    kafka.produce(0, &["a"]).await;
    assert!(kafka.cluster.stop(1));
    let metadata = kafka.call(2, &requests::metadata(TOPIC)).await;
    assert_eq!(metadata.topics[0].partitions[0].leader_epoch, 3);
    assert_eq!(kafka.read(0).await, ["a"]);
}

#[tokio::test]
async fn only_the_operator_lets_a_replica_lead_that_is_out_of_sync() {
    // With this setting, the leader commits alone.
    let mut kafka = Kafka::three(&[1, 2], &[("min.insync.replicas", "1")]).await;
    kafka.produce(0, &["kept"]).await;
    kafka.cluster.kill(2);
    kafka.wait_for_in_sync(&[1]).await;
    // These batches include checkpoints, which the former leader must forget.
    let lost = "x".repeat(1_000_000);
    for sequence in 1..8 {
        kafka.try_produce(&produce(sequence, &[&lost]).with_acks(1)).await.unwrap();
    }
    kafka.cluster.kill(1);
    kafka.restart(2);
    kafka.wait_for_report(2, "--take-over orders:0").await;
    assert_eq!(outcome(&kafka.call(2, &produce(1, &["new"]).with_acks(1)).await), Err(6));

    kafka.cluster.start(2, &[QUICK, &["--take-over", "orders:0"]].concat()).unwrap();
    assert_eq!(kafka.try_produce(&produce(1, &["new"]).with_acks(1)).await, Ok(1));
    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    assert_eq!(kafka.produce(2, &["newer"]).await, 2);
    assert_eq!(kafka.read(0).await, ["kept", "new", "newer"]);
    kafka.wait_for_report(1, "committed entries were cut").await;
}
