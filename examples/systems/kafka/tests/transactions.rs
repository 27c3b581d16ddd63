//! Transactions: isolation, failures, fencing, delayed requests, and offsets.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    EndTxnResponse, JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, OffsetFetchRequest,
};
use mini_kafka::client::requests;

use crate::clients::{
    ABORT, COMMIT, COMMITTED, Producer, UNCOMMITTED, consume, delete_before, initializing,
    quick_broker, stable_offset,
};
use crate::groups::GROUP;
use crate::kit::{Kafka, LATEST, TOPIC, bounded, eventually, outcome, text};

#[tokio::test]
async fn consumers_stop_at_an_open_transaction_and_skip_aborted_ones() {
    let kafka = Kafka::alone(&[]).await;
    let mut slow = Producer::new(&kafka, "slow").await;
    let mut fast = Producer::new(&kafka, "fast").await;
    kafka.produce(0, &["plain"]).await;
    slow.send(&kafka, &["x"]).await;
    fast.send(&kafka, &["a"]).await;
    slow.send(&kafka, &["y"]).await;
    fast.finish(&kafka, COMMIT).await;
    assert_eq!([stable_offset(&kafka).await, kafka.offset_at(LATEST).await], [1, 5]);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:plain"]);

    slow.finish(&kafka, ABORT).await;
    assert_eq!(consume(&kafka, 3, COMMITTED).await, ["4:commit", "5:abort"]);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:plain", "2:a", "4:commit", "5:abort"]);
    assert_eq!(consume(&kafka, 1, UNCOMMITTED).await, ["1:x", "2:a", "3:y", "4:commit", "5:abort"]);
}

#[tokio::test]
async fn a_marker_ends_the_wait_of_a_fetch() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    for (offset, commits) in [(0, ABORT), (2, COMMIT)] {
        producer.send(&kafka, &["a"]).await;
        let request = requests::fetch(TOPIC, 0, offset)
            .with_isolation_level(COMMITTED)
            .with_max_wait_ms(300_000);
        let (fetched, code) = tokio::join!(kafka.fetch(&request), producer.end(&kafka, commits));
        assert_eq!((code, fetched.last_stable_offset), (0, offset + 2));
    }
}

#[tokio::test]
async fn transactions_outlast_restarts_with_and_without_a_checkpoint() {
    let mut kafka = Kafka::alone(&[]).await;
    let mut producer = write_history(&kafka).await;
    kafka.restart(1);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, HISTORY);

    // A deletion writes a checkpoint, and the entry after it lets a restart begin there.
    assert_eq!(delete_before(&kafka, 0).await, Ok(0));
    producer.send(&kafka, &["more"]).await;
    kafka.restart(1);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, HISTORY);

    producer.finish(&kafka, ABORT).await;
    assert_eq!(consume(&kafka, 6, COMMITTED).await, ["8:abort"]);
}

#[tokio::test]
async fn transactions_outlast_a_failover_and_a_wiped_replica() {
    let mut kafka = Kafka::three(&[1, 2, 3], &[]).await;
    let mut producer = write_history(&kafka).await;
    kafka.wait_for_in_sync(&[1, 2, 3]).await;
    kafka.wipe(1);
    kafka.wait_for_in_sync(&[2, 3]).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, HISTORY);
    producer.send(&kafka, &["more"]).await;

    kafka.restart(1);
    kafka.wait_for_leader(1).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, HISTORY);
    producer.finish(&kafka, COMMIT).await;
    assert_eq!(consume(&kafka, 6, COMMITTED).await, ["6:open", "7:more", "8:commit"]);
}

#[tokio::test]
async fn a_commit_reaches_a_partition_whose_leader_was_dead() {
    let mut kafka = Kafka::three(&[3], &[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["a"]).await;
    attach(&kafka, &mut producer, 5).await;

    kafka.cluster.kill(3);
    assert_eq!(producer.end(&kafka, COMMIT).await, 0);
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(5));

    // Neither a new epoch nor the periodic work may forget the commit.
    Producer::new(&kafka, "worker").await;
    kafka.wait_for(|partition| partition.offline_replicas == [3]).await;
    kafka.restart(3);
    assert_eq!(stable_offset(&kafka).await, 2);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:a", "1:commit"]);
}

