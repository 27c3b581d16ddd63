//! Frames, versions, pipelining, and clients that stall.

use futures::future::select_all;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiVersionsRequest, ApiVersionsResponse,
    ConsumerGroupHeartbeatRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    DescribeGroupsRequest, EndTxnRequest, FetchResponse, FindCoordinatorRequest, HeartbeatRequest,
    InitProducerIdRequest, LeaveGroupRequest, ListGroupsRequest, MetadataRequest, MetadataResponse,
    OffsetFetchRequest, ProduceResponse, SyncGroupRequest, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Encodable as _, Request};
use mini_kafka::client::requests;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::groups;
use crate::kit::{
    Kafka, LATEST, PATIENT, TOPIC, bounded, eventually, list_offsets, new_topic, outcome, produce,
    text,
};
use crate::settings::{SET, editing, replacing};

#[tokio::test]
async fn every_offered_version_is_answered() {
    async fn check<R: Request>(kafka: &Kafka, request: R) {
        let offered = kafka.call(1, &ApiVersionsRequest::default()).await.api_keys;
        let api = offered.iter().find(|api| api.api_key == R::KEY).unwrap();
        let mut client = kafka.connect(1).await;
        for version in api.min_version.max(R::VERSIONS.min)..=api.max_version {
            let id = client.send(&request, version).await.unwrap();
            let response = bounded(client.receive::<R::Response>(id, version)).await;
            assert!(response.is_ok(), "version {version} of request {}", R::KEY);
        }
    }
    fn one<T: Default>() -> Vec<T> {
        vec![T::default()]
    }
    let kafka = &Kafka::alone(&[]).await;
    check(kafka, produce(0, &["a"])).await;
    check(kafka, requests::fetch(TOPIC, 0, 0)).await;
    check(kafka, list_offsets(0)).await;
    check(kafka, requests::metadata(TOPIC)).await;
    check(kafka, groups::committing(1)).await;
    let wanted = OffsetFetchRequestTopic::default().with_partition_indexes(one());
    check(kafka, OffsetFetchRequest::default().with_topics(Some(vec![wanted]))).await;
    check(kafka, FindCoordinatorRequest::default()).await;
    check(kafka, groups::usual().with_session_timeout_ms(100)).await;
    check(kafka, HeartbeatRequest::default()).await;
    check(kafka, LeaveGroupRequest::default()).await;
    check(kafka, SyncGroupRequest::default().with_assignments(one())).await;
    check(kafka, DescribeGroupsRequest::default().with_groups(vec![text("readers")])).await;
    check(kafka, ListGroupsRequest::default()).await;
    check(kafka, DeleteGroupsRequest::default().with_groups_names(one())).await;
    check(kafka, ApiVersionsRequest::default()).await;
    check(kafka, InitProducerIdRequest::default()).await;
    check(kafka, CreateTopicsRequest::default().with_topics(vec![new_topic("new", &[])])).await;
    check(kafka, CreatePartitionsRequest::default().with_topics(one())).await;
    check(kafka, DeleteTopicsRequest::default().with_topic_names(one())).await;
    check(kafka, DescribeConfigsRequest::default().with_resources(one())).await;
    check(kafka, replacing("flush.ms", "1")).await;
    check(kafka, editing(&[(SET, "flush.ms", "2")])).await;
    check(kafka, ConsumerGroupHeartbeatRequest::default()).await;
    let topic = DeleteRecordsTopic::default().with_partitions(one());
    check(kafka, DeleteRecordsRequest::default().with_topics(vec![topic])).await;

    let topic = AddPartitionsToTxnTopic::default().with_partitions(one());
    check(kafka, AddPartitionsToTxnRequest::default().with_v3_and_below_topics(vec![topic])).await;
    check(kafka, AddOffsetsToTxnRequest::default()).await;
    let topic = TxnOffsetCommitRequestTopic::default().with_partitions(one());
    check(kafka, TxnOffsetCommitRequest::default().with_topics(vec![topic])).await;
    check(kafka, EndTxnRequest::default()).await;
}

