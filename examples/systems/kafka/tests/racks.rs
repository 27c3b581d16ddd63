//! Consumers that read from a follower in their rack.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use mini_kafka::client::requests;

use crate::clients::{ABORT, COMMITTED, Producer, UNCOMMITTED, consume_with, delete_before};
use crate::kit::{Kafka, TOPIC, eventually, text};

#[tokio::test]
async fn a_follower_serves_its_rack_and_leaves_offsets_out_of_range_to_the_leader() {
    let mut kafka = start().await;
    kafka.produce(0, &["a", "b"]).await;
    let redirected = fetch(&kafka, LEADER, near(0)).await;
    assert_eq!((redirected.error_code, redirected.preferred_read_replica.0), (0, 2));
    assert!(redirected.records.unwrap_or_default().is_empty());
    wait_for(&kafka, FOLLOWER, 0, |it| it.high_watermark == 2).await;
    assert_eq!(consume_at_follower(&kafka, UNCOMMITTED).await, ["0:a", "1:b"]);

    for rack in ["", "west"] {
        let request = near(0).with_rack_id(text(rack));
        assert_eq!(fetch(&kafka, FOLLOWER, request.clone()).await.error_code, 6);
        let served = fetch(&kafka, LEADER, request).await;
        assert_eq!(requests::decode(served.records).unwrap().len(), 2);
    }

    assert_eq!(delete_before(&kafka, 1).await, Ok(1));
    wait_for(&kafka, FOLLOWER, 1, |it| it.log_start_offset == 1).await;
    for offset in [0, 3] {
        assert_eq!(fetch(&kafka, FOLLOWER, near(offset)).await.error_code, 6);
        assert_eq!(kafka.fetch(&near(offset)).await.error_code, 1);
    }

    kafka.cluster.kill(FOLLOWER);
    wait_for(&kafka, LEADER, 1, |it| it.records.as_ref().is_some_and(|it| !it.is_empty())).await;
}

#[tokio::test]
async fn a_follower_hides_aborted_and_open_transactions() {
    let kafka = start().await;
    let mut producer = Producer::new(&kafka, "worker").await;
    kafka.produce(0, &["a"]).await;
    producer.send(&kafka, &["x"]).await;
    producer.finish(&kafka, ABORT).await;
    producer.send(&kafka, &["open"]).await;

    wait_for(&kafka, FOLLOWER, 0, |it| it.high_watermark == 4).await;
    assert_eq!(consume_at_follower(&kafka, COMMITTED).await, ["0:a", "2:abort"]);
    assert_eq!(consume_at_follower(&kafka, UNCOMMITTED).await, ["0:a", "1:x", "2:abort", "3:open"]);
}

async fn start() -> Kafka {
    let mut kafka = Kafka::start(3, &[]);
    // The follower must have joined the cluster before it restarts with its rack.
    kafka.create(&[1, 2], &[]).await;
    kafka.cluster.start(FOLLOWER, &["--rack", RACK]).unwrap();
    wait_for(&kafka, LEADER, 0, |it| it.preferred_read_replica == 2).await;
    kafka
}

async fn consume_at_follower(kafka: &Kafka, isolation: i8) -> Vec<String> {
    let consuming = consume_with(0, isolation, async |request: FetchRequest| {
        fetch(kafka, FOLLOWER, request.with_rack_id(text(RACK))).await
    });
    consuming.await
}

async fn wait_for(
    kafka: &Kafka,
    broker: u64,
    offset: i64,
    is_reached: impl Fn(&PartitionData) -> bool,
) {
    eventually(async || is_reached(&fetch(kafka, broker, near(offset)).await).then_some(())).await;
}

async fn fetch(kafka: &Kafka, broker: u64, request: FetchRequest) -> PartitionData {
    kafka.call(broker, &request).await.responses[0].partitions.remove(0)
}

fn near(offset: i64) -> FetchRequest {
    requests::fetch(TOPIC, 0, offset).with_rack_id(text(RACK))
}

const LEADER: u64 = 1;
const FOLLOWER: u64 = 2;
const RACK: &str = "east";