#[tokio::test]
async fn a_successor_fences_a_producer_and_aborts_its_transaction() {
    let kafka = Kafka::alone(&[]).await;
    let mut old = Producer::new(&kafka, "worker").await;
    old.send(&kafka, &["x"]).await;
    let mut new = Producer::new(&kafka, "worker").await;
    assert_eq!((new.id, new.epoch), (old.id, old.epoch + 1));
    assert_eq!(stable_offset(&kafka).await, 2);

    // The partition has not seen the new epoch yet.
    assert_eq!(new.enlist(&kafka).await, 0);
    assert_eq!(old.write(&kafka, &["y"]).await, FENCED);
    assert_eq!(old.enlist(&kafka).await, FENCED);
    assert_eq!(old.end(&kafka, COMMIT).await, FENCED);
    assert_eq!(old.renew(&kafka).await.err(), Some(FENCED));

    new.send(&kafka, &["a"]).await;
    new.finish(&kafka, COMMIT).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["1:abort", "2:a", "3:commit"]);
}

#[tokio::test]
async fn a_timeout_aborts_a_transaction_and_its_rest_cannot_commit() {
    let kafka = quick_broker(&[]).await;
    let hasty = initializing().with_transaction_timeout_ms(3000);
    let mut producer = Producer::init(&kafka, "worker", hasty).await.unwrap();
    producer.send(&kafka, &["x"]).await;
    eventually(async || (kafka.offset_at(LATEST).await == 2).then_some(())).await;
    assert_eq!(producer.enlist(&kafka).await, FENCED);
    assert_eq!(producer.end(&kafka, COMMIT).await, FENCED);
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["1:abort"]);

    let mut renewed = producer.renew(&kafka).await.unwrap();
    assert_eq!(renewed.enlist(&kafka).await, 0);
}

#[tokio::test]
async fn a_write_needs_an_open_transaction_and_all_copies() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    assert_eq!(producer.write(&kafka, &["early"]).await, INVALID_STATE);
    producer.send(&kafka, &["x"]).await;
    assert_eq!(kafka.try_produce(&producer.writing(1, &["hasty"]).with_acks(1)).await, Err(21));

    producer.finish(&kafka, ABORT).await;
    assert_eq!(producer.write(&kafka, &["late"]).await, INVALID_STATE);
    assert_eq!(producer.end(&kafka, ABORT).await, 0);
    assert_eq!(producer.end(&kafka, COMMIT).await, INVALID_STATE);
    assert_eq!(consume(&kafka, 0, UNCOMMITTED).await, ["0:x", "1:abort"]);
}

#[tokio::test]
async fn delayed_writes_do_not_join_the_next_transaction() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["x"]).await;
    let mut old = producer.abandon_connection();
    producer.finish(&kafka, ABORT).await;

    assert_eq!(producer.enlist(&kafka).await, 0);
    for sequence in [1, 2] {
        let delayed = producer.writing(sequence, &["delayed"]);
        assert_eq!(outcome(&bounded(old.call(&delayed)).await.unwrap()), Err(19));
    }

    producer.send(&kafka, &["a"]).await;
    producer.finish(&kafka, COMMIT).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["1:abort", "2:a", "3:commit"]);
}

#[tokio::test]
async fn a_delayed_end_does_not_end_the_next_transaction() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["a"]).await;
    let old = producer.abandon_connection();
    producer.finish(&kafka, COMMIT).await;

    producer.send(&kafka, &["x"]).await;
    let delayed = producer.ending(COMMIT);
    for mut connection in [old, kafka.connect(1).await] {
        assert_eq!(bounded(connection.call(&delayed)).await.unwrap().error_code, TRY_AGAIN);
    }

    producer.finish(&kafka, ABORT).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:a", "1:commit", "3:abort"]);
}

#[tokio::test]
async fn copies_of_an_end_that_wait_at_a_paused_broker_are_no_retries() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.send(&kafka, &["a"]).await;
    let mut old = producer.abandon_connection();
    producer.finish(&kafka, COMMIT).await;
    producer.send(&kafka, &["x"]).await;

    kafka.cluster.suspend(1);
    let mut ids = Vec::new();
    for _ in 0..3 {
        ids.push(old.send(&producer.ending(COMMIT), 1).await.unwrap());
    }
    kafka.cluster.resume(1);
    for id in ids {
        let response: EndTxnResponse = bounded(old.receive(id, 1)).await.unwrap();
        assert_eq!(response.error_code, TRY_AGAIN);
    }

    producer.finish(&kafka, ABORT).await;
    assert_eq!(consume(&kafka, 0, COMMITTED).await, ["0:a", "1:commit", "3:abort"]);
}

#[tokio::test]
async fn a_delayed_offset_does_not_join_the_next_transaction() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    attach(&kafka, &mut producer, 1).await;
    let mut old = producer.abandon_connection();
    producer.finish(&kafka, ABORT).await;

    producer.send(&kafka, &["a"]).await;
    let response = bounded(old.call(&producer.attaching(2))).await.unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, TRY_OFFSETS_AGAIN);
    producer.finish(&kafka, COMMIT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(-1));
}