#[tokio::test]
async fn version_1_creates_a_topic_and_has_no_throttle_time() {
    let kafka = Kafka::alone(&[]).await;
    let request = CreateTopicsRequest::default().with_topics(vec![new_topic("new", &[])]);
    let mut body = Vec::<u8>::new();
    request.encode(&mut body, 2).unwrap();
    let mut stream = TcpStream::connect(kafka.cluster.address(1)).await.unwrap();
    stream.write_all(&frame(19, 1, &body)).await.unwrap();

    let mut response = vec![0; bounded(stream.read_u32()).await.unwrap() as usize];
    bounded(stream.read_exact(&mut response)).await.unwrap();
    assert_eq!(response, b"\0\0\0\x07\0\0\0\x01\0\x03new\0\0\xff\xff");
    assert_eq!(kafka.try_create(new_topic("new", &[])).await, 36);
}

#[tokio::test]
async fn the_newer_group_protocol_is_refused_with_its_remedy_and_reported_once() {
    let kafka = Kafka::alone(&[]).await;
    let remedy = "group.protocol=classic";
    for _ in 0..3 {
        let response = kafka.call(1, &ConsumerGroupHeartbeatRequest::default()).await;
        assert_eq!(response.error_code, 35);
        assert!(response.error_message.unwrap().contains(remedy));
    }

    kafka.wait_for_report(1, remedy).await;
    let log = kafka.cluster.log(1);
    assert_eq!(log.matches(remedy).count(), 1);
}

#[tokio::test]
async fn an_unknown_version_gets_error_35_and_version_0_lists_all_topics() {
    let kafka = Kafka::alone(&[]).await;
    let mut client = kafka.connect(1).await;
    let id = client.send(&ApiVersionsRequest::default(), 4).await.unwrap();
    let response: ApiVersionsResponse = bounded(client.receive(id, 0)).await.unwrap();
    assert_eq!(response.error_code, 35);

    let empty_list = MetadataRequest::default().with_topics(Some(Vec::new()));
    for (version, topics) in [(0, 1), (1, 0)] {
        let id = client.send(&empty_list, version).await.unwrap();
        let response: MetadataResponse = bounded(client.receive(id, version)).await.unwrap();
        assert_eq!(response.topics.len(), topics);
    }
    let id = client.send(&empty_list, 12).await.unwrap();
    let response: ApiVersionsResponse = bounded(client.receive(id, 0)).await.unwrap();
    assert_eq!(response.error_code, 35);
}

#[tokio::test]
async fn nonsense_closes_its_connection_and_nothing_else() {
    let kafka = Kafka::alone(&[]).await;
    let metadata = |body: &[u8]| frame(3, 1, body);
    // A flexible OffsetFetch: the tagged fields of the header, group, topics, tagged fields.
    let flexible = |parts: &[&[u8]]| frame(9, 6, &parts.concat());
    let cases = [
        ("a count of 2^31 - 1", metadata(&i32::MAX.to_be_bytes())),
        ("a negative count", metadata(&i32::MIN.to_be_bytes())),
        ("too many elements", metadata(&[&[0, 1, 0, 0], &[0; 2 << 16][..]].concat())),
        ("a name beyond the frame", metadata(&[0, 0, 0, 1, 0x7f, 0xff])),
        ("a name that is not UTF-8", metadata(&[0, 0, 0, 1, 0, 1, 0xff])),
        ("a compact count of 2^32 - 2", flexible(&[&[0, 1], &[0xff; 4], &[0x0f, 0]])),
        ("a varint above 32 bits", flexible(&[&[0, 1], &[0x80; 4], &[0x10, 0]])),
        ("a long compact name", flexible(&[&[0, 0x81, 0x80, 2], &[b'x'; 1 << 15], &[1, 0]])),
        ("too many tagged fields", flexible(&[&[0, 1, 1, 0x80, 0x80, 1], &[0; 2 << 14]])),
        ("a tagged field beyond the frame", flexible(&[&[1, 0, 9, 1, 1, 0]])),
        ("an empty frame", vec![0; 4]),
        ("a negative length", vec![0xff; 4]),
        ("HTTP", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
    ];
    for (case, bytes) in cases {
        let mut stream = TcpStream::connect(kafka.cluster.address(1)).await.unwrap();
        bounded(stream.write_all(&bytes)).await.unwrap();
        assert!(bounded(stream.read_u8()).await.is_err(), "{case}");
        assert_eq!(kafka.call(1, &ApiVersionsRequest::default()).await.error_code, 0, "{case}");
    }
}

#[tokio::test]
async fn unknown_tagged_fields_are_skipped() {
    let kafka = Kafka::alone(&[]).await;
    let topic = OffsetFetchRequestTopic::default()
        .with_name(text(TOPIC))
        .with_partition_indexes((0..200).collect())
        .with_unknown_tagged_field(300, vec![0xff; 200].into());
    let request = OffsetFetchRequest::default()
        .with_group_id(text("readers"))
        .with_topics(Some(vec![topic.clone(), topic.with_name(text("other"))]))
        .with_unknown_tagged_field(1, "last".into());

    let response = kafka.call(1, &request).await;
    let counts: Vec<_> = response.topics.iter().map(|topic| topic.partitions.len()).collect();
    assert_eq!(counts, [200, 200]);
}

#[tokio::test]
async fn responses_keep_their_order_and_acks_0_gets_none() {
    let kafka = Kafka::alone(&[]).await;
    let mut client = kafka.connect(1).await;
    let mut expected = Vec::new();
    for (sequence, acks) in (0..600).zip([-1, 0, 1].into_iter().cycle()) {
        let id = client.send(&produce(sequence, &["a"]).with_acks(acks), 7).await.unwrap();
        if acks != 0 {
            expected.push((id, i64::from(sequence)));
        }
    }
    let fetch = client.send(&requests::fetch(TOPIC, 0, 0), 11).await.unwrap();
    for (id, offset) in expected {
        assert_eq!(outcome(&bounded(client.receive(id, 7)).await.unwrap()), Ok(offset));
    }
    let fetched: FetchResponse = bounded(client.receive(fetch, 11)).await.unwrap();
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 600);

    let refused = client.send(&produce(9999, &["a"]).with_acks(0), 7).await.unwrap();
    assert!(bounded(client.receive::<ProduceResponse>(refused, 7)).await.is_err());
}