#[tokio::test]
async fn offsets_are_unstable_until_their_transaction_ends() {
    let mut kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    attach(&kafka, &mut producer, 3).await;
    kafka.restart(1);
    assert_eq!(group_offset(&kafka, STABLE).await, Err(88));
    assert_eq!(group_offset(&kafka, !STABLE).await, Ok(-1));
    producer.finish(&kafka, COMMIT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(3));

    attach(&kafka, &mut producer, 4).await;
    producer.finish(&kafka, ABORT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(3));

    attach(&kafka, &mut producer, 5).await;
    Producer::new(&kafka, "worker").await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(3));
}

#[tokio::test]
async fn a_producer_that_never_sends_its_announced_offsets_is_disconnected() {
    let kafka = quick_broker(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    producer.announce_offsets(&kafka).await;
    assert!(bounded(producer.abandon_connection().receive::<EndTxnResponse>(0, 1)).await.is_err());

    attach(&kafka, &mut producer, 1).await;
    producer.finish(&kafka, COMMIT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(1));
}

#[tokio::test]
async fn a_later_plain_commit_wins_over_the_offset_of_a_transaction() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    attach(&kafka, &mut producer, 1).await;

    let partition = OffsetCommitRequestPartition::default().with_committed_offset(2);
    let topic = OffsetCommitRequestTopic::default().with_name(text(TOPIC));
    let request = OffsetCommitRequest::default()
        .with_group_id(text(GROUP))
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    assert_eq!(kafka.call(1, &request).await.topics[0].partitions[0].error_code, 0);

    producer.finish(&kafka, COMMIT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(2));
}

#[tokio::test]
async fn the_offset_of_an_old_generation_is_refused() {
    let kafka = Kafka::alone(&[]).await;
    let mut producer = Producer::new(&kafka, "worker").await;
    let JoinGroupResponse { member_id, generation_id, .. } = join(&kafka).await;
    let cases = [
        (1, member_id.clone(), generation_id, 0),
        (2, member_id, generation_id - 1, 22),
        (3, text("stranger"), generation_id, 25),
    ];
    for (offset, member, generation, code) in cases {
        let request = producer.attaching(offset).with_member_id(member);
        assert_eq!(
            producer.attach(&kafka, &request.with_generation_id_or_member_epoch(generation)).await,
            code
        );
    }

    producer.finish(&kafka, COMMIT).await;
    assert_eq!(group_offset(&kafka, STABLE).await, Ok(1));
}

/// Writes [`HISTORY`], and leaves a transaction open at the offset 6.
async fn write_history(kafka: &Kafka) -> Producer {
    let mut producer = Producer::new(kafka, "worker").await;
    for (value, commits) in [("x", ABORT), ("a", COMMIT), ("y", ABORT)] {
        producer.send(kafka, &[value]).await;
        producer.finish(kafka, commits).await;
    }
    producer.send(kafka, &["open"]).await;
    producer
}

pub(crate) async fn attach(kafka: &Kafka, producer: &mut Producer, offset: i64) {
    let request = producer.attaching(offset);
    assert_eq!(producer.attach(kafka, &request).await, 0);
}

pub(crate) async fn group_offset(kafka: &Kafka, require_stable: bool) -> Result<i64, i16> {
    let topic = OffsetFetchRequestTopic::default().with_name(text(TOPIC));
    let request = OffsetFetchRequest::default()
        .with_group_id(text(GROUP))
        .with_topics(Some(vec![topic.with_partition_indexes(vec![0])]))
        .with_require_stable(require_stable);

    let response = kafka.until(&request, |it| it.error_code == 0).await;
    let answer = &response.topics[0].partitions[0];
    if answer.error_code == 0 { Ok(answer.committed_offset) } else { Err(answer.error_code) }
}

async fn join(kafka: &Kafka) -> JoinGroupResponse {
    let request = JoinGroupRequest::default()
        .with_group_id(text(GROUP))
        .with_session_timeout_ms(120_000)
        .with_rebalance_timeout_ms(120_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let id = kafka.until(&request, |it| it.error_code == 79).await.member_id;
    kafka.until(&request.with_member_id(id), |it| it.error_code == 0).await
}

const HISTORY: [&str; 4] = ["1:abort", "2:a", "3:commit", "5:abort"];
pub(crate) const STABLE: bool = true;

const TRY_AGAIN: i16 = 14;
const TRY_OFFSETS_AGAIN: i16 = 3;
const FENCED: i16 = 47;
const INVALID_STATE: i16 = 48;