#[tokio::test]
async fn a_produce_is_appended_while_the_one_before_it_waits() {
    let mut kafka = Kafka::start(3, PATIENT);
    kafka.create(&[1, 2], &[]).await;
    kafka.cluster.kill(2);
    let mut client = kafka.connect(1).await;
    for sequence in 0..3 {
        client.send(&produce(sequence, &["a"]), 7).await.unwrap();
    }
    let next = produce(3, &["b"]).with_acks(1);
    assert_eq!(eventually(async || kafka.try_produce(&next).await.ok()).await, 3);
    assert_eq!(kafka.offset_at(LATEST).await, 0);
}

#[tokio::test]
async fn a_consumer_that_does_not_read_holds_one_short_response() {
    let kafka = Kafka::alone(&[]).await;
    kafka.fill(8).await;
    let before = kafka.cluster.resident_bytes(1);
    let request = requests::fetch(TOPIC, 0, 0);
    let mut stalled = kafka.connect(1).await;
    for _ in 0..60 {
        stalled.send(&request, 11).await.unwrap();
    }
    stalled.send(&produce(8, &["after all fetches"]), 7).await.unwrap();

    for _ in 0..100 {
        assert!(kafka.fetch(&request).await.records.unwrap().len() <= 4 << 20);
    }
    assert_eq!(kafka.offset_at(LATEST).await, 8, "the broker has run all 60 fetches");
    if let Some((before, after)) = before.zip(kafka.cluster.resident_bytes(1)) {
        assert!(after < before + (128 << 20), "from {before} to {after} bytes");
    }
    for id in 1..=60 {
        bounded(stalled.receive::<FetchResponse>(id, 11)).await.unwrap();
    }
}

#[tokio::test]
async fn too_many_unfinished_requests_are_closed_and_delay_no_other_client() {
    let kafka = Kafka::alone(&[]).await;
    let beginning = [&(30_u32 << 20).to_be_bytes()[..], &[0; 8 << 10]].concat();
    let mut stalled = Vec::new();
    for _ in 0..140 {
        let mut stream = TcpStream::connect(kafka.cluster.address(1)).await.unwrap();
        stream.write_all(&beginning).await.unwrap();
        stalled.push(Box::pin(async move { stream.read_u8().await }));
    }
    let (closed, _, _others) = bounded(select_all(stalled)).await;
    assert!(closed.is_err());
    kafka.fill(2).await;
    assert_eq!(kafka.read(0).await.len(), 2);
}

/// Returns a request with the correlation id 7, and with `rest` after its client id.
fn frame(key: u8, version: u8, rest: &[u8]) -> Vec<u8> {
    let header = [0, key, 0, version, 0, 0, 0, 7, 0xff, 0xff];
    let length = u32::try_from(header.len() + rest.len()).unwrap();
    [&length.to_be_bytes()[..], &header, rest].concat()
}
